// CSV (RFC 4180) in which text stays text when a spreadsheet opens it.

import { stringify } from "./json.js";

/** Without it, Excel does not read UTF-8. */
export const BYTE_ORDER_MARK = "\ufeff";

/**
 * The start of a formula, also in the full-width characters that spreadsheets convert. One that
 * expects semicolons ignores the quotes, so for it a cell starts after those and after line breaks.
 */
const FORMULA = /(^|[;\t\r\n])(?=[\s"]{0,20}[=+\-@＝＋－＠])|^(?=\s)/g;

/** The words that numbers, dates and times can have. */
const CONVERTED_WORDS = new Set(
  (
    "january february march april may june july august september october november december " +
    "jan feb mar apr jun jul aug sep sept oct nov dec am pm e"
  ).split(" "),
);

/** An error value, such as `#N/A`. */
const ERROR = /^#(?:N\/A|[A-Z/0]+[!?])$/i;

/** A date and time without a zone. */
const ISO_8601 = /^\d{4}-\d\d-\d\dT[\d:.]+$/;

/** A spreadsheet rounds a number to this many significant digits. */
const DIGITS_MAX = 15;

/** @param {unknown[]} values from `parseKeepingNumbers` */
export function csvLine(values) {
  return `${values.map(cell).join(",")}\r\n`;
}

/** @param {unknown} value */
function cell(value) {
  if (value === null || value === undefined) return "";
  if (typeof value === "string") return quote(value);
  const json = stringify(value);
  return /^[[{]/.test(json) || isRounded(json) ? quote(json) : json;
}

/** @param {string} json */
function isRounded(json) {
  const [, mantissa] = /^-?([\d.]+)/.exec(json) ?? [];
  if (mantissa === undefined) return false;
  const digits = mantissa
    .replace(".", "")
    .replace(/^0+/, "")
    .replace(/(?<!0)0+$/, "");
  const size = Math.abs(Number(json));
  return digits.length > DIGITS_MAX || size >= 1e308 || (digits !== "" && size < 1e-307);
}

/** @param {string} text */
function quote(text) {
  const guarded = text.replace(FORMULA, "$1'");
  const mark = isConverted(text) && !guarded.startsWith("'") ? "'" : "";
  return `"${mark}${guarded.replaceAll('"', '""')}"`;
}

/**
 * Whether text would become a number, a date, a truth value or an error: `007`, `50%`, `MAR1`.
 * @param {string} text
 */
function isConverted(text) {
  if (/^(?:true|false)$/i.test(text) || ERROR.test(text) || ISO_8601.test(text)) return true;
  if (!/\d/.test(text)) return false;
  return (text.toLowerCase().match(/\p{L}+/gu) ?? []).every((word) => CONVERTED_WORDS.has(word));
}
