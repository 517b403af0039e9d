/** @import { Broker } from "./support/broker.js" */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { connect } from "node:net";
import { MARKUP, suite } from "./support/suite.js";

const PAYLOAD = new URL("../../../../tests/golden/telemetry/librdkafka-2.16.otlp", import.meta.url);

suite("clients", { prepare: pushMetrics }, (test) => {
  test("lists subscriptions and clients, and shows the series of one", async (ui) => {
    await ui.visit("clients/metrics");
    await ui.sees("org.apache.kafka.producer.node.");
    await ui.row(MARKUP).getByRole("link").click();
    await ui.column("Metric", [
      "producer_node_request_latency_avg",
      "producer_node_request_latency_max",
    ]);
    await ui.column("Value", ["11.298", "15"]);
    await ui.sees(MARKUP);
  });

  test("explain a link to a client that is no longer connected", async (ui) => {
    await ui.visit("clients?filter=departed");
    await ui.sees("A client that has disconnected is not listed here.");
  });
});

/** @param {Broker} broker */
async function pushMetrics(broker) {
  const subscription = ["--client-metrics", "latency", "--alter", "--add-config"];
  const metrics = "metrics=org.apache.kafka.producer.node.";
  await broker.kafkaTool("kafka-configs", ...subscription, metrics);
  const assigned = await call(broker, 71, Buffer.alloc(16));
  const payload = await readFile(PAYLOAD);
  const length = payload.length + 1;
  // After the instance id and the subscription id: not terminating, no codec, and a varint.
  const head = Buffer.from([0, 0, (length & 0x7f) | 0x80, length >> 7]);
  await call(broker, 72, Buffer.concat([assigned.subarray(0, 20), head, payload]));
}

/**
 * Sends version 0 of a telemetry request, and returns what follows the error code.
 * @param {Broker} broker
 * @param {number} key
 * @param {Buffer} body
 */
async function call(broker, key, body) {
  const noTags = Buffer.alloc(1);
  const frame = Buffer.concat([Buffer.alloc(14), Buffer.from(MARKUP), noTags, body, noTags]);
  frame.writeInt32BE(frame.length - 4, 0);
  frame.writeInt16BE(key, 4);
  frame.writeInt16BE(MARKUP.length, 12);
  const { hostname, port } = new URL(`tcp://${broker.bootstrap}`);
  const socket = connect(Number(port), hostname);
  socket.write(frame);
  const [response] = await once(socket, "data");
  socket.destroy();
  assert.equal(response.readInt16BE(13), 0);
  return response.subarray(15);
}
