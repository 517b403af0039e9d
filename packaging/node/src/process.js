// Runs `highwater dev` as a child that cannot outlive this process.

import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { BrokerError } from "./client.js";

const PLATFORM = `${process.platform}-${process.arch}`;
export const OWN_BINARY = join(import.meta.dirname, "../bin", PLATFORM, "highwater");

export function findBinary() {
  return process.env.HIGHWATER_BIN || (existsSync(OWN_BINARY) ? OWN_BINARY : "highwater");
}

export class DevProcess {
  #child;
  #timeoutMs;
  #log = "";
  #ended;

  constructor(options, timeoutMs) {
    const command = ["dev", "--ready-file=-", "--exit-on-stdin-close", ...options];
    this.#timeoutMs = timeoutMs;
    // If our process group is killed, the broker must survive to remove its data.
    this.#child = spawn(findBinary(), command, { detached: true });
    this.#child.stderr.setEncoding("utf8").on("data", (text) => {
      this.#log += text;
    });
    this.#child.on("error", (error) => {
      this.#log += `${error.message}; reinstall the package, or set HIGHWATER_BIN\n`;
    });
    this.#ended = new Promise((resolve) => this.#child.on("close", resolve));
  }

  /** Returns the JSON that the broker prints once it accepts requests. */
  async waitUntilReady() {
    const signal = AbortSignal.timeout(this.#timeoutMs);
    const { stdin, stdout, stderr } = this.#child;
    for await (const line of createInterface({ input: stdout, signal })) {
      // A broker that nobody closes must not keep the tests from ending.
      for (const handle of [this.#child, stdin, stdout, stderr]) handle.unref();
      return JSON.parse(line);
    }
    const problem = signal.aborted
      ? `was not ready after ${this.#timeoutMs} ms`
      : "failed to start";
    await this.stop();
    throw new BrokerError(`the broker ${problem}\n${this.#log}`);
  }

  log() {
    return this.#log;
  }

  async stop() {
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), this.#timeoutMs);
    this.#child.stdin.destroy();
    this.#child.stdout.resume();
    await this.#ended;
    clearTimeout(timer);
  }
}
