// One cursor across all graphs of a page. Dragging it selects a time range.

import { all, formatTime, on } from "./dom.js";

/** @type {number | undefined} Where a drag began, as a fraction of the width. */
let start;
/** @type {Map<Element, string | null>} The texts that the cursor has replaced. */
const replaced = new Map();

/** @type {(plot: Element, event: PointerEvent) => number} */
function position(plot, event) {
  const box = plot.getBoundingClientRect();
  return Math.min(1, Math.max(0, (event.clientX - box.left) / box.width));
}

/** @param {number} fraction */
function pointAt(fraction) {
  const { since, until, step } = all(".graph")[0].dataset;
  const offset = Math.round(fraction * (Number(until) - Number(since)));
  return { ms: Number(since) + offset, index: Math.round(offset / Number(step)) };
}

/** @type {(element: Element, text: string) => void} */
function replace(element, text) {
  if (!replaced.has(element)) replaced.set(element, element.textContent);
  element.textContent = text;
}

on("pointermove", ".plot", (plot, event) => {
  const at = position(plot, event);
  const { ms, index } = pointAt(at);
  for (const graph of all(".graph")) graph.dataset.keep = "";
  for (const times of all(".times")) times.dataset.cursor = formatTime(new Date(ms));
  for (const cursor of all(".cursor")) {
    cursor.setAttribute("x", `${100 * Math.min(at, start ?? at)}%`);
    cursor.setAttribute("width", `${0.1 + 100 * Math.abs(at - (start ?? at))}%`);
  }
  for (const legend of all("[data-values]")) {
    const point = legend.dataset.values?.split("|").find((point) => point.startsWith(`${index}:`));
    replace(legend, point?.split(":")[1] ?? "–");
  }
});

on("pointerleave", ".plot", (plot, event) => {
  if (event.target !== plot) return;
  start = undefined;
  for (const graph of all(".graph")) delete graph.dataset.keep;
  for (const [element, text] of replaced) element.textContent = text;
  replaced.clear();
});

on("pointerdown", ".plot", (plot, event) => {
  if (event.button !== 0) return;
  start = position(plot, event);
  plot.setPointerCapture(event.pointerId);
});

on("pointerup", ".plot", (plot, event) => {
  const end = position(plot, event);
  if (start !== undefined && Math.abs(end - start) > 0.02) {
    const query = new URLSearchParams(location.search);
    query.delete("range");
    query.set("since", String(pointAt(Math.min(start, end)).ms));
    query.set("until", String(pointAt(Math.max(start, end)).ms));
    location.search = String(query);
  }
  start = undefined;
});
