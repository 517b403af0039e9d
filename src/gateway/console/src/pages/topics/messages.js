// A topic's messages: a search from a position, or a live tail.

/** @import { Skipped, StoredRecord } from "../../api/records.js" */
/** @import { Topic } from "../../api/topics.js" */
/** @import { Parameters, Visit } from "../../lib/location.js" */
/** @import { Live } from "../../ui/live.js" */
/** @import { Column } from "../../ui/table.js" */
/** @import { Conditions } from "./conditions.js" */
import { may, messageOf } from "../../api/http.js";
import { search, tail } from "../../api/records.js";
import { fill, h } from "../../lib/dom.js";
import { valueAt } from "../../lib/fields.js";
import { count, dateTime, visible } from "../../lib/format.js";
import { stringify } from "../../lib/json.js";
import { currentLocation, href } from "../../lib/location.js";
import { icon } from "../../ui/icons.js";
import { button, empty, notice } from "../../ui/parts.js";
import { KEY_AND_VALUE, recordDetails, recordKey } from "../../ui/record.js";
import { Scan } from "../../ui/scan.js";
import { Table } from "../../ui/table.js";
import { fieldsOf } from "./conditions.js";
import { openExport } from "./export.js";
import { messageQuery } from "./message-query.js";
import { openProduce } from "./produce.js";

/** The fields of this many conditions get a column each. */
const FIELD_COLUMNS_MAX = 3;
const FIELD_CHARACTERS_MAX = 60;

const TAIL_ROWS = 100;
const TAIL_DRAW_MS = 200;

/** One step of a search takes at most this long, so that its progress shows. */
const SEARCH_STEP_MS = 1000;

/**
 * The last search in each topic, to which its tab returns.
 * @type {Map<string, URLSearchParams>}
 */
const searches = new Map();

/** @type {Column<StoredRecord>[]} */
const POSITION = [
  { title: "Time", cell: (it) => dateTime(it.timestamp), class: "time optional" },
  { title: "Partition", cell: (it) => it.partition, class: "number optional" },
  { title: "Offset", cell: (it) => it.offset, class: "number" },
];

/**
 * @param {Topic} topic
 * @param {Live<Topic>} live
 * @param {Visit} visit
 * @param {EventTarget} appends has the event `append` when the user has produced a record
 */
export function messages(topic, live, visit, appends) {
  const isReturn = visit.path[2] === "messages" && visit.query.size === 0;
  const query = messageQuery(topic, (isReturn && searches.get(topic.id)) || visit.query);
  const results = h("div", { class: "stack" });
  const hidden = live.render(heldBack);
  const toggle = button("", () => (isTailing ? stop() : run("tail")));
  /** @type {MessageView | undefined} */
  let view;
  let isEdited = false;
  const exporter = button("Export", () => {
    // The file must have the matches of the conditions that the form shows.
    if (isEdited && !view?.isTail) run("search");
    view?.export();
  });
  const produced = () => appends.dispatchEvent(new Event("append"));
  let running = new AbortController();
  let isTailing = false;

  /** @param {boolean} value */
  const setTailing = (value) => {
    isTailing = value;
    fill(toggle, icon(value ? "pause" : "play"), value ? "Stop tail" : "Live tail");
  };
  const stop = () => {
    running.abort();
    setTailing(false);
  };
  /** @param {"search" | "tail"} mode */
  const run = (mode) => {
    stop();
    running = new AbortController();
    const signal = AbortSignal.any([visit.signal, running.signal]);
    [view, isEdited] = [undefined, false];
    try {
      const { start, filter, isFiltered } = query.submit();
      searches.set(topic.id, currentLocation().query);
      view = new MessageView(topic, filter, query.conditions, visit.signal, produced);
      setTailing(mode === "tail");
      hidden.hidden = Boolean(filter.isolation);
      fill(results, isTailing ? view.tail(signal, stop) : view.search(start, isFiltered, signal));
    } catch (error) {
      fill(results, notice("danger", messageOf(error)));
    }
  };

  const form = queryForm(query, [toggle, exporter], () => run(isTailing ? "tail" : "search"));
  form.addEventListener("input", () => {
    isEdited = true;
  });
  appends.addEventListener("append", () => isTailing || run("search"));
  run("search");
  return [form, hidden, results];
}

/**
 * @param {ReturnType<typeof messageQuery>} query
 * @param {HTMLElement[]} actions
 * @param {() => void} submit
 */
function queryForm({ scope, filter, conditions }, actions, submit) {
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    submit();
  };
  /** @param {Event} event */
  const onchange = ({ target }) => {
    if (target instanceof HTMLSelectElement && form.checkValidity()) form.requestSubmit();
  };
  const submitter = h("button", {}, icon("search"), "Search");
  const buttons = h("div", { class: "actions" }, conditions.adder, submitter, actions);
  const form = h(
    "form",
    { class: "message-query", onsubmit, onchange },
    h("div", { class: "toolbar" }, scope),
    h("div", { class: "toolbar" }, filter, buttons),
    conditions.element,
  );
  return form;
}

/** @param {Topic} topic */
function heldBack({ partitions }) {
  const blocked = partitions.filter((it) => it.last_stable_offset !== it.end_offset);
  const text = [
    "An open ",
    h("a", { href: href(["transactions"]) }, "transaction"),
    ` holds back the newest messages of ${count(blocked.length, "partition")}. To see them, set Transactions to All.`,
  ];
  return blocked.length > 0 && notice("info", text);
}

/**
 * @param {string} path
 * @returns {Column<StoredRecord>}
 */
