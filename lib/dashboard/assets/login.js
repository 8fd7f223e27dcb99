// Exchanges the code in a link's fragment for a cookie, and leads a browser that has one to its page.

import { byId, on } from "./dom.js";

// The page that was asked for, such as an alert's, while the browser is at a provider.
const WANTED = "page before login";
const isLoginPage = location.pathname.split("/")[1] === "login";

async function logIn() {
  const code = location.pathname === "/login" && location.hash.slice(1);
  history.replaceState(null, "", isLoginPage ? "/login" : location.pathname + location.search);
  const response = code && (await fetch("/login", { method: "POST", body: code }));
  if (response && !response.ok) {
    byId("refusal").textContent = await response.text();
  } else if ((await fetch("/session")).ok) {
    // Also without a code: a link from another site is followed without the cookie, though there may be one.
    const wanted = sessionStorage.getItem(WANTED) ?? "/";
    sessionStorage.removeItem(WANTED);
    location.replace(isLoginPage ? wanted : location.href);
  }
}

on("click", ".provider", () => {
  if (!isLoginPage) sessionStorage.setItem(WANTED, location.href);
});
addEventListener("hashchange", logIn);
logIn();
