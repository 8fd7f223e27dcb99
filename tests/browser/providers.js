// Login providers on one address, over HTTPS: node providers.js ADDRESS [people]. Their CA is provider-ca.pem.
// Port 9001 signs tokens for CI jobs with any claims, as /KIND/token?CLAIM=VALUE. With `people`, port 9000 is oidc-provider.

import { execFileSync } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";

const [address, people] = process.argv.slice(2);

function certificate(name, flags) {
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`;
  execFileSync("openssl", `req -x509 ${key} -subj /CN=${name} -out ${name}.pem ${flags}`.split(" "), { stdio: "pipe" });
}
certificate("provider-ca", "-days 2");
const leaf = `-addext subjectAltName=IP:${address} -addext basicConstraints=CA:FALSE`;
certificate("provider", `-CA provider-ca.pem -CAkey provider-ca.key ${leaf}`);
const tls = { key: readFileSync("provider.key"), cert: readFileSync("provider.pem") };
const listen = (port, handler) => once(createServer(tls, handler).listen(port, address), "listening");

const rsa = generateKeyPairSync("rsa", { modulusLength: 2048 });

function jobToken(iss, { audience, exp = Date.now() / 1000 + 3000, ...claims }) {
  const parts = [
    { alg: "RS256", kid: "1" },
    { iss, sub: "job", aud: audience, exp: Math.floor(exp), ...claims },
  ];
  const message = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${message}.${sign("sha256", Buffer.from(message), rsa.privateKey).toString("base64url")}`;
}

await listen(9001, (request, response) => {
  const url = new URL(request.url, `https://${address}:9001`);
  const [, kind, page] = url.pathname.split("/");
  const issuer = `${url.origin}/${kind}`;
  const pages = {
    ".well-known": { issuer, jwks_uri: `${issuer}/keys` },
    keys: { keys: [{ kty: "unknown" }, { ...rsa.publicKey.export({ format: "jwk" }), kid: "1" }] },
    token: request.headers.authorization === "Bearer job" && {
      value: jobToken(issuer, Object.fromEntries(url.searchParams)),
    },
  };
  response.end(JSON.stringify(pages[page]));
});

if (people) {
  const { default: Provider } = await import("oidc-provider");
  const groups = (name) => JSON.parse(readFileSync("groups.json", "utf8"))[name] ?? [];
  const provider = new Provider(`https://${address}:9000`, {
    clients: [
      {
        client_id: "roadstead",
        client_secret: "s3cret +/%&",
        redirect_uris: ["http://127.0.0.1:7481/callback", "https://team.test:7480/login/callback"],
        id_token_signed_response_alg: "ES256",
      },
    ],
    jwks: { keys: [generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ format: "jwk" })] },
    claims: { profile: ["preferred_username"], groups: ["groups"] },
    pkce: { required: () => true },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, preferred_username: sub, groups: groups(sub) }),
    }),
  });
  await listen(9000, provider.callback());
}
console.log("ready");
