// The tasks of someone who looks for their own data, on a topic that Debezium has written.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { it } from "node:test";
import { csvLine } from "../src/lib/csv.js";
import { parseKeepingNumbers } from "../src/lib/json.js";
import { suite } from "./support/suite.js";

const EVENTS = new URL("../../../../tests/golden/debezium/orders.tsv", import.meta.url);
const HOUR_MS = 3_600_000;
const ADA = 'where=after.customer = "Ada Lovelace" and after.amount > 100';

const DECIMAL = { type: "bytes", logicalType: "decimal", precision: 9, scale: 2 };
const PAYMENT = {
  type: "record",
  name: "Payment",
  fields: [
    { name: "amount", type: DECIMAL },
    { name: "note", type: ["null", "string"], default: null },
  ],
};

/** @param {import("./support/broker.js").Broker} broker */
async function prepare(broker) {
  const lines = (await readFile(EVENTS, "utf8")).split("\n").filter(Boolean);
  const records = lines.map((line, offset) => {
    const [key, value] = line.split("\t");
    // Ada's order of 1200.50 is older than an hour.
    return { key, value: value || null, timestamp: Date.now() - (offset < 3 ? 2 * HOUR_MS : 0) };
  });
  await broker.produce("orders", records);
  await broker.register("payments-value", PAYMENT);
}

/**
 * The stored keys, values and headers, in base64.
 * @param {import("./support/broker.js").Broker} broker
 * @param {string} topic
 * @returns {Promise<{ key: string, value: string, headers?: unknown }[]>}
 */
async function stored(broker, topic) {
  /** @type {{ key: string, value: string, headers?: unknown }[]} */
  const records = await broker.request("GET", `/topics/${topic}/partitions/0/records?offset=0`);
  return records.map(({ key, value, headers }) => ({ key, value, headers }));
}

const options = ["orders", "payments", "counts", "copy"].flatMap((topic) => ["--topic", topic]);

