// The dialog that saves all results of a search, or the messages of a tail.

/** @import { Payload, StoredRecord } from "../../api/records.js" */
/** @import { Parameters } from "../../lib/location.js" */
import { contentOf, getRecord, isPreview, payloadJson, search, textOf } from "../../api/records.js";
import { textToBase64 } from "../../lib/bytes.js";
import { BYTE_ORDER_MARK, csvLine } from "../../lib/csv.js";
import { fill, h } from "../../lib/dom.js";
import { leaves } from "../../lib/fields.js";
import { count, integer } from "../../lib/format.js";
import { stringify } from "../../lib/json.js";
import { openForm } from "../../ui/dialog.js";
import { field, select } from "../../ui/form.js";
import { save } from "../../ui/record.js";

/** The file is built in the browser's memory. */
const RECORDS_MAX = 100_000;
const CHARACTERS_MAX = 128 * 1024 * 1024;
const COLUMNS_MAX = 300;
const PAGE_RECORDS = 1000;

const FILES = { csv: "CSV, for a spreadsheet", jsonl: "JSON Lines, which can be produced again" };

/**
 * @param {string} topic
 * @param {Parameters} query of the search or tail that is shown
 * @param {StoredRecord[]} [tailed] the rows of the tail, the oldest first
 */
export function openExport(topic, query, tailed) {
  const format = select(FILES);
  const progress = h("p", { class: "muted", role: "status" });
  const hint = tailed
    ? `The ${count(tailed.length, "message")} that the tail shows.`
    : `All matches of the search, up to ${integer(RECORDS_MAX)}.`;
  openForm({
    title: "Export messages",
    content: [field("File format", format, hint), progress],
    submit: "Export",
    async action(closed) {
      const report = (/** @type {number} */ found) =>
        fill(progress, `${count(found, "message")} so far`);
      const { records, skipped } = tailed
        ? await complete(topic, query, tailed)
        : await collect(topic, query, closed, report);
      // A compacted topic gets the same values only from the same order.
      if (format.value === "jsonl" && query.order === "newest") records.reverse();
      const lines =
        format.value === "csv" ? csv(records) : records.map((it) => jsonLine(topic, it));
      save(`${topic}.${format.value}`, lines);
      const failed = records.filter(({ key, value }) => key?.error || value?.error).length;
      const isStandard = records.some(({ key, value }) =>
        [key, value].some((it) => it?.encoding === "schema"),
      );
      return [
        `Exported ${count(records.length, "message")}`,
        failed > 0 && `${integer(failed)} not decoded`,
        format.value === "jsonl" && isStandard && "Standard JSON cannot be produced again",
        skipped > 0 && `${count(skipped, "unreadable range")} skipped`,
      ]
        .filter(Boolean)
        .join("; ");
    },
  });
}

/**
 * Loads what the rows have left out.
 * @param {string} topic
 * @param {Parameters} query
 * @param {StoredRecord[]} rows
 */
async function complete(topic, { key_format, value_format }, rows) {
  const records = [];
  for (const row of rows) {
    records.push(isPreview(row) ? await getRecord(topic, row, { key_format, value_format }) : row);
  }
  return { records, skipped: 0 };
}

/**
 * Throws at a limit, because a file with some of the matches would pass for all of them.
 * @param {string} topic
 * @param {Parameters} query
 * @param {AbortSignal} signal
 * @param {(found: number) => void} report
 */
async function collect(topic, query, signal, report) {
  /** @type {StoredRecord[]} */
  const records = [];
  /** @type {string | null | undefined} */
  let cursor;
  let [limit, characters, skipped] = [PAGE_RECORDS, 0, 0];
  while (cursor !== null) {
    const page = await search(topic, { ...query, truncate: undefined, cursor, limit }, signal);
    if (limit > 1 && page.records.some(({ key, value }) => key?.deferred || value?.deferred)) {
      limit = Math.ceil(limit / 4);
      continue;
    }
    records.push(...page.records);
    characters += stringify(page.records).length;
    skipped += page.skipped.length;
    cursor = page.cursor;
    report(records.length);
    if (records.length > RECORDS_MAX || characters > CHARACTERS_MAX) {
      throw new Error("There are too many matches. Narrow the search, or use highwater consume.");
    }
  }
  return { records, skipped };
}

/**
 * The line that `highwater consume --json --readable` prints.
 * @param {string} topic
 * @param {StoredRecord} record
 */
function jsonLine(topic, { partition, offset, timestamp, key, value, headers }) {
  /** @param {(payload: Payload) => string} show */
  const pairs = (show) => headers.map(({ key, value }) => [key, value && show(value)]);
  const isText = headers.every(({ value }) => value?.encoding !== "base64" && !value?.stored);
  const exact = isText ? {} : { headersBase64: pairs(base64Of) };
  const start = stringify({
    topic,
    partition,
    offset,
    timestamp,
    headers: pairs(textOf),
    ...exact,
  });
  return `${start.slice(0, -1)},"key":${payloadJson(key)},"value":${payloadJson(value)}}\n`;
}

/** @param {Payload} payload */
function base64Of(payload) {
  if (payload.encoding === "base64") return textOf(payload);
  return payload.stored ?? textToBase64(textOf(payload));
}

/**
 * Each field of the keys and values is a column, unless there are too many.
 * @param {StoredRecord[]} records
 */
function csv(records) {
  let rows = records.map((record) => row(record, fieldCells));
  if (columnsOf(rows).length > COLUMNS_MAX) rows = records.map((record) => row(record, wholeCell));
  const columns = columnsOf(rows);
  const lines = rows.map((cells) => csvLine(columns.map((name) => cells.get(name))));
  return [BYTE_ORDER_MARK, csvLine(columns), ...lines];
}

/** @typedef {(payload: Payload | null, name: string) => [string, unknown][]} Cells */

/** @type {Cells} */
const fieldCells = (payload, name) =>
  payload?.encoding === "base64" ? wholeCell(payload, name) : leaves(contentOf(payload), name);

/** @type {Cells} */
const wholeCell = (payload, name) => [
  [payload?.encoding === "base64" ? `${name} (base64)` : name, payload && textOf(payload)],
];

/**
 * @param {StoredRecord} record
 * @param {Cells} cells
 * @returns {Map<string, unknown>}
 */
function row({ partition, offset, timestamp, key, value, headers }, cells) {
  const pairs = headers.map(({ key, value }) => [key, value && textOf(value)]);
  return new Map([
    ["partition", partition],
    ["offset", offset],
    ["time", new Date(Number(timestamp)).toJSON() ?? timestamp],
    ...cells(key, "key"),
    ...cells(value, "value"),
    ["headers", pairs.length > 0 ? pairs : null],
  ]);
}

/**
 * The columns that have a value in some row.
 * @param {Map<string, unknown>[]} rows
 */
function columnsOf(rows) {
  const names = new Set(["partition", "offset", "time"]);
  for (const cells of rows) {
    for (const [name, value] of cells) if (value !== null) names.add(name);
  }
  return [...names];
}
