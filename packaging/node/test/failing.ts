// Tests that fail on purpose. broker.test.ts checks their output.

import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { findBinary, TestBroker } from "highwater";

test("loses a record", async (t) => {
  const broker = await TestBroker.start({ test: t, topics: ["orders"], strict: true });
  t.after(async () => console.log(`a later hook has the broker: ${await broker.isRunning()}`));
  await broker.produce("orders", "lost");
  const reset = ["group", "reset-offsets", "late", "--topic=orders", "--to-latest", "--execute"];
  execFileSync(findBinary(), [...reset, "--broker", broker.bootstrapServers]);
});

test("throws", async (t) => {
  const broker = await TestBroker.start({ test: t, topics: ["orders"] });
  await broker.produce("orders", "recovered");
  await broker.crash();
  await broker.restart(); // Logs the recovery.
  await broker.records("orders");
  await broker.inject({ disconnect: true, clientId: "thrower" });
  throw new Error("on purpose");
});

test("passes, and leaves a broker open", async (t) => {
  const broker = await TestBroker.start({ test: t, strict: true });
  await broker.inject({ disconnect: true, clientId: "passer" });
  await TestBroker.start();
});
