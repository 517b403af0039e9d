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
