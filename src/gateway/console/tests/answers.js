// A page shows no number or list that is known to be wrong.

import assert from "node:assert/strict";
import { until } from "./support/broker.js";
import { Console } from "./support/browser.js";
import { records, SECURED_CLUSTER, suite } from "./support/suite.js";

suite("answers of a cluster, behind a login", SECURED_CLUSTER, (test) => {
  test("the retention includes the limit on size", async (ui, broker) => {
    ui.expectRefusals(401);
    const size = { "retention.bytes": `${2 ** 30}` };
    await broker.createTopic("logs", 1, { ...size, "retention.ms": "-1" });
    await broker.createTopic("logs-day", 1, { ...size, "retention.ms": "86400000" });
    await ui.visit("topics?filter=logs");
    await ui.column("Retention", ["1 GiB per partition", "1 d or 1 GiB per partition"]);
    await ui.visit("topics/logs");
    await ui.sees("retention 1 GiB per partition");
  });

  test("the ACLs of a user are not those of a longer name", async (ui, broker) => {
    const resource = { resource_type: "TOPIC", resource_name: "logs", pattern_type: "LITERAL" };
    const right = { ...resource, host: "*", operation: "READ", permission: "ALLOW" };
    const data = ["User:al", "User:alice"].map((principal) => ({ ...right, principal }));
    await broker.request("POST", `${await broker.v3()}/acls:batch`, { data });
    await broker.request("PUT", "/api/v1/users/al", { password: "secret" });
    await ui.visit("security/users?filter=al");
    await ui.main.locator("tbody").getByRole("link", { name: "ACLs" }).click();
    await ui.column("Principal", ["User:al"]);
  });

  test("deleted offsets and topics leave their pages", async (ui, broker) => {
    ui.expectRefusals(404);
    await broker.produce("logs", records(3));
    await broker.setOffset("groups/audit", "logs", 1);
    await ui.visit("groups/audit");
    await ui.column("Lag", ["2"]);
    await ui.press("Delete a topic's offsets");
    await ui.submit("Delete");
    await ui.column("Lag", []);

    await ui.visit("topics/logs");
    await ui.sees("3 records");
    await broker.deleteTopic("logs");
    await ui.poll();
    await ui.sees("It does not exist");
    assert.doesNotMatch(await ui.main.innerText(), /3 records|Produce|Offset/);
  });

  test("dead letters appear with their reason, which a search finds", async (ui, broker) => {
    await broker.createTopic("jobs");
    await broker.produce("jobs", [{ value: '{"id":1}' }, { value: '{"id":2}' }]);
    await ui.visit("queues");
    await ui.press("Create queue");
    // The form first looks for dead letters of an earlier queue with this name.
    ui.expectRefusals(404);
    await ui.submit("Create", { Name: "workers", Topic: "jobs", "Delivery limit": "2" });
    ui.assertClean();
    const configs = { "highwater.share.redelivery.backoff.ms": "0" };
    await broker.request("PATCH", "/api/v1/queues/workers/configs", { configs });
    await ui.visit("queues/workers/dead-letters");
    await ui.sees("No dead letters");
    for (const total of [0, 1]) {
      await broker.fail("workers", "jobs", { action: "release", reason: "card expired", total });
    }
    await broker.fail("workers", "jobs", { total: 2 });
    await ui.column("Cause", ["Delivery limitcard expired", "Rejected"]);
    for (const [text, value] of Object.entries({ expired: '{"id": 1}', '"id": 2': '{"id": 2}' })) {
      await ui.enter({ Contains: text }, ui.main);
      await ui.press("Search");
      await ui.column("Value", [value]);
    }
  });

  test("the positions of redrives are no groups, and a topic lists its queues", async (ui, broker) => {
    await ui.press("Redrive all");
    await ui.sees("This produces 1 record again", ui.dialog);
    await ui.submit("Redrive");
    await broker.request("POST", "/api/v1/queues/workers/dead-letters/redrive", {});
    await broker.setOffset("groups/real", "jobs", 0);
    await ui.visit("groups?filter=r");
    await ui.column("Group", ["real"]);
    await ui.visit("topics/jobs/groups");
    await ui.column("Queue", ["workers"], ui.main.locator("section"));
  });

  test("a new queue has nothing of a deleted one of its name", async (ui, broker) => {
    ui.expectRefusals(404);
    await ui.visit("queues/workers");
    await ui.press("Delete");
    await ui.sees("This deletes 2 dead letters", ui.dialog);
    await ui.submit("Delete");
    /** @type {{ configs: { is_default: boolean }[] }} */
    const { configs } = await broker.request("GET", "/api/v1/queues/workers/configs");
    assert.ok(configs.every((config) => config.is_default));
    await ui.press("Create queue");
    await ui.submit("Create", { Name: "workers", Topic: "jobs" });
    await ui.visit("queues/workers/dead-letters");
    await ui.sees("No dead letters");

    // The API keeps the dead letters.
    await broker.fail("workers", "jobs", { total: 1 });
    await broker.request("DELETE", "/api/v1/queues/workers");
    await ui.visit("queues");
    await ui.press("Create queue");
    const queue = { Name: "workers", Topic: "jobs", "Delivery limit": "3" };
    await ui.isRefused("Create", queue, "has left dead letters");
    assert.deepEqual(await broker.request("GET", "/api/v1/queues/workers/configs"), { configs });
  });
});

