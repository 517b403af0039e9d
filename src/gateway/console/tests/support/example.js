// A broker with something to show on every page.

/** @import { Broker } from "./broker.js" */

export const OPTIONS = [
  ...["--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"],
  ...["--set", "super.users=User:ANONYMOUS"],
];

/** Each page, and a text that it shows. */
export const PAGES = {
  overview: "Throughput",
  "overview/configuration": "log.dirs",
  topics: "payments",
  "topics/orders": "Lisbon",
  "topics/orders/partitions": "Partition 5",
  "topics/orders/groups": "billing",
  "topics/orders/configuration": "retention.ms",
  groups: "billing",
  "groups/billing": "Lag over time",
  "groups/billing/members": "No members",
  queues: "resizers",
  "queues/resizers": "uploads",
  "queues/resizers/dead-letters": "photos/0.png",
  "queues/resizers/members": "Members",
  "queues/resizers/configuration": "errors.deadletterqueue.topic.name",
  schedules: "reminders",
  "schedules/reminders": "cart-2",
  transactions: "checkout-4711",
  clients: "Browser",
  "clients/metrics": "No subscriptions",
  schemas: "payments-value",
  "schemas/payments-value": '"currency"',
  "schemas/payments-value?compare=1": '"currency"',
  "security/users": "alice",
  "security/acls": "User:alice",
  "security/quotas": "User alice",
};

const CITIES = ["Lisbon", "Osaka", "Nairobi", "Toronto", "Zürich"];
const STATES = ["paid", "shipped", "created", "paid", "delivered", "refunded", "paid"];

/** @param {number} number */
export function order(number) {
  const value = {
    id: 70_000 + number,
    status: STATES[number % STATES.length],
    total: ((number * 7919) % 30_000) / 100,
    customer: { id: `c-${(number * 37) % 900}`, city: CITIES[number % CITIES.length] },
  };
  const headers = { source: "checkout", "trace-id": (0x5eed_0000 + number * 104_729).toString(16) };
  const timestamp = Date.now() - Math.max(0, 500 - number) * 1370;
  return { key: `order-${value.id}`, value: JSON.stringify(value), headers, timestamp };
}

/** @param {Broker} broker */
export async function populate(broker) {
  await broker.createTopic("orders", 6);
  await broker.createTopic("customers", 3, { "cleanup.policy": "compact" });
  await broker.createTopic("payments", 3, { "retention.ms": "2592000000" });
  await broker.produce(
    "orders",
    Array.from({ length: 500 }, (_, number) => order(number)),
  );
  await Promise.all([groups, queues, schedules, schemas, security].map((add) => add(broker)));
  const records = [{ topic: "customers", key: "c-17", value: "moved" }];
  const transaction = { id: "checkout-4711", timeout_ms: 600_000, format: "text", records };
  await broker.request("POST", "/api/v1/half-messages", transaction);
}

/** @param {Broker} broker */
async function groups(broker) {
  for (const [group, value] of Object.entries({ billing: 60, analytics: 10, shipping: 500 })) {
    const reset = { to: "offset", value: 0, topics: [{ topic: "orders" }], dry_run: false };
    await broker.cli("consume", "orders", "--group", group, "--max", "1");
    await broker.request("POST", `/api/v1/groups/${group}/reset-offsets`, { ...reset, value });
  }
}

/** @param {Broker} broker */
async function queues(broker) {
  await broker.createTopic("uploads");
  const jobs = Array.from({ length: 40 }, (_, it) => ({
    key: `job-${it}`,
    value: JSON.stringify({ file: `photos/${it}.png`, width: 640 }),
  }));
  await broker.produce("uploads", jobs);
  await broker.reject("resizers", "uploads", 4);
}

/** @param {Broker} broker */
async function schedules(broker) {
  await broker.createTopic("reminders", 1, {
    "highwater.delivery.mode": "schedule",
    "highwater.delivery.target.topic": "orders",
  });
  const records = ["PT15M", "PT6H", "P7D"].map((delay, it) => ({
    value: JSON.stringify({ remind: "abandoned cart", customer: `c-${it}` }),
    headers: { "x-deliver-after": delay, "x-schedule-id": `cart-${it}` },
  }));
  await broker.produce("reminders", records);
}

/** @param {Broker} broker */
async function schemas(broker) {
  const fields = [
    { name: "order", type: "long" },
    { name: "cents", type: "long" },
  ];
  const currency = { name: "currency", type: "string", default: "EUR" };
  await broker.register("payments-value", { type: "record", name: "Payment", fields });
  await broker.register("payments-value", {
    type: "record",
    name: "Payment",
    fields: [...fields, currency],
  });
  await broker.register(
    "customers-value",
    'syntax = "proto3"; message Customer { string id = 1; }',
    "PROTOBUF",
  );
}

/** @param {Broker} broker */
async function security(broker) {
  await broker.request("PUT", "/api/v1/users/alice", { password: "secret" });
  const values = { producer_byte_rate: 10 * 1024 * 1024, request_percentage: 50 };
  await broker.request("PATCH", "/api/v1/quotas", { entity: { user: "alice" }, values });
  for (const operation of ["READ", "WRITE"]) {
    const resource = { resource_type: "TOPIC", resource_name: "orders", pattern_type: "PREFIXED" };
    const right = { principal: "User:alice", host: "*", operation, permission: "ALLOW" };
    await broker.request("POST", `${await broker.v3()}/acls`, { ...resource, ...right });
  }
}
