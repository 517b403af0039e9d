// A line chart over time, in SVG. The lines stretch with the card, and the labels are HTML.

import { fill, h, svg } from "../lib/dom.js";
import { timeOfDay, UNKNOWN } from "../lib/format.js";

/** The time axis grows from the first to the second as samples arrive. */
const SPAN_MS_MIN = 60_000;
export const SPAN_MS_MAX = 30 * 60_000;

/** Samples that are further apart are not joined. A hidden tab may take one only every minute. */
const GAP_MS = 90_000;

/** A click chooses this part of the time axis on each side, but at least a whole interval. */
const CLICK_MARGIN = 0.025;
const CLICK_MARGIN_MS_MIN = 5000;

const STRETCHED = { viewBox: "0 0 100 100", preserveAspectRatio: "none" };

/**
 * A value is null if it is unknown. A series that is undefined throughout is not in the legend.
 * @typedef {{ time: number, values: (number | null | undefined)[] }} Point
 */
/** @typedef {{ from: number, to: number }} Period */

export class Chart {
  /** @type {Point[]} */
  #points = [];
  #start = 0;
  #span = SPAN_MS_MIN;
  /** The position of the pointer, from 0 to 1. @type {number | undefined} */
  #pointer;
  /** @type {Period | undefined} */
  #selected;
  #selection = svg("path", { class: "selection" });
  #legend = h("div", { class: "legend" });
  #scale = h("div", { class: "scale" });
  #times = h("div", { class: "times" });
  #lines = svg("g");
  #cursor = svg("path", { class: "cursor" });
  #plot;
  #names;
  #format;
  #base;

