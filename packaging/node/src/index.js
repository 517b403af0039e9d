// A test broker: its process, its addresses, and what it adds to a failed test. index.d.ts has the
// documentation.

import { BrokerError, Client } from "./client.js";
import { Controls } from "./controls.js";
import { DevProcess } from "./process.js";

export { findBinary } from "./process.js";
export { BrokerError };

const DEFAULT_TIMEOUT_MS = 60_000;
const LOG_TAIL_LINES = 100;
const COMMON_OPTIONS = ["test", "strict", "timeoutMs"];

export class TestBroker extends Controls {
  #process;
  #strict;
  #finalReport;
  #closed;

  static async start(options = {}) {
    const child = new DevProcess(toArguments(options), options.timeoutMs ?? DEFAULT_TIMEOUT_MS);
    return new TestBroker(await child.waitUntilReady(), options, child);
  }

  static attach(options = {}) {
    const { controlUrl, bootstrapServers, ...rest } = options;
    refuseUnknown(rest);
    const control = controlUrl ?? process.env.HIGHWATER_CONTROL_URL;
    const bootstrap = bootstrapServers ?? process.env.KAFKA_BOOTSTRAP_SERVERS;
    if (!control || !bootstrap) {
      throw new BrokerError("attach needs both addresses, or `highwater dev -- COMMAND`");
    }
    return new TestBroker({ control, bootstrap }, options);
  }

  constructor(ready, { test, strict, timeoutMs = DEFAULT_TIMEOUT_MS }, child) {
    super(new Client(ready.control, timeoutMs));
    this.#process = child;
    this.#strict = strict;
    this.bootstrapServers = ready.bootstrap;
    this.seeds = ready.bootstrap.split(",");
    this.controlUrl = ready.control;
    this.gatewayUrl = ready.gateway;
    this.httpUrl = ready.http;
    this.dataDir = ready.data_dir;
    this.clientSettings = { "bootstrap.servers": ready.bootstrap, ...ready.client?.librdkafka };
    this.consumerSettings = { ...this.clientSettings, ...ready.consumer?.librdkafka };
    test?.after(() => this.#conclude(test));
    // Hooks run in the order of their registration, and the test's own may still need the broker.
    // The signal follows them.
    test?.signal.addEventListener("abort", () => this.close());
  }

  log() {
    return this.#process?.log() ?? "";
  }

  report() {
    return this.#finalReport ?? super.report();
  }

  async diagnostics() {
    // A broker that has died must not hide the test's own error.
    const { text } = await this.report().catch((error) => ({ text: error.message }));
    const report = `report of the broker ${this.bootstrapServers}:\n${text.trimEnd()}`;
    const log = this.log().trimEnd().split("\n").slice(-LOG_TAIL_LINES).join("\n");
    return log ? `${report}\nlog of the broker:\n${log}` : report;
  }

  async close() {
    if (!this.#process) return;
    this.#finalReport ??= super.report();
    const stop = () => this.#process.stop();
    this.#closed ??= this.#finalReport.then(stop, stop);
    await this.#closed;
  }

  async [Symbol.asyncDispose]() {
    await this.close();
    await this.#applyStrict();
  }

  async #conclude(test) {
    if (!test.passed) {
      test.diagnostic(await this.diagnostics());
    } else if (this.#strict) {
      // A hook that throws ends the later ones, which may disconnect clients. So this comes last.
      test.after(() => this.#applyStrict());
    }
  }

  async #applyStrict() {
    if (!this.#strict) return;
    const { strictFailure } = await this.report();
    if (strictFailure) {
      const diagnostics = await this.diagnostics();
      throw new Error(`strict: ${strictFailure}\n${diagnostics}`);
    }
  }
}

/** A misspelt `strict` would let a test pass. */
function refuseUnknown(options) {
  const unknown = Object.keys(options).find((name) => !COMMON_OPTIONS.includes(name));
  if (unknown) throw new TypeError(`unknown option ${unknown}`);
}

function toArguments({ topics = [], settings, users = [], tls, ...options }) {
  // The log is shown only on failure, so it can be more detailed than that of `highwater dev`.
  const pairs = Object.entries({ "highwater.log.level": "info", ...settings });
  const { brokers, asVersion, fromDir, chaos, ...rest } = options;
  refuseUnknown(rest);
  const named = Object.entries({ brokers, "as-version": asVersion, "from-dir": fromDir, chaos });
  return [
    ...topics.map((topic) => `--topic=${topic}`),
    ...pairs.map(([name, value]) => `--set=${name}=${value}`),
    ...users.map((user) => `--user=${user}`),
    ...(tls ? ["--tls"] : []),
    ...named.flatMap(([name, value]) => (value === undefined ? [] : `--${name}=${value}`)),
  ];
}
