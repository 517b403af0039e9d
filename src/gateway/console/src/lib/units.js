// Durations and sizes as people type them: `3d`, `1 h 30 min`, `1.5 GiB`.

/**
 * @typedef {object} Quantity
 * @property {string} base the unit of a plain number
 * @property {Record<string, bigint>} units those that are written, the largest first
 * @property {Record<string, bigint>} others those that are only read
 * @property {string} examples
 */

const [SECOND, MINUTE, HOUR, DAY] = [1000n, 60_000n, 3_600_000n, 86_400_000n];

/** @type {Quantity} */
export const DURATION = {
  base: "ms",
  units: { d: DAY, h: HOUR, min: MINUTE, s: SECOND, ms: 1n },
  others: {
    ...{ w: 7n * DAY, week: 7n * DAY, day: DAY, hour: HOUR },
    ...{ m: MINUTE, minute: MINUTE, sec: SECOND, second: SECOND },
  },
  examples: "3d, 12h or 1h 30min",
};

/** @type {Quantity} */
export const SIZE = {
  base: "bytes",
  units: { PiB: 2n ** 50n, TiB: 2n ** 40n, GiB: 2n ** 30n, MiB: 2n ** 20n, KiB: 2n ** 10n, B: 1n },
  others: { TB: 10n ** 12n, GB: 10n ** 9n, MB: 10n ** 6n, KB: 1000n, byte: 1n },
  examples: "512 KiB, 100 MB or 1.5 GiB",
};

/**
 * Returns the number of base units, or undefined if `text` is no amount of `quantity`. A fraction
 * of the base unit is rounded down, but never to 0.
 * @param {string} text
 * @param {Quantity} quantity
 */
export function parseAmount(text, { units, others }) {
  if (/^\s*-?\d+\s*$/.test(text)) return BigInt(text);
  const terms = [...text.trim().matchAll(/(\d+)(?:\.(\d+))?\s*([a-z]+)\s*/giy)];
  if (terms.length === 0 || terms.map(([term]) => term).join("") !== text.trim()) return undefined;
  const sizes = new Map(
    [
      ...Object.entries(others).map(([name, size]) => /** @type {const} */ ([`${name}s`, size])),
      ...Object.entries({ ...others, ...units }),
    ].map(([name, size]) => [name.toLowerCase(), size]),
  );
  let total = 0n;
  for (const [, whole = "", fraction = "", unit = ""] of terms) {
    // `M` could be meant as months.
    const size = unit === "M" ? undefined : sizes.get(unit.toLowerCase());
    if (size === undefined) return undefined;
    const digits = BigInt(whole + fraction);
    const amount = (digits * size) / 10n ** BigInt(fraction.length);
    if (amount === 0n && digits > 0n) return undefined;
    total += amount;
  }
  return total;
}

/**
 * True for a plain number that would be less than a second, and may well mean another unit.
 * @param {string} text
 * @param {Quantity} quantity
 */
export function lacksUnit(text, quantity) {
  return quantity === DURATION && /^\s*0*[1-9]\d{0,2}\s*$/.test(text);
}

/**
 * Writes a number of base units in the largest unit that is exact. Other text stays as it is.
 * @param {string} text
 * @param {Quantity} quantity
 */
export function withUnit(text, quantity) {
  if (!/^[1-9]\d*$/.test(text)) return text;
  if (lacksUnit(text, quantity)) return `${text} ${quantity.base}`;
  const { units } = quantity;
  const amount = BigInt(text);
  const exact = Object.entries(units).find(([, size]) => size > 1n && amount % size === 0n);
  return exact ? `${amount / exact[1]} ${exact[0]}` : text;
}
