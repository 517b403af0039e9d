// The lag of groups and queues over time. The lists and the page of a group add to one history.

/** @import { Point } from "../../ui/chart.js" */
/** @import { Live } from "../../ui/live.js" */
/** @import { Column } from "../../ui/table.js" */
import { integer } from "../../lib/format.js";
import { Chart, SPAN_MS_MAX, sparkline } from "../../ui/chart.js";
import { numberColumn } from "../../ui/table.js";

/** A list records this many groups: those with the most lag. */
const LISTED_MAX = 100;
const HISTORIES_MAX = 300;

/**
 * By group, the least recently updated first. The first value of a point is the lag.
 * @type {Map<string, Point[]>}
 */
const histories = new Map();

/** @param {[group: string, values: (Int64 | null)[]][]} samples */
export function recordLags(samples) {
  const time = Date.now();
  const largest = samples.toSorted(([, a], [, b]) => Number(b[0]) - Number(a[0]));
  for (const [group, values] of largest.slice(0, LISTED_MAX)) {
    const points = (histories.get(group) ?? []).filter((it) => it.time > time - SPAN_MS_MAX);
    points.push({ time, values: values.map((it) => (it === null ? null : Number(it))) });
    histories.delete(group);
    histories.set(group, points);
  }
  for (const group of [...histories.keys()].slice(0, -HISTORIES_MAX)) histories.delete(group);
}

/**
 * A chart of the values that `live` loads.
 * @template T
 * @param {string} group
 * @param {Live<T>} live
 * @param {Record<string, (value: T) => Int64 | null>} series
 */
export function lagChart(group, live, series) {
  const chart = new Chart("Lag over time", Object.keys(series), integer);
  live.record((value) => {
    recordLags([[group, Object.values(series).map((measure) => measure(value))]]);
    chart.setPoints(histories.get(group) ?? []);
  });
  return chart.element;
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

/** @typedef {{ lag: Int64 | null, is_lag_partial?: boolean }} Total */

/**
 * A chart cannot mark a lower bound, so it has a gap instead.
 * @param {Total} total
 */
export function chartedLag({ lag, is_lag_partial }) {
  return is_lag_partial ? null : lag;
}

/** @type {Column<Total>} */
export const LAG_COLUMN = {
  ...numberColumn("Lag", (/** @type {Total} */ total) => total.lag),
  cell: (total) => totalLag(total.lag, total.is_lag_partial),
};
