/** @import { DeadLetter, Queue, Redrive } from "../../api/queues.js" */
/** @import { Tone } from "../../ui/parts.js" */
/** @import { Column } from "../../ui/table.js" */
import {
  configureQueue,
  DEAD_LETTER_TOPIC,
  listDeadLetters,
  planPurge,
  planRedrive,
} from "../../api/queues.js";
import { PREVIEW } from "../../api/records.js";
import { h } from "../../lib/dom.js";
import { count, dateTime, visible, words } from "../../lib/format.js";
import { navigate } from "../../lib/location.js";
import { openForm } from "../../ui/dialog.js";
import { checkbox, field, input, select } from "../../ui/form.js";
import { badge, button, empty, facts, notice } from "../../ui/parts.js";
import { openPreviewed } from "../../ui/preview.js";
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
  { title: "Cause", cell: causeOf, class: "payload short optional" },
  { title: "Deliveries", cell: (it) => it.delivery_count, class: "number optional" },
  { title: "State", cell: (it) => badge(words(it.state), TONES[it.state]) },
  ...KEY_AND_VALUE,
];

/** @param {DeadLetter} letter */
function causeOf({ cause, reason }) {
  return [words(cause), reason && h("div", { class: "muted" }, visible(reason))];
}

/**
 * @param {Queue} queue
 * @param {AbortSignal} signal
 */
export function deadLetters({ group, dead_letter_topic: topic }, signal) {
  if (!topic) return disabled(group);
  const cause = select({ "": "Any", rejected: "Rejected", "delivery-limit": "Delivery limit" });
  const contains = input({
    type: "search",
    placeholder: "In the value or reason",
    "data-filter": true,
  });
  /** The filter of the list that is shown, which "Redrive all" must match. @type {Redrive["filter"]} */
  let filter = {};

  /** @param {DeadLetter} letter */
  const redriveOne = ({ partition, offset }) =>
    openRedrive(group, topic, { dead_letter: { partition, offset } }, scan.restart);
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
      details: (letter) => [
        letter.reason && facts({ Reason: visible(letter.reason) }),
        recordDetails(topic, letter, signal),
      ],
      intervalMs: 2000,
      empty: empty(
        "No dead letters",
        "A record lands here when a worker rejects it or it reaches the delivery limit.",
      ),
      async step(position, signal) {
        const { cause, text } = filter;
        const query = { dlq: topic, cause, text, ...position, ...PREVIEW };
        const page = await listDeadLetters(group, query, signal);
        return { rows: page.dead_letters, cursor: page.cursor };
      },
    },
    signal,
  );

  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    filter = { cause: cause.value || undefined, text: contains.value || undefined };
    scan.restart();
  };
  cause.addEventListener("change", onsubmit);
  const actions = h(
    "div",
    { class: "actions" },
    button("Purge", () => openPurge(group, topic, scan.restart), { kind: "danger" }),
    button("Redrive all", () => openRedrive(group, topic, filter, scan.restart), {
      kind: "primary",
    }),
  );
  const fields = [field("Cause", cause), field("Contains", contains), h("button", {}, "Search")];
  return [h("form", { class: "toolbar", onsubmit }, fields, actions), scan.element];
}

/**
 * @param {string} group
 * @param {string} dlq
 * @param {Redrive["filter"]} filter
 * @param {() => unknown} done
 */
function openRedrive(group, dlq, filter, done) {
  const hint = "Every group on that topic sees the records again.";
  const to = topicField("Target topic", { placeholder: "The topic that each came from" }, hint);
  const skipLost = checkbox("Skip those whose record has been deleted");
  const content = [to.element, !filter.dead_letter && skipLost.element];
  const form = { title: "Redrive dead letters", content, submit: "Redrive", done };
  openPreviewed(form, async (signal) => {
    const { checked: skip_lost } = skipLost.control;
    const options = { dlq, filter, to: to.control.value || undefined, skip_lost };
    const plan = await planRedrive(group, options, signal);
    const lost = `${count(plan.lost, "dead letter")} whose record has been deleted`;
    if (plan.lost > 0 && !skip_lost) throw new Error(`The redrive would stop at ${lost}.`);
    const skipped = plan.lost > 0 && ` It skips ${lost}.`;
    /** @param {AbortSignal} signal */
    const action = async (signal) => {
      await plan.verify(signal);
      return `Redrove ${count(await plan.apply(signal), "record")}`;
    };
    return {
      content: notice("info", `This produces ${count(plan.count, "record")} again.`, skipped),
      action: plan.count + plan.lost > 0 && action,
    };
  });
}

/**
 * @param {string} group
 * @param {string} dlq
 * @param {() => unknown} done
 */
function openPurge(group, dlq, done) {
  const onlyRedriven = checkbox("Stop at the first that has not been redriven", true);
  const scope =
    "Deletes from the start of each partition, up to the first record of another group. The list's filter does not apply.";
  const content = [h("p", {}, scope), onlyRedriven.element];
  const form = { title: "Purge dead letters", content, submit: "Purge", danger: true, done };
  openPreviewed(form, async (signal) => {
    const options = { dlq, only_redriven: onlyRedriven.control.checked };
    const plan = await planPurge(group, options, signal);
    /** @param {AbortSignal} signal */
    const action = async (signal) => {
      await plan.verify(signal);
      return `Deleted ${count(await plan.apply(signal), "dead letter")}`;
    };
    return {
      content: notice("warning", `This deletes ${count(plan.count, "dead letter")} for good.`),
      action: plan.count > 0 && action,
    };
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
    async action(signal) {
      const name = topic.control.value;
      const copies = { "errors.deadletterqueue.copy.record.enable": "true" };
      await configureQueue(group, { [DEAD_LETTER_TOPIC]: name, ...copies }, signal);
      return `Dead letters go to ${name}`;
    },
    done: () => navigate(location.hash),
  });
}
