// Data that a page loads and keeps current.

/** @import { Content } from "../lib/dom.js" */
import { ApiError, hasStatus, messageOf } from "../api/http.js";
import { h, patch } from "../lib/dom.js";
import { button, code, empty, notice } from "./parts.js";

/** The pause between loads is at least this many times the duration of the last load. */
const PAUSE_FACTOR = 10;
/** A chart is needed most when the broker is slow. */
const CHART_PAUSE_FACTOR = 2;

/** The interval for data that seldom changes. */
export const SLOW_INTERVAL_MS = 10_000;

/** Has the event `stale` when anything that the page shows may have changed. */
const everything = new EventTarget();

/** Loads the whole page's data again. */
export function refreshAll() {
  everything.dispatchEvent(new Event("stale"));
}

/**
 * Loads a value, and again at an interval. That pauses while the browser's tab is hidden.
 * @template T
 */
export class Live {
  /** @type {{ value: T } | undefined} */
  #loaded;
  /** @type {unknown} */
  #error;
  #loads = new EventTarget();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  /** Counts loads, so that a slow response cannot replace a newer one. */
  #generation = 0;
  #feedsChart = false;
  #signal;
  #load;
  #intervalMs;

  /**
   * @param {AbortSignal} signal ends the loading
   * @param {(signal: AbortSignal) => Promise<T>} load
   * @param {number} [intervalMs] without it, only {@link refresh} loads again
   */
  constructor(signal, load, intervalMs) {
    this.#signal = signal;
    this.#load = load;
    this.#intervalMs = intervalMs;
    if (intervalMs) document.addEventListener("visibilitychange", this.#poll, { signal });
    everything.addEventListener("stale", () => this.#isRefused || this.refresh(), { signal });
    void this.refresh();
  }

  get value() {
    return this.#loaded?.value;
  }

  /** The failure of the last load. */
  get error() {
    return this.#error;
  }

  refresh = async () => {
    clearTimeout(this.#timer);
    const generation = ++this.#generation;
    const started = performance.now();
    const [result] = await Promise.allSettled([this.#load(this.#signal)]);
    if (this.#signal.aborted || generation !== this.#generation) return;
    this.#error = result.status === "rejected" ? result.reason : undefined;
    if (result.status === "fulfilled") this.#loaded = { value: result.value };
    // What has been deleted or hidden is not merely out of date.
    if (hasStatus(this.#error, 403, 404)) this.#loaded = undefined;
    if (this.#intervalMs && !this.#isRefused) {
      const factor = this.#feedsChart ? CHART_PAUSE_FACTOR : PAUSE_FACTOR;
      const pause = Math.max(this.#intervalMs, (performance.now() - started) * factor);
      this.#timer = setTimeout(this.#poll, Math.min(pause, 60_000));
    }
    this.#loads.dispatchEvent(new Event("load"));
  };

  /** Repeating a refused request would fill the audit log, or keep asking for a password. */
  get #isRefused() {
    return hasStatus(this.#error, 401, 403);
  }

  #poll = () => {
    if (!this.#signal.aborted && (this.#feedsChart || !document.hidden)) void this.refresh();
  };

  /**
   * Like {@link subscribe}, but the loading also goes on in a hidden tab.
   * @param {(value: T) => void} listener
   */
  record(listener) {
    this.#feedsChart = true;
    this.subscribe(listener);
  }

  /**
   * Calls `listener` now, and after each load or failure.
   * @param {() => void} listener
   * @param {AbortSignal} [signal] for a listener that must end before the loading does
   */
  watch(listener, signal) {
    this.#loads.addEventListener("load", listener, { signal });
    listener();
  }

  /**
   * Calls `listener` with each value.
   * @param {(value: T) => void} listener
   */
  subscribe(listener) {
    this.watch(() => this.#loaded && !this.#error && listener(this.#loaded.value));
  }

  /**
   * Returns an element that shows each value.
   * @param {(value: T) => Content} view
   * @param {AbortSignal} [signal]
   */
  render(view, signal) {
    const element = h("div", { class: "contents" });
    this.watch(() => patch(element, this.#loaded && view(this.#loaded.value)), signal);
    return element;
  }

  /**
   * Returns an element that shows the progress or failure of the first load, and then the content,
   * which is built once. It is removed when what it shows has been deleted.
   * @param {(first: T) => Content} build
   * @param {AbortSignal} [signal]
   */
  whenLoaded(build, signal) {
    const status = h("div", { class: "contents" });
    const element = h("div", { class: "stack" }, status);
    this.watch(() => {
      patch(status, this.#status());
      if (!this.#loaded) status.nextSibling?.remove();
      if (this.#loaded && element.childElementCount === 1) {
        element.append(h("div", { class: "contents" }, build(this.#loaded.value)));
      }
    }, signal);
    return element;
  }

  #status() {
    if (!this.#error) return !this.#loaded && loading();
    if (!this.#loaded) return failure(this.#error, this.refresh);
    return outOfDate(this.#error);
  }
}

/** @param {unknown} error of the last load */
export function outOfDate(error) {
  return notice("warning", `This may be out of date: ${messageOf(error)}`);
}

/**
 * Runs `task` once at a time. All calls during a run lead to one more, so typing cannot queue up
 * requests. A call's promise settles after a run that began after it.
 * @param {() => Promise<unknown>} task
 */
export function coalesced(task) {
  /** @type {Promise<unknown>} */
  let latest = Promise.resolve();
  let isQueued = false;
  const run = () => {
    isQueued = false;
    return task();
  };
  return () => {
    if (!isQueued) latest = latest.then(run, run);
    isQueued = true;
    return latest;
  };
}

export function loading() {
  return h("div", { class: "loading", role: "status" }, "Loading…");
}

/**
 * Explains why there is nothing to show.
 * @param {unknown} error
 * @param {() => unknown} retry
 */
export function failure(error, retry) {
  const status = error instanceof ApiError ? error.status : 0;
  /** @type {Record<number, [string, string]>} */
  const explanations = {
    401: ["Not logged in", "Reload the page to log in."],
    403: ["Not allowed", "An administrator can grant the right with an ACL."],
    404: ["Not found", "It does not exist, or you have no right to see it."],
  };
  const [title, advice] = explanations[status] ?? ["Could not load this", ""];
  const view = empty(title, [code(messageOf(error)), h("br"), advice]);
  view.append(button("Try again", retry));
  return h("div", { class: "card", role: "alert" }, view);
}
