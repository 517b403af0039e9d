/** @import { GroupSummary } from "../../api/groups.js" */
/** @import { Page } from "../../api/http.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { listGroups } from "../../api/groups.js";
import { badge, empty, header, link, links } from "../../ui/parts.js";
import { numberColumn, pagedTable, textColumn } from "../../ui/table.js";
import { commandLine } from "../overview/status.js";
import { LAG_COLUMN, loadLagHistory, recordLag, trendColumn } from "./lag.js";
import { stateBadge } from "./parts.js";

/** @type {Column<GroupSummary>[]} */
const COLUMNS = [
  textColumn("Group", (group) => group.id, { format: (id) => link("groups", id) }),
  textColumn("State", (group) => group.state, { format: stateBadge }),
  textColumn("Protocol", (group) => group.type, { format: badge, optional: true }),
  {
    title: "Topics",
    cell: (group) => links("topics", group.topics, group.omitted_topics),
    class: "optional",
  },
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
  /** @type {(page: Page, signal: AbortSignal) => ReturnType<typeof listGroups>} */
  const load = async (page, signal) => {
    const listed = await listGroups({ ...page, topic }, signal);
    if (!topic) for (const group of listed.groups) recordLag(group.id, group);
    return listed;
  };
  const { live, element } = pagedTable(signal, load, 3000, {
    label: "Groups",
    columns: [...COLUMNS, ...(topic ? [LAG_COLUMN] : [TREND, LAG_COLUMN])],
    rows: (page) => page.groups,
    key: (group) => group.id,
    sorts: { Group: "name", State: "state", Protocol: "type", Members: "members", Lag: "lag" },
    sortBy: "Lag",
    empty: empty(
      "No consumer groups",
      "A group appears when a consumer joins it or commits an offset.",
      commandLine(`highwater consume ${topic ?? "orders"} --group billing --follow`, signal),
    ),
  });
  if (!topic) void loadLagHistory(undefined, signal).then(live.refresh);
  return live.whenLoaded(() => element);
}
