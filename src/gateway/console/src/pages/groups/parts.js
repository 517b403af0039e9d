// What the pages of consumer groups and of queues share.

/** @import { Member, TopicPartition } from "../../api/groups.js" */
/** @import { Page } from "../../api/http.js" */
/** @import { Column } from "../../ui/table.js" */
import { h } from "../../lib/dom.js";
import { count, words } from "../../lib/format.js";
import { field, select } from "../../ui/form.js";
import { badge, empty, link, muted } from "../../ui/parts.js";
import { pagedTable, textColumn } from "../../ui/table.js";
import { topicField } from "../../ui/topic-input.js";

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
 * @param {(page: Page & { list: "members" }, signal: AbortSignal) =>
 *   Promise<{ total: number, members: Member[] }>} describe
 * @param {AbortSignal} signal
 */
export function memberTable(describe, signal) {
  /** @type {Column<Member>[]} */
  const columns = [
    {
      title: "Client",
      cell: (it) => [it.client_id, h("small", {}, it.instance_id ?? it.member_id)],
      order: (it) => it.client_id,
    },
    textColumn("Host", (it) => it.client_host.replace(/^\//, ""), { optional: true }),
    { title: "Assignment", cell: assignmentOf },
  ];
  /** @type {(page: Page, signal: AbortSignal) => ReturnType<typeof describe>} */
  const load = (page, signal) => describe({ ...page, list: "members" }, signal);
  const { live, element } = pagedTable(signal, load, 2000, {
    label: "Members",
    columns,
    rows: (page) => page.members,
    sorts: { Client: "name" },
    key: (member) => member.member_id,
    sortBy: "Client",
    empty: empty("No members", "No consumer is connected. The group keeps its offsets."),
  });
  return live.whenLoaded(() => element);
}

/** @param {Member} member */
function assignmentOf({ assignment, omitted_partitions: more }) {
  return [partitionList(assignment), more && muted(`and ${count(more, "more partition")}`)];
}

/** @typedef {{ topics: string[], omitted_topics?: number }} Consumed */

/**
 * A choice among the topics of a group. If it has too many to list, the name is typed.
 * @param {Consumed | undefined} group
 * @param {string} [none] the label of choosing none, if that is allowed
 */
export function topicChoice(group, none) {
  if (group?.omitted_topics) return topicField("Topic", { placeholder: none, required: !none });
  /** @type {[string, string][]} */
  const choices = (group?.topics ?? []).map((name) => [name, name]);
  const control = select(none ? [["", none], ...choices] : choices);
  return { control, element: field("Topic", control) };
}

/** @param {TopicPartition[]} partitions */
export function partitionList(partitions) {
  const topics = [...Map.groupBy(partitions, (it) => it.topic)].map(([topic, own]) => {
    const numbers = own.map((it) => it.partition).sort((a, b) => a - b);
    return h("div", {}, link("topics", topic), " ", muted(`[${numbers.join(", ")}]`));
  });
  return topics.length > 0 ? topics : muted("None");
}
