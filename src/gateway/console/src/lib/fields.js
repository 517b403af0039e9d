// The fields of a record's JSON, by the paths that a search takes.

/** The labels that a value of an Avro union has where it is ambiguous. A search ignores them. */
const LABELS = ["int", "long", "float", "double", "string", "bytes"];

/**
 * Returns each value that has no fields, with its path. An array counts as one value.
 * @param {unknown} json from `parseKeepingNumbers`
 * @param {string} path of `json` itself
 * @returns {[path: string, value: unknown][]}
 */
export function leaves(json, path) {
  const isObject = typeof json === "object" && json !== null;
  const members =
    isObject && !Array.isArray(json) && !JSON.isRawJSON(json) ? Object.entries(json) : [];
  const [first] = members;
  if (!first) return [[path, json]];
  if (members.length === 1 && LABELS.includes(first[0])) return leaves(first[1], path);
  return members.flatMap(([name, value]) => leaves(value, path + step(name, path)));
}

/**
 * @param {string} name
 * @param {string} parent
 */
function step(name, parent) {
  if (/^[\p{L}\p{N}_][\p{L}\p{N}_@$-]*$/u.test(name)) return parent === "" ? name : `.${name}`;
  return name.includes("'") ? `["${name}"]` : `['${name}']`;
}
