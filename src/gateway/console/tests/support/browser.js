// Drives the console in headless Chromium, as a user would: by roles and labels.

/** @import { Browser, BrowserContextOptions, Locator, Page } from "playwright-core" */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";

/** Only a failing test waits this long. */
const TIMEOUT_MS = 60_000;

/** These keep Chromium from contacting other hosts by itself. */
const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** @type {Promise<Browser> | undefined} */
let browser;

export async function closeBrowser() {
  await (await browser)?.close();
}

export class Console {
  /** Script errors, policy violations, requests to other hosts, and refused requests. */
  #problems = /** @type {string[]} */ ([]);
  #refusals = /** @type {number[]} */ ([]);
  #url;

  /**
   * @param {string} url of the gateway
   * @param {BrowserContextOptions} [options]
   */
  static async open(url, options = {}) {
    browser ??= chromium.launch({ executablePath: process.env.CHROMIUM, args: FLAGS });
    const context = await (await browser).newContext({
      timezoneId: "UTC",
      // `highwater dev --tls` generates its own certificate authority.
      ignoreHTTPSErrors: true,
      ...options,
    });
    context.setDefaultTimeout(TIMEOUT_MS);
    const page = await context.newPage();
    if (process.env.CONSOLE_FROM_DISK) await serveFromDisk(page, url);
    const opened = new Console(page, url);
    await page.goto(url);
    return opened;
  }

  /**
   * @param {Page} page
   * @param {string} url
   */
  constructor(page, url) {
    this.page = page;
    this.main = page.getByRole("main");
    this.dialog = page.getByRole("dialog");
    this.#url = url;
    page.on("pageerror", (error) => this.#problems.push(`${error.stack}`));
    page.on("console", (message) => {
      const isReported = message.text().startsWith("Failed to load resource");
      if (message.type() === "error" && !isReported) this.#problems.push(message.text());
    });
    page.on("request", (request) => {
      // The icons of the browser's own controls have `data:` URLs.
      const isOwn = new URL(request.url()).origin === url || request.url().startsWith("data:");
      if (!isOwn) this.#problems.push(`request to ${request.url()}`);
    });
    page.on("response", (response) => {
      if (response.status() >= 400) this.#problems.push(`${response.status()} ${response.url()}`);
    });
  }

  close() {
    return this.page.context().close();
  }

  /** @param {number[]} statuses of the requests that the test provokes */
  expectRefusals(...statuses) {
    this.#refusals = statuses;
  }

  /** Fails if anything has gone wrong since the last call. */
  assertClean() {
    const refusals = this.#refusals.splice(0);
    const problems = this.#problems.splice(0);
    assert.deepEqual(
      problems.filter((it) => !refusals.includes(Number.parseInt(it, 10))),
      [],
    );
  }

  /** What the page shows and what has gone wrong, for the report of a failed test. */
  async describe() {
    return [await this.page.locator("body").innerText(), ...this.#problems].join("\n");
  }

  forgetProblems() {
    this.#problems = [];
  }

  /** Makes the page load its data now, as it does when the user returns to the tab. */
  async poll() {
    await this.page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
  }

  /**
   * Opens a page and waits until it has loaded.
   * @param {string} path after `#/`
   */
  async visit(path) {
    await this.page.evaluate(async (address) => {
      const shown = new Promise((resolve) =>
        addEventListener("hashchange", resolve, { once: true }),
      );
      if (location.href === address) dispatchEvent(new Event("hashchange"));
      else location.href = address;
      await shown;
    }, `${this.#url}/#/${path}`);
    await this.loaded();
  }

  loaded() {
    return this.page.locator(".loading").first().waitFor({ state: "detached" });
  }

  /**
   * @param {string} name of a button
   * @param {Locator} [within]
   */
  press(name, within = this.main) {
    return within.getByRole("button", { name, exact: true }).click();
  }

  /**
   * Types or chooses each value.
   * @param {Record<string, string>} values by label
   * @param {Locator} [within]
   */
  async enter(values, within = this.dialog) {
    for (const [label, value] of Object.entries(values)) {
      const control = within.getByLabel(label, { exact: true }).filter({ visible: true });
      const isSelect = await control.evaluate((it) => it.tagName === "SELECT");
      await (isSelect ? control.selectOption({ label: value }) : control.fill(value));
    }
  }

  /**
   * Completes the open dialog and waits until it has succeeded.
   * @param {string} name of its button
   * @param {Record<string, string>} [values]
   */
  async submit(name, values = {}) {
    await this.enter(values);
    await this.press(name, this.dialog);
    await this.dialog.getByRole("alert").or(this.page.locator("body:not(:has(dialog))")).waitFor();
    assert.deepEqual(await this.dialog.getByRole("alert").allTextContents(), []);
  }

  /**
   * Completes the open dialog, and waits for this refusal.
   * @param {string} name of its button
   * @param {Record<string, string>} values
   * @param {string | RegExp} reason
   */
  async isRefused(name, values, reason) {
    await this.enter(values);
    await this.press(name, this.dialog);
    await this.sees(reason, this.dialog.getByRole("alert"));
  }

  /**
   * Exports the messages, and returns the file.
   * @param {string} format
   */
  async exported(format) {
    await this.press("Export");
    const submitted = this.submit("Export", { "File format": format });
    const [download] = await Promise.all([this.page.waitForEvent("download"), submitted]);
    return readFile(await download.path(), "utf8");
  }

  /**
   * @param {string | RegExp} text
   * @param {Locator} [within]
   */
  sees(text, within = this.main) {
    return within.getByText(text).first().waitFor();
  }

  /** @param {string} text */
  row(text) {
    return this.main.locator("tbody > tr:not(.details)").filter({ hasText: text });
  }

  /**
   * Waits until a column of the first table has exactly these cells.
   * @param {string} title
   * @param {string[]} expected
   * @param {Locator} [within]
   */
  async column(title, expected, within = this.main) {
    const deadline = Date.now() + TIMEOUT_MS;
    const read = () => within.evaluate(cellsAfterNextFrame, title);
    let cells = await read();
    while (JSON.stringify(cells) !== JSON.stringify(expected) && Date.now() < deadline) {
      cells = await read();
    }
    assert.deepEqual(cells, expected);
  }
}

/**
 * Runs in the browser.
 * @param {Element} root
 * @param {string} title
 */
async function cellsAfterNextFrame(root, title) {
  await new Promise(requestAnimationFrame);
  const table = root.querySelector("table");
  const [head, ...rows] = table?.rows ?? [];
  const index = [...(head?.cells ?? [])].findIndex((cell) => cell.textContent === title);
  return (
    table && rows.filter((it) => !it.matches(".details")).map((it) => it.cells[index]?.textContent)
  );
}

/**
 * The responses keep the gateway's headers, and with them its content security policy.
 * @param {Page} page
 * @param {string} url
 */
async function serveFromDisk(page, url) {
  const policy =
    (await page.request.get(`${url}/healthz`)).headers()["content-security-policy"] ?? "";
  await page.route(
    ({ pathname }) => pathname === "/" || pathname.startsWith("/console/"),
    (route) => {
      const name = new URL(route.request().url()).pathname.slice("/console/".length);
      const path = fileURLToPath(new URL(`../../src/${name || "index.html"}`, import.meta.url));
      return route.fulfill({ path, headers: { "content-security-policy": policy } });
    },
  );
}
