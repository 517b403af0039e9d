// The schema registry, through Confluent's API.

/** @import { Page } from "./http.js" */
import { bestMatches, hasStatus, path, request } from "./http.js";

/** @typedef {{ name: string, subject: string, version: number }} Reference */

/**
 * @typedef {object} Schema
 * @property {string} schema
 * @property {string} [schemaType] absent for Avro
 * @property {Reference[]} [references]
 */

/**
 * A registry that was taken over may have stored null for any part.
 * @typedef {object} Metadata
 * @property {Record<string, string> | null} [properties]
 * @property {Record<string, string[] | null> | null} [tags] by path
 * @property {string[] | null} [sensitive] names of properties
 */

/**
 * @typedef {{ name: string, doc?: string, kind?: string, mode?: string, type?: string,
 *   tags?: string[], expr?: string, disabled?: boolean }} Rule
 */

/**
 * @typedef {Schema & { subject: string, version: number, id: number, guid: string,
 *   metadata?: Metadata, ruleSet?: Record<string, Rule[] | null> }} Version
 */

/**
 * @typedef {object} SubjectSummary
 * @property {string} subject
 * @property {string | null} topic
 * @property {string | null} format null if the registry cannot use the stored schema
 * @property {number} version
 * @property {number} id
 */

/**
 * Lists the subjects of all contexts, without their schemas.
 * @param {Page & { topic?: string, deleted?: boolean }} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<{ total: number, subjects: SubjectSummary[] }>}
 */
export function listSubjects(query, signal) {
  return request("GET", "/api/v1/subjects", { query, signal });
}

/**
 * Unlike the registry's routes, this does not fail for a subject that does not exist.
 * @param {string} subject
 * @param {AbortSignal} signal
 */
export async function findSubject(subject, signal) {
  const { subjects } = await listSubjects(bestMatches(subject, 10), signal);
  return subjects.find((it) => it.subject === subject);
}

/**
 * @param {string} subject
 * @param {AbortSignal} signal
 * @returns {Promise<number[]>}
 */
export async function listVersions(subject, signal) {
  return request("GET", path`/subjects/${subject}/versions`, { signal });
}

/**
 * @param {string} subject
 * @param {number | string} version
 * @param {AbortSignal} signal
 * @returns {Promise<Version>}
 */
export function getVersion(subject, version, signal) {
  return request("GET", path`/subjects/${subject}/versions/${version}`, { signal });
}

/**
 * @param {string} id
 * @param {string | null} subject finds the context of the id
 * @param {number} limit
 * @param {AbortSignal} signal
 * @returns {Promise<{ subject: string, version: number }[]>}
 */
export function versionsWithId(id, subject, limit, signal) {
  return request("GET", path`/schemas/ids/${id}/versions`, { query: { subject, limit }, signal });
}

/**
 * @param {string} subject
 * @param {Schema} body
 * @returns {Promise<{ id: number, version: number }>}
 */
export function register(subject, body) {
  return request("POST", path`/subjects/${subject}/versions`, { body });
}

/**
 * @param {string} subject
 * @param {Schema} body
 * @returns {Promise<{ is_compatible: boolean, messages?: string[] }>}
 */
export function checkCompatibility(subject, body) {
  const options = { body, query: { verbose: true }, isDryRun: true };
  return request("POST", path`/compatibility/subjects/${subject}/versions`, options);
}

/**
 * @param {string} subject
 * @param {{ permanent?: boolean }} [query] a permanent deletion must follow a soft one
 */
export async function deleteSubject(subject, query) {
  await request("DELETE", path`/subjects/${subject}`, { query });
}

/** @param {Version} version */
export async function deleteVersion({ subject, version }) {
  await request("DELETE", path`/subjects/${subject}/versions/${version}`);
}

/**
 * Returns the settings that apply to a subject, or the global ones.
 * @param {string | undefined} subject
 * @param {AbortSignal} signal
 */
export async function getSettings(subject, signal) {
  const options = { query: { defaultToGlobal: true }, signal };
  /** @type {[{ compatibilityLevel: string }, { mode: string }]} */
  const [{ compatibilityLevel }, { mode }] = await Promise.all([
    request("GET", `/config${scope(subject)}`, options),
    request("GET", `/mode${scope(subject)}`, options),
  ]);
  return { compatibility: compatibilityLevel, mode };
}

/** @typedef {[name: "compatibility" | "mode", value: string]} Setting */

/**
 * Changes one or both settings, in this order. If the second is refused, the first is undone.
 * @param {string | undefined} subject
 * @param {Setting[]} settings
 */
export async function setSettings(subject, [first, second]) {
  if (!first) return;
  if (!second) return setSetting(subject, ...first);
  const before = await ownSetting(subject, first[0]);
  await setSetting(subject, ...first);
  try {
    await setSetting(subject, ...second);
  } catch (error) {
    await setSetting(subject, first[0], before);
    throw error;
  }
}

/**
 * Empty if the subject follows the global setting.
 * @param {string | undefined} subject
 * @param {Setting[0]} name
 */
async function ownSetting(subject, name) {
  try {
    /** @type {{ compatibilityLevel?: string, mode?: string }} */
    const own = await request("GET", settingRoute(subject, name));
    return own.mode ?? own.compatibilityLevel ?? "";
  } catch (error) {
    if (hasStatus(error, 404)) return "";
    throw error;
  }
}

/**
 * @param {string | undefined} subject
 * @param {Setting[0]} name
 */
function settingRoute(subject, name) {
  return (name === "mode" ? "/mode" : "/config") + scope(subject);
}

/**
 * @param {string | undefined} subject
 * @param {Setting[0]} name
 * @param {string} value empty to follow the global setting
 */
async function setSetting(subject, name, value) {
  const route = settingRoute(subject, name);
  const query = name === "mode" ? {} : { levelOnly: true };
  try {
    if (value) await request("PUT", route, { body: { [name]: value } });
    else await request("DELETE", route, { query });
  } catch (error) {
    const isAlreadyUnset = !value && hasStatus(error, 404);
    if (!isAlreadyUnset) throw error;
  }
}

/** @param {string | undefined} subject */
function scope(subject) {
  return subject === undefined ? "" : path`/${subject}`;
}
