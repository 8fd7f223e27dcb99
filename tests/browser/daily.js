// Failed requests, canaries, secrets and silences, and the pages of users, the audit log and the registry.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { get } from "node:http";
import { ctl, logIn, MARKUP, run, serve, until } from "./browser.js";
import { reads } from "./restore.js";
import { loadImages } from "./shop.js";

const SERVER = `mkdir -p /www/cgi-bin; cd /www/cgi-bin
printf '#!/bin/sh\\necho Status: 500 Broken; echo' >fail
printf '#!/bin/sh\\nsleep 1; echo Status: 200 OK; echo' >slow
chmod +x *; echo -n $$0 >/release; exec httpd -f -h /www`;

function deploy(release) {
  const web = {
    image: "localhost/tools:1",
    init: true,
    command: ["sh", "-c", SERVER, release],
    secrets: ["token", "own"],
    "x-route": "shop.test=80,tls=off",
    "x-update-canary": 1,
    deploy: { replicas: 2, update_config: { monitor: "1s" }, rollback_config: { monitor: "1s" } },
  };
  const secrets = { token: { external: true }, own: { file: "value" } };
  writeFileSync("compose.yaml", JSON.stringify({ name: "shop", services: { web }, secrets }));
  ctl("deploy --yes");
}

const status = (host, path) =>
  new Promise((resolve) => {
    const options = { host, path, headers: { host: "shop.test" }, agent: false };
    get(options, (response) => resolve(response.resume().statusCode)).on("error", resolve);
  });

async function requests(tab) {
  const [n0, n1] = JSON.parse(process.env.NODE_ADDRESSES);
  await until("a request fails", async () => (await status(n0, "/cgi-bin/fail?key=sesame")) === 500);
  await until("a request is slow", async () => (await status(n1, "/cgi-bin/slow?key=sesame")) === 200);
  const listed = ctl("service requests --route http://shop.test shop_web");
  assert.match(listed, /200 .*GET \/cgi-bin\/slow +n1.*500 .*GET \/cgi-bin\/fail +n0/s);
  assert.deepEqual(JSON.parse(ctl("service requests -o json --route other.test shop_web")), []);
  await tab.go("/routes/shop.test");
  await tab.sees("tr", /500.*cgi-bin\/fail.*n0/);
  await tab.audit();
  await tab.go("/services/shop_web?requests=slow");
  await tab.sees("tr", /200.*cgi-bin\/slow.*n1/);
  await tab.lacks("tr", "cgi-bin/fail");
}

async function canaries(tab) {
  deploy("good");
  await tab.go("/");
  await tab.plan("Promote", "service promote shop_web");
  await tab.audit();
  await tab.confirm();
  await tab.go("/stacks/shop");
  await tab.sees(".deploy", /Revision 2\s*deployed/);
  deploy("bad");
  await tab.go("/services/shop_web");
  await tab.audit();
  await tab.act("Abort", "stack cancel shop");
  await tab.go("/stacks/shop");
  await tab.sees(".deploy", /Revision 3\s*rolled.back/);
  await tab.lacks(".deploy", /Revision 2.*Roll back/s);
  for (const slot of [1, 2]) await reads(`shop_web.${slot}`, "/release", "good");
}

async function secrets(tab) {
  ctl("service update --update-canary off shop_web");
  const addresses = [];
  tab.page.on("request", (request) => addresses.push(request.url()));
  await tab.go("/secrets");
  await tab.audit();
  await tab.plan("Set value", "secret update shop_own -");
  await tab.sees(".plan", /shop_web does not get it.*the next deploy/);
  await tab.audit();
  await tab.go("/secrets?q=token");
  await tab.plan("Set value", "secret update token -");
  await tab.sees(".plan", "shop_web gets it");
  await tab.page.fill("#secret", "too long ".repeat(57_000));
  await tab.page.click("#confirm");
  await tab.sees("#failure", "at most 500 KiB");
  const value = "sesame & größe\n".repeat(100);
  await tab.page.fill("#secret", value);
  await tab.confirm();
  await reads("shop_web.1", "/run/secrets/token", value);
  assert.doesNotMatch(addresses + ctl("audit ls") + (await tab.page.content()), /sesame/);
}

async function silences(tab) {
  await tab.go("/alerts");
  await tab.find(".findings li", "broken").getByRole("button", { name: "Silence" }).click();
  await tab.page.fill("[name=comment]", MARKUP);
  await tab.page.selectOption("#action select", "4 hours");
  await tab.sees("#action .command", /--check \S+ --object broken --for 4h --comment/);
  await tab.audit();
  await tab.confirm();
  await tab.sees(".findings .tag", "silenced");
  await tab.sees("td", MARKUP);
  await tab.audit();
  await tab.act("End silence", "alert unsilence");
  await tab.sees(".empty", "Nothing is silenced");
}

async function lists(tab) {
  const token = ctl("registry token create ci --access push --repository shop").trim();
  ctl("login --node n0 registry.test --username any --password", token);
  ctl("image tag --node n0 localhost/tools:1 registry.test/shop/web:1.4");
  ctl("image push --node n0 registry.test/shop/web:1.4");
  ctl("user create olga --role operator --service blog* --out olga");
  for (const [path, text] of [
    ["/users", /olga.*operator.*blog\*/],
    ["/audit?user=admin", /admin.*olga/],
    ["/registry", /ci.*push.*shop/],
  ]) {
    await tab.go(path);
    await tab.sees("tr", text);
    await tab.audit();
  }
  await tab.follow("td a", "shop/web");
  await tab.sees("tr", /1\.4.*iB/);
  await tab.audit();

  // What a user may not see is left out, and the rest is shown.
  const other = await logIn(ctl("dashboard --link --user olga").trim(), { ignoreHTTPSErrors: true });
  await other.go("/routes/shop.test");
  await other.lacks("main", "cgi-bin");
  await other.lacks("main .notice.bad");
  await other.lacks("nav a", "Audit log");
}

await run(async () => {
  loadImages();
  writeFileSync("value", "first");
  ctl("secret create token value");
  ctl("registry enable registry.test --tls internal");
  ctl("service create -d --name broken --restart-condition none localhost/tools:1 sh -c", "exit 3");
  deploy("first");
  const tab = await logIn((await serve()).link);
  for (const step of [requests, canaries, secrets, silences, lists]) await step(tab);
});
