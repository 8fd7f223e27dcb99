// The variables of a stack, and what a stack's page leads with.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { ctl, logIn, MARKUP, run, serve, until } from "./browser.js";
import { loadImages } from "./shop.js";

function deploy(command, subject) {
  const web = { image: "localhost/tools:1", init: true, command, env_file: ".env", "x-route": "shop.test=80,tls=off" };
  writeFileSync("compose.yaml", JSON.stringify({ name: "shop", services: { web } }));
  const git = ["-c", "user.name=dora", "-c", "user.email=dora@example.test"];
  for (const words of [["init"], ["add", "compose.yaml", ".env"], ["commit", "-m", subject]]) {
    execFileSync("git", [...git, ...words], { stdio: "pipe" });
  }
  ctl("up -d");
}

const inTask = (name) => ctl("exec web sh -c", `echo "$${name}"`).trim();

async function oneVariable(tab) {
  const addresses = [];
  tab.page.on("request", (request) => addresses.push(request.url()));
  await tab.go("/stacks/shop");
  await tab.follow("a.button", "Variables");
  await tab.sees(".empty", "No variables yet");

  await tab.plan("Add variable", "env set -p shop SITE", "SITE");
  await tab.page.fill("#secret", `${MARKUP}\n`);
  await tab.audit();
  await tab.confirm();
  await tab.plan("Add variable", "env set -p shop TOKEN", "TOKEN");
  await tab.page.fill("#secret", "sesame");
  await tab.confirm();
  await tab.act("Generate password", "--generate DB_PASSWORD", "DB_PASSWORD");

  await tab.sees(".pending", /added DB_PASSWORD, SITE, TOKEN.*shop_web/s);
  await tab.sees("td", MARKUP);
  await tab.audit();
  assert.equal(inTask("SITE"), "committed");
  await tab.plan("Deploy", "env deploy -p shop");
  await tab.audit();
  await tab.confirm();
  await tab.sees("td .badge", "deployed");
  await until("the deploy ends", () => ctl("stack ls").includes(" deployed "));
  assert.deepEqual(["SITE", "PORT", "TOKEN"].map(inTask), [MARKUP, "80", "sesame"]);

  // An empty field must not erase a password.
  await tab.find("tr", "TOKEN").getByRole("button", { name: "Change" }).click();
  await tab.page.click("#confirm");
  await tab.sees("#failure", "the value is empty");
  await tab.page.click("#cancel");

  await tab.find("tr", "TOKEN").getByRole("button", { name: "Remove" }).click();
  await tab.confirm();
  await tab.sees(".pending", "removed TOKEN");
  await tab.act("Undo", "env undo -p shop");
  await tab.lacks(".pending");
  assert.doesNotMatch(addresses + ctl("audit ls") + (await tab.page.content()), /sesame/);
  await tab.find("tr", "TOKEN").getByRole("link", { name: "Show" }).click();
  await tab.sees("td", "sesame");

  await tab.go("/variables/shop?previews=1");
  await tab.sees(".empty", "never get those of the stack");
  await tab.go("/services/shop_web");
  await tab.sees("dd", "PORT=80");
  await tab.audit();
}

async function failedDeploy(tab) {
  assert.throws(() => deploy(["sh", "-c", "echo no such column; exit 1"], "A bad commit"));
  await tab.go("/stacks/shop");
  await tab.sees(".summary", /Live commit.*The first commit/s);
  await tab.audit();
  await tab.follow(".findings a.button", "Logs");
  await tab.sees(".line", "no such column");
  await tab.lacks(".line", "serving");
  await tab.audit();

  await tab.go("/stacks");
  await tab.audit();
  await tab.page.setViewportSize({ width: 390, height: 800 });
  for (const path of ["/stacks", "/stacks/shop"]) {
    await tab.go(path);
    await tab.sees("a.external:visible", "shop.test");
  }
}

await run(async () => {
  loadImages();
  writeFileSync(".env", "SITE=committed\nPORT=80\n");
  deploy(["sh", "-c", "echo serving; exec httpd -f"], "The first commit");
  const tab = await logIn((await serve()).link);
  for (const step of [oneVariable, failedDeploy]) await step(tab);
});
