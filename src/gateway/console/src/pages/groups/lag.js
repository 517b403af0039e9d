// The lag of groups and queues over time: the broker's samples, and the finer ones that the lists
// and the page of a group add while they are open.

/** @import { Point } from "../../ui/chart.js" */
/** @import { Live } from "../../ui/live.js" */
/** @import { Column } from "../../ui/table.js" */
import { getLagHistory } from "../../api/history.js";
import { integer } from "../../lib/format.js";
import { Chart, SPAN_MS_MAX, sparkline } from "../../ui/chart.js";
import { notice } from "../../ui/parts.js";
import { numberColumn } from "../../ui/table.js";

const HISTORIES_MAX = 300;

/** A sample of the broker is left out if the page has one that is this close. */
const NEAR_MS = 10_000;

/** A sum that leaves out partitions is only a lower bound, and has a line of its own. */
const SERIES = ["Lag", "In flight", "At least"];

/** @typedef {{ lag: Int64 | null, is_lag_partial?: boolean, in_flight?: number }} Total */

/**
 * By group, the least recently updated first.
 * @type {Map<string, Point[]>}
 */
const histories = new Map();

/**
 * @param {string} group
 * @param {Total} total
 */
export function recordLag(group, total) {
  add(group, [pointOf(Date.now(), total)]);
}

/**
 * Adds the broker's samples. If there are none to be had, a chart begins when its page opens.
 * @param {string | undefined} only
 * @param {AbortSignal} signal
 */
export async function loadLagHistory(only, signal) {
  const history = await getLagHistory(only, signal).catch(() => undefined);
  const skew = Date.now() - (history?.now_ms ?? 0);
  for (const { group, points } of history?.groups ?? []) {
    const own = histories.get(group) ?? [];
    const isNew = (/** @type {Point} */ { time }) =>
      own.every((it) => Math.abs(it.time - time) > NEAR_MS);
    add(group, points.map((it) => pointOf(it.time_ms + skew, it)).filter(isNew));
  }
}

/**
 * A chart of the lag that `live` loads.
 * @param {string} group
 * @param {Pick<Live<Total>, "record">} live
 * @param {AbortSignal} signal
 */
export function lagChart(group, live, signal) {
  const chart = new Chart("Lag over time", SERIES, integer);
  const draw = () => chart.setPoints(histories.get(group) ?? []);
  void loadLagHistory(group, signal).then(draw);
  live.record((total) => {
    recordLag(group, total);
    draw();
  });
  return chart.element;
}

/**
 * @param {number} time
 * @param {Total} total
 * @returns {Point}
 */
function pointOf(time, { lag, is_lag_partial, in_flight }) {
  const known = lag === null ? null : Number(lag);
  return { time, values: is_lag_partial ? [null, in_flight, known] : [known, in_flight] };
}

/**
 * @param {string} group
 * @param {Point[]} points
 */
function add(group, points) {
  const start = Date.now() - SPAN_MS_MAX;
  const all = [...(histories.get(group) ?? []), ...points].filter((it) => it.time > start);
  all.sort((a, b) => a.time - b.time);
  histories.delete(group);
  histories.set(group, all);
  for (const oldest of [...histories.keys()].slice(0, -HISTORIES_MAX)) histories.delete(oldest);
}

/**
 * @template Row
 * @param {(row: Row) => string} groupOf
 * @returns {Column<Row>}
 */
export function trendColumn(groupOf) {
  /** @param {Row} row */
  const cell = (row) => sparkline(histories.get(groupOf(row)) ?? []);
  return { title: "Trend", cell, class: "trend optional" };
}

/**
 * A sum that leaves out partitions is only a lower bound.
 * @param {Int64 | null} lag
 * @param {boolean} [isPartial]
 */
export function totalLag(lag, isPartial) {
  return isPartial ? `≥ ${integer(lag)}` : integer(lag);
}

/** @param {Total} total */
export function partialLagNotice({ is_lag_partial }) {
  const text =
    "The lag leaves out partitions whose lag is unknown, such as those without an offset.";
  return is_lag_partial && notice("info", text);
}

/** @type {Column<Total>} */
export const LAG_COLUMN = {
  ...numberColumn("Lag", (/** @type {Total} */ total) => total.lag),
  cell: (total) => totalLag(total.lag, total.is_lag_partial),
};
