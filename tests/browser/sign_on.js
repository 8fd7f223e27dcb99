// Single sign-on with two real providers. Gitea has a person's groups in its RS256 token; oidc-provider signs with ES256,
// and has them only at its userinfo endpoint.

import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { chownSync, copyFileSync, mkdtempSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { resolve } from "node:path";
import { ctl, newTab, run, until } from "./browser.js";
import { deployWithBackups, restoreBackup } from "./restore.js";
import { loadImages } from "./shop.js";

const { CTL, DESK_ADDRESS, TEAM_ADDRESS } = process.env;
const DASHBOARD = "https://team.test:7480";
const GITEA = `https://${DESK_ADDRESS}:3000`;
const PASSWORD = "correct-Horse-9";
const NOBODY = 65534;
const children = [];
const personal = { env: { ...process.env, ROADSTEAD_CONFIG: resolve("personal/config.json") }, encoding: "utf8" };
const asPerson = (line) => spawnSync(CTL, line.split(" "), personal);

/** Starts a program. `says` waits for a pattern in its output. */
function start(program, args, options) {
  const child = spawn(program, args, options);
  children.push(child);
  let said = "";
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (data) => {
      said += data;
    });
  const says = async (pattern) => {
    await until(`${program} says ${pattern}`, () => pattern.test(said) || (child.stderr.closed && child.stdout.closed));
    assert.match(said, pattern);
    return pattern.exec(said);
  };
  return { child, says };
}

/** Gitea with the user dora in the organisation shop, as the issuer gitea. It does not run as root. */
async function startGitea() {
  const home = mkdtempSync("/tmp/gitea-");
  chownSync(home, NOBODY, NOBODY);
  writeFileSync(
    "app.ini",
    `[server]\nPROTOCOL=https\nROOT_URL=${GITEA}\nCERT_FILE=${home}/provider.pem\nKEY_FILE=${home}/provider.key\nDISABLE_SSH=true
    [database]\nDB_TYPE=sqlite3\nSQLITE_JOURNAL_MODE=OFF\n[security]\nINSTALL_LOCK=true\n[cron.update_checker]\nENABLED=false
    [oauth2]\nJWT_SIGNING_PRIVATE_KEY_FILE=${home}/signing.key\n`,
  );
  execFileSync("openssl", ["genrsa", "-out", "signing.key", "2048"]);
  for (const file of [
    "app.ini",
    "provider.pem",
    "provider.key",
    "signing.key",
    `${homedir()}/.cache/roadstead/gitea/bin/gitea`,
  ]) {
    const copy = `${home}/${file.split("/").pop()}`;
    copyFileSync(file, copy);
    chownSync(copy, NOBODY, NOBODY);
  }
  const options = { uid: NOBODY, gid: NOBODY, cwd: home, env: { HOME: home, USER: "nobody", PATH: "/usr/bin" } };
  const args = (line) => `--work-path ${home} --config ${home}/app.ini ${line}`.split(" ");
  await start(`${home}/gitea`, args("web"), options).says(/Starting new Web server/);
  const account = `--username dora --password ${PASSWORD} --email dora@example.test --must-change-password=false`;
  execFileSync(`${home}/gitea`, args(`admin user create ${account}`), options);
  const curl = `-fsS --noproxy * --cacert provider-ca.pem -u dora:${PASSWORD} --json`.split(" ");
  const post = (path, body) =>
    JSON.parse(execFileSync("curl", [...curl, JSON.stringify(body), `${GITEA}/api/v1/${path}`]));
  post("orgs", { username: "shop" });
  const client = post("user/applications/oauth2", {
    name: "cluster",
    confidential_client: true,
    redirect_uris: [`${DASHBOARD}/login/callback`],
  });
  addIssuer("gitea", GITEA, client.client_id, client.client_secret);
}

function addIssuer(name, url, id, secret) {
  writeFileSync("client-secret", `\ufeff${secret}\r\n`);
  ctl(`issuer add ${name} ${url} --client-id ${id} --client-secret-file client-secret --ca provider-ca.pem`);
  ctl(`user trust shop-team --issuer ${name} groups=shop`);
}

async function open(url) {
  const tab = await newTab({ ignoreHTTPSErrors: true });
  await tab.page.goto(url);
  return tab;
}

/** The two forms of oidc-provider. */
async function signIn(tab, name) {
  await tab.page.fill("[name=login]", name);
  await tab.page.fill("[name=password]", PASSWORD);
  await tab.find("button", "Sign-in").click();
  await tab.find("button", "Continue").click();
}

