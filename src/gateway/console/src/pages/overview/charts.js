// The charts of the overview, from the history that the brokers keep.

/** @import { History, Sample } from "../../api/history.js" */
/** @import { Period } from "../../ui/chart.js" */
import { getHistory } from "../../api/history.js";
import { h } from "../../lib/dom.js";
import { bytes, bytesPerSecond, compact, duration, perSecond } from "../../lib/format.js";
import { quantile } from "../../lib/histogram.js";
import { remember } from "../../lib/location.js";
import { Chart, SPAN_MS_MAX } from "../../ui/chart.js";
import { Live } from "../../ui/live.js";
import { missingBrokers } from "./brokers.js";
import { busiest } from "./busiest.js";

const INTERVAL_MS = 2500;

/** @typedef {(sample: Sample, history: History) => number | null} Measure */

/** @type {[title: string, format: (value: number) => string, 1000 | 1024, Record<string, Measure>][]} */
const CHARTS = [
  ["Throughput", bytesPerSecond, 1024, { In: rate("bytes_in"), Out: rate("bytes_out") }],
  ["Records", perSecond, 1000, { In: rate("records_in") }],
  [
    "Requests",
    perSecond,
    1000,
    {
      Produce: rate("produce_requests"),
      Fetch: rate("fetch_requests"),
      Failed: rate("failed_requests"),
    },
  ],
  ["Kafka produce latency", microseconds, 1000, percentiles("produce_latency")],
  ["Fsync latency", microseconds, 1000, percentiles("fsync_latency")],
  ["Kafka connections", compact, 1000, { Open: (it) => it.connections }],
  ["CPU", percent, 1000, { "Of one core": (it) => it.cpu_us / it.duration_ms / 10 }],
  [
    "Memory",
    bytes,
    1024,
    { Resident: (it) => it.resident_bytes, "Budget used": (it) => it.memory_used_bytes },
  ],
  ["Fullest disk", percent, 1000, { Used: (it) => it.disk_used_percent }],
];

/**
 * @param {URLSearchParams} query may have a `broker`, and the period `from` and `to`
 * @param {AbortSignal} signal
 */
export function charts(query, signal) {
  const broker = query.get("broker");
  const live = new Live(signal, historyLoader(broker), INTERVAL_MS);
  const [from, to] = [Number(query.get("from")), Number(query.get("to"))];
  const initial = from > 0 && to >= from ? { from, to } : undefined;
  /** @param {Period | undefined} period */
  const choose = (period) => {
    remember({ from: period?.from, to: period?.to });
    for (const chart of views) chart.setSelection(period);
    sources.show(period);
  };
  const sources = busiest(broker, initial, choose, signal);
  const views = CHARTS.map(([title, format, base, series]) => {
    const chart = new Chart(title, Object.keys(series), format, base);
    chart.setSelection(initial);
    chart.onSelect(choose);
    live.subscribe((history) => chart.setPoints(points(history, Object.values(series))));
    return chart;
  });
  const [throughput, ...others] = views.map((chart) => chart.element);
  return live.whenLoaded(() => [
    live.render((history) => missingBrokers(history.missing_brokers)),
    throughput,
    sources.element,
    h("div", { class: "charts" }, others),
  ]);
}

/**
 * Each load asks only for the samples that are new.
 * @param {string | null} broker
 * @returns {(signal: AbortSignal) => Promise<History>}
 */
function historyLoader(broker) {
  /** @type {Sample[]} */
  let known = [];
  return async (signal) => {
    const earlier = known;
    const history = await getHistory({ broker, from: (earlier.at(-1)?.end_ms ?? 0) + 1 }, signal);
    const all = [...earlier, ...history.samples];
    const start = (all.at(-1)?.end_ms ?? 0) - SPAN_MS_MAX;
    known = all.filter((sample) => sample.end_ms >= start);
    return { ...history, samples: known };
  };
}

/**
 * @param {History} history
 * @param {Measure[]} measures
 */
function points(history, measures) {
  return history.samples.map((sample) => ({
    time: sample.end_ms,
    values: measures.map((measure) => measure(sample, history)),
  }));
}

/**
 * @param {"bytes_in" | "bytes_out" | "records_in" | `${"produce" | "fetch" | "failed"}_requests`} name
 * @returns {Measure}
 */
function rate(name) {
  return (sample) => (sample[name] * 1000) / sample.duration_ms;
}

/** @param {"produce_latency" | "fsync_latency"} name */
function percentiles(name) {
  /** @type {(rank: number) => Measure} */
  const at = (rank) => (sample, history) => quantile(rank, history.bounds_us, sample[name]);
  return { p99: at(0.99), p50: at(0.5) };
}

/** @param {number} value */
function percent(value) {
  return `${compact(value)}%`;
}

/** @param {number} value */
function microseconds(value) {
  return duration(value / 1000);
}
