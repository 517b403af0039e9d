/** @import { Client, Series } from "../../api/clients.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { getClient, listClients } from "../../api/clients.js";
import { relative, UNKNOWN } from "../../lib/format.js";
import { Live } from "../../ui/live.js";
import { badge, empty, facts, header, link, section } from "../../ui/parts.js";
import { numberColumn, Table, textColumn } from "../../ui/table.js";
import { broker } from "../overview/status.js";

const VALUE = new Intl.NumberFormat("en-US", { maximumFractionDigits: 3 });

/** @type {Column<Client>[]} */
const CLIENT_COLUMNS = [
  textColumn("Instance", (it) => it.instance_id, { format: (id) => link("clients", id) }),
  textColumn("Client id", (it) => it.client_id),
  textColumn("Software", software, { optional: true }),
  textColumn("Principal", (it) => it.principal, { optional: true }),
  { title: "Last push", cell: lastPush, order: (it) => it.push_timestamp },
  numberColumn("Series", (it) => it.series_count, { optional: true }),
];

/** @type {Column<[name: string, configs: Record<string, string>]>[]} */
const SUBSCRIPTION_COLUMNS = [
  textColumn("Subscription", ([name]) => name),
  textColumn("Metrics", ([, configs]) => configs.metrics || "None"),
  textColumn("Clients", ([, configs]) => configs.match || "All"),
  numberColumn("Interval (ms)", ([, configs]) => Number(configs["interval.ms"] ?? 300_000)),
];

/** @type {Column<Series>[]} */
const SERIES_COLUMNS = [
  textColumn("Metric", (it) => it.name.replace("kafka_client_", "")),
  textColumn("Labels", (it) => pairs(it.labels)),
  textColumn("Kind", (it) => it.kind, { optional: true }),
  {
    ...numberColumn("Value", (/** @type {Series} */ it) => it.value),
    cell: ({ value }) => (value === null ? UNKNOWN : VALUE.format(value)),
  },
];

/** @param {AbortSignal} signal */
export function pushedMetrics(signal) {
  const live = new Live(signal, listClients, 3000);
  const clients = new Table({
    label: "Clients",
    columns: CLIENT_COLUMNS,
    key: (it) => it.instance_id,
    sortBy: "Client id",
    search: (it) => `${it.instance_id} ${it.client_id} ${it.principal} ${pairs(it.attributes)}`,
    empty: empty("No client metrics", "Clients that match a subscription appear here."),
  });
  const subscriptions = new Table({
    label: "Subscriptions",
    columns: SUBSCRIPTION_COLUMNS,
    key: ([name]) => name,
    sortBy: "Subscription",
    empty: empty(
      "No subscriptions",
      "Create one, and clients that connect afterwards push their metrics.",
      broker.render(
        ({ address }) =>
          `kafka-configs --bootstrap-server ${address} --client-metrics all --alter --add-config 'metrics=*,interval.ms=10000'`,
        signal,
      ),
    ),
  });
  live.subscribe((it) => {
    clients.setRows(it.clients);
    subscriptions.setRows(Object.entries(it.subscriptions));
  });
  return live.whenLoaded(() => [clients.element, section("Subscriptions", subscriptions.element)]);
}

/**
 * @param {string} instanceId
 * @param {Visit} visit
 */
export function clientPage(instanceId, { signal }) {
  const live = new Live(signal, (signal) => getClient(instanceId, signal), 2000);
  const table = new Table({
    label: "Series",
    columns: SERIES_COLUMNS,
    key: (it) => JSON.stringify([it.name, it.labels]),
    sortBy: "Metric",
    search: (it) => `${it.name} ${it.metric} ${pairs(it.labels)}`,
    empty: empty("No series", "The client has pushed no metrics."),
  });
  live.subscribe(({ series }) => table.setRows(series));
  const summary = live.render(({ client }) =>
    facts({
      "Client id": client.client_id,
      Software: software(client),
      Principal: client.principal,
      Address: client.address,
      Attributes: pairs(client.attributes) || "None",
      "Last push": lastPush(client),
    }),
  );
  return [
    header(instanceId, { parent: "clients" }),
    live.whenLoaded(() => [summary, section("Metrics", table.element)]),
  ];
}

/** @param {Client} client */
function software(client) {
  return `${client.software_name} ${client.software_version}`;
}

/** @param {Client} client */
function lastPush(client) {
  return [relative(client.push_timestamp), " ", client.terminated && badge("Closed")];
}

/** @param {Record<string, string>} labels */
function pairs(labels) {
  return Object.entries(labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ");
}