async function withGitea() {
  const tab = await open(`${DASHBOARD}/stacks/shop`);
  await tab.audit();
  await tab.find(".provider", "gitea").click();
  await tab.page.fill("#user_name", "dora");
  await tab.page.fill("#password", PASSWORD);
  await tab.page.press("#password", "Enter");
  await tab.page.click("#authorize-app");
  await tab.isLive();
  assert.equal(tab.page.url(), `${DASHBOARD}/stacks/shop`);

  const links = await tab.page.locator("aside a[href^='/']").evaluateAll((all) => all.map((link) => link.href));
  for (const path of [...links, "/nodes/n0", "/volumes/shop_data", "/services/shop_db"]) {
    const response = await tab.page.goto(new URL(path, DASHBOARD).href);
    assert.equal(response.status(), 200, path);
    assert.doesNotMatch(await response.text(), /marked/, path);
  }
  await restoreBackup(tab, "shop");
  assert.deepEqual(
    JSON.parse(ctl("audit ls -o json")).filter((entry) => entry.refused),
    [],
  );

  await tab.go("/services/shop_db");
  await tab.follow("tr:has-text('running') a", "shop_db.1");
  const terminal = await tab.openTerminal();
  ctl("user rm dora");
  await tab.sees("h1", "Log in");
  await terminal.sees("body", /login has ended/);
}

async function withOidcProvider() {
  writeFileSync("groups.json", JSON.stringify({ admin: ["shop"], erin: ["shop"] }));
  const tab = await open(`${DASHBOARD}/login/with/corp`);
  await signIn(tab, "erin");
  await tab.isLive();
  await restoreBackup(tab, "shop");
  await tab.go("/services/shop_db");
  await tab.follow("tr:has-text('running') a", "shop_db.1");
  const terminal = await tab.openTerminal();
  const cookies = await tab.page.context().cookies(DASHBOARD);
  await tab.page.click("#logout");
  await terminal.sees("body", /login has ended/);
  await tab.sees("h1", "Log in");
  await tab.page.context().addCookies(cookies);
  assert.equal((await tab.page.goto(`${DASHBOARD}/stacks`)).status(), 401, "a copy of the cookie");

  await tab.find(".provider", "corp").click();
  await tab.isLive();
  ctl("user rm erin");
  await tab.sees("h1", "Log in");
  writeFileSync("groups.json", JSON.stringify({ admin: ["shop"], erin: ["blog"] }));
  await tab.find(".provider", "corp").click();
  await tab.sees("#refusal", "groups=blog");
  await tab.page.goto(`${DASHBOARD}/login/callback?code=a&state=b`);
  await tab.sees("#refusal", "not begun here");
}

async function withCtl(providers) {
  const [{ root }] = JSON.parse(ctl("issuer ls -o json"));
  const first = start(CTL, `context login ${TEAM_ADDRESS} --root ${root} --issuer corp`.split(" "), personal);
  const tab = await open((await first.says(/log in at: +(\S+)\n/))[1]);
  await signIn(tab, "admin");
  const [, name] = await first.says(/logged in as (admin\.\w+) .*\noperator of stacks shop;/);
  assert.equal(asPerson("exec shop_db.1 cat /data/orders").stdout, "precious");

  // As over ssh: the browser's last address is pasted. The demotion outlasts the new login.
  ctl(`user role ${name} viewer`);
  const second = start(CTL, "context login --issuer corp".split(" "), personal);
  const cookies = (await tab.page.context().cookies()).map((it) => `${it.name}=${it.value}`).join("; ");
  const [, link] = await second.says(/log in at: +(\S+)\n/);
  const curl = "-sS --noproxy * --cacert provider-ca.pem -o /dev/null -w %{redirect_url}\\n -b".split(" ");
  second.child.stdin.write(execFileSync("curl", [...curl, cookies, link]));
  await second.says(/viewer of stacks shop;/);

  providers.child.kill();
  await tab.page.goto(asPerson("dashboard --link").stdout.trim());
  await tab.isLive();
  assert.equal(asPerson("context logout").status, 0);
  await tab.sees("h1", "Log in");
  assert.match(asPerson("stack ls").stderr, /login has ended/);
}

await run(async () => {
  try {
    const providers = start("node", [new URL("providers.js", import.meta.url).pathname, DESK_ADDRESS, "people"]);
    loadImages();
    for (const stack of ["shop", "marked"]) deployWithBackups(stack);
    ctl("user create shop-team --role operator --stack shop --no-bundle");
    await providers.says(/ready/);
    addIssuer("corp", `https://${DESK_ADDRESS}:9000`, "roadstead", "s3cret +/%&");
    await startGitea();
    await withGitea();
    await withOidcProvider();
    await withCtl(providers);
  } finally {
    for (const child of children) child.kill("SIGKILL");
  }
});
