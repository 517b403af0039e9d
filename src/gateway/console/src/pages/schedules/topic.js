// The records of one schedule topic.

/** @import { Schedule } from "../../api/schedules.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Tone } from "../../ui/parts.js" */
/** @import { Column } from "../../ui/table.js" */
import { PREVIEW } from "../../api/records.js";
import { cancelSchedule, createSchedule, listSchedules } from "../../api/schedules.js";
import { requireTopic } from "../../api/topics.js";
import { h } from "../../lib/dom.js";
import { dateTime, relative, UNKNOWN, words } from "../../lib/format.js";
import { confirm, openForm } from "../../ui/dialog.js";
import {
  field,
  input,
  integerInput,
  nameInput,
  pairs,
  row,
  select,
  shownFor,
  textarea,
  timeInput,
} from "../../ui/form.js";
import { badge, button, empty, header, link, tabs } from "../../ui/parts.js";
import { KEY_AND_VALUE, recordDetails, recordKey, recordLink } from "../../ui/record.js";
import { Scan } from "../../ui/scan.js";
import { actionColumn } from "../../ui/table.js";
import { topicField } from "../../ui/topic-input.js";

/** @type {Record<string, Tone>} */
const TONES = { pending: "info", fired: "good", expired: "warning" };

/** By their length in milliseconds. */
const UNITS = { 1000: "Seconds", 60000: "Minutes", 3600000: "Hours", 86400000: "Days" };

/** @type {Column<Schedule>[]} */
const COLUMNS = [
  {
    title: "Due",
    cell: (it) => [dateTime(it.due_at).slice(0, 19), h("small", {}, relative(it.due_at))],
    class: "time",
  },
  { title: "State", cell: (it) => badge(words(it.state), TONES[it.state]), class: "optional" },
  { title: "Id", cell: (it) => h("div", {}, it.id ?? UNKNOWN), class: "payload short" },
  { title: "Target", cell: targetOf, class: "time optional" },
  ...KEY_AND_VALUE,
];

/**
 * @param {string} topic
 * @param {Visit} visit
 */
export function scheduleTopicPage(topic, { path, signal }) {
  const state = path[2] === "all" ? "all" : "pending";
  /** @type {Column<Schedule>} */
  const cancelling = actionColumn(
    (it) => it.state === "pending" && button("Cancel", () => cancel(topic, it, scan.restart)),
  );
  /** @type {Scan<Schedule>} */
  const scan = new Scan(
    {
      label: "Schedules",
      noun: "record",
      columns: [...COLUMNS, cancelling],
      key: recordKey,
      intervalMs: 2000,
      details: (schedule) => recordDetails(topic, schedule, signal),
      empty: empty(
        "Nothing is scheduled",
        "Schedule a record here, or produce one with the header x-deliver-at.",
      ),
      async step(position, signal) {
        const query = { state, ...position, ...PREVIEW };
        const page = await listSchedules(topic, query, signal);
        return { rows: page.schedules, cursor: page.cursor };
      },
    },
    signal,
  );
  const actions = [
    button("Refresh", scan.restart),
    button("Schedule a record", () => create(topic, scan.restart), {
      kind: "primary",
      icon: "plus",
    }),
  ];
  const about = ["In order of due time. The topic itself is ", link("topics", topic), "."];
  return [
    header(topic, { parent: "schedules", about, actions }),
    tabs(["schedules", topic], state, {
      pending: ["Pending", () => scan.element],
      all: ["All", () => scan.element],
    }),
  ];
}

/** @param {Schedule} schedule */
function targetOf({ fired_to, target }) {
  if (fired_to) return recordLink(fired_to);
  return target ? link("topics", target) : UNKNOWN;
}

/**
 * @param {string} topic
 * @param {Schedule} schedule
 * @param {() => unknown} done
 */
function cancel(topic, schedule, done) {
  confirm({
    title: "Cancel scheduled record",
    content: `The record that is due at ${dateTime(schedule.due_at)} will not be delivered.`,
    submit: "Cancel the record",
    action: () => cancelSchedule(topic, schedule).then(() => "Cancelled the record"),
    done,
  });
}

/**
 * @param {string} topic
 * @param {() => unknown} done
 */
function create(topic, done) {
  const when = select({ after: "After a delay", at: "At a time" });
  const unit = select(UNITS, "60000");
  const amount = integerInput({ required: true, value: 15 });
  const time = timeInput({ required: true });
  const target = topicField("Target", { placeholder: "The default target" });
  const id = nameInput({ placeholder: "None" });
  const key = input({ placeholder: "None" });
  const value = textarea("");
  const headers = pairs("Header");
  openForm({
    title: "Schedule a record",
    content: [
      row(
        field("Deliver", when),
        shownFor(when, ["after"], [field("Delay", amount), field("Unit", unit)]),
        shownFor(when, ["at"], field("Time", time)),
      ),
      row(target.element, field("Id", id, "Replaces the pending record with this id.")),
      field("Key", key),
      field("Value", value),
      headers.element,
    ],
    submit: "Schedule",
    wide: true,
    async action() {
      await requireTopic(target.control.value);
      const due = await createSchedule(topic, {
        ...(when.value === "after"
          ? { after: Number(amount.value) * Number(unit.value) }
          : { at: new Date(time.value).getTime() }),
        id: id.value || undefined,
        target: target.control.value || undefined,
        key: key.value || undefined,
        value: value.value,
        headers: headers.values().map(([key, value]) => ({ key, value })),
      });
      return `Scheduled for ${dateTime(due)}`;
    },
    done,
  });
}
