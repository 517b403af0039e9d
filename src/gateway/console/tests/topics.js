import assert from "node:assert/strict";
import { suite } from "./support/suite.js";

suite("topics", {}, (test) => {
  test("are created with their configs, and an error stays in the dialog", async (ui, broker) => {
    ui.expectRefusals(400);
    await ui.visit("topics");
    await ui.press("Create topic");
    await ui.enter({ Name: "no spaces", Partitions: "3", Retention: "1 d" });
    await ui.press("Create", ui.dialog);
    await ui.sees("no spaces", ui.dialog.getByRole("alert"));
    await ui.press("Add config", ui.dialog);
    await ui.submit("Create", {
      Name: "prices",
      "Config name": "segment.bytes",
      "Config value": "64MiB",
    });
    await ui.sees("3 partitions");
    assert.match(await broker.cli("topic", "configs", "prices"), /retention\.ms\s+86400000/);
    assert.match(await broker.cli("topic", "configs", "prices"), /segment\.bytes\s+67108864/);
  });

  test("are configured", async (ui, broker) => {
    await ui.visit("topics/prices/configuration");
    await ui.press("Edit", ui.row("1048588"));
    await ui.submit("Save", { Value: "54321" });
    await ui.sees("54321");
    await ui.press("Reset", ui.row("86400000").filter({ hasText: "Dynamic topic" }));
    await ui.submit("Reset");
    const configs = await broker.cli("topic", "configs", "prices");
    assert.match(configs, /max\.message\.bytes\s+54321/);
    assert.doesNotMatch(configs, /^retention\.ms\s+86400000/m);
  });

  test("take durations and sizes with units", async (ui, broker) => {
    await ui.visit("topics/prices");
    await ui.press("retention 7 d");
    await ui.page.keyboard.type("3 dys");
    await ui.press("Save", ui.dialog);
    await ui.sees('retention.ms cannot be "3 dys"', ui.dialog);
    await ui.enter({ Value: "3" });
    await ui.press("Save", ui.dialog);
    await ui.sees("retention.ms needs a unit", ui.dialog);
    await ui.enter({ Value: "3d" });
    await ui.sees("259,200,000 ms", ui.dialog);
    await ui.submit("Save");
    await ui.sees("retention 3 d");
    await ui.visit("topics/prices/configuration");
    await ui.press("Set a config");
    await ui.submit("Save", { Name: "retention.bytes", Value: "1.5 GiB" });
    const configs = await broker.cli("topic", "configs", "prices");
    assert.match(configs, /^retention\.ms\s+259200000\b/m);
    assert.match(configs, /^retention\.bytes\s+1610612736\b/m);
  });

  test("gain partitions and lose records", async (ui, broker) => {
    await broker.produce(
      "prices",
      ["a", "b", "c"].map((value) => ({ value, partition: 1 })),
    );
    await ui.visit("topics/prices/partitions");
    await ui.press("Add partitions");
    await ui.submit("Add", { "New total": "4" });
    await ui.column("End offset", ["0", "3", "0", "0"]);
    await ui.press("Delete records", ui.row("Partition 1"));
    await ui.submit("Delete", { "Before offset": "2", "Type prices to confirm": "prices" });
    await ui.column("Start offset", ["0", "2", "0", "0"]);
    assert.equal(await broker.cli("consume", "prices"), "c\n");
  });

  test("are deleted only after their name has been typed", async (ui, broker) => {
    ui.expectRefusals(404);
    await ui.visit("topics/prices");
    await ui.press("Delete");
    await ui.enter({ "Type prices to confirm": "price" });
    await ui.press("Delete", ui.dialog);
    assert.match(await broker.cli("topic", "list"), /prices/);
    await ui.submit("Delete", { "Type prices to confirm": "prices" });
    await ui.sees("No topics");
    await ui.visit("topics/prices");
    await ui.sees("It does not exist");
  });

  test("are sorted and paged, and a refresh keeps the focus", async (ui, broker) => {
    const names = Array.from({ length: 52 }, (_, number) => `t${`${number}`.padStart(2, "0")}`);
    await broker.createTopics(names);
    await ui.visit("topics");
    await ui.press("Next");
    await ui.column("Name", ["t50", "t51"]);
    await ui.main.getByRole("link", { name: "t51" }).focus();
    await broker.produce("t51", [{ value: "a" }]);
    await ui.poll();
    await ui.column("Records", ["0", "1"]);
    assert.equal(await ui.page.locator(":focus").textContent(), "t51");
    await ui.press("Records");
    await ui.column("Name", ["t51", ...names.slice(0, 49)]);
  });
});
