// What the pages of consumer groups and of queues share.

/** @import { Member, TopicPartition } from "../../api/groups.js" */
/** @import { Point } from "../../ui/chart.js" */
/** @import { Live } from "../../ui/live.js" */
/** @import { Column } from "../../ui/table.js" */
import { h } from "../../lib/dom.js";
import { integer, words } from "../../lib/format.js";
import { Chart, SPAN_MS_MAX } from "../../ui/chart.js";
import { badge, empty, link, muted } from "../../ui/parts.js";
import { Table, textColumn } from "../../ui/table.js";

/** The charts of this many groups are kept, so that switching between views does not clear them. */
const HISTORIES_MAX = 20;

/** @type {Map<string, Point[]>} */
const histories = new Map();

/** @param {string} state */
export function stateBadge(state) {
  const isIdle = state === "Empty" || state === "Dead";
  return badge(words(state), state === "Stable" ? "good" : isIdle ? "neutral" : "warning");
}

/** @param {TopicPartition} it */
export function partitionKey({ topic, partition }) {
  return `${topic}-${partition}`;
}

/** @type {Column<TopicPartition>[]} */
export const TOPIC_AND_PARTITION = [
  { title: "Topic", cell: (it) => link("topics", it.topic), order: partitionKey },
  { title: "Partition", cell: (it) => it.partition, class: "number" },
];

/**
 * A chart of the values that `live` loads.
 * @template T
 * @param {string} group
 * @param {Live<T>} live
 * @param {Record<string, (value: T) => Int64 | null>} series
 */
export function lagChart(group, live, series) {
  const chart = new Chart("Lag over time", Object.keys(series), integer);
  live.record((value) => {
    const time = Date.now();
    const values = Object.values(series).map((of) =>
      of(value) === null ? null : Number(of(value)),
    );
    const points = (histories.get(group) ?? []).filter((it) => it.time > time - SPAN_MS_MAX);
    points.push({ time, values });
    histories.delete(group);
    histories.set(group, points);
    for (const old of [...histories.keys()].slice(0, -HISTORIES_MAX)) histories.delete(old);
    chart.setPoints(points);
  });
  return chart.element;
}

/** @param {Pick<Live<{ members: Member[] }>, "subscribe">} live */
export function memberTable(live) {
  /** @type {Column<Member>[]} */
  const columns = [
    {
      title: "Client",
      cell: (it) => [it.client_id, h("small", {}, it.instance_id ?? it.member_id)],
      order: (it) => it.client_id,
    },
    textColumn("Host", (it) => it.client_host, { optional: true }),
    { title: "Assignment", cell: (it) => partitionList(it.assignment) },
  ];
  const table = new Table({
    label: "Members",
    columns,
    key: (member) => member.member_id,
    sortBy: "Client",
    empty: empty("No members", "No consumer is connected. The group keeps its offsets."),
  });
  live.subscribe((group) => table.setRows(group.members));
  return table.element;
}

/** @param {TopicPartition[]} partitions */
export function partitionList(partitions) {
  const topics = [...Map.groupBy(partitions, (it) => it.topic)].map(([topic, own]) => {
    const numbers = own.map((it) => it.partition).sort((a, b) => a - b);
    return h("div", {}, link("topics", topic), " ", muted(numbers.join(", ")));
  });
  return topics.length > 0 ? topics : muted("None");
}
