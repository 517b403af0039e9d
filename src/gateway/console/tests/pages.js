// What holds for all pages.

import assert from "node:assert/strict";
import { OPTIONS, PAGES, populate } from "./support/example.js";
import { suite } from "./support/suite.js";

suite("every page", { options: OPTIONS, prepare: populate }, (test) => {
  test("shows its data, fits a narrow screen and names its controls", async (ui) => {
    await ui.page.setViewportSize({ width: 360, height: 720 });
    // The widest of the common system fonts.
    await ui.page.evaluate(() =>
      document.documentElement.style.setProperty("--sans", "DejaVu Sans"),
    );
    for (const [path, text] of Object.entries(PAGES)) {
      await ui.visit(path);
      await ui.sees(text);
      const faults = await ui.page.evaluate(() => {
        const controls = [...document.querySelectorAll("button, input, select, a")];
        const unnamed = controls.filter((it) => {
          const label = "labels" in it && it.labels instanceof NodeList && it.labels.length > 0;
          return !(label || it.ariaLabel || it.textContent);
        });
        const frames = [document.documentElement, ...document.querySelectorAll(".scroller, nav")];
        const overflow = Math.max(...frames.map((it) => it.scrollWidth - it.clientWidth));
        const leaks = /undefined|NaN|\[object/.exec(document.body.textContent);
        return { unnamed: unnamed.map((it) => it.outerHTML), overflow, leaks };
      });
      assert.deepEqual(faults, { unnamed: [], overflow: 0, leaks: null }, path);
    }
    await ui.page.setViewportSize({ width: 1280, height: 720 });
  });

  test("can be reached by keyboard", async (ui) => {
    const { keyboard } = ui.page;
    await keyboard.press("Control+k");
    await keyboard.type("bill");
    await keyboard.press("Enter");
    await ui.main.getByRole("heading", { name: "billing" }).waitFor();

    await ui.visit("topics");
    await keyboard.press("/");
    await keyboard.type("paym");
    await ui.column("Name", ["payments"]);
    const create = ui.main.getByRole("button", { name: "Create topic" });
    await keyboard.press("Shift+Tab");
    await keyboard.press("Enter");
    await ui.dialog.locator("input:focus").waitFor();
    await keyboard.press("Escape");
    await create.and(ui.page.locator(":focus")).waitFor();
  });

  test("keeps the focus on a control that rebuilds it", async (ui) => {
    await ui.visit("topics/orders");
    await ui.main.getByRole("link", { name: "Partitions" }).press("Enter");
    await ui.sees("Partition 5");
    assert.equal(await ui.page.locator(":focus").textContent(), "Partitions");
    await ui.visit("schemas/payments-value");
    await ui.main.getByLabel("Version", { exact: true }).press("ArrowDown");
    await ui.main.getByText('"currency"').waitFor({ state: "detached" });
    assert.equal(await ui.main.locator("select:focus").inputValue(), "1");
  });

  test("is found by name, the exact name first", async (ui, broker) => {
    await broker.createTopics(Array.from({ length: 12 }, (_, it) => `archive-${it}.orders`));
    const places = {
      orders: "topics/orders",
      resiz: "queues/resizers",
      "payments-v": "schemas/payments-value",
    };
    for (const [name, path] of Object.entries(places)) {
      await ui.page.keyboard.press("Control+k");
      await ui.enter({ "Go to": name });
      await ui.page.keyboard.press("Enter");
      await ui.page.waitForURL(`${broker.url}/#/${path}`);
      await ui.dialog.waitFor({ state: "detached" });
    }
  });

  test("keeps selected text while it refreshes", async (ui) => {
    await ui.visit("overview");
    const address = ui.main.locator(".facts code").first();
    await address.selectText();
    const clock = ui.main.getByText(/^\d{4}-\d\d-\d\d /);
    await clock.filter({ hasNotText: `${await clock.textContent()}` }).waitFor();
    assert.equal(await ui.page.evaluate(() => `${getSelection()}`), await address.textContent());
  });

  test("offers no way to damage an internal topic or the registry's", async (ui) => {
    await ui.visit("topics?filter=_schemas");
    await ui.sees("No match");
    for (const topic of ["_schemas", "__consumer_offsets"]) {
      await ui.visit(`topics/${topic}/partitions`);
      await ui.sees("Partition 0");
      assert.equal(await ui.main.getByRole("button", { name: /Delete|Produce|Add/ }).count(), 0);
    }
  });

  test("follows the system's theme until the user chooses one", async (ui) => {
    const isDark = async () => {
      const color = await ui.page.evaluate(
        () => getComputedStyle(document.documentElement).backgroundColor,
      );
      return Number(/\d+/.exec(color)) < 128;
    };
    assert.equal(await isDark(), false);
    await ui.page.emulateMedia({ colorScheme: "dark" });
    assert.equal(await isDark(), true);
    await ui.press("Switch between light and dark", ui.page.locator("aside"));
    await ui.page.reload();
    assert.equal(await isDark(), false);
  });

  test("cannot parse a string as markup", async (ui) => {
    const parse = () => new DOMParser().parseFromString("<p>", "text/html");
    await assert.rejects(ui.page.evaluate(parse), /TrustedHTML/);
    ui.forgetProblems();
  });
});

suite("a new broker", {}, (test) => {
  test("says on each page how to begin", async (ui) => {
    await ui.sees("The broker has no topics yet");
    const advice = {
      topics: "highwater topic create orders --broker 127.0.0.1:",
      groups: "highwater consume",
      queues: "highwater queue receive",
      schedules: "x-deliver-after",
      transactions: "No transactions",
      "clients/metrics": "No subscriptions",
      schemas: "schema.registry.url=http://127.0.0.1",
      "security/users": "No SCRAM users",
      "security/acls": "authorizer.class.name",
      "security/quotas": "No quotas",
      nowhere: "There is no such page",
    };
    for (const [path, text] of Object.entries(advice)) {
      await ui.visit(path);
      await ui.sees(text);
    }
  });

  test("charts throughput and latency, and notices when the broker is gone", async (ui, broker) => {
    await ui.visit("overview");
    // A chart shows the value of its newest sample, so the traffic must last until that is seen.
    let isSeen = false;
    const produce = async () => {
      while (!isSeen) await broker.cli("bench", "produce", "events", "--records", "1000");
    };
    /** @param {string} hasText */
    const chart = (hasText) => ui.main.getByRole("figure").filter({ hasText });
    const watch = async () => {
      await ui.sees(/[KM]iB\/s/, chart("Throughput"));
      await ui.sees(/[1-9]\d* [µm]?s$/, chart("produce latency"));
    };
    await Promise.all([produce(), watch().finally(() => (isSeen = true))]);
    await broker.stop();
    await ui.poll();
    await ui.sees("Unreachable");
    await ui.sees("This may be out of date: the broker cannot be reached");
  });
});

suite("a broker that hangs", {}, (test) => {
  test("is not shown as ready", async (ui) => {
    await ui.sees("Ready");
    await ui.page.clock.install();
    await ui.page.route("**/api/v1/overview", () => {});
    await ui.poll();
    await ui.page.clock.fastForward("00:30");
    await ui.sees("the broker does not respond");
    await ui.sees("Unreachable");
  });
});
