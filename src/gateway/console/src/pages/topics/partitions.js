/** @import { Partition, Topic } from "../../api/topics.js" */
/** @import { Live } from "../../ui/live.js" */
/** @import { Column } from "../../ui/table.js" */
import { may } from "../../api/http.js";
import { deleteRecords, requireSameTopic, setPartitionCount } from "../../api/topics.js";
import { h } from "../../lib/dom.js";
import { bytes, count, integer } from "../../lib/format.js";
import { href } from "../../lib/location.js";
import { confirm, openForm } from "../../ui/dialog.js";
import { field, integerInput } from "../../ui/form.js";
import { badge, button, notice, section, stack } from "../../ui/parts.js";
import { actionColumn, numberColumn, Table } from "../../ui/table.js";

/**
 * @param {string} name
 * @param {Live<Topic>} live
 */
export function partitionTable(name, live) {
  /** @param {Partition} it */
  const label = ({ partition, leader }) => [
    h("a", { href: href(["topics", name, "messages"], { partition }) }, `Partition ${partition}`),
    leader === null && [" ", badge("Offline", "danger")],
  ];
  /** @type {Column<Partition>[]} */
  const columns = [
    { title: "Partition", cell: label, order: (it) => it.partition },
    numberColumn("Start offset", (it) => it.start_offset, { optional: true }),
    numberColumn("Last stable offset", (it) => it.last_stable_offset, { optional: true }),
    numberColumn("End offset", (it) => it.end_offset),
    numberColumn("Size", (it) => it.size_bytes, { format: bytes }),
  ];
  /** @type {Column<Partition>} */
  const deletion = actionColumn((it) =>
    button("Delete records", () => truncate(live, it.partition)),
  );
  const isInternal = live.value?.is_internal;
  const mayDelete = !isInternal && may(live.value, "DELETE");
  const table = new Table({
    label: "Partitions",
    columns: mayDelete ? [...columns, deletion] : columns,
    key: (it) => `${it.partition}`,
    empty: "",
  });
  live.subscribe((topic) => table.setRows(topic.partitions));
  if (isInternal) return table.element;
  return section("Partitions", table.element, [
    mayDelete && button("Delete all records", () => truncate(live), { kind: "danger" }),
    may(live.value, "ALTER") &&
      button("Add partitions", () => live.value && grow(live.value, live.refresh)),
  ]);
}

/**
 * @param {Topic} topic
 * @param {() => unknown} done
 */
function grow(topic, done) {
  const current = topic.partitions.length;
  const total = integerInput({ required: true, value: current + 1 });
  openForm({
    title: "Add partitions",
    content: [
      field("New total", total, `The topic has ${count(current, "partition")}.`),
      notice("warning", "Keys then map to other partitions, and partitions cannot be removed."),
    ],
    submit: "Add",
    async action(signal) {
      await requireSameTopic(topic, signal);
      await setPartitionCount(topic.name, Number(total.value));
      return `${topic.name} has ${total.value} partitions`;
    },
    done,
  });
}

/**
 * Records that arrive while the dialog is open are kept.
 * @param {Live<Topic>} live
 * @param {number} [only] the one partition
 */
async function truncate(live, only) {
  await live.refresh();
  const topic = live.value;
  if (!topic) return;
  const partitions = topic.partitions.filter((it) => only === undefined || it.partition === only);
  const [first] = partitions;
  const isSingle = partitions.length === 1;
  const before = integerInput({ placeholder: `${first?.end_offset ?? ""}` });
  const where = isSingle ? `partition ${first?.partition}` : count(partitions.length, "partition");
  const effect = h("p");
  /** @param {Partition} partition */
  const endOf = ({ end_offset }) =>
    before.value && before.validity.valid ? BigInt(before.value) : end_offset;
  const describe = () => {
    const counts = partitions.map((it) => Number(endOf(it)) - Number(it.start_offset));
    const total = counts.reduce((sum, records) => sum + Math.max(0, records), 0);
    effect.textContent = `This deletes the first ${integer(total)} of the records in ${where}. It cannot be undone.`;
  };
  before.addEventListener("input", describe);
  describe();
  confirm({
    title: "Delete records",
    content: stack(effect, isSingle && field("Before offset", before)),
    name: topic.name,
    submit: "Delete",
    async action(signal) {
      const ends = partitions.map((it) => {
        const end = endOf(it);
        if (end === null) throw new Error(`Partition ${it.partition} is offline.`);
        return { partition: it.partition, before_offset: end };
      });
      await requireSameTopic(topic, signal);
      await deleteRecords(topic.name, ends);
      return `Deleted records from ${where}`;
    },
    done: live.refresh,
  });
}
