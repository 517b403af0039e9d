/** @import { Group, PartitionLag } from "../../api/groups.js" */
/** @import { Page } from "../../api/http.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import {
  committedOffsets,
  deleteGroup,
  deleteOffsets,
  getGroup,
  groupReset,
} from "../../api/groups.js";
import { hasStatus, may, snapshot } from "../../api/http.js";
import { h } from "../../lib/dom.js";
import { integer, UNKNOWN } from "../../lib/format.js";
import { href, navigate } from "../../lib/location.js";
import { button, code, empty, header, stats, tabs } from "../../ui/parts.js";
import { openPreviewed } from "../../ui/preview.js";
import { recordLink } from "../../ui/record.js";
import { numberColumn, pagedTable, Table } from "../../ui/table.js";
import { lagChart, partialLagNotice, totalLag } from "./lag.js";
import {
  memberTable,
  partitionKey,
  stateBadge,
  TOPIC_AND_PARTITION,
  topicChoice,
} from "./parts.js";
import { openReset } from "./reset.js";

/**
 * The broker deletes a group with its last offsets.
 * @type {Group}
 */
const DELETED = {
  type: UNKNOWN,
  state: "Dead",
  assignor: "",
  lag: null,
  authorized_operations: [],
  member_count: 0,
  members: [],
  topics: [],
  total: 0,
  partitions: [],
};

/**
 * @param {string} id
 * @param {Visit} visit
 */
export function groupPage(id, { path, signal }) {
  const forget = button("Delete a topic's offsets", () =>
    removeOffsets(id, live.value, live.refresh),
  );
  const { live, element: offsets } = offsetTable(id, forget, signal);
  const actions = live.render((group) => [
    may(group, "DELETE") && button("Delete", () => remove(id), { kind: "danger" }),
    may(group, "READ") &&
      button("Reset offsets", () => openReset(groupReset(id), live.value, live.refresh)),
  ]);
  const content = () => [
    live.render(summary),
    live.render(partialLagNotice),
    lagChart(id, live, signal),
    tabs(["groups", id], path[2], {
      offsets: ["Offsets", () => offsets],
      members: ["Members", () => memberTable(getGroup.bind(null, id), signal)],
    }),
  ];
  return [header(id, { parent: "groups", actions }), live.whenLoaded(content)];
}

/** @param {Group} group */
function summary({ state, lag, is_lag_partial, member_count, type, assignor }) {
  return stats({
    State: stateBadge(state),
    Lag: totalLag(lag, is_lag_partial),
    Members: integer(member_count),
    Protocol: type,
    Assignor: assignor || UNKNOWN,
  });
}

/**
 * @param {string} id
 * @param {HTMLElement} tools
 * @param {AbortSignal} signal
 */
function offsetTable(id, tools, signal) {
  /** @type {Map<string | null, string>} */
  let clients = new Map();
  /** @param {PartitionLag} it */
  const committed = ({ committed_offset: offset, ...partition }) =>
    offset === null ? UNKNOWN : recordLink({ ...partition, offset }, integer(offset));
  /** @type {Column<PartitionLag>[]} */
  const columns = [
    ...TOPIC_AND_PARTITION,
    { title: "Client", cell: (it) => clients.get(it.member_id) ?? UNKNOWN, class: "optional" },
    { title: "Committed offset", cell: committed, class: "number" },
    numberColumn("End offset", (it) => it.end_offset, { optional: true }),
    numberColumn("Lag", (it) => it.lag),
  ];
  let hasExisted = false;
  /** @type {(page: Page, signal: AbortSignal) => Promise<Group>} */
  const load = async (page, signal) => {
    try {
      const group = await getGroup(id, page, signal);
      hasExisted = true;
      return group;
    } catch (error) {
      if (hasExisted && hasStatus(error, 404)) return DELETED;
      throw error;
    }
  };
  return pagedTable(signal, load, 2000, {
    label: "Offsets",
    columns,
    rows: (/** @type {Group} */ group) => {
      clients = new Map(group.members.map((it) => [it.member_id, it.client_id]));
      tools.hidden = group.topics.length === 0 || !may(group, "DELETE");
      return group.partitions;
    },
    key: partitionKey,
    sorts: { Topic: "name", Lag: "lag" },
    sortBy: "Topic",
    tools,
    empty: empty("No offsets", "The group has not committed any."),
  });
}

/** @param {string} id */
function remove(id) {
  const effect = [
    "This deletes ",
    code(id),
    " and its committed offsets. Stop its consumers first.",
  ];
  const form = {
    title: "Delete group",
    content: h("p", {}, effect),
    submit: "Delete",
    danger: true,
    done: () => navigate(href(["groups"])),
  };
  openPreviewed(form, async (signal) => {
    const offsets = await snapshot((signal) => committedOffsets(id, undefined, signal), signal);
    return {
      content: offsetPreview(offsets.shown),
      async action(signal) {
        await offsets.verify(signal);
        await deleteGroup(id);
        return `Deleted ${id}`;
      },
    };
  });
}

/**
 * @param {string} id
 * @param {Group | undefined} group
 * @param {() => unknown} done
 */
function removeOffsets(id, group, done) {
  const { control, element } = topicChoice(group);
  const effect = [
    "If the group reads the topic again, it starts at its ",
    code("auto.offset.reset"),
    ".",
  ];
  const form = {
    title: "Delete offsets",
    content: [element, h("p", {}, effect)],
    submit: "Delete",
    danger: true,
    done,
  };
  openPreviewed(form, async (signal) => {
    const topic = control.value;
    const offsets = await snapshot((signal) => committedOffsets(id, topic, signal), signal);
    /** @param {AbortSignal} signal */
    const action = async (signal) => {
      await offsets.verify(signal);
      await deleteOffsets(id, topic);
      return `Deleted the offsets in ${topic}`;
    };
    return { content: offsetPreview(offsets.shown), action: offsets.shown.length > 0 && action };
  });
}

/** @param {Awaited<ReturnType<typeof committedOffsets>>} offsets */
function offsetPreview(offsets) {
  /** @type {Column<(typeof offsets)[number]>[]} */
  const columns = [
    { title: "Partition", cell: partitionKey },
    numberColumn("Offset", (it) => it.committed_offset),
  ];
  const none = h("p", { class: "empty" }, "No committed offsets.");
  const options = { label: "Preview", columns, key: partitionKey, pageRows: 8, empty: none };
  return new Table(options).setRows(offsets).element;
}
