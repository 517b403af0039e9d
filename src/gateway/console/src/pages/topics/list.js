/** @import { TopicSummary, TopicSums } from "../../api/topics.js" */
/** @import { Page } from "../../api/http.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { createTopic, listTopics } from "../../api/topics.js";
import { h, patch } from "../../lib/dom.js";
import { bytes, duration, integer, UNKNOWN, words } from "../../lib/format.js";
import { href, navigate, remember } from "../../lib/location.js";
import { amountHint, configValue } from "../../ui/amounts.js";
import { openForm } from "../../ui/dialog.js";
import { checkbox, field, input, integerInput, pairs, row, select } from "../../ui/form.js";
import { Live } from "../../ui/live.js";
import { badge, button, empty, header, link, stats } from "../../ui/parts.js";
import { numberColumn, pagedTable, textColumn } from "../../ui/table.js";
import { commandLine } from "../overview/status.js";

/** @type {Column<TopicSummary>[]} */
const COLUMNS = [
  { title: "Name", cell: nameOf, order: (topic) => topic.name },
  numberColumn("Partitions", (topic) => topic.partitions, { optional: true }),
  numberColumn("Records", (topic) => topic.records),
  numberColumn("Size", (topic) => topic.size_bytes, { format: bytes }),
  { title: "Retention", cell: retentionOf, class: "number optional" },
  textColumn("Cleanup", (topic) => topic.cleanup_policy ?? UNKNOWN, {
    format: badge,
    optional: true,
  }),
];

/** @param {Visit} visit */
export function topicsPage({ query, signal }) {
  const internal = checkbox("Show internal topics", query.has("internal"));
  /** @type {(page: Page, signal: AbortSignal) => ReturnType<typeof listTopics>} */
  const load = (page, signal) =>
    listTopics({ ...page, internal: internal.control.checked }, signal);
  const { live, element } = pagedTable(signal, load, 5000, {
    label: "Topics",
    columns: COLUMNS,
    rows: (page) => page.topics,
    key: (topic) => topic.name,
    sorts: {
      Name: "name",
      Partitions: "partitions",
      Records: "records",
      Size: "size",
      Retention: "retention",
      Cleanup: "cleanup_policy",
    },
    sortBy: "Name",
    tools: internal.element,
    empty: empty(
      "No topics",
      "Create one here or from the command line. Topics that you have no right to describe are not listed.",
      commandLine("highwater topic create orders", signal),
    ),
  });
  // The sums visit every log, so they do not hold up the list.
  const sums = new Live(signal, (signal) => listTopics({ limit: 0, sums: true }, signal), 5000);
  internal.control.addEventListener("change", () => {
    remember({ internal: internal.control.checked || undefined });
    void live.refresh();
  });
  return [
    header("Topics", {
      actions: button("Create topic", create, { kind: "primary", icon: "plus" }),
    }),
    live.whenLoaded(() => [totals(sums), element]),
  ];
}

/** @param {Live<{ total: number, sums?: TopicSums }>} live */
function totals(live) {
  const element = h("div", { class: "contents" });
  live.watch(() => {
    const { total, sums } = live.value ?? {};
    const figures = stats({
      Topics: integer(total),
      Partitions: integer(sums?.partitions),
      Records: integer(sums?.records),
      Size: bytes(sums?.size_bytes),
    });
    patch(element, figures);
  });
  return element;
}

/** @param {TopicSummary} topic */
function nameOf({ name, is_internal, kind }) {
  const special = kind && kind !== "regular" && badge(words(kind), "info");
  return h(
    "span",
    { class: "inline" },
    link("topics", name),
    is_internal && badge("Internal"),
    special,
  );
}

/** @param {TopicSummary} topic */
export function retentionOf({ cleanup_policy, retention_ms: time, retention_bytes: size }) {
  if (cleanup_policy === null) return UNKNOWN;
  const limits = [
    time !== -1 && duration(time),
    (size ?? -1) >= 0 && `${bytes(size)} per partition`,
  ];
  return (cleanup_policy.includes("delete") && limits.filter(Boolean).join(" or ")) || "Unlimited";
}

function create() {
  const name = input({ required: true, maxlength: 249 });
  const partitions = integerInput({ placeholder: "Default" });
  const cleanup = select({
    "": "Default",
    delete: "Delete",
    compact: "Compact",
    "compact,delete": "Both",
  });
  const retention = input({ placeholder: "Default" });
  const configs = pairs("Config");
  openForm({
    title: "Create topic",
    content: [
      field("Name", name, "Letters, digits, periods, underscores and hyphens."),
      row(field("Partitions", partitions), field("Cleanup", cleanup)),
      field("Retention", retention, amountHint(retention, "retention.ms")),
      configs.element,
    ],
    submit: "Create",
    async action() {
      const chosen = { "cleanup.policy": cleanup.value, "retention.ms": retention.value };
      const all = [...Object.entries(chosen).filter(([, value]) => value), ...configs.values()];
      /** @type {[string, string][]} */
      const values = all.map(([name, text]) => [name, configValue(name, text)]);
      await createTopic(
        name.value,
        partitions.value ? Number(partitions.value) : undefined,
        values,
      );
      return `Created ${name.value}`;
    },
    done: () => navigate(href(["topics", name.value])),
  });
}
