// Connects xterm.js to a shell; terminal.rs describes the messages.

import { byId, openSocket } from "./dom.js";

/** Less than the server takes in one message. */
const CHUNK_BYTES = 16 * 1024;

/** @param {string} name of a file that build.rs has embedded */
const load = (name) => import(`./${name}`);
/** @type {[typeof import("@xterm/xterm"), typeof import("@xterm/addon-fit")]} */
const [{ Terminal }, { FitAddon }] = await Promise.all([load("xterm.mjs"), load("addon-fit.mjs")]);

const style = getComputedStyle(byId("terminal"));
const theme = { background: style.backgroundColor, foreground: style.color };
const terminal = new Terminal({ fontFamily: style.fontFamily, fontSize: 13, scrollback: 10_000, theme });
const fit = new FitAddon();
terminal.loadAddon(fit);
terminal.open(byId("terminal"));

const socket = openSocket();
socket.binaryType = "arraybuffer";
let end = "The connection is lost.";

socket.onopen = () => {
  byId("state").textContent = "Connected";
  new ResizeObserver(() => {
    fit.fit();
    if (socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify([terminal.rows, terminal.cols]));
  }).observe(byId("terminal"));
  terminal.onData((text) => {
    const bytes = new TextEncoder().encode(text);
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) socket.send(bytes.subarray(at, at + CHUNK_BYTES));
  });
  terminal.focus();
};
/** @param {MessageEvent<string | ArrayBuffer>} event */
socket.onmessage = ({ data }) => {
  if (typeof data === "string") end = data;
  else terminal.write(new Uint8Array(data));
};
/** @param {CloseEvent} event */
socket.onclose = ({ reason }) => {
  terminal.options.disableStdin = true;
  byId("state").textContent = `${reason || end} Reload for a new shell.`;
};
