// CSV (RFC 4180) in which text stays text when a spreadsheet opens it.

import { stringify } from "./json.js";

/** Without it, Excel does not read UTF-8. */
export const BYTE_ORDER_MARK = "\ufeff";

/**
 * The start of a formula, also in the full-width characters that spreadsheets convert. One that
 * expects semicolons ignores the quotes, so for it a cell starts after those and after line breaks.
 */
const FORMULA = /(^|[;\t\r\n])(?=[\s"]{0,20}[=+\-@＝＋－＠])|^(?=\s)/g;

/** In full, and in their abbreviations. */
const MONTHS = (
  "january february march april may june july august september october november december " +
  "jan feb mar apr jun jul aug sep sept oct nov dec"
).split(" ");

/** Text that would become a number, a date or a truth value: `007`, `1-2`, `50%`, `MAR1`. */
const CONVERTED = new RegExp(
  `^(?:true|false|(?:[^\\p{L}]|e|[ap]m|${MONTHS.join("|")}){1,1000})$`,
  "iu",
);

/** Text that would become an error value, such as `#N/A`. */
const ERROR = /^#(?:N\/A|[A-Z/0]+[!?])$/i;

/** Dates and times of a schema are meant to be converted. */
const ISO_8601 = /^(?:\d{4}-\d\d-\d\d|\d\d:\d\d:\d\d(?:\.\d+)?)$/;

/** @param {unknown[]} values from `parseKeepingNumbers` */
export function csvLine(values) {
  return `${values.map(cell).join(",")}\r\n`;
}

/** @param {unknown} value */
function cell(value) {
  if (value === null || value === undefined) return "";
  if (typeof value === "string") return quote(value);
  const json = stringify(value);
  return /^[[{]/.test(json) ? quote(json) : json;
}

/** @param {string} text */
function quote(text) {
  const guarded = text.replace(FORMULA, "$1'");
  const isConverted = CONVERTED.test(text) && /\d|true|false/i.test(text) && !ISO_8601.test(text);
  const mark = (isConverted || ERROR.test(text)) && !guarded.startsWith("'") ? "'" : "";
  return `"${mark}${guarded.replaceAll('"', '""')}"`;
}
