/** @import { DeadLetter, Queue, Redrive } from "../../api/queues.js" */
/** @import { Tone } from "../../ui/parts.js" */
/** @import { Column } from "../../ui/table.js" */
import { alterQueue, listDeadLetters, purge, redrive } from "../../api/queues.js";
import { PREVIEW } from "../../api/records.js";
import { createTopic, findTopic } from "../../api/topics.js";
import { h } from "../../lib/dom.js";
import { count, dateTime, words } from "../../lib/format.js";
import { navigate } from "../../lib/location.js";
import { openForm } from "../../ui/dialog.js";
import { checkbox, field, input, select } from "../../ui/form.js";
import { badge, button, empty, notice } from "../../ui/parts.js";
import { preview } from "../../ui/preview.js";
import { KEY_AND_VALUE, recordDetails, recordKey, recordLink } from "../../ui/record.js";
import { Scan } from "../../ui/scan.js";
import { actionColumn } from "../../ui/table.js";
import { topicField } from "../../ui/topic-input.js";

/** @type {Record<string, Tone>} */
const TONES = { pending: "warning", redriven: "good", lost: "danger" };

/** @type {Column<DeadLetter>[]} */
const COLUMNS = [
  { title: "Time", cell: (it) => dateTime(it.timestamp), class: "time optional" },
  { title: "Source", cell: (it) => recordLink(it.source), class: "time optional" },
  { title: "Cause", cell: (it) => words(it.cause), class: "time optional" },
  { title: "Deliveries", cell: (it) => it.delivery_count, class: "number optional" },
  { title: "State", cell: (it) => badge(words(it.state), TONES[it.state]) },
  ...KEY_AND_VALUE,
];

/**
 * @param {Queue} queue
 * @param {AbortSignal} signal
 */
export function deadLetters({ group, dead_letter_topic: topic }, signal) {
  if (!topic) return disabled(group);
  const cause = select({ "": "Any", rejected: "Rejected", "delivery-limit": "Delivery limit" });
  const contains = input({ type: "search", "data-filter": true });
  /** The filter of the list that is shown, which "Redrive all" must match. @type {Redrive["filter"]} */
  let filter = {};

  /** @param {DeadLetter} letter */
  const redriveOne = ({ partition, offset }) =>
    openRedrive(group, { dead_letter: { partition, offset } }, scan.restart);
  /** @type {Scan<DeadLetter>} */
  const scan = new Scan(
    {
      label: "Dead letters",
      noun: "dead letter",
      columns: [
        ...COLUMNS,
        actionColumn((it) => it.state === "pending" && button("Redrive", () => redriveOne(it))),
      ],
      key: recordKey,
      details: (letter) => recordDetails(topic, letter, signal),
      empty: empty(
        "No dead letters",
        "A record lands here when a worker rejects it or it reaches the delivery limit.",
      ),
      async step(position, signal) {
        const { cause, contains } = filter;
        const query = { cause, contains, ...position, ...PREVIEW };
        const page = await listDeadLetters(group, query, signal);
        return { rows: page.dead_letters, cursor: page.cursor };
      },
    },
    signal,
  );

  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    filter = { cause: cause.value || undefined, contains: contains.value || undefined };
    scan.restart();
  };
  cause.addEventListener("change", onsubmit);
  const actions = h(
    "div",
    { class: "actions" },
    button("Purge", () => openPurge(group, scan.restart), { kind: "danger" }),
    button("Redrive all", () => openRedrive(group, filter, scan.restart), { kind: "primary" }),
  );
  const fields = [field("Cause", cause), field("Contains", contains), h("button", {}, "Search")];
  return [h("form", { class: "toolbar", onsubmit }, fields, actions), scan.element];
}

/**
 * @param {string} group
 * @param {Redrive["filter"]} filter
 * @param {() => unknown} done
 */
function openRedrive(group, filter, done) {
  const hint = "Every group on that topic sees the records again.";
  const to = topicField("Target topic", { placeholder: "The topic that each came from" }, hint);
  const skipLost = checkbox("Skip those whose record has been deleted");
  const options = () => ({
    filter,
    to: to.control.value || undefined,
    skip_lost: skipLost.control.checked,
  });
  const dialog = openForm({
    title: "Redrive dead letters",
    content: [to.element, !filter.dead_letter && skipLost.element],
    submit: "Redrive",
    action: async (signal) => `Redrove ${count(await redrive(group, options(), signal), "record")}`,
    done,
  });
  preview(dialog, async (signal) => {
    const total = await redrive(group, { ...options(), dry_run: true }, signal);
    return notice("info", `This produces ${count(total, "record")} again.`);
  });
}

/**
 * @param {string} group
 * @param {() => unknown} done
 */
function openPurge(group, done) {
  const onlyRedriven = checkbox("Stop at the first that has not been redriven", true);
  const options = () => ({ only_redriven: onlyRedriven.control.checked });
  const dialog = openForm({
    title: "Purge dead letters",
    content: [
      h(
        "p",
        {},
        "Deletes from the start of each partition, up to the first record of another group. The list's filter does not apply.",
      ),
      onlyRedriven.element,
    ],
    submit: "Purge",
    danger: true,
    action: async (signal) =>
      `Deleted ${count(await purge(group, options(), signal), "dead letter")}`,
    done,
  });
  preview(dialog, async (signal) => {
    const total = await purge(group, { ...options(), dry_run: true }, signal);
    return notice("warning", `This deletes ${count(total, "dead letter")} for good.`);
  });
}

/** @param {string} group */
function disabled(group) {
  const view = empty(
    "Dead letters are off",
    "The queue drops records that it gives up on. A dead-letter topic keeps them for a redrive.",
  );
  view.append(button("Turn on dead letters", () => openEnable(group), { kind: "primary" }));
  return h("div", { class: "card" }, view);
}

/** @param {string} group */
function openEnable(group) {
  const suggestion = `dlq.${group.replace(/[^\w.-]/g, "_")}`;
  const hint = "It is created if it does not exist.";
  const topic = topicField("Dead-letter topic", { required: true, value: suggestion }, hint);
  openForm({
    title: "Turn on dead letters",
    content: topic.element,
    submit: "Turn on",
    async action() {
      const name = topic.control.value;
      if (!(await findTopic(name))) {
        await createTopic(name, undefined, [["errors.deadletterqueue.group.enable", "true"]]);
      }
      await alterQueue(group, {
        "errors.deadletterqueue.topic.name": name,
        "errors.deadletterqueue.copy.record.enable": "true",
      });
      return `Dead letters go to ${name}`;
    },
    done: () => navigate(location.hash),
  });
}
