/** @import { ClusterBroker } from "../../api/broker.js" */
/** @import { Column } from "../../ui/table.js" */
import { currentLocation, href, navigate } from "../../lib/location.js";
import { keepFocus } from "../../ui/focus.js";
import { select } from "../../ui/form.js";
import { badge, code, notice, section } from "../../ui/parts.js";
import { numberColumn, Table, textColumn } from "../../ui/table.js";
import { broker } from "./status.js";

/** @type {Column<ClusterBroker>[]} */
const COLUMNS = [
  textColumn("Broker", (it) => String(it.id)),
  textColumn("Address", (it) => it.address, { format: code }),
  textColumn("Rack", (it) => it.rack ?? "", { optional: true }),
  { title: "State", cell: state },
  numberColumn("Partitions led", (it) => it.partitions_led),
];

/**
 * The brokers of a cluster.
 * @param {AbortSignal} signal
 */
export function brokerTable(signal) {
  const table = new Table({
    label: "Brokers",
    columns: COLUMNS,
    key: (it) => String(it.id),
    sortBy: "Broker",
    empty: "No brokers",
  });
  broker.watch(() => table.setRows(broker.value?.stats?.cluster?.brokers ?? []), signal);
  return section("Brokers", table.element);
}

/**
 * Chooses between the charts of one broker and the sums over all.
 * @param {ClusterBroker[]} brokers
 * @param {URLSearchParams} query
 */
export function brokerChoice(brokers, query) {
  /** @type {[string, string][]} */
  const choices = brokers.map(({ id }) => [`${id}`, `Broker ${id}`]);
  const choice = select([["", "All brokers"], ...choices], query.get("broker"));
  choice.ariaLabel = "Charts of";
  choice.addEventListener("change", () => {
    const kept = Object.fromEntries(currentLocation().query);
    navigate(href(["overview"], { ...kept, broker: choice.value }));
  });
  return keepFocus("broker", choice);
}

/** @param {number[]} ids */
export function missingBrokers(ids) {
  const names = `${ids.length > 1 ? "brokers" : "broker"} ${ids.join(", ")}`;
  return (
    ids.length > 0 && notice("warning", `This leaves out ${names}: no response, or no gateway.`)
  );
}

/** @param {ClusterBroker} row */
function state({ is_fenced, is_controller }) {
  return [
    is_fenced ? badge("Fenced", "warning") : badge("Live", "good"),
    is_controller && [" ", badge("Controller")],
  ];
}