suite("answers", { options: ["--topic=orders", "--topic=due", "--topic=sales"] }, (test) => {
  test("deleted records are no lag", async (ui, broker) => {
    await broker.produce("orders", records(100));
    await broker.setOffset("groups/billing", "orders", 10);
    await broker.setOffset("queues/packers", "orders", 10);
    const partitions = [{ partition: 0, before_offset: 93 }];
    await broker.request("POST", "/api/v1/topics/orders/delete-records", { partitions });
    for (const page of ["groups", "groups/billing", "queues", "queues/packers"]) {
      await ui.visit(page);
      await ui.column("Lag", ["7"]);
    }
    assert.match(await broker.cli("group", "list"), /^billing .* 7\npackers .* 7$/m);
    assert.match(await broker.cli("group", "describe", "billing"), /\s10\s+100\s+7\s/);
    const metrics = await (await fetch(`${broker.url}/metrics`)).text();
    assert.match(metrics, /^kafka_consumergroup_lag\{consumergroup="billing".* 7$/m);
  });

  test("a scheduled record leaves the list when it fires", async (ui, broker) => {
    const configs = { "highwater.delivery.mode": "schedule" };
    await broker.createTopic("later", 1, { ...configs, "highwater.delivery.target.topic": "due" });
    await broker.produce("later", [{ value: "soon", headers: { "x-deliver-after": "PT10M" } }]);
    await ui.visit("schedules/later");
    await ui.column("State", ["Pending"]);
    await broker.passTime(600_000);
    await ui.sees("Nothing is scheduled");
  });

  test("a search finds what was copied from a row", async (ui, broker) => {
    const values = ['{"amount":19.99,"first name":"Ada"}', '{"amount":5,"first name":"Bob"}'];
    await broker.produce(
      "sales",
      values.map((value) => ({ value })),
    );
    await ui.visit("topics/sales");
    await ui.enter({ Search: '"amount": 19.99, "first' }, ui.main);
    await ui.press("Search");
    await ui.column("Offset", ["0"]);
    await ui.press("Add condition");
    await ui.enter({ Search: "", Field: "first name", "Compared with": "Bob" }, ui.main);
    await ui.press("Search");
    await ui.column("Offset", ["1"]);

    await ui.main.getByRole("link", { name: "Partitions" }).click();
    await ui.sees("Partition 0");
    await ui.main.getByRole("link", { name: "Messages" }).click();
    await ui.column("Offset", ["1"]);
    await ui.page.setViewportSize({ width: 390, height: 800 });
    assert.equal(await ui.page.evaluate(() => document.documentElement.scrollWidth), 390);
    await ui.page.setViewportSize({ width: 1280, height: 720 });
  });

  test("a search that cannot mean anything names its field", async (ui) => {
    ui.expectRefusals(400);
    for (const [query, error] of Object.entries({
      "where=amount > $100": "amount: `$100` is no number",
      "in=header&equals=5": "Equals needs the name of a header",
      "partition=9": "Partition cannot be 9",
      "period=2h": "Period cannot be 2h",
      "start=offset&offset=ten": "Offset cannot be ten",
    })) {
      await ui.visit(`topics/sales?${query}`);
      await ui.sees(error, ui.main.getByRole("alert"));
    }
    await ui.visit("topics/sales");
    await ui.press("Add condition");
    await ui.enter({ Field: "amount", Comparison: ">" }, ui.main);
    for (const [value, error] of Object.entries({
      "": "amount needs a value",
      "1 000": "amount: 1 000 is no number",
    })) {
      await ui.enter({ "Compared with": value }, ui.main);
      await ui.press("Search");
      await ui.sees(error, ui.main.getByRole("alert"));
    }
  });

  test("a tail of a frozen broker is not live", async (_ui, broker) => {
    // The clock of a page cannot be given back.
    const ui = await Console.open(broker.url);
    await ui.page.clock.install();
    await ui.visit("topics/due");
    await ui.press("Live tail");
    await ui.sees("Live: 0 messages");
    await broker.whileFrozen(async () => {
      // A keep-alive may have been on its way.
      await until(async () => {
        await ui.page.clock.runFor(16_000);
        return (await ui.main.getByText("Live: 0").count()) === 0;
      });
      await ui.sees("Reconnecting");
    });
    await broker.produce("due", [{ value: "thawed" }]);
    await ui.column("Value", ["thawed"]);
    await ui.close();
  });
});