suite("values", { options, prepare }, (test) => {
  test("are found by several conditions, in a link that can be shared", async (ui) => {
    await ui.visit("topics/orders");
    await ui.sees("12 messages");
    for (const [path, operator, value] of [
      ["after.customer", "=", "Ada Lovelace"],
      ["after.amount", ">", "100"],
    ]) {
      await ui.press("Add condition");
      assert.equal(await ui.main.locator(`datalist option[value="${path}"]`).count(), 1);
      const row = ui.main.locator(".conditions > div").last();
      await ui.enter(
        { Field: `${path}`, Comparison: `${operator}`, "Compared with": `${value}` },
        row,
      );
    }
    await ui.press("Search");
    await ui.column("after.amount", ["250.00", "1200.50"]);
    await ui.enter({ Period: "Last hour" }, ui.main);
    await ui.column("after.amount", ["250.00"]);
    await ui.visit(new URL(ui.page.url()).hash.slice("#/".length));
    await ui.column("after.customer", ["Ada Lovelace"]);
  });

  test("are exported as CSV in which text stays text", async (ui) => {
    await ui.visit("topics/orders?start=oldest&where=after.id >= 3 and after.id <= 5");
    const [heading = "", ...rows] = (await ui.exported("CSV, for a spreadsheet")).split("\r\n");
    assert.match(heading, /^\ufeff"partition","offset","time","key.id","value.after.id",/);
    assert.equal(rows.length, 4);
    assert.ok(rows[0]?.includes(',"Ada Lovelace",1200.50,7,"\'2026-12-30",'));
    assert.ok(rows[0]?.includes('"Two lines,\nwith ""quotes"" and a\ttab"'));
    assert.ok(rows[1]?.includes(`"'=HYPERLINK(""http://x"",""y"")"`));
    assert.ok(rows[2]?.includes(",-1.28,"));
  });

  test("are found by a link of a release, whose path is in the standard JSON", async (ui) => {
    await ui.visit("topics/orders?in=path&find=$.payload.op&equals=u");
    await ui.column("Offset", ["9"]);
  });

  test("are exported as JSON Lines that the command produces again", async (ui, broker) => {
    // The page has the newest first.
    await ui.visit(`topics/orders?${ADA}`);
    const lines = await ui.exported("JSON Lines, which can be produced again");
    assert.match(lines, /"amount":1200\.50/);
    await broker.cliWith(lines, "produce", "copy", "--json");
    const originals = await stored(broker, "orders");
    assert.deepEqual(await stored(broker, "copy"), [originals[2], originals[5]]);
  });

  test("are edited and sent again", async (ui, broker) => {
    await ui.visit("topics/orders?where=after.id = 1");
    await ui.press("Details");
    await ui.press("Edit and send again");
    const text = await ui.dialog.getByLabel("Value", { exact: true }).inputValue();
    await ui.submit("Produce", { Value: text.replace("19.99", "2.56") });
    await ui.column("after.id", ["1", "1"]);
    const [first, last] = await stored(broker, "orders").then((all) => [all[0], all.at(-1)]);
    const expected = atob(first?.value ?? "").replace('"B88="', '"AQA="');
    assert.deepEqual([last?.key, atob(last?.value ?? "")], [first?.key, expected]);
  });

  test("of a new topic start from an example of its schema", async (ui, broker) => {
    ui.expectRefusals(422);
    await ui.visit("topics/payments");
    await ui.press("Produce");
    await ui.dialog.locator("option:checked", { hasText: "Schema" }).waitFor({ state: "attached" });
    const text = await ui.dialog.getByLabel("Value", { exact: true }).inputValue();
    assert.equal(text, '{\n  "amount": 0.00,\n  "note": "text"\n}');
    await ui.enter({ Value: text.replace("0.00", "19.999") });
    await ui.press("Produce", ui.dialog);
    await ui.sees("at /amount", ui.dialog);
    await ui.enter({ Value: '{"amount": "19.99"}' });
    await ui.press("Produce", ui.dialog);
    await ui.column("Value", ['{"amount": 19.99, "note": null}']);
    const [record] = await stored(broker, "payments");
    assert.equal(Buffer.from(record?.value ?? "", "base64").toString("hex"), "00000000010407cf00");
  });

  test("of Kafka's serializers are chosen for key and value, and keep binary headers", async (ui, broker) => {
    const key = Uint8Array.of(0, 0, 0, 0, 0, 0, 1, 0);
    const value = Uint8Array.of(0xc0, 4, 0, 0, 0, 0, 0, 0);
    await broker.produce("counts", [{ key, value, headers: { trace: Uint8Array.of(0xff) } }]);
    await ui.visit("topics/counts?key_format=long&value_format=double&in=key&find=256");
    await ui.column("Key", ["256"]);
    await ui.press("Details");
    await ui.press("Edit and send again");
    await ui.submit("Produce", { Value: "2" });
    await ui.column("Value", ["2.0", "-2.5"]);
    const [first, second] = await stored(broker, "counts");
    assert.deepEqual(second, { ...first, value: btoa("\x40\0\0\0\0\0\0\0") });
  });
});

// The formulas are those of OWASP's page on CSV injection.
it("marks the text in CSV that a spreadsheet would evaluate or convert", () => {
  for (const text of [
    "=1",
    "+1",
    "-1",
    "@a",
    "\tx",
    " =1",
    "＝1",
    "007",
    "1-2",
    "12:30",
    "50%",
    "1e5",
    "TRUE",
    "MAR1",
    "MARCH1",
    "SEPT2",
    "1 July",
    "#N/A",
    "2026-12-28",
    "2026-12-28T10:00:00",
    "10:00:00",
    "1".repeat(41),
  ]) {
    assert.ok(csvLine([text]).startsWith(`"'`), text);
  }
  assert.equal(csvLine(["a;=1+1", "a\n@b"]), `"a;'=1+1","a\n'@b"\r\n`);
  assert.ok(csvLine([`${"1 june ".repeat(10_000)}x`]).startsWith('"1 june'));
  const plain = csvLine(["Ada", "12 Main St", -1, true, null, {}]);
  assert.equal(plain, `"Ada","12 Main St",-1,true,,"{}"\r\n`);
});

it("marks the numbers in CSV that have more than a spreadsheet's 15 digits", () => {
  const line = (/** @type {string} */ number) => csvLine([parseKeepingNumbers(number)]).trimEnd();
  for (const number of ["9007199254740993", "-0.1234567890123456", "1e400", "1e-400"]) {
    assert.equal(line(number), `"'${number}"`);
  }
  for (const number of ["999999999999999", "1200.50", "0", "0.000000000000000001", "1e21"]) {
    assert.equal(line(number), number);
  }
  assert.equal(csvLine([2n ** 63n - 1n]), `"'9223372036854775807"\r\n`);
});
