// What a new version of a schema would mean for the records of the earlier ones.

/** @import { Schema } from "../../api/schemas.js" */
import { checkCompatibility } from "../../api/schemas.js";
import { isJson } from "../../lib/json.js";
import { notice } from "../../ui/parts.js";

/**
 * The reasons as sentences, or undefined if the schema is compatible.
 * @param {string} subject
 * @param {Schema} schema
 */
export async function incompatibilities(subject, schema) {
  const { is_compatible, messages = [] } = await checkCompatibility(subject, schema);
  return is_compatible ? undefined : messages.flatMap(sentenceOf);
}

/**
 * Confluent's API writes each reason, and the old schema, in the notation of a Java object.
 * @param {string} message
 */
function sentenceOf(message) {
  const [, description] = /^\{errorType:'\w+', description:'(.*)'\}$/s.exec(message) ?? [];
  const [, version] = /^\{oldSchemaVersion: (\d+)\}$/.exec(message) ?? [];
  if (description) return [description.replace(/\.?$/, ".")];
  if (version) return [`It was compared with version ${version}.`];
  return /^\{(?:oldSchema|validateFields):/.test(message) ? [] : [message];
}

/**
 * A record does not store its scale, but by Confluent's rules another one is compatible.
 * @param {string} before
 * @param {string} after
 */
export function scaleWarnings(before, after) {
  if (!isJson(before) || !isJson(after)) return [];
  const old = new Map(scales(JSON.parse(before), ""));
  const changed = scales(JSON.parse(after), "").filter(([path, scale]) => {
    return old.has(path) && old.get(path) !== scale;
  });
  return changed.map(([path, scale]) =>
    notice(
      "warning",
      `The scale of ${path || "the decimal"} changes from ${old.get(path)} to ${scale}. A consumer with this schema reads old records with another value.`,
    ),
  );
}

/**
 * The scale of each decimal in an Avro type, by the names of the fields around it.
 * @param {unknown} type
 * @param {string} path
 * @returns {[string, unknown][]}
 */
function scales(type, path) {
  if (Array.isArray(type)) return type.flatMap((branch) => scales(branch, path));
  if (typeof type !== "object" || type === null) return [];
  const members = /** @type {Record<string, unknown>} */ (type);
  if (members.logicalType === "decimal") return [[path, members.scale ?? 0]];
  const fields = Array.isArray(members.fields) ? members.fields : [];
  return [
    ...scales([members.type, members.items, members.values], path),
    ...fields.flatMap((field) => scales(field?.type, `${path && `${path}.`}${field?.name}`)),
  ];
}
