import { test } from "node:test";
import { TestBroker } from "highwater";
import { Kafka } from "kafkajs";

test("an order is consumed", async (t) => {
  const broker = await TestBroker.start({ test: t, topics: ["orders:3"], strict: true });
  await broker.produce("orders", "hello");
  const consumer = new Kafka({ brokers: broker.seeds }).consumer({ groupId: "billing", maxWaitTimeInMs: 100 });
  t.after(() => consumer.disconnect());
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  await consumer.run({ eachMessage: ({ message }) => console.log(message.value.toString()) });
  await broker.waitUntilConsumed("billing", "orders");
});
