// A list that the broker returns in bounded steps, each with a cursor for the next.

/** @import { Content } from "../lib/dom.js" */
/** @import { Options } from "./table.js" */
import { h, patch } from "../lib/dom.js";
import { count, integer } from "../lib/format.js";
import { failure, Live, loading, outOfDate } from "./live.js";
import { button, empty, muted } from "./parts.js";
import { Table } from "./table.js";

/** What the first load and each "Load more" add. */
const BATCH_ROWS = 50;

/** Beyond this, the rows that were loaded first are dropped. */
const ROWS_MAX = 1000;

/**
 * @template Row
 * @typedef {(step: { cursor?: string, limit: number }, signal: AbortSignal) =>
 *   Promise<{ rows: Row[], cursor: string | null, scanned?: number }>} Step
 */

/** @template Row */
export class Scan {
  /** @type {Row[]} */
  #rows = [];
  /** Null at the end. @type {string | null | undefined} */
  #cursor;
  #found = 0;
  #scanned = 0;
  /** @type {unknown} */
  #error;
  /** @type {AbortController | undefined} */
  #running;
  #empty = h("div", { class: "contents" });
  #summary = h("span", { class: "contents" });
  #more = button("", () => (this.#running ? this.#running.abort() : this.#load()));
  #problem = h("div", { class: "contents" });
  #table;
  #options;
  #signal;

  /**
   * @param {Options<Row> & { noun: string, step: Step<Row>, intervalMs?: number }} options
   *   with an interval, the list follows the broker
   * @param {AbortSignal} signal
   */
  constructor(options, signal) {
    this.#options = options;
    this.#signal = signal;
    this.#table = new Table({ ...options, empty: this.#empty, pageRows: ROWS_MAX });
    const stale = h("div", { class: "contents" });
    const status = h("div", { class: "toolbar status" }, this.#summary, this.#more);
    this.element = h("div", { class: "stack" }, stale, this.#table.element, this.#problem, status);
    void this.#load();
    if (!options.intervalMs) return;
    const live = new Live(signal, this.#reload, options.intervalMs);
    live.watch(() => patch(stale, Boolean(live.error) && outOfDate(live.error)));
  }

  /** Loads the list again from its start. */
  restart = () => {
    this.#running?.abort();
    [this.#rows, this.#cursor, this.#found, this.#scanned] = [[], undefined, 0, 0];
    void this.#load();
  };

  /** A step may find nothing, so this continues until it has a batch or the user stops it. */
  async #load() {
    const running = new AbortController();
    const signal = AbortSignal.any([this.#signal, running.signal]);
    [this.#running, this.#error] = [running, undefined];
    try {
      for (let limit = BATCH_ROWS; limit > 0 && this.#cursor !== null;) {
        this.#draw();
        const step = await this.#options.step({ cursor: this.#cursor, limit }, signal);
        signal.throwIfAborted();
        this.#rows = [...this.#rows, ...step.rows].slice(-ROWS_MAX);
        this.#cursor = step.cursor;
        this.#found += step.rows.length;
        this.#scanned += step.scanned ?? 0;
        limit -= step.rows.length;
      }
    } catch (error) {
      if (!signal.aborted) this.#error = error;
    }
    if (this.#running !== running) return;
    this.#running = undefined;
    this.#draw();
  }

  /**
   * Replaces the rows at once, so that the list does not flicker.
   * @param {AbortSignal} signal
   */
  #reload = async (signal) => {
    const shown = this.#rows;
    const wanted = Math.min(ROWS_MAX, shown.length + (this.#cursor === null ? BATCH_ROWS : 0));
    if (this.#running || this.#found > ROWS_MAX || wanted === 0) return;
    /** @type {Row[]} */
    const rows = [];
    /** @type {string | null | undefined} */
    let cursor;
    while (cursor !== null && rows.length < wanted) {
      const step = await this.#options.step({ cursor, limit: wanted - rows.length }, signal);
      if (this.#running || this.#rows !== shown) return;
      rows.push(...step.rows);
      cursor = step.cursor;
    }
    this.#rows = rows;
    this.#cursor = cursor;
    this.#found = rows.length;
    this.#draw();
  };

  #draw() {
    this.#table.setRows(this.#rows).element.hidden = Boolean(this.#error) && this.#found === 0;
    patch(this.#empty, this.#placeholder());
    patch(this.#problem, Boolean(this.#error) && failure(this.#error, () => this.#load()));
    const scanned = this.#scanned > this.#found && ` of ${integer(this.#scanned)} scanned`;
    const dropped = this.#found > ROWS_MAX && `; the last ${integer(ROWS_MAX)} are shown`;
    const summary = [count(this.#found, this.#options.noun), scanned, dropped];
    patch(this.#summary, this.#found + this.#scanned > 0 && muted(summary));
    this.#more.textContent = this.#running ? "Stop" : "Load more";
    this.#more.hidden = this.#cursor === null || Boolean(this.#error);
  }

  /** @returns {Content} */
  #placeholder() {
    if (this.#running) return loading();
    return this.#cursor === null ? this.#options.empty : empty("Stopped", "Nothing found so far.");
  }
}
