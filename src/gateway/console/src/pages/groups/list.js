/** @import { GroupSummary } from "../../api/groups.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { listGroups } from "../../api/groups.js";
import { Live } from "../../ui/live.js";
import { badge, empty, header, link, links } from "../../ui/parts.js";
import { numberColumn, Table, textColumn } from "../../ui/table.js";
import { commandLine } from "../overview/status.js";
import { chartedLag, LAG_COLUMN, recordLags, trendColumn } from "./lag.js";
import { stateBadge } from "./parts.js";

/** @type {Column<GroupSummary>[]} */
const COLUMNS = [
  textColumn("Group", (group) => group.id, { format: (id) => link("groups", id) }),
  textColumn("State", (group) => group.state, { format: stateBadge }),
  textColumn("Protocol", (group) => group.type, { format: badge, optional: true }),
  { title: "Topics", cell: (group) => links("topics", group.topics), class: "optional" },
  numberColumn("Members", (group) => group.members, { optional: true }),
];

/** @type {Column<GroupSummary>} */
const TREND = trendColumn((group) => group.id);

/** @param {Visit} visit */
export function groupsPage({ signal }) {
  const about = "Consumer groups, with the number of records that each has yet to commit.";
  return [header("Groups", { about }), groupTable(signal)];
}

/**
 * @param {AbortSignal} signal
 * @param {string} [topic] lists only the groups with offsets in it, and their lag in it
 */
export function groupTable(signal, topic) {
  const live = new Live(signal, (signal) => listGroups({ topic }, signal), 3000);
  const table = new Table({
    label: "Groups",
    columns: [...COLUMNS, ...(topic ? [LAG_COLUMN] : [TREND, LAG_COLUMN])],
    key: (group) => group.id,
    sortBy: "Lag",
    search: (group) => `${group.id} ${group.topics.join(" ")}`,
    empty: empty(
      "No consumer groups",
      "A group appears when a consumer joins it or commits an offset.",
      commandLine(`highwater consume ${topic ?? "orders"} --group billing --follow`, signal),
    ),
  });
  live.subscribe(({ groups }) => {
    if (!topic) recordLags(groups.map((it) => [it.id, [chartedLag(it)]]));
    table.setRows(groups);
  });
  return live.whenLoaded(() => table.element);
}
