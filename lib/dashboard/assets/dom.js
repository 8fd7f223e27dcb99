// What every page needs: patching the document, local times, the theme, and copying commands.

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @type {(selector: string, root?: ParentNode) => HTMLElement[]} */
export const all = (selector, root = document) => Array.from(root.querySelectorAll(selector));

/**
 * Handles the events of all elements that match, now and later.
 * @template {keyof DocumentEventMap} Type
 * @param {Type} type
 * @param {string} selector
 * @param {(element: HTMLElement, event: DocumentEventMap[Type]) => void} handle
 */
export function on(type, selector, handle) {
  /** @param {DocumentEventMap[Type]} event */
  const listener = (event) => {
    const element = event.target instanceof Element && event.target.closest(selector);
    if (element) handle(/** @type {HTMLElement} */ (element), event);
  };
  document.addEventListener(type, listener, { capture: true });
}

/** @param {Intl.DateTimeFormatOptions} options */
const clock = (options) =>
  new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit", hourCycle: "h23", ...options });
const DATED = clock({ month: "short", day: "numeric", second: "2-digit" });
/** @type {Record<string, Intl.DateTimeFormat>} */
const FORMATS = {
  minute: clock({}),
  day: clock({ month: "short", day: "numeric" }),
  exact: clock({ second: "2-digit" }),
  precise: clock({ second: "2-digit", fractionalSecondDigits: 3 }),
};

/** @type {(date: Date, style?: string) => string} */
export function formatTime(date, style = "exact") {
  if (style !== "relative") {
    const needsDate = ["exact", "precise"].includes(style) && date.toDateString() !== new Date().toDateString();
    return (needsDate ? DATED : FORMATS[style]).format(date);
  }
  const elapsed = (Date.now() - date.getTime()) / 1000;
  const units = Object.entries({ d: 86400, h: 3600, m: 60, s: 1 });
  const unit = units.find(([, seconds]) => Math.abs(elapsed) >= 2 * seconds);
  if (!unit) return "now";
  const length = Math.floor(Math.abs(elapsed) / unit[1]) + unit[0];
  return elapsed > 0 ? `${length} ago` : `in ${length}`;
}

/** @param {HTMLElement[]} times */
function localize(times) {
  for (const time of times) {
    const date = new Date(time.getAttribute("datetime") ?? 0);
    const text = formatTime(date, time.dataset.style);
    if (time.textContent !== text) time.textContent = text;
    if (time.dataset.style === "relative") time.title ||= date.toLocaleString();
  }
}

/** @param {string} html from the server, which has escaped all text in it */
export function parse(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  localize(all("time", template.content));
  return template.content;
}

/**
 * Makes the children of `old` equal to those of `fresh`. Nodes are reused, so focus, selection and input stay.
 * @param {Element} old
 * @param {ParentNode} fresh
 */
export function patch(old, fresh) {
  const wanted = [...fresh.childNodes];
  for (const [index, node] of wanted.entries()) {
    const current = old.childNodes[index];
    if (!current) old.append(node);
    else if (current.isEqualNode(node)) continue;
    else if (current instanceof Element && node instanceof Element && isSameKind(current, node)) update(current, node);
    else current.replaceWith(node);
  }
  while (old.childNodes.length > wanted.length) old.lastChild?.remove();
}

/** @type {(a: Element, b: Element) => boolean} */
const isSameKind = (a, b) => a.tagName === b.tagName && a.id === b.id;

/** @type {(old: Element, fresh: Element) => void} */
function update(old, fresh) {
  if (old.hasAttribute("data-keep")) return;
  for (const name of [...old.getAttributeNames(), ...fresh.getAttributeNames()]) {
    const value = fresh.getAttribute(name);
    // What is unfolded is up to the user.
    if (name === "open" || value === old.getAttribute(name)) continue;
    if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  patch(old, fresh);
}

export function openSocket() {
  const page = encodeURIComponent(location.pathname + location.search);
  return new WebSocket(`${location.origin.replace("http", "ws")}/socket?page=${page}`);
}

let toastTimer = 0;

/** @param {string} text */
export function toast(text) {
  byId("toast").textContent = text;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => byId("toast").replaceChildren(), 2000 + 60 * text.length);
}

on("click", ".command", async (command) => {
  try {
    await navigator.clipboard.writeText(command.textContent ?? "");
    command.classList.add("copied");
    setTimeout(() => command.classList.remove("copied"), 1500);
  } catch {
    getSelection()?.selectAllChildren(command);
  }
});

const root = document.documentElement;
root.dataset.theme = localStorage.theme ?? "";
on("click", "#theme", () => {
  const opposite = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  root.dataset.theme = root.dataset.theme === opposite ? "" : opposite;
  localStorage.theme = root.dataset.theme;
});

localize(all("time"));
setInterval(() => localize(all("time[data-style=relative]")), 1000);
