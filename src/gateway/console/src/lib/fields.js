// The fields of a record's JSON, by the paths that a search takes.

/**
 * Returns each value that is no object, with its path. An array counts as one value.
 * @param {unknown} json from `parseKeepingNumbers`
 * @param {string} path of `json` itself
 * @returns {[path: string, value: unknown][]}
 */
export function leaves(json, path) {
  const isObject = typeof json === "object" && json !== null;
  if (!isObject || Array.isArray(json) || JSON.isRawJSON(json)) return [[path, json]];
  return Object.entries(json).flatMap(([name, value]) => leaves(value, path + step(name, path)));
}

/**
 * @param {string} name
 * @param {string} parent
 */
function step(name, parent) {
  if (!/^[\p{L}\p{N}_][\p{L}\p{N}_@$-]*$/u.test(name)) return `[${JSON.stringify(name)}]`;
  return parent === "" ? name : `.${name}`;
}
