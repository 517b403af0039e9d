// A table that sorts, filters and pages its rows. Only one page is in the document, so the number
// of rows hardly matters. For a list that can be long, the broker does that instead.

/** @import { Page } from "../api/http.js" */
/** @import { Content } from "../lib/dom.js" */
import { arrange, fill, h, patch } from "../lib/dom.js";
import { integer } from "../lib/format.js";
import { currentLocation, remember } from "../lib/location.js";
import { icon } from "./icons.js";
import { coalesced, Live } from "./live.js";
import { button, empty } from "./parts.js";

const PAGE_ROWS = 50;
const COLLATOR = new Intl.Collator("en", { numeric: true });

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title empty for a column of buttons
 * @property {(row: Row) => Content} cell
 * @property {(row: Row) => string | Int64 | null | undefined} [order] makes the column sortable
 * @property {string} [class] `number` aligns right and sorts descending first, `optional` hides on
 *   a narrow screen, `wide` takes the remaining width. On a narrow screen, a table with an
 *   {@link actionColumn} instead shows each row as a block with all its cells
 */

/**
 * @template Row
 * @typedef {object} Options
 * @property {string} label
 * @property {Column<Row>[]} columns
 * @property {(row: Row) => string} key identifies a row across updates
 * @property {Content} empty shown without rows
 * @property {string} [noMatch] explains why a filter finds nothing
 * @property {string} [sortBy] the title of a column
 * @property {(row: Row) => string} [search] adds a filter box, which looks in this text
 * @property {Content} [tools] shown beside the filter box
 * @property {number} [pageRows]
 * @property {(row: Row) => Content} [details] makes rows expandable
 */

/**
 * For a table whose rows are one page of a list on the broker.
 * @typedef {object} Remote
 * @property {Record<string, string>} sorts the broker's name of each sortable column, by title
 * @property {() => unknown} reload loads {@link Table.page}
 * @property {boolean} hasFilter
 */

/** @template Row */
export class Table {
  /** @type {Row[]} */
  #rows = [];
  /** @type {Map<string, HTMLTableRowElement>} */
  #shown = new Map();
  /** @type {Map<string, HTMLTableRowElement>} */
  #expanded = new Map();
  /**
   * A row that is still the same object is not drawn again.
   * @type {WeakMap<Element, Row>}
   */
  #drawn = new WeakMap();
  #total = 0;
  #page = 0;
  #descending = false;
  #head = h("tr");
  #body = h("tbody");
  #footer = h("div", { class: "contents" });
  #filter = h("input", { type: "search", placeholder: "Filter", "data-filter": true });
  #range = h("span", { class: "muted" });
  #previous = button("Previous", () => this.#turnTo(this.#page - 1));
  #next = button("Next", () => this.#turnTo(this.#page + 1));
  #pager = h("footer", {}, this.#range, this.#previous, this.#next);
  #options;
  #pageRows;
  #sorted;
  #remote;

