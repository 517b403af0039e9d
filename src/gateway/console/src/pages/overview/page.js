/** @import { Cluster, Overview, Stats } from "../../api/broker.js" */
/** @import { Content } from "../../lib/dom.js" */
/** @import { Visit } from "../../lib/location.js" */
import { brokerConfigs } from "../../api/broker.js";
import { h } from "../../lib/dom.js";
import { bytes, dateTime, duration, integer, UNKNOWN } from "../../lib/format.js";
import { href } from "../../lib/location.js";
import { configTable } from "../../ui/configs.js";
import { code, facts, header, meter, notice, section, stats, tabs } from "../../ui/parts.js";
import { brokerChoice, brokerTable } from "./brokers.js";
import { charts } from "./charts.js";
import { broker, statusBadge } from "./status.js";

/** @param {Visit} visit */
export function overviewPage({ path, query, signal }) {
  /** @param {Overview} first */
  const content = (first) => [
    broker.render(summary, signal),
    tabs(["overview"], path[1], {
      metrics: ["Metrics", () => metrics(first, query, signal)],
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
      Uptime: duration(uptime_ms - (uptime_ms % 1000)),
      Topics: [integer(topics), topics > 0 && h("small", {}, "incl. internal")],
      Partitions: integer(partitions),
      "Offline partitions": integer(counters?.offline_partitions),
    }),
    health.problems.map((text) => notice("danger", text)),
    health.warnings.map((text) => notice("danger", text)),
    health.notes.map((text) => notice("warning", text)),
    topics === 0 && counters && notice("info", start),
  ];
}

/**
 * @param {Overview} first
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 */
function metrics(first, query, signal) {
  const cards = [identity(signal), broker.render((it) => it.stats && capacity(it.stats), signal)];
  if (first.stats?.cluster) cards.push(cluster(signal));
  return [
    first.stats?.cluster &&
      h("div", { class: "actions" }, brokerChoice(first.stats.cluster.brokers, query)),
    first.stats
      ? charts(query, signal)
      : notice("info", "Metrics need the right Describe on the cluster."),
    first.stats?.cluster && [
      brokerTable(signal),
      notice("info", "The capacity and the configuration are those of the controller."),
    ],
    h("div", { class: "columns" }, cards),
  ];
}

/**
 * Each value is updated by itself, so that the clock does not clear the selection of another.
 * @param {AbortSignal} signal
 */
function identity(signal) {
  /** @param {(overview: Overview) => Content} view */
  const live = (view) => broker.render(view, signal);
  const values = facts({
    "Bootstrap server": live((it) => code(it.address)),
    Listeners: live((it) => code(it.stats?.listeners.join(", ") ?? UNKNOWN)),
    "Cluster id": live((it) => code(it.cluster_id)),
    "Node id": live((it) => it.node_id),
    Clock: live((it) => dateTime(it.now_ms).slice(0, 19)),
    ACLs: live((it) => (it.acls_enabled ? "Enforced" : "Off")),
  });
  return h("div", { class: "card padded" }, section("Broker", values));
}

/** @param {AbortSignal} signal */
function cluster(signal) {
  /** @param {(cluster: Cluster) => Content} view */
  const live = (view) => broker.render((it) => it.stats?.cluster && view(it.stats.cluster), signal);
  const values = facts({
    "Object store": live((it) => code(it.store)),
    etcd: live((it) => code(it.etcd_endpoints.join(", "))),
    "Controller's log to replay": live((it) => bytes(it.replay_bytes)),
  });
  return h("div", { class: "card padded" }, section("Cluster", values));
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
