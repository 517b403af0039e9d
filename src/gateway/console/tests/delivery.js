// Queues, schedules and transactions.

import assert from "node:assert/strict";
import { MARKUP, suite } from "./support/suite.js";

const options = ["jobs", "mail", "due", "ledger"].flatMap((topic) => ["--topic", topic]);

suite("queues", { options }, (test) => {
  test("are created, and show what is in flight", async (ui, broker) => {
    await broker.produce("mail", [{ value: "a" }, { value: "b" }, { value: "c" }]);
    await ui.visit("queues");
    await ui.press("Create queue");
    // The form first looks for dead letters of an earlier queue with this name.
    ui.expectRefusals(404);
    await ui.submit("Create", { Name: MARKUP, Topic: "mail" });
    ui.assertClean();
    await ui.column("Lag", ["3"]);
    const receive = { topics: ["mail"], max_records: 2, timeout: 10_000 };
    await broker.request("POST", `/api/v1/queues/${encodeURIComponent(MARKUP)}/receive`, receive);
    await ui.poll();
    await ui.column("In flight", ["2"]);

    await ui.main.getByRole("link", { name: "Dead letters" }).click();
    await ui.sees("No dead letters");
    await broker.cli("queue", "alter", MARKUP, "--set", "errors.deadletterqueue.topic.name=");
    await ui.visit("queues");
    await ui.visit(`queues/${encodeURIComponent(MARKUP)}/dead-letters`);
    await ui.press("Turn on dead letters");
    await ui.submit("Turn on", { "Dead-letter topic": "dlq.mail" });
    await ui.sees("No dead letters");
    assert.match(await broker.cli("queue", "configs", MARKUP), /topic\.name\s+dlq\.mail/);
  });

  test("redrive one dead letter or all, and purge them", async (ui, broker) => {
    ui.expectRefusals(404);
    await broker.produce("jobs", [{ value: "a" }, { value: "b" }, { value: MARKUP }]);
    await broker.reject("workers", "jobs", 3);
    await ui.visit("queues/workers/dead-letters");
    await ui.column("Value", ["a", "b", MARKUP]);
    await ui.press("Redrive", ui.row(MARKUP));
    await ui.sees("This produces 1 record again", ui.dialog);
    await ui.submit("Redrive");
    await ui.column("State", ["Pending", "Pending", "Redriven"]);
    await ui.press("Redrive all");
    await ui.sees("This produces 2 records again", ui.dialog);
    await ui.submit("Redrive");
    assert.equal(await broker.cli("consume", "jobs", "--from", "3"), `${MARKUP}\na\nb\n`);

    await ui.press("Purge");
    await ui.sees("This deletes 3 dead letters", ui.dialog);
    await ui.submit("Purge");
    await ui.sees("No dead letters");
    await ui.press("Delete");
    await ui.submit("Delete");
    await ui.column("Queue", [MARKUP]);
  });

  test("are not reset by creating one that has appeared meanwhile", async (ui, broker) => {
    await ui.visit("queues");
    await ui.press("Create queue");
    const reset = { to: "latest", topics: [{ topic: "jobs" }], dry_run: false };
    await broker.request("POST", "/api/v1/queues/late/reset-offsets", reset);
    await ui.enter({ Name: "late", Topic: "jobs" });
    await ui.press("Create", ui.dialog);
    await ui.sees("exists already", ui.dialog);
    assert.equal((await broker.request("GET", "/api/v1/queues/late")).lag, 0);
  });
});

suite("schedules and transactions", { options }, (test) => {
  test("a record is scheduled, and fires or is cancelled", async (ui, broker) => {
    await ui.visit("schedules");
    await ui.press("Create schedule topic");
    await ui.submit("Create", { Name: "reminders", "Default target": "due" });
    await ui.press("Schedule a record");
    await ui.submit("Schedule", { Id: MARKUP, Value: "later" });
    await ui.column("Id", [MARKUP]);
    await ui.press("Cancel");
    await ui.submit("Cancel the record");
    await ui.sees("Nothing is scheduled");
    await ui.press("Schedule a record");
    await ui.submit("Schedule", { Delay: "0", Value: "now" });
    assert.equal(await broker.cli("consume", "due", "--follow", "--max", "1"), "now\n");
    await ui.visit("schedules/reminders/all");
    await ui.column("Value", ["now", "later"]);
    await ui.sees("Cancelled");
  });

  test("a half message is committed or rolled back", async (ui, broker) => {
    for (const id of ["dropped", "kept"]) {
      const message = { id, format: "text", records: [{ topic: "ledger", value: id }] };
      await broker.request("POST", "/api/v1/half-messages", message);
    }
    await ui.visit("transactions");
    await ui.column("State", ["Open", "Open"]);
    await ui.press("Roll back", ui.row("dropped"));
    await ui.submit("Roll back");
    await ui.press("Commit", ui.row("kept"));
    await ui.submit("Commit");
    await ui.column("State", ["Aborted", "Committed"]);
    assert.equal(await broker.cli("consume", "ledger"), "kept\n");
  });
});
