/** @import { QueueSummary } from "../../api/queues.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { applyReset } from "../../api/groups.js";
import { bestMatches, hasStatus } from "../../api/http.js";
import {
  configureQueue,
  DEAD_LETTER_TOPIC,
  listDeadLetters,
  listQueues,
  queueOverrides,
  queueReset,
} from "../../api/queues.js";
import { h } from "../../lib/dom.js";
import { href, navigate } from "../../lib/location.js";
import { openForm } from "../../ui/dialog.js";
import { field, integerInput, nameInput, row, select } from "../../ui/form.js";
import { button, empty, header, link, links, muted, section } from "../../ui/parts.js";
import { numberColumn, pagedTable, textColumn } from "../../ui/table.js";
import { topicField } from "../../ui/topic-input.js";
import { LAG_COLUMN, loadLagHistory, recordLag, trendColumn } from "../groups/lag.js";
import { stateBadge } from "../groups/parts.js";
import { commandLine } from "../overview/status.js";

/** @type {Column<QueueSummary>[]} */
const COLUMNS = [
  textColumn("Queue", (queue) => queue.group, { format: (group) => link("queues", group) }),
  textColumn("State", (queue) => queue.state, { format: stateBadge, optional: true }),
  {
    title: "Topics",
    cell: (queue) => links("topics", queue.topics, queue.omitted_topics),
    class: "optional",
  },
  { title: "Dead letters", cell: deadLetterLink, class: "optional" },
  numberColumn("Members", (queue) => queue.member_count, { optional: true }),
  numberColumn("In flight", (queue) => queue.in_flight),
];

/** @param {Visit} visit */
export function queuesPage({ signal }) {
  /** @type {typeof listQueues} */
  const load = async (page, signal) => {
    const listed = await listQueues(page, signal);
    for (const queue of listed.queues) recordLag(queue.group, queue);
    return listed;
  };
  const { live, element } = pagedTable(signal, load, 3000, {
    label: "Queues",
    columns: [...COLUMNS, trendColumn((queue) => queue.group), LAG_COLUMN],
    rows: (page) => page.queues,
    key: (queue) => queue.group,
    sorts: {
      Queue: "name",
      State: "state",
      Members: "members",
      "In flight": "in_flight",
      Lag: "lag",
    },
    sortBy: "Lag",
    empty: empty(
      "No queues",
      "Create one, or start a worker with any share consumer.",
      commandLine("highwater queue receive workers --topic jobs", signal),
    ),
  });
  void loadLagHistory(undefined, signal).then(live.refresh);
  const about = "Share groups: workers take records one by one and acknowledge each.";
  const actions = button("Create queue", create, { kind: "primary", icon: "plus" });
  return [header("Queues", { about, actions }), live.whenLoaded(() => element)];
}

/**
 * The queues that read a topic, with their counts in it. It is hidden while there are none.
 * @param {string} topic
 * @param {AbortSignal} signal
 */
export function queuesOfTopic(topic, signal) {
  /** @type {typeof listQueues} */
  const load = (page, signal) => listQueues({ ...page, topic }, signal);
  const { live, element: table } = pagedTable(signal, load, 3000, {
    label: "Queues",
    columns: [...COLUMNS, LAG_COLUMN],
    rows: (page) => page.queues,
    key: (queue) => queue.group,
    sorts: { Queue: "name", Lag: "lag" },
    sortBy: "Lag",
    hasFilter: false,
    empty: "",
  });
  const element = section("Queues", table);
  live.watch(() => {
    element.hidden = !live.value?.total;
  });
  return element;
}

/** @param {QueueSummary} queue */
function deadLetterLink({ group, dead_letter_topic: topic }) {
  return topic ? h("a", { href: href(["queues", group, "dead-letters"]) }, topic) : muted("Off");
}

function create() {
  const name = nameInput({ required: true });
  const topic = topicField("Topic", { required: true });
  const start = select({ earliest: "The earliest record", latest: "New records" });
  const limit = integerInput({ placeholder: "Default" });
  const hint = "It is created if it does not exist.";
  const dlq = topicField("Dead-letter topic", { placeholder: "Default" }, hint);
  openForm({
    title: "Create queue",
    content: [
      field("Name", name),
      topic.element,
      row(field("Start with", start), field("Delivery limit", limit)),
      dlq.element,
      muted("All other configs get their defaults."),
    ],
    submit: "Create",
    async action(signal) {
      const group = name.value;
      // The request would reset the offsets of an existing queue.
      const { queues } = await listQueues(bestMatches(group, 100), signal);
      if (queues.some((it) => it.group === group)) {
        throw new Error(`The queue ${group} exists already.`);
      }
      const reset = queueReset(group);
      const topics = [{ topic: topic.control.value }];
      const { partitions } = await reset({ to: start.value, topics, dry_run: true });
      // Kafka's tools delete a queue without its configs.
      const earlier = Object.keys(await queueOverrides(group, signal)).map((key) => [key, null]);
      const chosen = Object.entries({
        "share.delivery.count.limit": limit.value,
        [DEAD_LETTER_TOPIC]: dlq.control.value,
      });
      const configs = Object.fromEntries([...earlier, ...chosen.filter(([, value]) => value)]);
      await configureQueue(group, configs, signal, async () => {
        await refuseEarlierDeadLetters(group, signal);
        await applyReset(reset, partitions);
      });
      return `Created ${group}`;
    },
    done: () => navigate(href(["queues", name.value])),
  });
}

/**
 * A dead letter names only its group, so the new queue would list and redrive it as its own.
 * @param {string} group
 * @param {AbortSignal} signal
 */
async function refuseEarlierDeadLetters(group, signal) {
  /** @type {string | null | undefined} */
  let cursor;
  while (cursor !== null) {
    const page = await listDeadLetters(group, { limit: 1, cursor }, signal).catch((error) => {
      if (hasStatus(error, 403, 404)) return { dead_letters: [], cursor: null };
      throw error;
    });
    if (page.dead_letters.length > 0) {
      throw new Error(
        `An earlier queue named ${group} has left dead letters. Choose another name or dead-letter topic, or delete them with highwater dlq purge.`,
      );
    }
    cursor = page.cursor;
  }
}
