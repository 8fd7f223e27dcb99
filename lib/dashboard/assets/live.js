// The page's WebSocket: changed parts, log lines, and the notice that the page is out of date.

import { all, byId, formatTime, on, openSocket, parse, patch } from "./dom.js";

/**
 * `Update` in live.rs.
 * @typedef {{type: "parts", count: number, changed: Record<string, string>}} Parts
 * @typedef {{type: "stale", reason: string}} Stale
 * @typedef {{type: "log", lines: string, notice: string}} Log
 */

const RETRY_MS = 1000;
/** The server sends something every few seconds. */
const SILENCE_MS = 12_000;
const MAX_LOG_LINES = 2000;

/** @type {WebSocket | undefined} */
let socket;
let timer = 0;
let updated = new Date();
let isNewLog = true;
/** Lines that came while the user was reading further up. */
const held = document.createDocumentFragment();

function disconnect() {
  clearTimeout(timer);
  if (socket) socket.onclose = null;
  socket?.close();
  socket = undefined;
}

/** Follows the page at the current address. */
export function connect() {
  disconnect();
  isNewLog = true;
  socket = openSocket();
  socket.onmessage = (event) => {
    /** @type {Parts | Stale | Log} */
    const update = JSON.parse(event.data);
    if (update.type === "log") return showLog(update);
    if (update.type === "parts") showParts(update);
    else showStale(update.reason);
    expectUpdate();
  };
  socket.onclose = () => {
    disconnect();
    showStale("The connection to the dashboard is lost.");
    timer = setTimeout(reconnect, RETRY_MS);
  };
  expectUpdate();
}

async function reconnect() {
  const session = await fetch("/session").catch(() => undefined);
  if (session?.status === 401) location.reload();
  else connect();
}

function expectUpdate() {
  clearTimeout(timer);
  timer = setTimeout(() => {
    showStale("Updates have stopped.");
    timer = setTimeout(connect, 3 * SILENCE_MS);
  }, SILENCE_MS);
}

/** @param {string} reason */
function showStale(reason) {
  byId("stale").textContent = `Out of date since ${formatTime(updated)}. ${reason} Trying again…`;
  document.body.dataset.state = "stale";
}

/** @param {Parts} update */
function showParts({ count, changed }) {
  for (const part of all(".part").slice(count)) part.remove();
  while (all(".part").length < count) byId("main").append(parse('<div class="part"></div>'));
  for (const [index, part] of all(".part").entries()) {
    if (index in changed) patch(part, parse(changed[index]));
  }
  updated = new Date();
  byId("stale").replaceChildren();
  document.body.dataset.state = "live";
}

/** @param {HTMLElement} log */
const isAtEnd = (log) => log.scrollHeight - log.scrollTop - log.clientHeight < 30;

/** @param {ParentNode} lines */
function trim(lines) {
  for (const line of [...lines.children].slice(0, -MAX_LOG_LINES)) line.remove();
}

/** @param {HTMLElement} log */
function jumpToEnd(log) {
  log.append(held);
  trim(log);
  log.scrollTop = log.scrollHeight;
}

/** @param {Log} update */
function showLog({ lines, notice }) {
  const log = document.getElementById("log");
  if (!log) return;
  if (isNewLog) {
    log.replaceChildren();
    held.replaceChildren();
    log.classList.add("loaded");
  }
  const follows = isAtEnd(log);
  byId("log-notice").textContent = notice;
  held.append(parse(lines));
  trim(held);
  if (follows) jumpToEnd(log);
  const [target] = all(".target", log);
  if (target) log.scrollTop = target.offsetTop - log.clientHeight / 2;
  isNewLog = false;
}

on("scroll", "#log", (log) => {
  byId("follow").hidden = isAtEnd(log);
  if (isAtEnd(log) && held.firstChild) jumpToEnd(log);
});
on("click", "#follow", () => jumpToEnd(byId("log")));
on("click", "#earlier", () => {
  const first = document.querySelector("#log time")?.getAttribute("datetime");
  const query = new URLSearchParams(location.search);
  for (const name of ["since", "range", "around"]) query.delete(name);
  if (first) query.set("until", String(Date.parse(first) + 1));
  location.search = String(query);
});

// A hidden tab costs the cluster nothing, unless it has a log whose place would be lost.
document.addEventListener("visibilitychange", () => {
  if (document.hidden && !document.getElementById("log")) disconnect();
  else if (!socket) connect();
});
