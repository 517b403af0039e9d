// Plays the scenarios of packaging/contract, whose README describes the steps.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import type { Fault, InjectedFault, NewRecord, RequestFilter, StartOptions } from "highwater";
import { BrokerError, findBinary, TestBroker } from "highwater";

type Step = Record<"call" | "topic" | "group" | "member", string> &
  Record<"partition" | "broker" | "members" | "records" | "count" | "times", number> & {
    ms: number;
    timeoutMs: number;
    command: string[];
    options: StartOptions;
    batch: NewRecord[];
    fault: Fault;
    filter: RequestFilter;
    returns?: unknown;
    fails?: string;
  };

const text = readFileSync(new URL("../../contract/scenarios.json", import.meta.url), "utf8");
const camelCase = (key: string) => key.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const scenarios: Record<string, Step[]> = JSON.parse(
  text.replace(/"\w+":/g, camelCase),
  (key, value) =>
    ["key", "value"].includes(key) && value !== null ? Buffer.from(value, "base64") : value,
);

for (const [name, steps] of Object.entries(scenarios)) {
  test(name, async (t) => {
    const calls = callsOf(t);
    for (const step of steps) {
      const call = async () => await calls[step.call](step);
      const { fails, returns } = step;
      if (fails) {
        await assert.rejects(
          call,
          (error) => error instanceof BrokerError && error.message.includes(fails),
        );
      } else if (returns === undefined) {
        await call();
      } else {
        assert.deepEqual(narrowed(await call(), returns), returns);
      }
    }
  });
}

function callsOf(test: TestContext): Record<string, (step: Step) => unknown> {
  let broker: TestBroker;
  let injected: InjectedFault;
  const connected = (command: string[]) => [...command, "--broker", broker.bootstrapServers];
  return {
    start: async ({ options }) => {
      broker = await TestBroker.start({ ...options, test });
    },
    attach: () => {
      const { controlUrl, bootstrapServers } = broker;
      broker = TestBroker.attach({ controlUrl, bootstrapServers, test });
    },
    run: ({ command }) => execFileSync(findBinary(), connected(command)),
    spawn: ({ command }) => {
      const client = spawn(findBinary(), connected(command), { stdio: "ignore" });
      test.after(() => client.kill("SIGKILL"));
    },
    client_settings: () => broker.clientSettings,
    consumer_settings: () => broker.consumerSettings,
    stop: (step) => broker.stop(step.broker),
    crash: (step) => broker.crash(step.broker),
    restart: (step) => broker.restart(step.broker),
    isolate: (step) => broker.isolate(step.broker),
    heal: (step) => broker.heal(step.broker),
    is_running: () => broker.isRunning(),
    controller: () => broker.controller(),
    leader: ({ topic, partition }) => broker.leader(topic, partition),
    move_leader: (step) => broker.moveLeader(step.topic, step.partition, step.broker),
    compact: ({ topic }) => broker.compact(topic),
    advance_clock: ({ ms }) => broker.advanceClock(ms),
    clock_offset: () => broker.clockOffset(),
    wait_until_stable: ({ group, members, timeoutMs }) =>
      broker.waitUntilStable(group, members, { timeoutMs }),
    wait_until_consumed: ({ group, topic, records, timeoutMs }) =>
      broker.waitUntilConsumed(group, topic, { records, timeoutMs }),
    expire_member: ({ group, member }) => broker.expireMember(group, member),
    produce: ({ topic, batch }) => broker.produce(topic, ...batch),
    records: ({ topic, count, timeoutMs }) => broker.records(topic, { count, timeoutMs }),
    inject: async ({ fault }) => {
      injected = await broker.inject(fault);
    },
    fired: () => injected.fired(),
    wait_until_fired: ({ times, timeoutMs }) => injected.waitUntilFired({ times, timeoutMs }),
    remove: () => injected.remove(),
    faults: () => broker.faults(),
    clear_faults: () => broker.clearFaults(),
    requests: ({ filter }) => broker.requests(filter),
    report: () => broker.report(),
  };
}

/** `actual` without the keys that `expected` lacks. */
function narrowed(actual: unknown, expected: unknown): unknown {
  if (Array.isArray(actual) && Array.isArray(expected)) {
    return actual.map((element, index) => narrowed(element, expected[index]));
  }
  if (!isPlainObject(actual) || !isPlainObject(expected)) return actual;
  const keys = Object.keys(expected);
  return Object.fromEntries(keys.map((key) => [key, narrowed(actual[key], expected[key])]));
}

function isPlainObject(value: unknown): value is Record<string, unknown> {
  return value?.constructor === Object;
}
