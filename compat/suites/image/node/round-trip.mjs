// Produces and consumes through the Kafka module of Testcontainers, in plaintext and over SASL_SSL,
// for each image given. The module chooses KRaft or ZooKeeper mode by the image's tag. The working
// directory has the broker's key store and certificate.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { KafkaContainer } from "@testcontainers/kafka";
import { Kafka } from "kafkajs";

const SECURE_PORT = 9096;

for (const image of process.argv.slice(2)) {
  const plain = await containerOf(image).start();
  await roundTrip(clientOf(plain, 9093));
  await plain.stop();

  const secure = await containerOf(image)
    .withSaslSslListener({
      port: SECURE_PORT,
      sasl: { mechanism: "SCRAM-SHA-512", user: { name: "app", password: "secret" } },
      keystore: { content: readFileSync("broker.p12"), passphrase: "changeit" },
    })
    .start();
  await roundTrip(clientOf(secure, SECURE_PORT, login("secret")));
  const intruder = clientOf(secure, SECURE_PORT, { ...login("wrong"), retry: { retries: 0 } });
  await assert.rejects(intruder.producer().connect(), { name: "KafkaJSSASLAuthenticationError" });
  await secure.stop();
}

function containerOf(image) {
  // Podman 4 lists the image's EXPOSE port as a binding, and Testcontainers waits for all bindings.
  return new KafkaContainer(image).withExposedPorts(9092);
}

function clientOf(container, port, options = {}) {
  return new Kafka({ brokers: [`${container.getHost()}:${container.getMappedPort(port)}`], ...options });
}

function login(password) {
  return {
    ssl: { ca: [readFileSync("broker.pem")] },
    sasl: { mechanism: "scram-sha-512", username: "app", password },
  };
}

async function roundTrip(kafka) {
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "t", messages: [{ value: "hello" }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: "g", maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic: "t", fromBeginning: true });
  const { message } = await new Promise((eachMessage) => consumer.run({ eachMessage }));
  assert.equal(message.value.toString(), "hello");
  await consumer.disconnect();
}
