import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { MARKUP, suite } from "./support/suite.js";

const NEW_YEAR = Date.UTC(2030, 0, 1);

/** @type {(from: number, to: number) => string[]} */
const range = (from, to) =>
  Array.from({ length: Math.abs(to - from) + 1 }, (_, it) => `${from + it * Math.sign(to - from)}`);

/** @param {import("./support/broker.js").Broker} broker */
async function prepare(broker) {
  await broker.createTopic("events", 1, { "message.timestamp.after.max.ms": `${2 ** 52}` });
  const records = range(0, 119).map((_, number) => ({
    key: `k${number}`,
    value: JSON.stringify({ user: { id: number % 50 }, note: number === 7 ? "Needle" : "hay" }),
    headers: { shard: `${number % 60}` },
    timestamp: NEW_YEAR + number * 1000,
  }));
  await broker.produce("events", records);
}

const options = ["odd", "live", "held", "typed:2"].flatMap((topic) => ["--topic", topic]);

suite("messages", { options, prepare }, (test) => {
  test("are browsed from the newest, an offset or a time", async (ui) => {
    await ui.visit("topics/events");
    await ui.column("Offset", range(119, 70));
    await ui.press("Load more");
    await ui.column("Offset", range(119, 20));
    await ui.enter({ "Start at": "Offset", Offset: "117" }, ui.main);
    await ui.press("Search");
    await ui.column("Offset", range(117, 119));
    await ui.enter({ "Start at": "Time", Time: "2030-01-01T00:01:58" }, ui.main);
    await ui.press("Search");
    await ui.column("Time", ["2030-01-01 00:01:58.000", "2030-01-01 00:01:59.000"]);
  });

  test("are searched, and the address keeps the search", async (ui) => {
    ui.expectRefusals(400);
    await ui.visit("topics/events");
    /** @type {[Record<string, string>, string[]][]} */
    const searches = [
      [{ Search: "needle" }, ["7"]],
      [{ "Look in": "Key", Search: "k11" }, ["11"]],
      [{ "Look in": "Header", Search: "shard", Equals: "5" }, ["65", "5"]],
    ];
    for (const [values, offsets] of searches) {
      await ui.enter(values, ui.main);
      await ui.press("Search");
      await ui.column("Offset", offsets);
    }
    await ui.visit(new URL(ui.page.url()).hash.slice("#/".length));
    await ui.column("Offset", ["65", "5"]);
    // A link of a release.
    await ui.visit("topics/events?in=path&find=$.user.id&equals=3&format=text");
    await ui.column("Offset", ["103", "53", "3"]);
  });

  test("are tailed", async (ui, broker) => {
    await broker.produce("live", [{ value: "old" }]);
    await ui.visit("topics/live");
    await ui.press("Live tail");
    await ui.sees("Live: 0 messages");
    await broker.produce("live", [{ value: "first" }, { value: "second" }]);
    await ui.column("Value", ["second", "first"]);
    await ui.press("Stop tail");
    await ui.sees("Stopped: 2 messages");
  });

  test("are tailed across a crash, each once", async (ui, broker) => {
    ui.expectRefusals(503);
    await ui.visit("topics/live");
    await ui.press("Live tail");
    await ui.sees("Live: 0 messages");
    await broker.produce("live", [{ value: "before" }]);
    await ui.column("Value", ["before"]);
    await broker.control("crash");
    await ui.sees("Reconnecting");
    await ui.page.context().setOffline(true);
    await broker.control("restart");
    await broker.produce("live", [{ value: "meanwhile" }]);
    await ui.page.context().setOffline(false);
    await ui.column("Value", ["meanwhile", "before"]);
    await ui.sees("Live: 2 messages");
  });

  test("that a transaction holds back are pointed out", async (ui, broker) => {
    const half = {
      id: "open",
      timeout_ms: 600_000,
      format: "text",
      records: [{ topic: "held", value: "half" }],
    };
    await broker.request("POST", "/api/v1/half-messages", half);
    await broker.produce("held", [{ value: "plain" }]);
    await ui.visit("topics/held");
    await ui.sees("holds back the newest messages of 1 partition");
    await ui.enter({ Transactions: "All" }, ui.main);
    await ui.column("Value", ["plain", "half"]);
  });

  test("are produced as a Kafka client reads them", async (ui, broker) => {
    await ui.visit("topics/typed");
    await ui.press("Produce");
    await ui.press("Add header", ui.dialog);
    const header = { "Header name": "trace", "Header value": "a1" };
    await ui.submit("Produce", { Key: "ключ", Value: "värde", Partition: "1", ...header });
    await ui.column("Value", ["värde"]);
    const read = await broker.cli("consume", "typed", "--print", "partition,headers,key");
    assert.deepEqual(read.trimEnd().split("\t").sort(), ["1", "trace:a1", "värde", "ключ"]);
  });
});

suite("awkward messages", { options }, (test) => {
  test("with markup stay text", async (ui, broker) => {
    const quoted = JSON.stringify(MARKUP);
    const json = `{${quoted}: ${quoted}}`;
    await broker.produce("odd", [{ key: MARKUP, value: json, headers: { [MARKUP]: MARKUP } }]);
    await ui.visit("topics/odd");
    await ui.column("Key", [MARKUP]);
    await ui.column("Value", [json]);
    await ui.press("Details");
    assert.deepEqual(await ui.main.locator(".headers :is(dt, dd)").allTextContents(), [
      MARKUP,
      MARKUP,
    ]);
    assert.equal(await ui.main.locator("img").count(), 0);
  });

  test("are shown exactly, and in full on request", async (ui, broker) => {
    const exact = '{"2": 1.0, "1": 9223372036854775807}';
    const binary = Uint8Array.of(0xff, 0xfe, 0x00, 0x41);
    const values = [null, "", binary, exact, `${"x".repeat(40_000)}the end`];
    await broker.produce(
      "live",
      values.map((value) => ({ value })),
    );
    await ui.visit("topics/live?start=oldest");
    await ui.column("Value", ["null", "empty", "ff fe 00 41", exact, `${"x".repeat(240)}…`]);
    await ui.press("Details", ui.row("ff fe"));
    const [download] = await Promise.all([ui.page.waitForEvent("download"), ui.press("Download")]);
    assert.deepEqual(new Uint8Array(await readFile(await download.path())), binary);
    await ui.press("Details", ui.row("xxx"));
    await ui.sees("xthe end");
  });
});
