/** @import { Queue, QueuePartition } from "../../api/queues.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { may, snapshot } from "../../api/http.js";
import { deleteQueue, getQueue, planPurge, queueConfigs, queueReset } from "../../api/queues.js";
import { h } from "../../lib/dom.js";
import { count, integer } from "../../lib/format.js";
import { href, navigate } from "../../lib/location.js";
import { configTable } from "../../ui/configs.js";
import { checkbox } from "../../ui/form.js";
import { button, code, empty, header, notice, stats, tabs } from "../../ui/parts.js";
import { openPreviewed } from "../../ui/preview.js";
import { numberColumn, pagedTable } from "../../ui/table.js";
import { lagChart, partialLagNotice, totalLag } from "../groups/lag.js";
import { memberTable, partitionKey, stateBadge, TOPIC_AND_PARTITION } from "../groups/parts.js";
import { openReset } from "../groups/reset.js";
import { deadLetters } from "./dead-letters.js";

/** @type {Column<QueuePartition>[]} */
const COLUMNS = [
  ...TOPIC_AND_PARTITION,
  numberColumn("Start offset", (it) => it.start_offset, { optional: true }),
  numberColumn("End offset", (it) => it.end_offset, { optional: true }),
  numberColumn("In back-off", (it) => it.in_backoff, { optional: true }),
  numberColumn("Archived", (it) => it.archived, { optional: true }),
  numberColumn("In flight", (it) => it.in_flight),
  numberColumn("Lag", (it) => it.lag),
];

/**
 * @param {string} group
 * @param {Visit} visit
 */
export function queuePage(group, { path, signal }) {
  const { live, element: partitions } = partitionTable(group, signal);
  const reset = () => openReset(queueReset(group), live.value, live.refresh);
  const actions = live.render((queue) => [
    may(queue, "DELETE") && button("Delete", () => remove(live.value ?? queue), { kind: "danger" }),
    may(queue, "READ") && button("Reset offsets", reset),
  ]);
  /** @param {Queue} queue */
  const content = (queue) => {
    const chart = lagChart(group, live, signal);
    return [
      live.render(summary),
      live.render(partialLagNotice),
      tabs(["queues", group], path[2], {
        partitions: ["Partitions", () => [chart, partitions]],
        "dead-letters": ["Dead letters", () => deadLetters(queue, signal)],
        members: ["Members", () => memberTable(getQueue.bind(null, group), signal)],
        configuration: ["Configuration", () => configTable(queueConfigs(group), signal)],
      }),
    ];
  };
  return [header(group, { parent: "queues", actions }), live.whenLoaded(content)];
}

/** @param {Queue} queue */
function summary({
  state,
  lag,
  is_lag_partial,
  in_flight,
  in_backoff,
  member_count,
  awaiting_dead_letter: waiting,
}) {
  return [
    stats({
      State: stateBadge(state),
      Lag: totalLag(lag, is_lag_partial),
      "In flight": integer(in_flight),
      "In back-off": integer(in_backoff),
      Members: integer(member_count),
    }),
    waiting > 0 &&
      notice(
        "warning",
        `${count(waiting, "dead letter")} not written yet. If that persists, the overview names the cause.`,
      ),
  ];
}

/**
 * @param {string} group
 * @param {AbortSignal} signal
 */
function partitionTable(group, signal) {
  return pagedTable(signal, (page, signal) => getQueue(group, page, signal), 2000, {
    label: "Partitions",
    columns: COLUMNS,
    rows: (/** @type {Queue} */ queue) => queue.partitions,
    key: partitionKey,
    sorts: { Topic: "name", Lag: "lag" },
    sortBy: "Topic",
    hasFilter: false,
    empty: empty("No partitions", "They appear when a worker subscribes to a topic."),
  });
}

/** @param {Queue} queue */
function remove({ group, dead_letter_topic: dlq }) {
  const purges = checkbox("Also delete its dead letters", true);
  const effect = [
    "This deletes ",
    code(group),
    " with its configs and what it has acknowledged. The topics stay. Stop its workers first.",
  ];
  const form = {
    title: "Delete queue",
    content: [h("p", {}, effect), dlq && purges.element],
    submit: "Delete",
    danger: true,
    done: () => navigate(href(["queues"])),
  };
  openPreviewed(form, async (signal) => {
    const letters =
      dlq && purges.control.checked
        ? await planPurge(group, { dlq, only_redriven: false }, signal)
        : undefined;
    const purged = letters?.count ? letters : undefined;
    const offsets = await snapshot((signal) => startOffsets(group, signal), signal);
    return {
      content: [
        h("p", {}, `It has its progress in ${count(offsets.shown.length, "partition")}.`),
        purged && notice("warning", `This deletes ${count(purged.count, "dead letter")} for good.`),
        letters?.isBlocked && notice("info", `Those behind other records in ${dlq} stay.`),
      ],
      async action(signal) {
        await offsets.verify(signal);
        await purged?.verify(signal);
        await deleteQueue(group);
        await purged?.apply(signal);
        return `Deleted ${group}`;
      },
    };
  });
}

/**
 * @param {string} group
 * @param {AbortSignal} signal
 */
async function startOffsets(group, signal) {
  const { partitions } = await getQueue(group, {}, signal);
  return partitions.map((it) => [partitionKey(it), it.start_offset]);
}
