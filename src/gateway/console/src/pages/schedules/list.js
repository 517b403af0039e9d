/** @import { ScheduleTopic } from "../../api/schedules.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { listScheduleTopics } from "../../api/schedules.js";
import { createTopic, requireTopic } from "../../api/topics.js";
import { href, navigate } from "../../lib/location.js";
import { openForm } from "../../ui/dialog.js";
import { field, input } from "../../ui/form.js";
import { button, empty, header, link, muted } from "../../ui/parts.js";
import { numberColumn, pagedTable, textColumn } from "../../ui/table.js";
import { topicField } from "../../ui/topic-input.js";
import { commandLine } from "../overview/status.js";

/** @type {Column<ScheduleTopic>[]} */
const COLUMNS = [
  textColumn("Schedule topic", (it) => it.topic, { format: (name) => link("schedules", name) }),
  textColumn("Default target", (it) => it.target ?? "", {
    format: (name) => (name ? link("topics", name) : muted("None")),
  }),
  numberColumn("Partitions", (it) => it.partitions, { optional: true }),
  numberColumn("Pending", (it) => it.pending),
];

/** @param {Visit} visit */
export function schedulesPage({ signal }) {
  const { live, element } = pagedTable(signal, listScheduleTopics, 3000, {
    label: "Schedule topics",
    columns: COLUMNS,
    rows: (page) => page.topics,
    key: (it) => it.topic,
    sorts: { "Schedule topic": "name", Pending: "pending" },
    sortBy: "Schedule topic",
    empty: empty(
      "No schedule topics",
      "Create one, then produce to it with the header x-deliver-at or x-deliver-after.",
      commandLine("echo ship | highwater produce reminders --header x-deliver-after=PT15M", signal),
    ),
  });
  const about =
    "A schedule topic holds each record until it is due, then writes it to a target topic.";
  const actions = button("Create schedule topic", create, { kind: "primary", icon: "plus" });
  return [header("Schedules", { about, actions }), live.whenLoaded(() => element)];
}

function create() {
  const name = input({ required: true, maxlength: 249 });
  const target = topicField("Default target", {}, "For records that do not name their own.");
  openForm({
    title: "Create schedule topic",
    content: [field("Name", name), target.element],
    submit: "Create",
    async action() {
      await requireTopic(target.control.value);
      const configs = Object.entries({
        "highwater.delivery.mode": "schedule",
        "highwater.delivery.target.topic": target.control.value,
      });
      await createTopic(
        name.value,
        undefined,
        configs.filter(([, value]) => value),
      );
      return `Created ${name.value}`;
    },
    done: () => navigate(href(["schedules", name.value])),
  });
}
