// The dialog of an action. Only the plan that is on screen can be confirmed.

import { byId, on, parse, patch, toast } from "./dom.js";

const dialog = /** @type {HTMLDialogElement} */ (byId("action"));
let url = new URL(location.href);
/** Counts inputs, so that the plan for an earlier one is dropped. */
let version = 0;
let timer = 0;

function invalidate() {
  version += 1;
  clearTimeout(timer);
  document.getElementById("confirm")?.setAttribute("disabled", "");
}

async function showPlan() {
  const wanted = version;
  const response = await fetch(url).catch(() => undefined);
  const html = response?.ok && (await response.text());
  if (wanted !== version) return;
  if (!html) {
    dialog.close();
    return toast("Cannot get the plan. Reload the page, and try again.");
  }
  patch(dialog, parse(html));
  if (dialog.open) return;
  dialog.showModal();
  dialog.querySelector("input")?.select();
}

on("click", "[data-plan]", async (button) => {
  url = new URL(button.dataset.plan ?? "", location.href);
  invalidate();
  dialog.replaceChildren();
  button.ariaBusy = "true";
  await showPlan();
  button.ariaBusy = null;
});

on("input", "#action [name]", (field) => {
  const { name, value } = /** @type {HTMLInputElement} */ (field);
  url.searchParams.set(name, value);
  invalidate();
  timer = setTimeout(showPlan, 150);
});

on("submit", "#action form", async (form, event) => {
  event.preventDefault();
  const { apply, open } = byId("confirm").dataset;
  if (!apply) {
    window.open(open, "_blank", "noopener");
    return dialog.close();
  }
  invalidate();
  byId("confirm").textContent = "Applying…";
  byId("cancel").textContent = "Close";
  const body = /** @type {HTMLTextAreaElement | null} */ (form.querySelector("#secret"))?.value;
  const response = await fetch(apply, { method: "POST", body }).catch(() => undefined);
  if (response?.status === 401) return location.reload();
  const text = (await response?.text()) ?? "The connection was lost. Check whether the change was made.";
  // The user may have gone on to another action.
  const isShown = dialog.open && form.isConnected;
  if (isShown && response?.ok === false) {
    await showPlan();
    byId("failure").textContent = text;
  } else {
    if (isShown) dialog.close();
    toast(text);
  }
});

on("click", "#cancel", () => dialog.close());
on("click", "[aria-disabled]", (button) => toast(button.title));
dialog.addEventListener("close", () => {
  invalidate();
  dialog.querySelector("#secret")?.remove();
});
