// Compares two texts by lines.

/** Beyond this many pairs of lines, the part that differs is shown as removed and added whole. */
const PAIRS_MAX = 4_000_000;

/** @typedef {{ text: string, change: "kept" | "removed" | "added" }} Line */

/**
 * Returns the lines of both texts, with a longest common subsequence as kept.
 * @param {string} before
 * @param {string} after
 * @returns {Line[]}
 */
export function diff(before, after) {
  const [old, fresh] = [before.split("\n"), after.split("\n")];
  const common = commonLengths(old, fresh);
  /** @type {Line[]} */
  const lines = [];
  for (let i = 0, j = 0; i < old.length || j < fresh.length;) {
    const [removed, added] = [old[i], fresh[j]];
    if (removed !== undefined && removed === added) {
      lines.push({ text: removed, change: "kept" });
      i++;
      j++;
    } else if (removed !== undefined && common(i + 1, j) >= common(i, j + 1)) {
      lines.push({ text: removed, change: "removed" });
      i++;
    } else {
      lines.push({ text: added ?? "", change: "added" });
      j++;
    }
  }
  return lines;
}

/**
 * Returns the length of the longest common subsequence of the lines from `i` and from `j` on.
 * @param {string[]} old
 * @param {string[]} fresh
 * @returns {(i: number, j: number) => number}
 */
function commonLengths(old, fresh) {
  if (old.length * fresh.length > PAIRS_MAX) return () => 0;
  const width = fresh.length + 2;
  const lengths = new Uint32Array((old.length + 1) * width);
  /** @type {(i: number, j: number) => number} */
  const at = (i, j) => lengths[i * width + j] ?? 0;
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = fresh.length - 1; j >= 0; j--) {
      lengths[i * width + j] =
        old[i] === fresh[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1));
    }
  }
  return at;
}
