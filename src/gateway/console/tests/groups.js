import assert from "node:assert/strict";
import { MARKUP, suite } from "./support/suite.js";

/** A browser would resolve `..` in a path, and the rest needs escaping. */
const AWKWARD = ["..", `a/b?c#d% ${MARKUP}`];

/** @param {import("./support/broker.js").Broker} broker */
async function prepare(broker) {
  await broker.produce(
    "orders",
    Array.from({ length: 10 }, (_, it) => ({ value: `${it}` })),
  );
  const ids = ["billing", ...AWKWARD];
  await Promise.all(ids.map((id) => broker.cli("consume", "orders", "--group", id, "--max", "4")));
}

suite("groups", { options: ["--topic=orders", "--topic=refunds"], prepare }, (test) => {
  test("show their lag, and are reset after a preview", async (ui, broker) => {
    await ui.visit("groups/billing");
    await ui.column("Lag", ["6"]);
    await ui.sees("Lag 6", ui.main.getByRole("figure"));
    await ui.press("Reset offsets");
    await ui.column("Effect", ["Repeats 4"], ui.dialog);
    await ui.enter({ "Reset to": "Shift by", Records: "5" });
    await ui.column("Effect", ["Skips 5"], ui.dialog);
    assert.equal((await broker.request("GET", "/api/v1/groups/billing")).lag, 6);
    await ui.submit("Reset");
    await ui.column("Lag", ["1"]);
    assert.equal(await broker.cli("consume", "orders", "--group", "billing", "--max", "1"), "9\n");
  });

  test("show the trend of their lag in the list", async (ui, broker) => {
    await ui.visit("groups");
    await ui.row("img").getByRole("img", { name: "Steady" }).waitFor();
    await broker.produce("orders", [{ value: "10" }]);
    await ui.poll();
    await ui.row("img").getByRole("img", { name: "Rising" }).waitFor();
  });

  test("can have any id", async (ui, broker) => {
    ui.expectRefusals(404);
    for (const id of AWKWARD) {
      await ui.visit("groups");
      await ui.main.getByRole("link", { name: id, exact: true }).click();
      await ui.column("Committed offset", ["4"]);
      assert.equal(await ui.main.getByRole("heading", { level: 1 }).textContent(), id);
      await ui.press("Delete");
      await ui.submit("Delete");
    }
    await ui.column("Group", ["billing"]);
    assert.doesNotMatch(await broker.cli("group", "list"), /\.\.|img/);
  });

  test("do not round 64-bit offsets", async (ui) => {
    await ui.visit("groups/billing");
    await ui.press("Reset offsets");
    const sent = ui.page.waitForRequest(
      (it) => it.postData()?.includes('"value":9007199254740993,') ?? false,
    );
    await ui.enter({ "Reset to": "An offset", Offset: "9007199254740993" });
    await sent;

    // No log is that long, so the response is edited.
    await ui.page.route("**/api/v1/groups/-?*", async (route) => {
      const text = await (await route.fetch()).text();
      await route.fulfill({
        body: text.replace('"end_offset":11', '"end_offset":9223372036854775807'),
      });
    });
    await ui.visit("groups/billing");
    await ui.column("End offset", ["9,223,372,036,854,775,807"]);
    await ui.page.unrouteAll({ behavior: "wait" });
  });

  test("mark a lag that leaves out partitions, in the total and in the chart", async (ui, broker) => {
    await broker.createTopic("wide", 2);
    await broker.produce(
      "wide",
      [0, 0, 1].map((partition) => ({ value: "", partition })),
    );
    const reset = { to: "earliest", topics: [{ topic: "wide", partitions: [0] }], dry_run: false };
    await broker.request("POST", "/api/v1/groups/half/reset-offsets", reset);
    await ui.visit("groups?filter=wide");
    await ui.column("Lag", ["≥ 2"]);
    await ui.visit("groups/half");
    await ui.sees("≥ 2");
    await ui.sees("At least 2", ui.main.getByRole("figure"));
    await ui.sees("Lag –", ui.main.getByRole("figure"));
  });

  test("forget a topic", async (ui, broker) => {
    // The group needs a second topic, because the broker soon deletes a group without offsets.
    await broker.produce("refunds", [{ value: "0" }]);
    await broker.cli("consume", "refunds", "--group", "billing");
    await ui.visit("groups/billing");
    await ui.column("Topic", ["orders", "refunds"]);
    await ui.press("Delete a topic's offsets");
    await ui.submit("Delete", { Topic: "orders" });
    await ui.column("Topic", ["refunds"]);
  });
});
