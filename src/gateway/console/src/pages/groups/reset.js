// The dialog that resets the offsets of a group or queue. Only what was previewed can be applied.

/** @import { PartitionReset, ResetOffsets } from "../../api/groups.js" */
/** @import { Column } from "../../ui/table.js" */
/** @import { Consumed } from "./parts.js" */
import { applyReset } from "../../api/groups.js";
import { h } from "../../lib/dom.js";
import { count, integer } from "../../lib/format.js";
import { field, input, integerInput, row, select, shownFor, timeInput } from "../../ui/form.js";
import { muted } from "../../ui/parts.js";
import { openPreviewed } from "../../ui/preview.js";
import { numberColumn, Table } from "../../ui/table.js";
import { partitionKey, topicChoice } from "./parts.js";

const TARGETS = {
  earliest: "Earliest",
  latest: "Latest",
  timestamp: "A time",
  offset: "An offset",
  shift: "Shift by",
};

/** @type {Column<PartitionReset>[]} */
const COLUMNS = [
  {
    title: "Partition",
    cell: (it) => [partitionKey(it), it.warning && h("small", {}, it.warning)],
  },
  numberColumn("Now", (it) => it.committed_offset),
  numberColumn("New offset", (it) => it.new_offset),
  { title: "Effect", cell: effectOf },
];

/**
 * @param {ResetOffsets} reset
 * @param {Consumed | undefined} group
 * @param {() => unknown} done
 */
export function openReset(reset, group, done) {
  const to = select(TARGETS);
  const time = timeInput({ required: true });
  const offset = integerInput({ required: true });
  const shift = input({ required: true, pattern: "-?[0-9]+", placeholder: "-100" });
  const { control: topic, element: topicElement } = topicChoice(group, "All");
  const partitions = input({ pattern: "[0-9]+(, ?[0-9]+)*", placeholder: "All, or 0, 2" });

  const value = () => {
    if (to.value === "timestamp") return new Date(time.value).getTime();
    if (to.value === "offset") return BigInt(offset.value);
    return to.value === "shift" ? BigInt(shift.value) : undefined;
  };
  const dryRun = () => {
    const chosen = partitions.value ? partitions.value.split(",").map(Number) : undefined;
    const scope = topic.value ? [{ topic: topic.value, partitions: chosen }] : undefined;
    return reset({ to: to.value, value: value(), topics: scope, dry_run: true });
  };

  const form = {
    title: "Reset offsets",
    content: [
      row(
        field("Reset to", to),
        shownFor(to, ["timestamp"], field("Time", time)),
        shownFor(to, ["offset"], field("Offset", offset)),
        shownFor(to, ["shift"], field("Records", shift)),
      ),
      row(topicElement, shownFor(topic, Boolean, field("Partitions", partitions))),
    ],
    submit: "Reset",
    danger: true,
    wide: true,
    done,
  };
  openPreviewed(form, async () => {
    const options = { label: "Preview", columns: COLUMNS, key: partitionKey, pageRows: 8 };
    const table = new Table({ ...options, empty: h("p", { class: "empty" }, "Nothing to reset.") });
    const { partitions } = await dryRun();
    return {
      content: table.setRows(partitions).element,
      async action() {
        await applyReset(reset, partitions);
        return `Reset ${count(partitions.length, "partition")}`;
      },
    };
  });
}

/** @param {PartitionReset} reset */
function effectOf({ committed_offset, start_offset, new_offset }) {
  if (committed_offset === null) return muted("First offset");
  // Deleted records are not skipped.
  const isDeleted = committed_offset < start_offset;
  const change = BigInt(new_offset) - BigInt(isDeleted ? start_offset : committed_offset);
  if (change === 0n) return muted("None");
  return change > 0n ? `Skips ${integer(change)}` : `Repeats ${integer(-change)}`;
}
