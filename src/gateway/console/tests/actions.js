// An action does what its dialog has shown, all of it, or is refused.

/** @import { Broker } from "./support/broker.js" */
import assert from "node:assert/strict";
import { crc32 } from "node:zlib";
import { until } from "./support/broker.js";
import { transactionRequests } from "./support/kafka.js";
import { records, SECURED_CLUSTER, suite } from "./support/suite.js";

const JSON_LINES = "JSON Lines, which can be produced again";

/**
 * @param {Broker} broker
 * @param {string} topic
 * @returns {Promise<{ partition: number, key: { data: string }, value: unknown }[]>}
 */
async function stored(broker, topic) {
  return (await broker.request("GET", `/api/v1/topics/${topic}/search?order=oldest`)).records;
}

suite("actions on a cluster, behind a login", SECURED_CLUSTER, (test) => {
  test("a reset applies its preview, unless the group has moved", async (ui, broker) => {
    ui.expectRefusals(401, 409);
    await broker.createTopic("orders");
    await broker.produce("orders", records(60));
    for (const [owner, column, end] of /** @type {const} */ ([
      ["groups/billing", "Committed offset", 60],
      ["queues/packers", "Start offset", 160],
    ])) {
      await broker.setOffset(owner, "orders", 10);
      await ui.visit(owner);
      await ui.press("Reset offsets");
      await ui.enter({ "Reset to": "Latest" });
      await ui.column("Effect", [`Skips ${end - 10}`], ui.dialog);
      await broker.setOffset(owner, "orders", 20);
      await ui.isRefused("Reset", {}, "The preview is out of date");
      await ui.column("Effect", [`Skips ${end - 20}`], ui.dialog);
      await broker.produce("orders", records(100));
      await ui.submit("Reset");
      await ui.column(column, [`${end}`]);
      await ui.column("Lag", ["100"]);
    }
  });

  test("a deletion of records keeps those that arrive meanwhile", async (ui, broker) => {
    await ui.visit("topics/orders/partitions");
    await ui.press("Delete all records");
    await ui.sees("the first 260 of the records", ui.dialog);
    await broker.produce("orders", records(5));
    await ui.submit("Delete", { "Type orders to confirm": "orders" });
    await ui.column("Start offset", ["260"]);
  });

  test("a topic that was deleted meanwhile is neither created nor mistaken", async (ui, broker) => {
    ui.expectRefusals(404, 409);
    await broker.createTopic("gone");
    await ui.visit("topics/gone");
    await ui.press("Produce");
    await broker.deleteTopic("gone");
    await ui.isRefused("Produce", { Value: "late" }, "Topic gone not found");
    assert.ok(!(await broker.topicNames()).includes("gone"));
    await broker.createTopic("gone");
    await ui.isRefused("Produce", { Value: "later" }, "deleted and created again");
    assert.deepEqual(await stored(broker, "gone"), []);

    await ui.visit("topics/gone");
    await ui.press("Delete");
    await ui.enter({ "Type gone to confirm": "gone" });
    await broker.deleteTopic("gone");
    await broker.createTopic("gone");
    await ui.isRefused("Delete", {}, "deleted and created again");
  });

  test("a config is not set on a topic that has taken the name", async (ui, broker) => {
    ui.expectRefusals(404);
    await ui.visit("topics/gone/partitions");
    await ui.main.getByRole("button", { name: /^retention/ }).click();
    await broker.deleteTopic("gone");
    await broker.createTopic("gone", 1, { "retention.ms": "-1" });
    await ui.isRefused("Save", { Value: "1h" }, "deleted and created again");
    const route = `${await broker.v3()}/topics/gone/configs/retention.ms`;
    assert.equal((await broker.request("GET", route)).value, "-1");
  });

  test("offsets that have changed since the preview are not deleted", async (ui, broker) => {
    await broker.createTopic("moving");
    await broker.produce("moving", records(9));
    for (const [owner, button, preview] of /** @type {const} */ ([
      ["groups/movers", "Delete a topic's offsets", "moving-0"],
      ["groups/movers", "Delete", "moving-0"],
      ["queues/haulers", "Delete", "in 1 partition"],
    ])) {
      await broker.setOffset(owner, "moving", 1);
      await ui.visit(owner);
      await ui.press(button);
      await ui.sees(preview, ui.dialog);
      await broker.setOffset(owner, "moving", 2);
      await ui.isRefused("Delete", {}, "The preview is out of date");
      assert.equal((await broker.request("GET", `/api/v1/${owner}`)).lag, 7);
      await ui.press("Cancel", ui.dialog);
    }
  });

  test("a quota that has gained a limit is deleted only after a new preview", async (ui, broker) => {
    const entity = { user: "carol" };
    await broker.request("PATCH", "/api/v1/quotas", { entity, values: { request_percentage: 50 } });
    await ui.visit("security/quotas");
    await ui.press("Delete");
    await ui.sees("Request time: 50%", ui.dialog);
    const values = { consumer_byte_rate: 2048 };
    await broker.request("PATCH", "/api/v1/quotas", { entity, values });
    await ui.isRefused("Delete", {}, "The preview is out of date");
    await ui.sees("Fetch: 2 KiB/s", ui.dialog);
    await ui.submit("Delete");
    await ui.sees("No quotas");
  });

  test("a tombstone joins its key, or the user chooses the partition", async (ui, broker) => {
    ui.expectRefusals(409);
    await broker.createTopic("users", 3, { "cleanup.policy": "compact" });
    // librdkafka's default partitioner.
    const keys = ["ada", "bob", "cy", "dee", "eve", "fay"];
    const written = keys.map((key) => ({ key, value: "v", partition: crc32(key) % 3 }));
    await broker.produce("users", written);
    await ui.visit("topics/users");
    for (const key of keys.slice(0, 3)) {
      await ui.press("Produce");
      await ui.submit("Produce", { Key: key, "Value format": "Null" });
    }
    const tombstones = (await stored(broker, "users")).filter((it) => it.value === null);
    assert.deepEqual(
      tombstones.map((it) => [it.key.data, it.partition]).sort(),
      written.slice(0, 3).map((it) => [it.key, it.partition]),
    );

    await broker.produce("users", [{ key: "ada", value: "v", partition: (crc32("ada") + 1) % 3 }]);
    await ui.press("Produce");
    await ui.isRefused("Produce", { Key: "ada", "Value format": "Null" }, "choose a partition");
    await ui.submit("Produce", { Partition: "0" });
  });

  test("a redrive and a purge leave the dead letters that arrive meanwhile", async (ui, broker) => {
    await broker.createTopic("jobs");
    await broker.produce("jobs", records(3));
    await broker.setOffset("queues/workers", "jobs", 0);
    await broker.fail("workers", "jobs", { total: 1 });
    await ui.visit("queues/workers/dead-letters");
    await ui.press("Redrive all");
    await ui.sees("This produces 1 record again", ui.dialog);
    await broker.fail("workers", "jobs", { total: 2 });
    await ui.submit("Redrive");
    await ui.column("State", ["Redriven", "Pending"]);

    await ui.press("Purge");
    await ui.sees("This deletes 1 dead letter", ui.dialog);
    await broker.request("POST", "/api/v1/queues/workers/dead-letters/redrive", {});
    await ui.isRefused("Purge", {}, "The preview is out of date");
    await ui.dialog.getByRole("checkbox").uncheck();
    await ui.sees("This deletes 2 dead letters", ui.dialog);
    await broker.fail("workers", "jobs", { total: 3 });
    await ui.submit("Purge");
    await ui.column("State", ["Pending"]);
  });

  test("dead letters are turned on only if they can be written", async (ui, broker) => {
    ui.expectRefusals(400);
    await broker.createTopic("dlq.plain");
    const configs = { "errors.deadletterqueue.topic.name": "" };
    await broker.request("PATCH", "/api/v1/queues/workers/configs", { configs });
    await ui.visit("queues/workers/dead-letters");
    await ui.press("Turn on dead letters");
    const label = "Dead-letter topic";
    await ui.isRefused("Turn on", { [label]: "dlq.plain" }, "does not accept dead letters");
    await ui.isRefused("Turn on", { [label]: "failures" }, "must start with 'dlq.'");
    assert.ok(!(await broker.topicNames()).includes("failures"));
    assert.equal((await broker.request("GET", "/api/v1/queues/workers")).dead_letter_topic, null);
  });

  test("the settings of a subject are saved together or not at all", async (ui, broker) => {
    ui.expectRefusals(404, 422);
    await broker.register("prices-value", '"string"');
    await ui.visit("schemas/prices-value");
    await ui.press("Settings");
    await ui.isRefused("Save", { Compatibility: "NONE", Mode: "IMPORT" }, "Cannot import");
    await assert.rejects(broker.request("GET", "/config/prices-value"), /"error_code":404/);
    await assert.rejects(broker.register("prices-value", '"int"'), /"error_code":409/);
  });

  test("a schema that an earlier version has is not called new", async (ui, broker) => {
    await broker.register("counts-value", '"int"');
    await broker.register("counts-value", '"long"');
    await ui.visit("schemas/counts-value?version=1");
    await ui.press("New version");
    await ui.isRefused("Register", {}, "This schema is already version 1");
  });
});