function fieldColumn(path) {
  /** @param {StoredRecord} record */
  const cell = (record) => {
    const value = valueAt(fieldsOf(record), path.replace(/^\$\./, ""));
    if (value === undefined && record.value?.truncated) return "…";
    const text = typeof value === "string" ? value : (stringify(value) ?? "");
    const more = text.length > FIELD_CHARACTERS_MAX ? "…" : "";
    return visible(text.slice(0, FIELD_CHARACTERS_MAX) + more);
  };
  return { title: path, cell, class: "field-value" };
}

/** The results of one search or tail. */
class MessageView {
  #problems = h("div", { class: "contents" });
  #undecoded = h("div", { class: "contents" });
  #skipped = 0;
  /** @type {Parameters} */
  #start = {};
  /** The rows that a tail shows, the oldest first. @type {StoredRecord[] | undefined} */
  #tailed;
  #topic;
  #filter;
  #conditions;
  #tableOptions;

  /**
   * @param {Topic} topic
   * @param {Parameters} filter
   * @param {Conditions} conditions
   * @param {AbortSignal} pageSignal
   * @param {() => unknown} produced
   */
  constructor(topic, filter, conditions, pageSignal, produced) {
    const { name, is_internal } = topic;
    this.#topic = name;
    this.#filter = filter;
    this.#conditions = conditions;
    const formats = { key_format: filter.key_format, value_format: filter.value_format };
    // Standard JSON cannot be produced again.
    const isEditable =
      !is_internal && may(topic, "WRITE") && !Object.values(formats).includes("auto");
    /** @param {StoredRecord} whole */
    const actions = (whole) =>
      isEditable && button("Edit and send again", () => openProduce(topic, produced, whole));
    /** @param {StoredRecord} record */
    const details = (record) => recordDetails(name, record, pageSignal, { formats, actions });
    const paths = conditions.paths.filter((path) => !/^\$(key)?$|\[[\d*]|\*/.test(path));
    const columns = [
      ...POSITION,
      ...paths.slice(0, FIELD_COLUMNS_MAX).map(fieldColumn),
      ...KEY_AND_VALUE,
    ];
    this.#tableOptions = { label: "Messages", columns, key: recordKey, details };
  }

  get isTail() {
    return this.#tailed !== undefined;
  }

  export() {
    openExport(this.#topic, { ...this.#start, ...this.#filter }, this.#tailed);
  }

  /**
   * @param {Parameters} start
   * @param {boolean} isFiltered
   * @param {AbortSignal} signal
   */
  search(start, isFiltered, signal) {
    this.#start = start;
    const nothing = isFiltered
      ? empty("No match", "No message in this range matches the search.")
      : empty(
          "No messages here",
          "Produce one, or start a live tail to wait for some. A delay topic shows a message once it is due.",
        );
    /** @type {import("../../ui/scan.js").Step<StoredRecord>} */
    const step = async (position, signal) => {
      const query = { ...start, ...this.#filter, ...position, timeout: SEARCH_STEP_MS };
      const page = await search(this.#topic, query, signal);
      this.#report(page.skipped);
      if (page.decode_error) {
        const text = "Some messages cannot be decoded, and were searched as stored";
        fill(this.#undecoded, notice("warning", `${text}: ${page.decode_error}`));
      }
      this.#conditions.suggest(page.records);
      return {
        rows: page.records,
        cursor: page.cursor,
        scanned: isFiltered ? page.scanned_records : 0,
      };
    };
    const scan = new Scan({ ...this.#tableOptions, noun: "message", empty: nothing, step }, signal);
    return [this.#problems, this.#undecoded, scan.element];
  }

  /**
   * @param {AbortSignal} signal
   * @param {() => void} stop
   */
  tail(signal, stop) {
    const nothing = empty("No new messages", "Messages appear here as they are produced.");
    const table = new Table({ ...this.#tableOptions, empty: nothing, pageRows: TAIL_ROWS });
    const status = h("p", { class: "muted" }, "Connecting…");
    /** @type {StoredRecord[]} */
    let rows = [];
    this.#tailed = rows;
    let received = 0;
    let isConnected = false;
    let isDrawPending = false;
    const draw = () => {
      isDrawPending = false;
      this.#tailed = rows;
      table.setRows(rows.toReversed());
      const state = signal.aborted ? "Stopped" : isConnected ? "Live" : "Reconnecting";
      status.classList.toggle("live", state === "Live");
      const kept = received > TAIL_ROWS ? `, the last ${TAIL_ROWS} shown` : "";
      fill(status, `${state}: ${count(received, "message")}${kept}`);
    };
    const follow = async () => {
      for await (const batch of tail(this.#topic, this.#filter, signal)) {
        isConnected = batch.isConnected;
        rows = [...rows, ...batch.records].slice(-TAIL_ROWS);
        received += batch.records.length;
        this.#report(batch.skipped);
        if (!isDrawPending) setTimeout(draw, TAIL_DRAW_MS);
        isDrawPending = true;
      }
    };
    follow().catch((error) => {
      if (!signal.aborted) {
        fill(this.#problems, notice("danger", `The tail has ended: ${messageOf(error)}`));
        stop();
      }
      draw();
    });
    return [this.#problems, status, table.setRows([]).element];
  }

  /** @param {Skipped[]} skipped */
  #report(skipped) {
    const last = skipped.at(-1);
    if (!last) return;
    this.#skipped += skipped.length;
    const where = `offset ${last.offset} of partition ${last.partition}`;
    const text = `Unreadable batches skipped: ${this.#skipped}. The last is at ${where}: ${last.message}`;
    fill(this.#problems, notice("warning", text));
  }
}
