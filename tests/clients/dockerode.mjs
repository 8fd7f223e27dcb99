// Dockerode, and Testcontainers for Node upon it: containers, streams with and without an upgrade, and files.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { PassThrough } from "node:stream";

const require = createRequire(`${process.env.MODULES}/`);
const Docker = require("dockerode");
const { GenericContainer, Wait } = require("testcontainers");
const Image = process.env.IMAGE;
const docker = new Docker();

async function text(stream) {
  const parts = [];
  for await (const part of stream) parts.push(part);
  return Buffer.concat(parts).toString();
}

const output = new PassThrough();
const [ended, once] = await docker.run(Image, ["sh", "-c", "echo hello; exit 3"], output, { Tty: true });
assert.equal(ended.StatusCode, 3);
output.end();
assert.equal(await text(output), "hello\r\n");
await once.remove();

const one = await docker.createContainer({ Image, Cmd: ["sleep", "1000"], name: "js-one", HostConfig: { AutoRemove: true } });
await one.start();
for (const hijack of [false, true]) {
  const exec = await one.exec({ Cmd: ["echo", "hi"], AttachStdout: true, AttachStderr: true });
  const stream = await exec.start({ hijack, stdin: false });
  const [stdout, stderr] = [new PassThrough(), new PassThrough()];
  docker.modem.demuxStream(stream, stdout, stderr);
  stream.on("end", () => stdout.end());
  assert.equal(await text(stdout), "hi\n", `hijack: ${hijack}`);
  assert.equal((await exec.inspect()).ExitCode, 0);
}
assert.ok((await one.stats({ stream: false })).memory_stats.usage > 0);
assert.equal((await docker.listContainers({ filters: { name: ["js-one"] } })).length, 1);
await assert.rejects(docker.createContainer({ Image, Cmd: ["true"], name: "js-one" }), (error) => error.statusCode === 409);
await one.stop({ t: 0 });

const started = await new GenericContainer(Image)
  .withCommand(["sh", "-c", "cat /note; exec sleep 1000"])
  .withCopyContentToContainer([{ content: "copied\n", target: "/note" }])
  .withWaitStrategy(Wait.forLogMessage("copied"))
  .start();
assert.equal((await started.exec(["cat", "/note"])).output, "copied\n");
await started.stop();
console.log("ok dockerode");