  /**
   * @param {string} title
   * @param {string[]} names one for each value of a point
   * @param {(value: number) => string} format
   * @param {1000 | 1024} [base] of the unit, for round numbers on the axis
   */
  constructor(title, names, format, base = 1000) {
    this.#names = names;
    this.#format = format;
    this.#base = base;
    const box = { ...STRETCHED, "aria-hidden": "true" };
    const grid = svg("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" });
    const plot = svg("svg", box, grid, this.#selection, this.#lines, this.#cursor);
    this.#plot = plot;
    plot.addEventListener("pointermove", (event) => this.#point(this.#positionOf(event)));
    plot.addEventListener("pointerleave", () => this.#point(undefined));
    const caption = h("figcaption", {}, h("h2", {}, title), this.#legend);
    const blank = h("p", { class: "muted" }, "Nothing measured yet");
    this.element = h(
      "figure",
      { class: "card chart" },
      caption,
      this.#scale,
      plot,
      blank,
      this.#times,
    );
  }

  /** @param {Point[]} points in order of time */
  setPoints(points) {
    const end = points.at(-1)?.time ?? Date.now();
    this.#points = points.filter((point) => point.time >= end - SPAN_MS_MAX);
    this.#span = Math.max(SPAN_MS_MIN, end - (this.#points[0]?.time ?? end));
    this.#start = end - this.#span;
    const values = this.#points.flatMap((point) =>
      point.values.filter((value) => typeof value === "number"),
    );
    this.element.classList.toggle("blank", values.length === 0);
    const top = roundUp(Math.max(0, ...values), this.#base);
    fill(
      this.#scale,
      [top, top / 2, 0].map((value) => h("span", {}, this.#format(value))),
    );
    fill(
      this.#times,
      [this.#start, end - this.#span / 2, end].map((time) => h("span", {}, timeOfDay(time))),
    );
    fill(this.#lines, this.#names.map((_, series) => this.#line(series, top)).reverse());
    this.#point(this.#pointer);
    this.setSelection(this.#selected);
  }

  /** @param {Period | undefined} period */
  setSelection(period) {
    this.#selected = period;
    const x = (/** @type {number} */ time) => Math.max(0, Math.min(100, this.#x(time)));
    const outline = period ? `M${x(period.from)} 0V100H${x(period.to)}V0z` : "";
    this.#selection.setAttribute("d", outline);
  }

  /**
   * Lets the user choose a period, with a click or by dragging.
   * @param {(period: Period) => void} listener
   */
  onSelect(listener) {
    /** Where the drag began. @type {number | undefined} */
    let anchor;
    const plot = this.#plot;
    plot.classList.add("selectable");
    plot.addEventListener("pointerdown", (event) => {
      if (event.button !== 0 || this.#points.length === 0) return;
      anchor = this.#positionOf(event);
      plot.setPointerCapture(event.pointerId);
    });
    plot.addEventListener("pointermove", (event) => {
      if (anchor !== undefined) this.setSelection(this.#between(anchor, this.#positionOf(event)));
    });
    plot.addEventListener("pointerup", (event) => {
      if (anchor !== undefined) listener(this.#between(anchor, this.#positionOf(event)));
    });
    plot.addEventListener("lostpointercapture", () => {
      anchor = undefined;
    });
  }

  /** @param {PointerEvent} event */
  #positionOf({ clientX }) {
    const { left, width } = this.#plot.getBoundingClientRect();
    return Math.max(0, Math.min(1, (clientX - left) / width));
  }

  /**
   * @param {number} first a position, from 0 to 1
   * @param {number} second
   * @returns {Period}
   */
  #between(first, second) {
    const middle = this.#start + ((first + second) / 2) * this.#span;
    const part = Math.max(CLICK_MARGIN, Math.abs(first - second) / 2);
    const margin = Math.max(CLICK_MARGIN_MS_MIN, part * this.#span);
    return { from: Math.round(middle - margin), to: Math.round(middle + margin) };
  }

  /**
   * @param {number} series
   * @param {number} top
   */
  #line(series, top) {
    /** @type {[x: number, y: number][][]} */
    const runs = [];
    let previous = -Infinity;
    for (const { time, values } of this.#points) {
      const value = values[series] ?? null;
      if (value !== null && time - previous > GAP_MS) runs.push([]);
      if (value !== null) runs.at(-1)?.push([this.#x(time), 100 - (value / top) * 100]);
      previous = value === null ? -Infinity : time;
    }
    const paths = runs.map((run) => [
      svg("path", { class: "area", d: `M${run[0]?.[0]} 100L${run.join(" ")}V100z` }),
      svg("path", { class: "line", d: `M${run.join(" ")}` }),
      svg("path", { class: "line dot", d: `M${run.at(-1)}h0` }),
    ]);
    return svg("g", { class: `series-${series}` }, paths);
  }

  /** @param {number} time */
  #x(time) {
    return ((time - this.#start) / this.#span) * 100;
  }

  /**
   * Shows the values at the pointer, or else the latest.
   * @param {number | undefined} pointer
   */
  #point(pointer) {
    this.#pointer = pointer;
    const time = this.#start + (pointer ?? 1) * this.#span;
    const point = this.#points.findLast((it) => it.time <= time) ?? this.#points[0];
    const isPointing = pointer !== undefined && point !== undefined;
    this.#cursor.setAttribute("d", isPointing ? `M${this.#x(point.time)} 0V100` : "");
    const entries = this.#names.map((name, series) => {
      const isUnused = series > 0 && this.#points.every((it) => it.values[series] === undefined);
      if (isUnused) return undefined;
      const value = point?.values[series] ?? null;
      const text = value === null ? UNKNOWN : this.#format(value);
      return h("span", { class: `series-${series}` }, `${name} `, h("b", {}, text));
    });
    fill(this.#legend, isPointing && h("time", {}, timeOfDay(point.time)), entries);
  }
}

/**
 * The first value of each point as a line without axes, from zero to the highest.
 * @param {Point[]} points
 */
export function sparkline(points) {
  const known = points.flatMap(({ time, values: [value = null] }) =>
    value === null ? [] : { time, value },
  );
  const [first, last] = [known[0], known.at(-1)];
  if (!first || !last) return undefined;
  const top = Math.max(1, ...known.map((it) => it.value));
  const span = Math.max(SPAN_MS_MIN, last.time - first.time);
  const line = known.map((it) => [
    100 - ((last.time - it.time) / span) * 100,
    100 - (it.value / top) * 100,
  ]);
  const label = ["Falling", "Steady", "Rising"][Math.sign(last.value - first.value) + 1];
  return svg(
    "svg",
    { ...STRETCHED, class: "sparkline series-0", role: "img", "aria-label": label },
    svg("path", { class: "line", d: `M${line.join(" ")}` }),
    svg("path", { class: "line dot", d: `M${line.at(-1)}h0` }),
  );
}

/**
 * Returns a round number that is at least `value`, and whose half is round too.
 * @param {number} value
 * @param {number} base
 */
function roundUp(value, base) {
  if (value <= 2) return 2;
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  const step = 10 ** Math.floor(Math.log10(value / unit)) * unit;
  const top = ([1, 2, 4, 6, 8].find((factor) => factor * step >= value) ?? 10) * step;
  return top >= 1000 * unit ? base * unit : top;
}
