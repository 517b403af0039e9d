import assert from "node:assert/strict";
import { MARKUP, suite } from "./support/suite.js";

/** @param {object[]} more */
function schema(...more) {
  const fields = [{ name: "id", type: "long", doc: MARKUP }, ...more];
  return JSON.stringify({ type: "record", name: "User", fields });
}

suite("schemas", { options: ["--topic", "users", "--topic", "prices"] }, (test) => {
  test("are registered, and encode and decode messages", async (ui, broker) => {
    await ui.visit("schemas");
    await ui.press("Register schema");
    await ui.submit("Register", { Subject: "users-value", Schema: schema() });
    await ui.sees(JSON.stringify(MARKUP));

    await ui.visit("topics/users");
    await ui.press("Produce");
    await ui.submit("Produce", {
      "Value format": "Schema, version 1",
      Value: '{"id": 9007199254740993}',
    });
    await ui.column("Value", ['{"id": 9007199254740993}']);
    // The wire format: 0, the schema's id, and 2^53 + 1 as a zigzag varint.
    const [record] = await broker.request("GET", "/topics/users/partitions/0/records?offset=0");
    assert.equal(Buffer.from(record.value, "base64").toString("hex"), "00000000018280808080808020");
    await ui.press("Details");
    await ui.main.getByRole("link", { name: "Schema 1" }).click();
    await ui.main.getByRole("heading", { name: "users-value" }).waitFor();
  });

  test("encode numbers as they were typed", async (ui, broker) => {
    await broker.register("prices-value", { type: "array" }, "JSON");
    const value = "[1.10,1e2,0.12345678901234567890]";
    await ui.visit("topics/prices");
    await ui.press("Produce");
    await ui.submit("Produce", { Value: value });
    const [record] = await broker.request("GET", "/topics/prices/partitions/0/records?offset=0");
    assert.equal(Buffer.from(record.value, "base64").subarray(5).toString(), value);
  });

  test("are checked for compatibility, and compared", async (ui) => {
    await ui.visit("schemas/users-value");
    await ui.press("New version");
    await ui.enter({ Schema: schema({ name: "email", type: "string" }) });
    await ui.press("Check compatibility", ui.dialog);
    await ui.sees("email", ui.dialog.getByRole("alert"));
    await ui.submit("Register", { Schema: schema({ name: "email", type: "string", default: "" }) });
    await ui.enter({ "Compare with": "Changes since 1" }, ui.main);
    await ui.sees('"email"', ui.main.locator("ins"));
  });

  test("have settings, and are deleted in two steps", async (ui, broker) => {
    await ui.visit("schemas/users-value");
    ui.expectRefusals(404);
    await ui.press("Settings");
    await ui.submit("Save", { Compatibility: "Follow the global setting" });
    await ui.press("Settings");
    await ui.submit("Save", { Compatibility: "FULL" });
    assert.equal((await broker.request("GET", "/config/users-value")).compatibilityLevel, "FULL");
    await ui.press("Delete version");
    await ui.submit("Delete");
    assert.deepEqual(await broker.request("GET", "/subjects/users-value/versions"), [1]);
    await ui.press("Delete");
    await ui.submit("Delete");
    await ui.press("Delete permanently");
    await ui.submit("Delete", { "Type users-value to confirm": "users-value" });
    assert.deepEqual(await broker.request("GET", "/subjects?deleted=true"), ["prices-value"]);
  });
});

/** @param {import("./support/broker.js").Broker} broker */
async function prepare(broker) {
  const fields = Array.from({ length: 60 }, (_, it) => ({ name: `field${it}`, type: "long" }));
  await broker.register("readings-key", '"string"');
  await broker.register("readings-value", schema(...fields));
  await broker.register(
    "readings-value",
    schema(...fields, { name: "last", type: "int", default: 0 }),
  );
  await broker.register("readings-eu-value", '"string"');
  await broker.register(":.lab:unit", { type: "enum", name: "Unit", symbols: ["C"] });
  const rule = { name: "positive", kind: "CONDITION", mode: "WRITE", type: "CEL", expr: "id > 0" };
  await broker.request("POST", "/subjects/:.lab:readings-value/versions", {
    schema: schema({ name: "unit", type: "Unit" }),
    references: [{ name: "Unit", subject: "unit", version: 1 }],
    metadata: {
      properties: { owner: MARKUP, token: "s3cret" },
      sensitive: ["token"],
      tags: { "User.id": ["PII"] },
    },
    ruleSet: { domainRules: [rule] },
  });
}

suite("the schemas of a topic", { options: ["--topic", "readings"], prepare }, (test) => {
  test("are one click from it, and it from them", async (ui) => {
    await ui.visit("topics/readings");
    await ui.sees("schemas readings-key, readings-value, readings-value .lab");
    await ui.main.getByRole("link", { name: "readings-key" }).click();
    await ui.main.getByRole("heading", { name: "readings-key" }).waitFor();
    await ui.main.getByRole("link", { name: "readings", exact: true }).click();
    await ui.sees("1 partition");
  });

  test("scroll to the first change", async (ui) => {
    await ui.visit("schemas/readings-value");
    await ui.enter({ "Compare with": "Changes since 1" }, ui.main);
    await ui.page.waitForFunction(() => {
      const box = document.querySelector("ins, del")?.getBoundingClientRect();
      return box && scrollY > 0 && box.top > 0 && box.bottom < innerHeight;
    });
  });

  test("show their context, metadata and rules", async (ui, broker) => {
    await ui.visit("schemas?filter=.lab");
    await ui.column("Subject", ["readings-value .lab", "unit .lab"]);
    await ui.main.getByRole("link", { name: "readings-value" }).click();
    for (const text of ["Context .lab", MARKUP, "Tags of User.id", "PII", "id > 0"]) {
      await ui.sees(text);
    }
    assert.doesNotMatch(await ui.main.innerText(), /s3cret/);
    await ui.main.getByRole("link", { name: "unit, version 1" }).click();
    await ui.page.waitForURL(/%3A\.lab%3Aunit/);
    const { id } = await broker.request("GET", "/subjects/:.lab:readings-value/versions/1");
    await ui.visit(`schemas?id=${id}&subject=:.lab:readings-value`);
    await ui.sees("Tags of User.id");
  });
});