  /**
   * @param {Options<Row>} options
   * @param {Remote} [remote]
   */
  constructor(options, remote) {
    this.#remote = remote;
    this.#options = options;
    this.#pageRows = options.pageRows ?? PAGE_ROWS;
    this.#sorted = options.columns.find((column) => column.title === options.sortBy);
    this.#descending = isNumeric(this.#sorted);
    const table = h(
      "table",
      { "aria-label": options.label },
      h("thead", {}, this.#head),
      this.#body,
    );
    const scroller = h("div", { class: "scroller" }, table);
    const card = h("div", { class: "card table" }, scroller, this.#footer);
    const hasFilter = remote ? remote.hasFilter : options.search;
    this.element = h("div", { class: "stack" }, hasFilter && this.#toolbar(), card);
    fill(this.#head, options.details && h("td"), options.columns.map(this.#heading));
  }

  /**
   * The part of the list that the user has chosen.
   * @returns {Page}
   */
  get page() {
    return {
      filter: this.#filter.value,
      sort: this.#sorted && this.#remote?.sorts[this.#sorted.title],
      order: this.#descending ? "desc" : "asc",
      offset: this.#page * this.#pageRows,
      limit: this.#pageRows,
    };
  }

  /**
   * @param {Row[]} rows
   * @param {number} [total] the number of rows on all pages of a remote list
   */
  setRows = (rows, total = rows.length) => {
    // The list may have become shorter than the page that was chosen.
    if (this.#remote && rows.length === 0 && total > 0) {
      this.#turnTo(Math.min(this.#page, Math.ceil(total / this.#pageRows) - 1));
      return this;
    }
    this.#rows = rows;
    this.#total = total;
    this.#sort();
    this.#draw();
    return this;
  };

  #toolbar() {
    this.#filter.ariaLabel = `Filter ${this.#options.label.toLowerCase()}`;
    this.#filter.value = currentLocation().query.get("filter") ?? "";
    this.#filter.addEventListener("input", () => {
      remember({ filter: this.#filter.value });
      this.#turnTo(0);
    });
    return h("div", { class: "toolbar" }, this.#filter, this.#options.tools);
  }

  /** @param {Column<Row>} column */
  #heading = (column) => {
    const sort = () => {
      this.#descending = this.#sorted === column ? !this.#descending : isNumeric(column);
      this.#sorted = column;
      this.#sort();
      this.#turnTo(0);
    };
    const isSortable = this.#remote ? column.title in this.#remote.sorts : column.order;
    const label = isSortable ? button(column.title, sort) : column.title;
    return h(column.title ? "th" : "td", { class: column.class }, label);
  };

  #sort() {
    const { columns, details } = this.#options;
    const direction = this.#descending ? "descending" : "ascending";
    [...this.#head.cells].slice(details ? 1 : 0).forEach((cell, index) => {
      cell.ariaSort = columns[index] === this.#sorted ? direction : null;
    });
    const order = !this.#remote && this.#sorted?.order;
    const sign = this.#descending ? -1 : 1;
    if (order) this.#rows = this.#rows.toSorted((a, b) => sign * compare(order(a), order(b)));
  }

  /** @param {number} page */
  #turnTo(page) {
    this.#page = Math.max(0, page);
    if (this.#remote) this.#remote.reload();
    else this.#draw();
  }

  #draw() {
    const rows = this.#matching();
    const total = this.#remote ? this.#total : rows.length;
    this.#page = Math.max(0, Math.min(this.#page, Math.ceil(total / this.#pageRows) - 1));
    const first = this.#remote ? 0 : this.#page * this.#pageRows;
    const page = rows.slice(first, first + this.#pageRows);
    this.#shown = new Map(page.map((row) => [this.#options.key(row), this.#row(row)]));
    for (const key of this.#expanded.keys()) {
      if (!this.#shown.has(key)) this.#expanded.delete(key);
    }
    const lines = [...this.#shown].flatMap(([key, line]) => [line, this.#expanded.get(key) ?? []]);
    arrange(this.#body, lines.flat());
    this.#head.hidden = rows.length === 0;
    this.#drawFooter(total);
  }

  #matching() {
    const { search } = this.#options;
    const terms = this.#filter.value.toLowerCase().split(" ").filter(Boolean);
    if (!search || terms.length === 0) return this.#rows;
    return this.#rows.filter((row) => {
      const text = search(row).toLowerCase();
      return terms.every((term) => text.includes(term));
    });
  }

  /** @param {Row} row */
  #row(row) {
    const { key, columns, details } = this.#options;
    const line = this.#shown.get(key(row)) ?? this.#newRow(row);
    if (this.#drawn.get(line) === row) return line;
    this.#drawn.set(line, row);
    const cells = columns.map((column) =>
      h("td", { class: column.class, "data-title": column.title }, column.cell(row)),
    );
    patch(line, details && line.firstChild, cells);
    return line;
  }

  /** @param {Row} row */
  #newRow(row) {
    const { key, columns, details } = this.#options;
    if (!details) return h("tr");
    const attributes = { class: "quiet", "aria-label": "Details", "aria-expanded": "false" };
    const toggle = h("button", { type: "button", ...attributes }, icon("expand"));
    /** @param {MouseEvent} event */
    const onclick = ({ target }) => {
      const control = target instanceof Element && target.closest("a, button");
      if (control ? control !== toggle : getSelection()?.type === "Range") return;
      if (!this.#expanded.delete(key(row))) {
        const cell = h("td", { colspan: columns.length + 1 }, details(row));
        this.#expanded.set(key(row), h("tr", { class: "details" }, cell));
      }
      toggle.ariaExpanded = String(this.#expanded.has(key(row)));
      this.#draw();
    };
    return h("tr", { class: "expandable", onclick }, h("td", { class: "toggle" }, toggle));
  }

  /** @param {number} total */
  #drawFooter(total) {
    if (total === 0) {
      const reason = this.#options.noMatch ?? "Nothing contains every word of the filter.";
      const noMatch = empty("No match", reason);
      const isFiltered = this.#remote ? this.#filter.value.trim() : this.#rows.length > 0;
      patch(this.#footer, isFiltered ? noMatch : this.#options.empty);
      return;
    }
    const first = this.#page * this.#pageRows;
    const last = Math.min(first + this.#pageRows, total);
    this.#range.textContent = `${integer(first + 1)}–${integer(last)} of ${integer(total)}`;
    this.#previous.disabled = first === 0;
    this.#next.disabled = last === total;
    arrange(this.#footer, total > this.#pageRows ? [this.#pager] : []);
  }
}

/**
 * A table of a list that the broker filters, sorts and pages, and the data that it keeps current.
 * @template Row
 * @template {{ total: number }} T
 * @param {AbortSignal} signal
 * @param {(page: Page, signal: AbortSignal) => Promise<T>} load
 * @param {number | undefined} intervalMs
 * @param {Omit<Options<Row>, "search"> & { rows: (value: T) => Row[], sorts: Remote["sorts"],
 *   hasFilter?: boolean }} options
 */
export function pagedTable(
  signal,
  load,
  intervalMs,
  { rows, sorts, hasFilter = true, ...options },
) {
  /** @type {Table<Row>} */
  const table = new Table(options, { sorts, hasFilter, reload: coalesced(() => live.refresh()) });
  /** @type {Live<T>} */
  const live = new Live(signal, (signal) => load(table.page, signal), intervalMs);
  live.subscribe((value) => table.setRows(rows(value), value.total));
  return { live, element: table.element };
}

/**
 * A sortable column of numbers.
 * @template Row
 * @param {string} title
 * @param {(row: Row) => Int64 | null | undefined} value
 * @param {{ format?: (value: Int64 | null | undefined) => Content, optional?: boolean }} [options]
 * @returns {Column<Row>}
 */
export function numberColumn(title, value, { format = integer, optional = false } = {}) {
  const className = optional ? "number optional" : "number";
  return { title, cell: (row) => format(value(row)), order: value, class: className };
}

/**
 * A sortable column of text.
 * @template Row
 * @param {string} title
 * @param {(row: Row) => string} value
 * @param {{ format?: (value: string) => Content, optional?: boolean }} [options]
 * @returns {Column<Row>}
 */
export function textColumn(title, value, { format = String, optional = false } = {}) {
  const className = optional ? "optional" : undefined;
  return { title, cell: (row) => format(value(row)), order: value, class: className };
}

/**
 * @template Row
 * @param {(row: Row) => Content} buttons
 * @returns {Column<Row>}
 */
export function actionColumn(buttons) {
  return { title: "", cell: buttons, class: "row-actions" };
}

/** @param {{ class?: string } | undefined} column */
function isNumeric(column) {
  return column?.class?.includes("number") ?? false;
}

/**
 * An unknown value is less than any other.
 * @param {string | Int64 | null | undefined} a
 * @param {string | Int64 | null | undefined} b
 */
function compare(a, b) {
  if (typeof a === "string" && typeof b === "string") return COLLATOR.compare(a, b);
  const [left, right] = [a ?? -Infinity, b ?? -Infinity];
  return left < right ? -1 : Number(left > right);
}
