// A throwaway broker, which the tests prepare and inspect without the console.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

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
   * @param {{ gateway: string, bootstrap: string, control: string }} addresses
   * @param {Login} [login]
   */
  constructor(child, addresses, login) {
    this.#process = child;
    this.#addresses = addresses;
    this.#login = login;
    this.url = addresses.gateway;
    this.bootstrap = addresses.bootstrap;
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

  /**
   * Uses the Kafka protocol, which creates thousands of topics in one request.
   * @param {string[]} names
   */
  async createTopics(names) {
    for (let at = 0; at < names.length; at += TOPICS_PER_REQUEST) {
      const socket = this.#connect();
      socket.write(createTopicsRequest(names.slice(at, at + TOPICS_PER_REQUEST)));
      await once(socket, "data");
      socket.destroy();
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
 * CreateTopics version 2, for topics with one partition.
 * @param {string[]} names in ASCII
 */
function createTopicsRequest(names) {
  /** @type {(size: number) => (value: number) => Buffer} */
  const integer = (size) => (value) => {
    const bytes = Buffer.alloc(size);
    bytes.writeIntBE(value, 0, size);
    return bytes;
  };
  const [int8, int16, int32] = [integer(1), integer(2), integer(4)];
  // API key, version, correlation id, and no client id.
  const header = [int16(19), int16(2), int32(1), int16(-1)];
  // Partitions, replication factor, and no assignments or configs.
  const settings = [int32(1), int16(1), int32(0), int32(0)];
  const topics = names.flatMap((name) => [int16(name.length), Buffer.from(name), ...settings]);
  const [timeoutMs, validateOnly] = [int32(600_000), int8(0)];
  const request = Buffer.concat([
    ...header,
    int32(names.length),
    ...topics,
    timeoutMs,
    validateOnly,
  ]);
  return Buffer.concat([int32(request.length), request]);
}
