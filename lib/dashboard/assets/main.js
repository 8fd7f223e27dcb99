// Starts a page: its live updates, its filters and the keyboard.

import "./actions.js";
import "./graphs.js";
import { all, byId, on } from "./dom.js";
import { connect } from "./live.js";

let timer = 0;

on("input", "[data-parameter]", (field) => {
  const { name, value } = /** @type {HTMLInputElement} */ (field);
  const url = new URL(location.href);
  for (const outdated of [name, "page", "around"]) url.searchParams.delete(outdated);
  if (value) url.searchParams.set(name, value);
  // What is on screen must not pass for another host's, should that one not answer.
  if (name === "node") return location.assign(url);
  history.replaceState(null, "", url);
  clearTimeout(timer);
  timer = setTimeout(connect, 200);
});

// Links to another view of the same page keep the scroll position.
on("click", "[data-in-place]", (link, event) => {
  if (event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  history.pushState(null, "", link.getAttribute("href"));
  connect();
});
addEventListener("popstate", () => location.hash || location.reload());

const showKeys = () => /** @type {HTMLDialogElement} */ (byId("keys")).showModal();
on("click", "#help", showKeys);
on("click", "#logout", async () => {
  const response = await fetch("/session", { method: "DELETE" });
  if (response.ok) location.assign("/login");
  else alert(`You are still logged in. ${await response.text()}`);
});

/** @param {number} step */
function focusRow(step) {
  const links = all("main tbody tr, .findings li").flatMap((row) => all("a", row).slice(0, 1));
  links[links.findIndex((link) => link.matches(":focus")) + step]?.focus();
}

let previousKey = "";

on("keydown", "*", (target, event) => {
  const { key } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || target.closest("dialog[open]")) return;
  if (target.matches("input, select")) {
    if (key === "Escape") target.blur();
    if (key === "Enter" && target.matches("input")) setTimeout(() => focusRow(1));
    return;
  }
  const isJump = previousKey === "g";
  previousKey = key;
  if (isJump) all(`[data-key="${CSS.escape(key)}"]`)[0]?.click();
  else if (key === "/") all("[type=search]")[0]?.focus();
  else if (key === "j") focusRow(1);
  else if (key === "k") focusRow(-1);
  else if (key === "?") showKeys();
  else return;
  event.preventDefault();
});

// On a narrow screen the navigation is one row that scrolls.
all("nav")[0].scrollLeft = (all("nav [aria-current]")[0]?.offsetLeft ?? 0) - innerWidth / 3;
connect();
