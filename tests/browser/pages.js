// Every page of a cluster, from a machine without an agent.

import assert from "node:assert/strict";
import { ctl, logIn, MARKUP, run, serve } from "./browser.js";
import { deploy, loadImages } from "./shop.js";

async function fromGraphToLog(tab) {
  await tab.go("/services/shop_web?range=15m");
  await tab.sees(".mark text", /rev \d/);
  await tab.sees(".facts", MARKUP);
  await tab.audit();
  const box = await tab.find(".plot").boundingBox();
  await tab.page.mouse.move(box.x + 10, box.y + 30);
  await tab.page.mouse.down();
  await tab.page.mouse.move(box.x + box.width + 5, box.y + 30);
  await tab.page.mouse.up();
  await tab.page.waitForURL(/until=/);
  await tab.follow("a", "Logs of this time");
  await tab.sees(".command", /service logs --since \S+ --until \S+ shop_web/);
  // Of a task that the second deploy has replaced.
  await tab.sees(".line", "release 1");

  await tab.go("/logs");
  await tab.sees(".line", "database is ready");
  await tab.sees(".line", MARKUP);
  await tab.audit();
  await tab.page.fill("[name=grep]", "rel.* 2");
  await tab.sees("mark", "release 2");
  await tab.lacks(".line", "database");
  await tab.follow(".when");
  await tab.sees(".target", "release 2");
  await tab.sees(".line", "database is ready");
}

async function lostNode(tab) {
  await tab.go("/nodes");
  process.kill(JSON.parse(process.env.AGENT_PIDS)[0]);

  await tab.sees("tr", /n0.*down/);
  await tab.go("/logs?of=service=shop_db");
  await tab.sees("#log-notice", "node n0");
}

async function manyTasks(tab) {
  ctl("service create -d --name many --replicas 1000 --constraint node.hostname==absent localhost/tools:1");
  await tab.go("/services/many");
  await tab.sees("footer", "1–50 of 1000");
  await tab.follow("a", "Next");
  await tab.sees("td", "many.51");
  const fresh = await logIn((await serve()).link);
  const weight = await fresh.weight();
  await fresh.page.close();
  console.log(`the first page has ${weight} bytes`);
  assert(weight > 30_000 && weight < 100_000);
}

await run(async () => {
  const tab = await logIn((await serve()).link);
  await tab.sees(".empty", "No services yet");
  loadImages();
  const crash = ["localhost/tools:1", "sh", "-c", "echo last words; exit 3"];
  ctl("service create -d --name crash --restart-condition none", ...crash);
  ctl("alert silence --for 1h --object other --comment", MARKUP);
  ctl("node update n0 --label-add", `note=${MARKUP}`);
  deploy(1);
  deploy(2);
  await tab.sees(".findings", "crash");
  await tab.sees(".graph", "Memory");
  await tab.audit();

  for (const [path, selector, text] of [
    ["/stacks", "tr", /shop.*running/],
    ["/stacks/shop", ".deploy", "Revision 2"],
    ["/services", "tr", /shop_web.*iB.*shop\.test/],
    ["/services/shop_db?by=task", ".legend", "shop_db.1"],
    ["/nodes", "tr", /n1.*ready.*%/],
    ["/nodes/n0", ".facts", MARKUP],
    ["/routes", "tr", /shop\.test.*serving/],
    ["/routes/shop.test", "tr", "shop_web"],
    ["/volumes", "tr", /shop_data.*n0/],
    ["/volumes/shop_data", "tr", "shop_db"],
    ["/events?type=stack", "tr", /shop.*admin/],
    ["/alerts", "td", MARKUP],
    ["/containers?node=n0", "tr", "shop_db"],
    [`/nodes/${encodeURIComponent(MARKUP)}`, ".empty", MARKUP],
  ]) {
    await tab.go(path);
    await tab.sees(selector, text);
    await tab.lacks("main .notice.bad");
    await tab.audit();
  }

  await tab.go("/services");
  await tab.find("th a", "Memory").click();
  await tab.sees("tr:last-child", "crash");
  await tab.follow("td a", "crash");
  await tab.follow("td a", "crash.1");
  await tab.sees(".summary div", /Exit code\s*3/);
  await tab.sees(".line", "last words");
  await tab.audit();
  // Early enough for the nodes to renew their leases with it.
  ctl("cluster update --lost-after 6s");
  await fromGraphToLog(tab);
  await manyTasks(tab);
  await lostNode(tab);
  await tab.page.click("#logout");
  await tab.sees("h1", "Log in");
});
