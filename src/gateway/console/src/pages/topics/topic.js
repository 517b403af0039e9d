/** @import { Topic, TopicSummary } from "../../api/topics.js" */
/** @import { Visit } from "../../lib/location.js" */
import { may } from "../../api/http.js";
import { listQueues } from "../../api/queues.js";
import { listScheduleTopics } from "../../api/schedules.js";
import { listSubjects } from "../../api/schemas.js";
import {
  deleteTopic,
  findTopic,
  getTopic,
  requireSameTopic,
  topicConfigs,
} from "../../api/topics.js";
import { h } from "../../lib/dom.js";
import { bytes, count } from "../../lib/format.js";
import { href, navigate } from "../../lib/location.js";
import { configTable, editConfig } from "../../ui/configs.js";
import { confirm } from "../../ui/dialog.js";
import { Live, SLOW_INTERVAL_MS } from "../../ui/live.js";
import { button, code, header, notice, stack, tabs } from "../../ui/parts.js";
import { groupTable } from "../groups/list.js";
import { queuesOfTopic } from "../queues/list.js";
import { subjectLink } from "../schemas/names.js";
import { retentionOf } from "./list.js";
import { messages } from "./messages.js";
import { partitionTable } from "./partitions.js";
import { openProduce } from "./produce.js";

/** The dialog that deletes a topic looks at this many queues and schedule topics. */
const DEPENDENTS_MAX = 10_000;

/**
 * @param {string} name
 * @param {Visit} visit
 */
export function topicPage(name, visit) {
  const { path, signal } = visit;
  const live = new Live(signal, (signal) => getTopic(name, signal), 3000);
  const appends = new EventTarget();
  const produced = () => {
    appends.dispatchEvent(new Event("append"));
    void live.refresh();
  };
  const removeShown = () => live.value && remove(live.value, signal);
  const produce = () => live.value && openProduce(live.value, produced);
  const actions = live.render(
    (topic) =>
      !topic.is_internal && [
        may(topic, "DELETE") && button("Delete", removeShown, { kind: "danger" }),
        may(topic, "WRITE") && button("Produce", produce, { kind: "primary", icon: "plus" }),
      ],
  );
  const listed = new Live(signal, (signal) => findTopic(name, signal), SLOW_INTERVAL_MS);
  const sizes = live.render(({ partitions, records, size_bytes }) => {
    return `${count(partitions.length, "partition")} · ${count(records, "record")} · ${bytes(size_bytes)}`;
  });
  const editRetention = () => {
    if (!live.value) return;
    const config = { name: "retention.ms", value: `${listed.value?.retention_ms}` };
    editConfig(topicConfigs(live.value), config, () => navigate(location.hash));
  };
  const about = [
    sizes,
    listed.render((topic) => retention(topic, editRetention)),
    schemaLinks(name, signal),
  ];
  /** @param {Topic} topic */
  const content = (topic) =>
    tabs(["topics", name], path[2], {
      messages: ["Messages", () => messages(topic, live, visit, appends)],
      partitions: ["Partitions", () => partitionTable(name, live)],
      groups: ["Groups", () => [groupTable(signal, name), queuesOfTopic(name, signal)]],
      configuration: [
        "Configuration",
        () =>
          configTable(
            { ...topicConfigs(topic), isReadOnly: !may(topic, "ALTER_CONFIGS") },
            signal,
            listed.refresh,
          ),
      ],
    });
  reopenIfReplaced(live);
  return [header(name, { parent: "topics", about, actions }), live.whenLoaded(content)];
}

/**
 * The page would go on showing the records of a topic whose name another has taken.
 * @param {Live<Topic>} live
 */
function reopenIfReplaced(live) {
  /** @type {string | undefined} */
  let first;
  live.subscribe(({ id }) => {
    first ??= id;
    if (id !== first && !document.querySelector("dialog")) navigate(location.hash);
  });
}

/**
 * @param {TopicSummary | undefined} topic
 * @param {() => unknown} edit
 */
function retention(topic, edit) {
  if (!topic?.cleanup_policy) return undefined;
  if (topic.cleanup_policy === "compact") return " · compacted";
  const text = `retention ${retentionOf(topic).replace("Unlimited", "unlimited")}`;
  const attributes = {
    type: "button",
    class: "link",
    title: "Change the retention",
    onclick: edit,
  };
  return [" · ", topic.is_internal ? text : h("button", attributes, text)];
}

/**
 * @param {string} topic
 * @param {AbortSignal} signal
 */
function schemaLinks(topic, signal) {
  const live = new Live(signal, (signal) => listSubjects({ topic, limit: 4 }, signal));
  return live.render(({ total, subjects }) => {
    const all = h("a", { href: href(["schemas"], { topic }) }, `all ${total}`);
    const links = subjects.map(({ subject }) => subjectLink(subject));
    if (total > links.length) links.push(all);
    const label = total > 1 ? " · schemas " : " · schema ";
    return links.map((link, index) => [index === 0 ? label : ", ", link]);
  });
}

/**
 * @param {Topic} topic
 * @param {AbortSignal} signal
 */
async function remove(topic, signal) {
  const { name } = topic;
  const warnings = await dependents(name, signal).catch(() => [
    "The queues and schedules that depend on it could not be listed.",
  ]);
  if (signal.aborted) return;
  const effect = [
    "This deletes ",
    code(name),
    ` with ${bytes(topic.size_bytes)} of records, and the offsets that groups have committed in it. It cannot be undone.`,
  ];
  confirm({
    title: "Delete topic",
    content: stack(
      h("p", {}, effect),
      warnings.map((text) => notice("warning", text)),
    ),
    name,
    submit: "Delete",
    async action(signal) {
      await requireSameTopic(topic, signal);
      await deleteTopic(name);
      return `Deleted ${name}`;
    },
    done: () => navigate(href(["topics"])),
  });
}

/**
 * One sentence for each kind of thing that stops working without the topic.
 * @param {string} topic
 * @param {AbortSignal} signal
 */
async function dependents(topic, signal) {
  const limit = DEPENDENTS_MAX;
  const [readers, related, schedules] = await Promise.all([
    listQueues({ topic, limit }, signal),
    listQueues({ filter: topic, limit }, signal),
    listScheduleTopics({ limit }, signal),
  ]);
  const writers = related.queues.filter((queue) => queue.dead_letter_topic === topic);
  const sources = schedules.topics.filter((source) => source.target === topic);
  const names = Object.entries({
    "These queues read it": readers.queues.map((queue) => queue.group),
    "These queues keep their dead letters in it": writers.map((queue) => queue.group),
    "These schedule topics deliver to it": sources.map((source) => source.topic),
  });
  return names.flatMap(([kind, all]) => (all.length > 0 ? `${kind}: ${all.join(", ")}.` : []));
}
