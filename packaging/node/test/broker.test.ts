import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { TestBroker } from "highwater";

test("only failed tests show the report and the log, and strict fails one that loses records", () => {
  const { NODE_TEST_CONTEXT, ...env } = process.env;
  const command = ["--test-reporter=spec", join(import.meta.dirname, "failing.ts")];
  const { stdout, status } = spawnSync(process.execPath, command, {
    env,
    encoding: "utf8",
    timeout: 120_000,
  });
  assert.equal(status, 1);
  assert.match(stdout, /pass 1\n.* fail 2\n/);
  assert.match(stdout, /a later hook has the broker: true/);
  assert.match(stdout, /skipped 1 record.*0 of 1 delivered/s);
  assert.match(stdout, /never fired: .*thrower.*\n.*log of the broker:\n.* INFO /);
  assert.doesNotMatch(stdout, /passer/);
});

test("the end of a block removes the data, and keeps the report", async () => {
  const broker = await TestBroker.start({ topics: ["orders"] });
  {
    await using used = broker;
    await used.produce("orders", "é");
    assert.deepEqual((await used.records("orders"))[0].value, Buffer.from([0xc3, 0xa9]));
    await assert.rejects(used.records("orders", 2 as never), TypeError);
    assert(existsSync(String(used.dataDir)));
  }
  assert(!existsSync(String(broker.dataDir)));
  assert.equal((await broker.report()).lost, 0);
});

test("attach reads the variables, ignores a proxy, and leaves the broker running", async (t) => {
  const broker = await TestBroker.start({ test: t });
  await using proxy = http.createServer((request) => request.destroy()).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const { port } = proxy.address() as AddressInfo;
  const restore = http.setGlobalProxyFromEnv({ HTTP_PROXY: `http://127.0.0.1:${port}` });
  t.after(() => restore());
  process.env.HIGHWATER_CONTROL_URL = broker.controlUrl;
  process.env.KAFKA_BOOTSTRAP_SERVERS = broker.bootstrapServers;
  const attached = TestBroker.attach();
  await attached.close();
  assert.deepEqual(attached.seeds, broker.seeds);
  assert(await attached.isRunning());
});

test("a missing binary is named", async (t) => {
  t.mock.property(process, "env", { HIGHWATER_BIN: join(import.meta.dirname, "absent") });
  await assert.rejects(TestBroker.start(), /absent ENOENT/);
});

test("a misspelt option is refused", async () => {
  await assert.rejects(TestBroker.start({ stict: true } as never), /unknown option stict/);
  assert.throws(() => TestBroker.attach({ topics: [] } as never), /unknown option topics/);
});
