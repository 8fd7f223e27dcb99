// Exchanges the code in a link's fragment for a cookie.

import { byId } from "./dom.js";

async function logIn() {
  const isLink = location.pathname === "/login";
  const code = isLink && location.hash.slice(1);
  history.replaceState(null, "", location.pathname + location.search);
  const response = code && (await fetch("/login", { method: "POST", body: code }));
  if (response && !response.ok) {
    byId("refusal").textContent = await response.text();
  } else if ((await fetch("/session")).ok) {
    // Also without a code: a link from another site is followed without the cookie, though there may be one.
    location.replace(isLink ? "/" : location.href);
  }
}

addEventListener("hashchange", logIn);
logIn();
