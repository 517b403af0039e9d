// A throwaway broker, which the tests prepare and inspect without the console.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { createTopicsRequest } from "./kafka.js";

const BINARY = process.env.HIGHWATER_BIN ?? "highwater";
const TOPICS_PER_REQUEST = 2500;

/** @typedef {{ username: string, password: string }} Login */
/** @typedef {string | Uint8Array | null} Bytes */
/** @typedef {{ key?: Bytes, value: Bytes, headers?: Record<string, Bytes>, partition?: number, timestamp?: number }} NewRecord */

export class Broker {
  #process;
  #addresses;
  #login;

  /**
   * @param {string[]} options of `highwater dev`
   * @param {Login} [login] for the requests of this object
   */
  static async start(options, login) {
    const fixture = ["dev", "--ready-file", "-", "--exit-on-stdin-close"];
    const child = spawn(BINARY, [...fixture, ...options]);
    let log = "";
    child.stderr.on("data", (text) => {
      log += text;
    });
    for await (const line of createInterface(child.stdout)) {
      return new Broker(child, JSON.parse(line), login);
    }
    throw new Error(`the broker did not start: ${log}`);
  }

  /**
   * @param {import("node:child_process").ChildProcessWithoutNullStreams} child
   * @param {{ gateway: string, bootstrap: string, control: string,
   *   client?: { librdkafka: Record<string, string> } }} addresses
   * @param {Login} [login]
   */
  constructor(child, addresses, login) {
    this.#process = child;
    this.#addresses = addresses;
    this.#login = login;
    this.url = addresses.gateway;
    this.bootstrap = addresses.bootstrap;
    this.librdkafka = addresses.client?.librdkafka ?? {};
  }

