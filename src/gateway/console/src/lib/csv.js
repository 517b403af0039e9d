// CSV (RFC 4180) in which text stays text when a spreadsheet opens it.

import { stringify } from "./json.js";

/** Without it, Excel does not read UTF-8. */
export const BYTE_ORDER_MARK = "\ufeff";

/** The start of a formula, also in the full-width characters that spreadsheets convert. */
const FORMULA = /^\s*[=+\-@＝＋－＠]|^[\t\r\n]/;

/** As a number, such text would lose its leading zeros or its last digits. */
const NUMBER = /^\s*[\d.,]*\d[\d.,]*(e[+-]?\d+)?\s*$/i;

/** @param {unknown[]} values from `parseKeepingNumbers` */
export function csvLine(values) {
  return `${values.map(cell).join(",")}\r\n`;
}

/** @param {unknown} value */
function cell(value) {
  if (value === null || value === undefined) return "";
  if (typeof value === "string") {
    return quote(FORMULA.test(value) || NUMBER.test(value) ? `'${value}` : value);
  }
  return Array.isArray(value) ? quote(stringify(value)) : stringify(value);
}

/** @param {string} text */
function quote(text) {
  return `"${text.replaceAll('"', '""')}"`;
}
