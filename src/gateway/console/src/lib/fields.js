// The fields of a record's JSON, by the paths that a search takes.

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
  if (members.length === 0) return [[path, json]];
  return members.flatMap(([name, value]) => leaves(value, path + step(name, path)));
}

/**
 * Returns the value at `path`, or else the only one inside it, such as that of a labelled union.
 * @param {Map<string, unknown>} fields
 * @param {string} path
 */
export function valueAt(fields, path) {
  if (fields.has(path)) return fields.get(path);
  const inner = [...fields].filter(([name]) => [".", "["].some((it) => name.startsWith(path + it)));
  return inner.length === 1 ? inner[0]?.[1] : undefined;
}

/**
 * Makes a path of names that were typed as a record shows them, such as `user.first name`.
 * @param {string} text
 */
export function pathOf(text) {
  if (!/\s/.test(text) || /[[\]'"=<>!]/.test(text)) return text;
  const [, root = "", names = ""] = /^(?:(\$key|\$)\.)?(.*)$/s.exec(text) ?? [];
  return names.split(".").reduce((path, name) => path + step(name, path), root);
}

/**
 * @param {string} name
 * @param {string} parent
 */
function step(name, parent) {
  if (/^[\p{L}\p{N}_][\p{L}\p{N}_@$-]*$/u.test(name)) return parent === "" ? name : `.${name}`;
  return name.includes("'") ? `["${name}"]` : `['${name}']`;
}