  /** @param {Login} login */
  as(login) {
    return new Broker(this.#process, this.#addresses, login);
  }

  async stop() {
    if (this.#process.exitCode !== null) return;
    this.#process.stdin.end();
    await once(this.#process, "exit");
  }

  /**
   * Runs `work` while the process is stopped, so that its connections are open but silent.
   * @param {() => Promise<void>} work
   */
  async whileFrozen(work) {
    this.#process.kill("SIGSTOP");
    try {
      await work();
    } finally {
      this.#process.kill("SIGCONT");
    }
  }

  /**
   * Sends a small Kafka request, and returns the body of its response.
   * @param {Buffer} frame
   * @returns {Promise<Buffer>}
   */
  async call(frame) {
    const socket = this.#connect();
    socket.write(frame);
    const [response] = await once(socket, "data");
    socket.destroy();
    return response.subarray(8);
  }

  /** @param {"crash" | "restart"} action */
  async control(action) {
    const response = await fetch(`${this.#addresses.control}/${action}`, { method: "POST" });
    assert.ok(response.ok, await response.text());
  }

  /**
   * Advances the broker's clock. Reading the history then takes the samples that are due.
   * @param {number} ms
   */
  async passTime(ms) {
    const advance = { method: "POST", body: JSON.stringify({ ms }) };
    const response = await fetch(`${this.#addresses.control}/clock/advance`, advance);
    assert.ok(response.ok, await response.text());
    await this.request("GET", `/api/v1/history?from=${Number.MAX_SAFE_INTEGER}`);
    await this.request("GET", "/api/v1/history/lag?group=-");
  }

  /**
   * Opens a Kafka connection, and sends version 0 of ApiVersions.
   * @param {string} clientId in ASCII
   */
  async connectAs(clientId) {
    const frame = Buffer.concat([Buffer.alloc(14), Buffer.from(clientId)]);
    frame.writeInt32BE(frame.length - 4, 0);
    frame.writeInt16BE(18, 4);
    frame.writeInt16BE(clientId.length, 12);
    const socket = this.#connect();
    socket.write(frame);
    await once(socket, "data");
    return socket;
  }

  #connect() {
    const { hostname, port } = new URL(`tcp://${this.bootstrap.split(",")[0]}`);
    return connect(Number(port), hostname);
  }

  /**
   * Runs a client command, which uses the Kafka protocol, and returns its output.
   * @param {string[]} words
   */
  cli(...words) {
    return this.cliWith("", ...words);
  }

  /**
   * @param {string} input
   * @param {string[]} words
   */
  async cliWith(input, ...words) {
    const env = {
      ...process.env,
      HIGHWATER_BROKER: this.#addresses.bootstrap,
      HIGHWATER_PROFILE: "",
    };
    const running = promisify(execFile)(BINARY, words, { env });
    running.child.stdin?.end(input || undefined);
    return (await running).stdout;
  }

  /**
   * Runs the binary under the name of one of Kafka's tools.
   * @param {string} name
   * @param {string[]} words
   */
  async kafkaTool(name, ...words) {
    const all = ["--bootstrap-server", this.bootstrap, ...words];
    const [status] = await once(spawn(BINARY, all, { argv0: name, stdio: "ignore" }), "exit");
    assert.equal(status, 0);
  }

  /**
   * Sends a request that must succeed, and returns its JSON.
   * @param {string} method
   * @param {string} path
   * @param {unknown} [body]
   * @param {string} [type]
   */
  async request(method, path, body, type = "application/json") {
    const headers = new Headers({ "content-type": type });
    if (this.#login) {
      const { username, password } = this.#login;
      headers.set("authorization", `Basic ${btoa(`${username}:${password}`)}`);
    }
    const response = await fetch(this.url + path, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${path}: ${text}`);
    return text === "" ? undefined : JSON.parse(text);
  }

  /** The prefix of Confluent's v3 routes. */
  async v3() {
    return `/v3/clusters/${(await this.request("GET", "/v3/clusters")).data[0].cluster_id}`;
  }

  /**
   * @param {string} name
   * @param {number} [partitions]
   * @param {Record<string, string>} [settings]
   */
  async createTopic(name, partitions = 1, settings = {}) {
    const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
    const topic = { topic_name: name, partitions_count: partitions, configs };
    await this.request("POST", `${await this.v3()}/topics`, topic);
  }

  /** @param {string} name */
  async deleteTopic(name) {
    await this.request("DELETE", `${await this.v3()}/topics/${name}`);
  }

  /** @returns {Promise<string[]>} */
  async topicNames() {
    const { topics } = await this.request("GET", "/api/v1/topics");
    return topics.map((/** @type {{ name: string }} */ topic) => topic.name);
  }

  /**
   * Creates a group or queue, or moves it.
   * @param {string} owner such as `groups/billing`
   * @param {string} topic
   * @param {number} value
   */
  async setOffset(owner, topic, value) {
    const reset = { to: "offset", value, topics: [{ topic }], dry_run: false };
    await this.request("POST", `/api/v1/${owner}/reset-offsets`, reset);
  }

  /**
   * Fails the next record of a queue, and waits until the queue has `total` dead letters.
   * @param {string} queue
   * @param {string} topic
   * @param {{ action?: "reject" | "release", reason?: string, total: number }} failure
   */
  async fail(queue, topic, { action = "reject", reason, total }) {
    const route = `/api/v1/queues/${queue}`;
    const receive = { topics: [topic], timeout: 60_000 };
    const [{ receipt }] = (await this.request("POST", `${route}/receive`, receive)).records;
    await this.request("POST", `${route}/acknowledge`, { [action]: [receipt], reason });
    await until(async () => {
      const page = await this.request("GET", `${route}/dead-letters`);
      return page.dead_letters.length === total;
    });
  }

  /**
   * Uses the Kafka protocol, which creates thousands of topics in one request.
   * @param {string[]} names
   */
  async createTopics(names) {
    for (let at = 0; at < names.length; at += TOPICS_PER_REQUEST) {
      await this.call(createTopicsRequest(names.slice(at, at + TOPICS_PER_REQUEST)));
    }
    const { total } = await this.request("GET", "/api/v1/topics?limit=1");
    assert.ok(total >= names.length, `only ${total} topics exist`);
  }

  /**
   * @param {string} topic
   * @param {NewRecord[]} records
   */
  async produce(topic, records) {
    const encoded = records.map(({ key, value, headers = {}, ...rest }) => ({
      ...rest,
      key: base64(key),
      value: base64(value),
      headers: Object.entries(headers).map(([key, value]) => ({ key, value: base64(value) })),
    }));
    const type = "application/vnd.kafka.binary.v2+json";
    const { offsets } = await this.request("POST", `/topics/${topic}`, { records: encoded }, type);
    for (const { error } of offsets) assert.equal(error, null);
  }

  /**
   * Returns the id of the schema.
   * @param {string} subject
   * @param {object | string} schema
   * @param {string} [schemaType]
   * @returns {Promise<number>}
   */
  async register(subject, schema, schemaType) {
    const body = {
      schema: typeof schema === "string" ? schema : JSON.stringify(schema),
      schemaType,
    };
    return (await this.request("POST", `/subjects/${encodeURIComponent(subject)}/versions`, body))
      .id;
  }

  /**
   * Creates a queue with the dead-letter topic `dlq.TOPIC`, and rejects its first records.
   * @param {string} queue
   * @param {string} topic
   * @param {number} count
   */
  async reject(queue, topic, count) {
    await this.createTopic(`dlq.${topic}`, 1, { "errors.deadletterqueue.group.enable": "true" });
    const configs = {
      "errors.deadletterqueue.topic.name": `dlq.${topic}`,
      "errors.deadletterqueue.copy.record.enable": "true",
      "share.auto.offset.reset": "earliest",
    };
    await this.request("PATCH", `/api/v1/queues/${encodeURIComponent(queue)}/configs`, { configs });
    await this.cli(
      "queue",
      "receive",
      queue,
      "--topic",
      topic,
      "--max",
      `${count}`,
      "--ack",
      "reject",
    );
    await this.cli("consume", `dlq.${topic}`, "--follow", "--max", `${count}`);
  }
}

/** @param {Bytes | undefined} bytes */
function base64(bytes) {
  return bytes === null || bytes === undefined ? null : Buffer.from(bytes).toString("base64");
}

/**
 * Repeats a request until its response is the expected one.
 * @param {() => Promise<boolean>} isDone
 */
export async function until(isDone) {
  const deadline = Date.now() + 60_000;
  while (!(await isDone())) assert.ok(Date.now() < deadline, `never true: ${isDone}`);
}
