// A stack whose volume has backups, and a restore of it in the browser. It needs `loadImages()` of shop.js.

import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { ctl, until } from "./browser.js";

/** Deploys the service STACK_db, with the volume STACK_data at /data. `volume` has further keys of that. */
export function deployWithBackups(stack, volume = {}) {
  writeFileSync("keys", "RESTIC_PASSWORD=open-sesame\n");
  const file = {
    name: stack,
    services: { db: { image: "localhost/tools:1", init: true, command: ["sleep", "9999"], volumes: ["data:/data"] } },
    volumes: { data: { driver: "cluster", "x-backup": { to: resolve("backups"), secret: "keys" }, ...volume } },
    secrets: { keys: { file: "keys" } },
  };
  writeFileSync(`${stack}.yaml`, JSON.stringify(file));
  ctl(`deploy --yes -f ${stack}.yaml`);
}

/** Waits until a task reads this text from a file. The task may be replaced meanwhile. */
export function reads(task, path, text) {
  return until(`${task} reads "${text}" from ${path}`, () => {
    try {
      return ctl(`exec ${task} cat ${path}`) === text;
    } catch {
      return false;
    }
  });
}

/** The tab's user backs up such a stack's volume, its data is spoilt, and the user gets it back. */
export async function restoreBackup(tab, stack) {
  const write = (text) => ctl(`exec ${stack}_db.1 sh -c`, `printf ${text} >/data/orders`);
  write("precious");
  await tab.go(`/backups/${stack}_data`);
  await tab.act("Create backup", `backup create --volume ${stack}_data`);
  // The schedule may make a newer backup at any moment, and that would have the spoilt data.
  const [newest] = JSON.parse(ctl(`backup ls --volume ${stack}_data -o json`));
  write("spoilt");

  await tab.go(`/backups/${stack}_data`);
  await tab.find(`tr:has-text("${newest.id}") button`, "Restore").click();
  await tab.sees("#action .command", `backup restore --volume ${stack}_data ${newest.id}`);
  await tab.sees(".plan", `The tasks of ${stack}_db stop`);
  await tab.audit();
  await tab.confirm();
  await reads(`${stack}_db.1`, "/data/orders", "precious");
}
