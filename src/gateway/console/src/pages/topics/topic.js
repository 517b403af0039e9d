/** @import { Topic, TopicSummary } from "../../api/topics.js" */
/** @import { Visit } from "../../lib/location.js" */
import { listSubjects } from "../../api/schemas.js";
import { deleteTopic, findTopic, getTopic, topicConfigs } from "../../api/topics.js";
import { h } from "../../lib/dom.js";
import { bytes, count } from "../../lib/format.js";
import { href, navigate } from "../../lib/location.js";
import { configTable, editConfig } from "../../ui/configs.js";
import { confirm } from "../../ui/dialog.js";
import { Live, SLOW_INTERVAL_MS } from "../../ui/live.js";
import { button, code, header, tabs } from "../../ui/parts.js";
import { groupTable } from "../groups/list.js";
import { subjectLink } from "../schemas/names.js";
import { retentionOf } from "./list.js";
import { messages } from "./messages.js";
import { partitionTable } from "./partitions.js";
import { openProduce } from "./produce.js";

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
  const actions = live.render(({ is_internal }) => [
    !is_internal && button("Delete", () => remove(name, live.value), { kind: "danger" }),
    !is_internal &&
      button("Produce", () => openProduce(name, produced), { kind: "primary", icon: "plus" }),
  ]);
  const listed = new Live(signal, (signal) => findTopic(name, signal), SLOW_INTERVAL_MS);
  const sizes = live.render(({ partitions, records, size_bytes }) => {
    return `${count(partitions.length, "partition")} · ${count(records, "record")} · ${bytes(size_bytes)}`;
  });
  const configs = topicConfigs(name);
  const editRetention = () => {
    const config = { name: "retention.ms", value: `${listed.value?.retention_ms}` };
    editConfig(configs, config, () => navigate(location.hash));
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
      groups: ["Groups", () => groupTable(signal, name)],
      configuration: ["Configuration", () => configTable(configs, signal, listed.refresh)],
    });
  return [header(name, { parent: "topics", about, actions }), live.whenLoaded(content)];
}

/**
 * @param {TopicSummary | undefined} topic
 * @param {() => unknown} edit
 */
function retention(topic, edit) {
  if (!topic?.cleanup_policy) return undefined;
  if (topic.cleanup_policy === "compact") return " · compacted";
  const text = `retention ${retentionOf(topic).toLowerCase()}`;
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
    const all = h("a", { href: href(["schemas"], { filter: `${topic}-` }) }, `all ${total}`);
    const links = subjects.map(({ subject }) => subjectLink(subject));
    if (total > links.length) links.push(all);
    const label = total > 1 ? " · schemas " : " · schema ";
    return links.map((link, index) => [index === 0 ? label : ", ", link]);
  });
}

/**
 * @param {string} name
 * @param {Topic | undefined} topic
 */
function remove(name, topic) {
  confirm({
    title: "Delete topic",
    content: [
      "This deletes ",
      code(name),
      ` with ${bytes(topic?.size_bytes)} of records, and the offsets that groups have committed in it. It cannot be undone.`,
    ],
    name,
    submit: "Delete",
    action: () => deleteTopic(name).then(() => `Deleted ${name}`),
    done: () => navigate(href(["topics"])),
  });
}