suite("actions", { options: ["--topic=ledger", "--topic=sales"] }, (test) => {
  test("an abort ends only the transaction that was chosen", async (ui, broker) => {
    ui.expectRefusals(409);
    const requests = transactionRequests("payer");
    await broker.call(requests.findCoordinator);
    /** @type {Buffer} */
    let producer = Buffer.alloc(0);
    await until(async () => {
      const response = await broker.call(requests.init);
      producer = response.subarray(6);
      return response.readInt16BE(4) === 0;
    });
    /** @param {Buffer} request which is refused while the previous transaction is ending */
    const succeed = (request) => until(async () => (await broker.call(request)).at(-1) === 0);
    const described = () => broker.request("GET", "/api/v1/transactions/payer");
    await succeed(requests.begin(producer, "ledger"));
    await ui.visit("transactions");
    await ui.press("Abort");
    await succeed(requests.commit(producer));
    await succeed(requests.begin(producer, "sales"));
    await ui.isRefused("Abort", {}, "that transaction of payer has ended");
    assert.equal((await described()).state, "Ongoing");

    await ui.press("Cancel", ui.dialog);
    await ui.column("Partitions", ["sales [0]"]);
    await ui.press("Abort");
    await ui.submit("Abort");
    assert.equal((await described()).state, "CompleteAbort");
  });

  test("an export has what the form and the tail show", async (ui, broker) => {
    await broker.produce("sales", [...records(5, '{"amount":1}'), { value: '{"amount":200}' }]);
    await ui.visit("topics/sales");
    await ui.press("Add condition");
    await ui.enter({ Field: "amount", Comparison: ">", "Compared with": "100" }, ui.main);
    assert.deepEqual((await ui.exported(JSON_LINES)).match(/"amount":\d+/g), ['"amount":200']);
    await ui.column("amount", ["200"]);

    await ui.press("Live tail");
    await ui.sees("Live: 0 messages");
    const long = `{"amount":300,"note":"${"x".repeat(20_000)}"}`;
    await broker.produce("sales", [{ value: '{"amount":2}' }, { value: long }]);
    await ui.sees("Live: 1 message");
    const lines = await ui.exported(JSON_LINES);
    assert.deepEqual(JSON.parse(lines).value.data, JSON.parse(long));
  });

  test("a lost response leaves the outcome unknown", async (ui, broker) => {
    await ui.visit("topics/ledger");
    await ui.press("Produce");
    const loseResponse = (/** @type {import("playwright-core").Route} */ route) =>
      route.fetch().then(() => route.abort("connectionreset"));
    await ui.page.route("**/records?*", loseResponse, { times: 1 });
    await ui.isRefused("Produce", { Value: "once" }, "The outcome is unknown");
    assert.equal((await stored(broker, "ledger")).length, 1);
  });

  test("the command line also puts a tombstone beside its key", async (_ui, broker) => {
    await broker.createTopic("users", 3, { "cleanup.policy": "compact" });
    const keys = ["ada", "bob", "cy", "dee", "eve", "fay"];
    const written = keys.map((key) => ({ key, value: "v", partition: crc32(key) % 3 }));
    await broker.produce("users", written);
    const produce = ["produce", "users", "--key-separator", ":", "--null", "-"];
    await broker.cliWith(keys.map((key) => `${key}:-\n`).join(""), ...produce);
    const all = await stored(broker, "users");
    assert.equal(all.length, 2 * keys.length);
    for (const { key, partition } of all) assert.equal(partition, crc32(key.data) % 3);

    await broker.produce("users", [{ key: "ada", value: "v", partition: (crc32("ada") + 1) % 3 }]);
    await assert.rejects(broker.cliWith("ada:-\n", ...produce), /line 1: the topic is compacted/);
    await broker.cliWith("bob:again\n", ...produce, "--partitioner", "librdkafka");
    const route = "/api/v1/topics/users/search?text=again";
    assert.equal((await broker.request("GET", route)).records[0].partition, crc32("bob") % 3);
  });
});
