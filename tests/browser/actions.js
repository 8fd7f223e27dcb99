// Every action on a cluster, also as a viewer, and the loss of its controllers.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { ctl, logIn, MARKUP, run, serve } from "./browser.js";
import { deploy, loadImages } from "./shop.js";

async function service(tab) {
  await tab.go("/services/shop_web");
  await tab.plan("Scale", "ctl service scale shop_web=3", "3");
  await tab.sees("#action tr", /shop_web\.3.*starts/);
  await tab.audit();
  // Somebody else is quicker.
  ctl("service scale shop_web=2");
  await tab.page.click("#confirm");
  await tab.sees("#failure", "nothing was done");
  await tab.sees(".plan", "from 2 to 3");
  await tab.page.fill("#action input", "-1");
  await tab.sees(".plan", "whole number");
  await tab.page.fill("#action input", "1");
  await tab.confirm();
  await tab.sees(".summary", "1 / 1");

  const rollsOut = async (label, command, value) => {
    const before = await tab.find(".rollout span").textContent();
    await tab.act(label, command, value);
    await tab.lacks(".rollout span", before);
    await tab.sees(".title", "running");
  };
  await rollsOut("Restart", "ctl service update --force shop_web");
  await tab.plan("Update image", "--image");
  await tab.page.fill("#action input", MARKUP);
  await tab.sees(".plan", "not an image");
  await tab.page.keyboard.press("Escape");
  await rollsOut("Update image", "ctl service update --image localhost/tools:2 shop_web", "localhost/tools:2");
  await tab.sees(".summary", "tools:2");
  await rollsOut("Roll back", "ctl service rollback --to");
  await tab.lacks(".summary", "tools:2");
}

async function nodes(tab) {
  await tab.go("/nodes/n0");
  await tab.plan("Drain", "ctl node drain n0");
  await tab.sees(".plan", "Volume shop_data stays");
  await tab.go("/nodes/n1");
  await tab.act("Drain", "ctl node drain n1");
  await tab.sees(".title", "drained");
}

async function viewer() {
  ctl("user create guest --role viewer --out guest");
  const config = readFileSync(process.env.ROADSTEAD_CONFIG, "utf8");
  writeFileSync("guest.json", config.replaceAll("/admin/", "/guest/"));
  const tab = await logIn((await serve(["--no-open"], { ROADSTEAD_CONFIG: "guest.json" })).link);
  for (const path of await tab.page.$$eval("nav a", (links) => links.map((link) => link.pathname))) {
    await tab.go(path);
    await (path === "/builds" ? tab.sees("h1", "Not allowed") : tab.lacks("h1", "Not "));
    await tab.lacks(".notice.bad:not(:empty), [data-plan]");
  }
  for (const path of ["/stacks/shop", "/nodes/n0", "/services/shop_db"]) {
    await tab.go(path);
    await tab.lacks("[data-plan]");
    await tab.find("[aria-disabled]").press("Enter");
    await tab.sees("#toast", "needs the role operator");
  }
  // The cluster refuses, whatever the page offers.
  const post = () => fetch("/apply/activate?name=n0", { method: "POST" }).then((response) => response.text());
  assert.match(await tab.page.evaluate(post), /operator/);
  await tab.follow("td a", "shop_db.1");
  await tab.sees("[aria-disabled]", "Terminal");
  await tab.sees(".line", "database is ready");
  ctl("user rm guest");
  await tab.sees("h1", "Not allowed");
  await tab.page.close();
}

/** The dashboard that a controller serves. */
async function team() {
  ctl("user create deployer --role operator --out deployer");
  // Its certificate is from the cluster's own CA.
  const tab = await logIn(ctl("dashboard --link --user deployer").trim(), { ignoreHTTPSErrors: true });
  await tab.go("/nodes/n1");
  await tab.act("Activate", "ctl node activate n1");
  await tab.sees(".title", "ready");
  await tab.sees(".timeline", "deployer");
  await tab.go("/services/shop_db");
  await tab.follow("td a", "shop_db.1");
  await tab.sees(".line", "database is ready");
  const terminal = await tab.openTerminal();
  ctl("user rm deployer");
  await terminal.sees("#state", "Reload for a new shell");
  await tab.sees("h1", "Log in");
  await tab.page.context().close();
}

async function outage(tab) {
  const pids = JSON.parse(process.env.CONTROLLER_PIDS);
  const killLeader = () => {
    const leader = JSON.parse(ctl("controller ls -o json")).find(({ status }) => status === "leader");
    const place = leader.name.slice(1);
    process.kill(pids[place], "SIGKILL");
    delete pids[place];
  };
  await tab.go("/services/shop_db");
  await tab.follow("td a", "shop_db.1");
  await tab.sees(".line", "database is ready");
  killLeader();
  ctl("cluster info");
  await tab.sees("nav .count");
  const terminal = await tab.openTerminal();
  await terminal.page.keyboard.type("echo new leader >>/more; exit 4\n");
  await terminal.sees("#state", "exited with code 4");
  await terminal.page.close();
  await tab.sees(".line", "new leader");
  assert.equal(await tab.page.locator(".line").count(), 2);
  await tab.go("/services/shop_web");
  await tab.act("Scale", "shop_web=2", "2");
  await tab.sees(".summary", "2 / 2");

  killLeader();
  await tab.sees(".notice", "The cluster has no leader");
  await tab.sees("[aria-disabled]", "Scale");
  await tab.go("/services");
  process.kill(pids.find(Boolean), "SIGKILL");
  await tab.sees("#stale", "Out of date");
  await tab.sees("td", "shop_web");
}

await run(async () => {
  loadImages();
  deploy(1);
  deploy(2);
  const tab = await logIn((await serve()).link);
  await tab.go("/stacks/shop");
  await tab.act("Roll back", "ctl stack rollback shop");
  await tab.sees(".deploy", /Revision 3\s*deployed/);
  await service(tab);
  await nodes(tab);
  await team();
  await viewer();
  await outage(tab);
});
