// The stack that the tests of a cluster look at. They run in a directory with layer.tar, and have the nodes n0 and n1.

import { writeFileSync } from "node:fs";
import { ctl, MARKUP } from "./browser.js";

export function loadImages() {
  for (const node of ["n0", "n1"]) {
    ctl(`image import --node ${node} layer.tar localhost/tools:1`);
    ctl(`image tag --node ${node} localhost/tools:1 localhost/tools:2`);
  }
}

export function deploy(release) {
  const quick = {
    update_config: { monitor: "1s", parallelism: 2 },
    rollback_config: { monitor: "1s", parallelism: 2 },
  };
  const service = (script) => ({
    image: "localhost/tools:1",
    init: true,
    command: ["sh", "-c", script, MARKUP],
    environment: { PASSWORD: "sesame" },
  });
  const services = {
    web: {
      ...service(`echo release ${release}; echo "$$0"; exec httpd -f`),
      "x-route": "shop.test=80",
      deploy: { ...quick, labels: { [MARKUP.replaceAll("=", " ")]: MARKUP } },
    },
    db: {
      ...service("echo database is ready; touch /more; exec tail -f /more"),
      volumes: ["data:/data"],
      deploy: { ...quick, placement: { constraints: ["node.hostname==n0"] } },
    },
  };
  writeFileSync("compose.yaml", JSON.stringify({ name: "shop", services, volumes: { data: {} } }));
  ctl("deploy --yes");
}
