// The data of a cluster: backups, the trash, a volume's files, and the remedy for a lost node.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { ctl, logIn, MARKUP, run, serve } from "./browser.js";
import { deployWithBackups, reads, restoreBackup } from "./restore.js";
import { loadImages } from "./shop.js";

const sh = (script, ...rest) => ctl("exec bank_db.1 sh -c", `cd /data; ${script}`, ...rest);

async function trash(tab) {
  await tab.follow("a", "Trash");
  await tab.sees("td", "bank_data");
  await tab.audit();
  await tab.find("tr:not(:has(.tag)) button", "Bring back").click();
  await tab.sees("#action .command", "volume undelete");
  await tab.audit();
  await tab.confirm();
  await reads("bank_db.1", "/data/orders", "spoilt");
}

async function stack(tab) {
  await tab.go("/stacks/bank");
  await tab.follow("main a", "Backups");
  await tab.act("Create backup", "backup create --stack bank");
  await tab.sees("td", "bank_data@");
  await tab.audit();
  await tab.act("Verify", "backup verify --stack bank");
  await tab.plan("Restore", "backup restore --stack bank");
  await tab.sees(".plan", "The present data of bank_data goes to the trash");
  await tab.page.click("#cancel");
}

async function cluster(tab) {
  ctl(`backup enable ${resolve("all")} --secret-file keys`);
  await tab.go("/backups");
  await tab.act("Create backup", "backup create");
  await tab.sees(".summary div", /Last backup.*(ago|now)/);
  await tab.sees("td", "state and images");
  await tab.audit();
  await tab.act("Verify", "backup verify");
  sh("rm orders");
  await tab.find("td button", "Restore").click();
  await tab.sees("#action .command", "backup restore --at");
  await tab.sees(".plan", "The tasks of bank_db stop");
  await tab.confirm();
  await reads("bank_db.1", "/data/orders", "spoilt");
}

async function files(admin) {
  sh(
    'mkdir "$0"; echo "$0" >"$0/page.html"; mkfifo fifo; ln -s .. up; seq 200000 >long; echo odd >"$(printf "a\\377")"',
    MARKUP,
  );
  ctl("user create olga --role operator --out olga");
  const tab = await logIn(ctl("dashboard --link --user olga").trim(), { ignoreHTTPSErrors: true });
  await tab.go("/volumes/bank_data");
  await tab.follow("a", "Files");
  const root = tab.page.url();
  await tab.sees("td", "up → ..");
  await tab.audit();
  const [download] = await Promise.all([
    tab.page.waitForEvent("download"),
    tab.find("tr", "long").getByText("Download").click(),
  ]);
  assert.equal(download.suggestedFilename(), "long");
  assert(readFileSync(await download.path(), "utf8") === Array.from(Array(200000), (_, at) => `${at + 1}\n`).join(""));
  await tab.follow("td a", MARKUP);
  await tab.follow("td a", "page.html");
  await tab.sees("pre", MARKUP);
  await tab.audit();
  const type = await tab.find("a", "Download").evaluate(async (a) => (await fetch(a.href)).headers.get("content-type"));
  assert.equal(type, "application/octet-stream");
  for (const [path, text] of [
    ["a%25FF", "odd"],
    ["fifo", "has no content"],
    ["up/x", "not followed"],
    ["..", "leads out of the volume"],
    ["long", "the first 256"],
  ]) {
    await tab.go(`${root}&path=${path}`);
    await tab.sees("main", text);
  }
  // An open page reads once, or it would fill the audit log.
  const countReads = () => ctl("audit ls --limit 5000").match(/VolumeFiles\.ReadVolumeFile/g).length;
  const before = countReads();
  mkdirSync("folder");
  writeFileSync("folder/of-the-host", "");
  ctl(`volume create --node n0 --opt type=none --opt o=bind --opt device=${resolve("folder")} bound`);
  await admin.go("/secrets");
  await admin.plan("Set value", "secret update bank_keys");
  await admin.sees(".plan", "The backups of volume bank_data");
  assert.equal(countReads(), before);
  await admin.go("/files/bound?node=n0");
  await admin.sees("td", "of-the-host");
  await tab.go("/files/bound?node=n0");
  await tab.sees(".empty", "only administrators");

  ctl("user role olga viewer");
  await tab.go(root);
  await tab.sees("h1", "Not allowed");
  await tab.go("/backups/bank_data");
  await tab.sees("[aria-disabled]", "Restore");
  await tab.page.context().close();
}

async function lostNode(tab) {
  await tab.go("/volumes/bank_data");
  await tab.act("Resize", "volume resize bank_data 512m");
  await tab.sees(".meter", "512");
  await tab.sees("td:nth-child(6):not(:has(.tag)) a");
  const holder = await tab.find("td:nth-child(3)").innerText();
  process.kill(JSON.parse(process.env.AGENT_PIDS)[holder.slice(1)]);
  await tab.plan("Fail over", "volume failover --to");
  await tab.audit();
  await tab.confirm();
  await tab.lacks("td:nth-child(3)", holder);
  await reads("bank_db.1", "/data/orders", "spoilt");
}

await run(async () => {
  const isThorough = process.env.ROADSTEAD_STRESS === "1";
  loadImages();
  deployWithBackups("bank", isThorough ? { driver_opts: { size: "256m", copies: 1 } } : {});
  const tab = await logIn((await serve()).link);
  await restoreBackup(tab, "bank");
  await tab.audit();
  await trash(tab);
  await stack(tab);
  await cluster(tab);
  if (isThorough) {
    // Early enough for the nodes to renew their leases with it.
    ctl("cluster update --lost-after 15s");
  }
  await files(tab);
  await tab.go("/trash");
  if (isThorough) await tab.act("Delete", "volume purge --node");
  await tab.act("Empty trash", "volume purge --all");
  await tab.sees(".empty", "The trash is empty");
  if (isThorough) await lostNode(tab);
});
