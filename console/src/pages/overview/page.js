/** @import { Overview, Stats } from "../../api/broker.js" */
/** @import { Visit } from "../../lib/location.js" */
import { brokerConfigs } from "../../api/broker.js";
import { h } from "../../lib/dom.js";
import { bytes, dateTime, duration, integer } from "../../lib/format.js";
import { href } from "../../lib/location.js";
import { configTable } from "../../ui/configs.js";
import { code, facts, header, meter, notice, section, stats, tabs } from "../../ui/parts.js";
import { charts } from "./charts.js";
import { broker, statusBadge } from "./status.js";

/** @param {Visit} visit */
export function overviewPage({ path, signal }) {
  /** @param {Overview} first */
  const content = (first) => [
    broker.render(summary, signal),
    tabs(["overview"], path[1], {
      metrics: ["Metrics", () => metrics(first, signal)],
      configuration: ["Configuration", () => configTable(brokerConfigs(first.node_id), signal)],
    }),
  ];
  return [header("Overview"), broker.whenLoaded(content, signal)];
}

/** @param {Overview} overview */
function summary({ health, uptime_ms, topics, partitions, stats: counters, address }) {
  const start = [
    "The broker has no topics yet. ",
    h("a", { href: href(["topics"]) }, "Create one"),
    ", or point a Kafka client at ",
    code(address),
    ".",
  ];
  return [
    stats({
      Status: statusBadge(),
      Uptime: duration(uptime_ms),
      "Topics, with internal": integer(topics),
      Partitions: integer(partitions),
      "Offline partitions": integer(counters?.offline_partitions),
    }),
    health.problems.map((text) => notice("danger", text)),
    health.notes.map((text) => notice("warning", text)),
    topics === 0 && counters && notice("info", start),
  ];
}

/**
 * @param {Overview} first
 * @param {AbortSignal} signal
 */
function metrics(first, signal) {
  const cards = broker.render((it) => [identity(it), it.stats && capacity(it.stats)], signal);
  return [
    first.stats
      ? charts(signal)
      : notice("info", "Metrics need the right Describe on the cluster."),
    h("div", { class: "columns" }, cards),
  ];
}

/** @param {Overview} overview */
function identity({ cluster_id, node_id, address, stats, acls_enabled, now_ms }) {
  const values = facts({
    "Bootstrap server": code(address),
    ...(stats && { Listeners: code(stats.listeners.join(", ")) }),
    "Cluster id": code(cluster_id),
    "Node id": node_id,
    Clock: dateTime(now_ms).slice(0, 19),
    ACLs: acls_enabled ? "Enforced" : "Off",
  });
  return h("div", { class: "card padded" }, section("Broker", values));
}

/** @param {Stats} stats */
function capacity({ memory, disks }) {
  /** @type {(label: string, used: number, limit: number) => HTMLElement} */
  const gauge = (label, used, limit) => {
    const amount = h("span", { class: "muted" }, `${bytes(used)} of ${bytes(limit)}`);
    return h("div", { class: "gauge" }, h("span", {}, label), amount, meter(label, used, limit));
  };
  const gauges = [
    gauge("Memory budget", memory.used_bytes, memory.limit_bytes),
    ...disks.map((it) =>
      gauge(`Disk of ${it.path}`, it.total_bytes - it.available_bytes, it.total_bytes),
    ),
  ];
  return h("div", { class: "card padded" }, section("Capacity", gauges));
}
