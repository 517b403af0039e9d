// The topics and clients with the highest rates, in the whole history or in a chosen period.

/** @import { Busiest, Load } from "../../api/history.js" */
/** @import { Period } from "../../ui/chart.js" */
/** @import { Column } from "../../ui/table.js" */
import { listBusiest } from "../../api/history.js";
import { h, patch } from "../../lib/dom.js";
import { bytesPerSecond, perSecond, timeOfDay, visible } from "../../lib/format.js";
import { href } from "../../lib/location.js";
import { Live } from "../../ui/live.js";
import { button, link, muted, section } from "../../ui/parts.js";
import { numberColumn, Table } from "../../ui/table.js";
import { clientName } from "../clients/connections.js";

const INTERVAL_MS = 5000;
const PAGE_ROWS = 5;

/** A click on the time of a peak chooses this much before and after it. */
const AROUND_PEAK_MS = 10_000;

/**
 * @param {string | null} broker
 * @param {Period | undefined} period
 * @param {(period: Period | undefined) => void} choose
 * @param {AbortSignal} signal
 */
export function busiest(broker, period, choose, signal) {
  let shown = period;
  const load = async (/** @type {AbortSignal} */ signal) => {
    const period = shown;
    return { period, ...(await listBusiest({ broker, ...period }, signal)) };
  };
  const live = new Live(signal, load, INTERVAL_MS);
  /** @type {Column<Busiest["topics"][number]>} */
  const topic = { title: "Topic", cell: (it) => link("topics", it.topic) };
  const topics = new Table({
    label: "Busiest topics",
    columns: [topic, ...peakColumns("Records", choose)],
    key: (it) => it.topic,
    pageRows: PAGE_ROWS,
    empty: h("p", { class: "empty" }, "No topic that you may describe had traffic."),
  });
  /** @type {Table<Busiest["clients"][number]>} */
  const clients = new Table({
    label: "Busiest clients",
    columns: [{ title: "Client", cell: clientCell }, ...peakColumns("Requests", choose)],
    key: (it) => JSON.stringify([it.client_id, it.principal, it.host, it.software, it.protocol]),
    pageRows: PAGE_ROWS,
    empty: h("p", { class: "empty" }, "No traffic, or no right DescribeConfigs on the cluster."),
  });
  const scope = h("div", { class: "contents" });
  live.subscribe((it) => {
    topics.setRows(it.topics);
    clients.setRows(it.clients);
    patch(scope, periodLabel(it.period, choose));
  });
  const tables = () => h("div", { class: "busiest" }, topics.element, clients.element);
  const element = section("Peak rates", live.whenLoaded(tables), scope);
  /** @param {Period | undefined} period */
  const show = (period) => {
    shown = period;
    void live.refresh().then(() => element.scrollIntoView({ block: "nearest" }));
  };
  return { element, show };
}

/**
 * @param {Period | undefined} period
 * @param {(period: undefined) => void} choose
 */
function periodLabel(period, choose) {
  if (!period) return muted("Last 30 minutes. Click or drag in a chart to choose a time.");
  return [
    h("b", {}, `${timeOfDay(period.from)} to ${timeOfDay(period.to)}`),
    button("Last 30 minutes", () => choose(undefined)),
  ];
}

/**
 * @param {string} counted the title of the third measure
 * @param {(period: Period) => void} choose
 * @returns {Column<Load>[]}
 */
function peakColumns(counted, choose) {
  /** @param {Load} load */
  const time = ({ peak_ms: peak }) =>
    button(timeOfDay(peak), () =>
      choose({ from: peak - AROUND_PEAK_MS, to: peak + AROUND_PEAK_MS }),
    );
  return [
    numberColumn("In", (it) => it.peak.bytes_in, { format: bytesPerSecond }),
    numberColumn("Out", (it) => it.peak.bytes_out, { format: bytesPerSecond }),
    numberColumn(counted, (it) => it.peak.count, { format: perSecond, optional: true }),
    { title: "At", cell: time, order: (it) => it.peak_ms, class: "time optional" },
  ];
}

/** @param {Busiest["clients"][number]} client */
function clientCell(client) {
  const filter = `${client.client_id || client.protocol} ${client.host}`;
  const user = client.principal === "User:ANONYMOUS" ? "" : `${visible(client.principal)} · `;
  return [
    h("a", { class: "name", href: href(["clients"], { filter }) }, clientName(client)),
    h("small", {}, user + client.host),
  ];
}
