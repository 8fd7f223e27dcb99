// Chromium on a running `ctl dashboard`. The variable CTL names the program, and its own variables say what it talks to.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import axe from "axe-core";
import { chromium } from "playwright-core";

/** It only bounds a hang. */
const TIMEOUT_MS = Number(process.env.ROADSTEAD_BROWSER_TIMEOUT_MS ?? 120_000);
/** Text that would become an element, were it not escaped. */
export const MARKUP = `"'><img id=injected src=x>`;

const args = ["--disable-gpu"];
if (process.env.TEAM_ADDRESS) args.push(`--host-resolver-rules=MAP team.test ${process.env.TEAM_ADDRESS}`);
const browser = await chromium.launch({ args, executablePath: "/usr/bin/chromium", timeout: TIMEOUT_MS });
const servers = [];
const tabs = [];
const complaints = [];
/** Checking accessibility takes seconds for each page, so only `make stress` does it for all. */
let accessibilityChecks = process.env.ROADSTEAD_STRESS === "1" ? Infinity : 1;
/** A folder that gets pictures of each page whose accessibility is checked. */
const SCREENSHOTS = process.env.ROADSTEAD_SCREENSHOTS;

/** Runs ctl with the words of a line, and further arguments as they are. */
export const ctl = (line, ...rest) =>
  execFileSync(process.env.CTL, [...line.split(" "), ...rest], { encoding: "utf8", stdio: "pipe" });

export async function until(what, holds) {
  for (const deadline = Date.now() + TIMEOUT_MS; !(await holds());) {
    assert(Date.now() < deadline, `timeout: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

/** Starts `ctl dashboard`, and returns its process and its link. */
export async function serve(flags = ["--no-open"], variables = {}) {
  const options = { stdio: ["ignore", "pipe", "inherit"], env: { ...process.env, ...variables } };
  const server = spawn(process.env.CTL, ["dashboard", ...flags], options);
  servers.push(server);
  const { value: link } = await createInterface(server.stdout)[Symbol.asyncIterator]().next();
  assert(link, "ctl dashboard printed no link");
  return { server, link };
}

/** A tab of a browser that has no cookies yet. */
export async function newTab(options) {
  const context = await browser.newContext({ viewport: { width: 1360, height: 850 }, ...options });
  context.setDefaultTimeout(TIMEOUT_MS);
  context.on("weberror", (error) => complaints.push(error.error().stack));
  context.on("console", (line) => /Content.Security.Policy/.test(line.text()) && complaints.push(line.text()));
  return new Tab(await context.newPage());
}

export async function logIn(link, options) {
  const tab = await newTab(options);
  await tab.page.goto(link);
  await tab.isLive();
  return tab;
}

/** Runs a scenario, which fails also for any error in a script and any violation of the content security policy. */
export async function run(scenario) {
  try {
    await scenario();
    assert.deepEqual(complaints, []);
  } catch (error) {
    for (const { page } of tabs.filter((tab) => !tab.page.isClosed())) {
      console.error(page.url(), (await page.innerText("body")).replace(/\s+/g, " ").slice(0, 3000), complaints);
    }
    throw error;
  } finally {
    for (const server of servers) server.kill("SIGINT");
    await browser.close();
  }
}

class Tab {
  constructor(page) {
    this.page = page;
    tabs.push(this);
  }

  isLive() {
    return this.page.locator("body[data-state=live]").waitFor();
  }

  async go(path) {
    await this.page.goto(new URL(path, this.page.url()).href);
    await this.isLive();
  }

  find(selector, hasText) {
    return this.page.locator(selector, { hasText }).first();
  }

  sees(selector, text) {
    return this.find(selector, text).waitFor();
  }

  lacks(selector, text) {
    return this.find(selector, text).waitFor({ state: "hidden" });
  }

  async follow(selector, text) {
    await Promise.all([this.page.waitForEvent("load"), this.find(selector, text).click()]);
    await this.isLive();
  }

  /** Checks what holds for every page: narrow and dark, then wide and light. */
  async audit() {
    const { page } = this;
    const wide = page.viewportSize();
    assert.equal(await page.locator("#injected").count(), 0, `markup in ${page.url()}`);
    assert(!(await page.content()).includes("sesame"), `an environment value in ${page.url()}`);
    if (accessibilityChecks-- <= 0) return;
    await page.evaluate(axe.source);
    for (const colorScheme of ["dark", "light"]) {
      await page.setViewportSize(colorScheme === "dark" ? { width: 390, height: 800 } : wide);
      await page.emulateMedia({ colorScheme });
      if (SCREENSHOTS) {
        const words = [
          new URL(page.url()).pathname,
          ...(await page.locator("dialog[open] h2, pre.file").allInnerTexts()),
        ];
        const name = words.join(" ").replace(/\W+/g, "-").slice(1, 50);
        await page.screenshot({ path: `${SCREENSHOTS}/${colorScheme}-${name}.png`, fullPage: true });
      }
      const found = await page.evaluate(async () => {
        const { violations } = await window.axe.run({ resultTypes: ["violations"], preload: false });
        const found = violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
        return document.documentElement.scrollWidth > innerWidth ? [...found, "wider than the screen"] : found;
      });
      complaints.push(...found.map((text) => `${page.url()} (${colorScheme}): ${text}`));
    }
  }

  /** Opens the dialog of an action, and waits for a plan with this command. */
  async plan(label, command, value) {
    await this.page.getByRole("button", { name: label, exact: true }).first().click();
    if (value !== undefined) await this.page.fill("#action input", value);
    await this.sees("#action .command", command);
  }

  async confirm() {
    await this.page.click("#confirm");
    await this.lacks("#action");
    await this.sees("#toast", "Applied");
  }

  async act(label, command, value) {
    await this.plan(label, command, value);
    await this.confirm();
  }

  /** Opens a terminal, and checks that a shell answers in it. */
  async openTerminal() {
    await this.plan("Terminal", "exec -it");
    const [page] = await Promise.all([this.page.context().waitForEvent("page"), this.page.click("#confirm")]);
    const terminal = new Tab(page);
    await terminal.sees("h1");
    // The heading shows while the browser still waits for the terminal's style sheet.
    await page.waitForLoadState();
    assert.equal(await page.locator("#terminal").count(), 1, "run tests/browser/install, and build again");
    await terminal.sees("#terminal", "#");
    await page.keyboard.type("echo answer $((6 * 7))\n");
    await terminal.sees("#terminal", "answer 42");
    return terminal;
  }

  /** The bytes of the page and of all that it has loaded. */
  weight() {
    return this.page.evaluate(() => performance.getEntries().reduce((sum, it) => sum + (it.decodedBodySize ?? 0), 0));
  }
}
