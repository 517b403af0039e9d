/** @import { QueueSummary } from "../../api/queues.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { bestMatches } from "../../api/http.js";
import { listQueues, queueReset } from "../../api/queues.js";
import { h } from "../../lib/dom.js";
import { href, navigate } from "../../lib/location.js";
import { openForm } from "../../ui/dialog.js";
import { field, input, select } from "../../ui/form.js";
import { button, empty, header, link, links, muted } from "../../ui/parts.js";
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
  trendColumn((queue) => queue.group),
  LAG_COLUMN,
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
    columns: COLUMNS,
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

/** @param {QueueSummary} queue */
function deadLetterLink({ group, dead_letter_topic: topic }) {
  return topic ? h("a", { href: href(["queues", group, "dead-letters"]) }, topic) : muted("Off");
}

function create() {
  const name = input({ required: true });
  const topic = topicField("Topic", { required: true });
  const start = select({ earliest: "The earliest record", latest: "New records" });
  openForm({
    title: "Create queue",
    content: [field("Name", name), topic.element, field("Start with", start)],
    submit: "Create",
    async action(signal) {
      // The request would reset the offsets of an existing queue.
      const { queues } = await listQueues(bestMatches(name.value, 100), signal);
      if (queues.some((it) => it.group === name.value)) {
        throw new Error(`The queue ${name.value} exists already.`);
      }
      const topics = [{ topic: topic.control.value }];
      await queueReset(name.value)({ to: start.value, topics, dry_run: false });
      return `Created ${name.value}`;
    },
    done: () => navigate(href(["queues", name.value])),
  });
}
