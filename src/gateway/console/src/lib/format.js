// Numbers, sizes and times as text. A value that is not known is a dash, never 0.

export const UNKNOWN = "–";

const INTEGER = new Intl.NumberFormat("en-US");
const SHORT = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat("en-US", {
  notation: "compact",
  maximumSignificantDigits: 3,
});

const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

/** @type {[string, number][]} */
const TIME_UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1000],
  ["ms", 1],
  ["µs", 0.001],
];

/** @param {Int64 | null | undefined} value */
export function integer(value) {
  return value === null || value === undefined ? UNKNOWN : INTEGER.format(value);
}

/** @param {number} value */
export function compact(value) {
  return COMPACT.format(value);
}

/**
 * @param {Int64 | null} value
 * @param {string} noun in the singular
 */
export function count(value, noun) {
  return `${integer(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;
}

/** @param {Int64 | null | undefined} value */
export function bytes(value) {
  if (value === null || value === undefined) return UNKNOWN;
  let scaled = Number(value);
  let unit = 0;
  for (; scaled >= 1000 && unit < BYTE_UNITS.length - 1; unit++) scaled /= 1024;
  return `${SHORT.format(scaled)} ${BYTE_UNITS[unit]}`;
}

/** @param {Int64 | null | undefined} value */
export function bytesPerSecond(value) {
  return `${bytes(value)}/s`;
}

/** @param {Int64 | null | undefined} value */
export function perSecond(value) {
  return `${compact(Number(value))}/s`;
}

/**
 * From a minute on it has two units, as in `5 h 30 min`.
 * @param {Int64 | null | undefined} milliseconds
 */
export function duration(milliseconds) {
  if (milliseconds === null || milliseconds === undefined) return UNKNOWN;
  const value = Number(milliseconds);
  const index = TIME_UNITS.findIndex(([, size]) => value >= size);
  const [unit, size] = TIME_UNITS[index] ?? ["ms", 1];
  const [minorUnit, minorSize] = TIME_UNITS[index + 1] ?? [];
  if (size <= 1000 || !minorSize) return `${SHORT.format(value / size)} ${unit}`;
  const rest = Math.floor((value % size) / minorSize);
  return `${integer(Math.floor(value / size))} ${unit}${rest > 0 ? ` ${rest} ${minorUnit}` : ""}`;
}

/**
 * Formats as `2027-01-15 09:00:00.000`, in the browser's time zone.
 * @param {Int64 | null | undefined} timestamp milliseconds since the Unix epoch
 */
export function dateTime(timestamp) {
  if (timestamp === null || timestamp === undefined || timestamp < 0) return UNKNOWN;
  const offset = new Date(Number(timestamp)).getTimezoneOffset() * 60_000;
  const local = new Date(Number(timestamp) - offset);
  // A producer can set any timestamp, also one beyond the range of `Date`.
  if (Number.isNaN(local.getTime())) return `${timestamp}`;
  return local.toISOString().replace("T", " ").slice(0, -1);
}

/** @param {number} timestamp */
export function timeOfDay(timestamp) {
  return dateTime(timestamp).slice(11, 19);
}

/** @param {Int64} timestamp */
export function relative(timestamp) {
  const ahead = Math.round((Number(timestamp) - Date.now()) / 1000) * 1000;
  if (ahead === 0) return "now";
  return ahead > 0 ? `in ${duration(ahead)}` : `${duration(-ahead)} ago`;
}

/**
 * Turns `PREPARING_REBALANCE`, `PreparingRebalance` or `preparing-rebalance` into
 * `Preparing rebalance`.
 * @param {string} name
 */
export function words(name) {
  const spaced = name.replace(/([a-z])([A-Z])/g, "$1 $2").replace(/[_-]/g, " ");
  return spaced.charAt(0).toUpperCase() + spaced.slice(1).toLowerCase();
}

/**
 * Escapes the characters that would hide or reorder the text around them.
 * @param {string} text
 */
export function visible(text) {
  return text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (character) => {
    const code = character.charCodeAt(0).toString(16).padStart(4, "0");
    return { "\n": "\\n", "\r": "\\r", "\t": "\\t" }[character] ?? `\\u${code}`;
  });
}
