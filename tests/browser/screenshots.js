// Deploys the demo, sends it visitors, and takes the pictures. `screenshots` has started the cluster.

import { execFile } from "node:child_process";
import { Agent, get } from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { ctl, logIn, run, serve } from "./browser.js";

const minutes = Number(process.env.MINUTES);
// The certificates are from the demo cluster's own CA.
const agent = new Agent({ keepAlive: true, rejectUnauthorized: false });
let slowness = 1;

async function visit(host, perSecond) {
  for (;;) {
    const path = `/slow?ms=${Math.round(slowness * (8 + 40 * Math.random() ** 2))}`;
    get({ agent, host: "192.0.2.11", path, headers: { host } }, (response) => response.resume()).on(
      "error",
      console.error,
    );
    const tide = 1 + 0.3 * Math.sin(Date.now() / 110_000) + 0.1 * Math.sin(Date.now() / 17_000);
    await sleep((2000 * Math.random()) / (perSecond * tide));
  }
}

const deploy = (RELEASE) =>
  promisify(execFile)(process.env.CTL, ["deploy", "--yes"], { cwd: "demo", env: { ...process.env, RELEASE } });

await run(async () => {
  await deploy("1");
  visit("shop.example.com", 8);
  visit("api.example.com", 3);
  await sleep(minutes * 27_000);
  await deploy("2");
  slowness = 3;
  await sleep(minutes * 15_000);
  await deploy("3");
  slowness = 1;
  ctl("service create -d --name mailer localhost/shop/worker:2.4 sh -c", "echo SMTP_HOST is not set >&2; exit 1");
  await sleep(minutes * 18_000);

  const tab = await logIn((await serve()).link, { deviceScaleFactor: 1.5 });
  for (const [name, colorScheme, path, awaited] of [
    ["dashboard", "light", `/?range=${minutes}m`, ".graph"],
    ["dashboard-service", "dark", `/services/shop_web?range=${minutes}m`, ".mark"],
    ["dashboard-logs", "light", "/logs?grep=shipped|timed out|ms=4[67]", ".line"],
  ]) {
    await tab.page.emulateMedia({ colorScheme });
    await tab.go(path);
    await tab.sees(awaited);
    await tab.page.screenshot({ path: `../../docs/images/${name}.png` });
  }
});
process.exit();
