// An agent without a cluster: logging in, other origins, and every page and action. It runs in a directory with layer.tar.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdirSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { ctl, logIn, MARKUP, newTab, run, serve, until } from "./browser.js";

async function containers(tab) {
  const script = `seq 400; printf '\\033[31m%s\\n' "$0"; echo '{"msg":"paid","order":7}'; touch /more; exec tail -f /more`;
  const flags = "-d --init --name app -e PASSWORD=sesame -v data:/data -p 8080:80 --health-interval 2s --label";
  ctl(`run ${flags}`, `note=${MARKUP}`, "--health-cmd", "echo all is well", "tools", "sh", "-c", script, MARKUP);
  await tab.sees("tr", /app.*running.*%/);
  assert.equal(await tab.find(".external").getAttribute("href"), "http://localhost:8080");
  await tab.audit();
  await tab.page.keyboard.press("j");
  await tab.page.keyboard.press("Enter");
  await tab.sees("td", "all is well");
  await tab.sees(".line summary", "paid order=7");
  assert.equal(await tab.find(".text", MARKUP).textContent(), MARKUP);

  // Scrolling up stops following.
  await tab.find("#log").evaluate((log) => log.scrollTo(0, 0));
  await tab.sees("#follow");
  ctl("exec app sh -c", "echo later >>/more");
  await tab.page.click("#follow");
  await tab.sees(".line", "later");
  await tab.page.keyboard.type("/(");
  await tab.sees("#log-notice", "not valid");
  await tab.page.fill("[name=grep]", "^7$|img");
  await tab.sees("mark", /^7$/);
  await tab.audit();
  await tab.follow(".when");
  await tab.sees(".text", /^8$/);

  const terminal = await tab.openTerminal();
  await terminal.page.keyboard.type("exec sleep 4321\n");
  await until("the shell runs it", () => ctl("container top app").includes("4321"));
  await terminal.audit();
  await terminal.page.close();
  await until("closing the tab ends it", () => !ctl("container top app").includes("4321"));
}

async function strangers(tab, link) {
  const { origin, hostname, port } = new URL(link);
  const stranger = await newTab();
  assert.equal((await stranger.page.goto(`http://localhost:${port}/`)).status(), 403);
  assert.equal((await stranger.page.goto(`${origin}/containers`)).status(), 401);
  await stranger.page.goto(link);
  await stranger.sees("#refusal", "used up");
  await stranger.audit();
  await stranger.page.close();

  // Another port of the same host name is the closest other origin: its requests to the dashboard have the cookie.
  const other = createServer((request, response) => response.end(`cookie: ${request.headers.cookie}`));
  await once(other.listen(0, "127.0.0.1").unref(), "listening");
  const page = await tab.page.context().newPage();
  await page.goto(`http://localhost:${other.address().port}`);
  assert.equal(await page.innerText("body"), "cookie: undefined");
  await page.goto(`http://${hostname}:${other.address().port}`);
  const opened = await page.evaluate((url) => {
    const socket = new WebSocket(url);
    return new Promise((resolve) => {
      socket.onopen = socket.onerror = (event) => resolve(event.type);
    });
  }, `ws://${hostname}:${port}/socket?page=/containers`);
  assert.equal(opened, "error");
  await page.goto(`http://${hostname}:${other.address().port}/form`);
  await page.evaluate((action) => {
    document.body.appendChild(Object.assign(document.createElement("form"), { action, method: "post" })).submit();
  }, `${origin}/apply/stop-container?name=app`);
  await page.getByText("answers only at its own address").waitFor();
  await page.close();
}

async function lifecycle(tab) {
  await tab.go("/containers/app");
  const started = () => ctl("inspect app").match(/"started_at": ".*"/)[0];
  const before = started();
  await tab.act("Restart", "restart app");
  assert.notEqual(started(), before);
  for (const [label, state] of [
    ["Stop", "exited"],
    ["Start", "running"],
    ["Stop", "exited"],
  ]) {
    await tab.act(label, `${label.toLowerCase()} app`);
    await tab.sees(".title", state);
  }
  await tab.act("Remove", "rm app");
  await tab.sees("h1", "Not found");
  await tab.page.keyboard.type("gd");
  await tab.sees("tr", /data.*unused/);
  await tab.audit();
  await tab.act("Remove", "volume rm data");
  await tab.sees(".empty", "No volumes");
}

async function builds(tab) {
  await tab.go("/builds");
  await tab.sees(".empty", "No builds");
  mkdirSync("app");
  writeFileSync("app/Dockerfile", `FROM tools\nENV PASSWORD=sesame\nRUN ${JSON.stringify(["echo", MARKUP])}\n`);
  ctl("build -t built app");
  await tab.sees("tr", /built.*complete/);
  await tab.audit();
  await tab.follow("td a", "built");
  await tab.sees("pre", MARKUP);
  await tab.audit();
  await tab.go("/images/built");
  await tab.sees("td", "ENV PASSWORD=•");
  await tab.audit();
  await tab.go("/images?q=built");
  await tab.audit();
  await tab.act("Remove", "image rm built");
  await tab.sees(".empty", "Nothing matches");
}

await run(async () => {
  ctl("image import layer.tar tools");
  writeFileSync("open", '#!/bin/sh\nln "$1" opened.html\n', { mode: 0o755 });
  const { server, link } = await serve([], { BROWSER: "./open", HOME: process.cwd() });
  await until("ctl starts a browser", () => existsSync("opened.html"));
  assert.equal(statSync("opened.html").mode & 0o077, 0);
  const tab = await logIn(`file://${process.cwd()}/opened.html`);
  await tab.sees(".empty", "No containers");
  await tab.lacks("nav a", "Services");
  await containers(tab);
  await strangers(tab, link);
  await lifecycle(tab);
  await builds(tab);
  server.kill("SIGINT");
  await tab.sees("#stale", "Out of date");
});
