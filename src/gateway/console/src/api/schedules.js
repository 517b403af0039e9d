/** @import { Parameters } from "../lib/location.js" */
/** @import { TopicPartition } from "./groups.js" */
/** @import { Page } from "./http.js" */
/** @import { StoredRecord } from "./records.js" */
import { duration } from "../lib/format.js";
import { parseKeepingData } from "../lib/json.js";
import { messageOf, path, request } from "./http.js";

/**
 * @typedef {object} ScheduleTopic
 * @property {string} topic
 * @property {string | null} target
 * @property {number} partitions
 * @property {Int64 | null} pending
 */

/**
 * @typedef {StoredRecord & { id: string | null, due_at: Int64, target: string | null,
 *   state: string, fired_to?: TopicPartition & { offset: Int64 } }} Schedule
 */

/**
 * @typedef {object} NewSchedule
 * @property {number} [at]
 * @property {number} [after]
 * @property {string} [id]
 * @property {string} [target]
 * @property {string} [key]
 * @property {string} value
 * @property {{ key: string, value: string }[]} headers
 */

/**
 * @param {Page} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ total: number, topics: ScheduleTopic[] }>}
 */
export function listScheduleTopics(query, signal) {
  return request("GET", "/api/v1/schedules", { query, signal });
}

/**
 * @param {string} topic
 * @param {Parameters} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ schedules: Schedule[], cursor: string | null }>}
 */
export function listSchedules(topic, query, signal) {
  const options = { query, signal, parser: parseKeepingData };
  return request("GET", path`/api/v1/schedules/${topic}`, options);
}

/**
 * Returns the due time.
 * @param {string} topic
 * @param {NewSchedule} schedule
 */
export async function createSchedule(topic, schedule) {
  const body = { format: "text", schedules: [schedule] };
  try {
    /** @type {{ results: [{ due_at: number, error?: { message: string } }] }} */
    const { results } = await request("POST", path`/api/v1/schedules/${topic}`, { body });
    if (results[0].error) throw new Error(results[0].error.message);
    return results[0].due_at;
  } catch (error) {
    throw new Error(withDurations(messageOf(error)));
  }
}

/**
 * @param {string} topic
 * @param {Schedule} schedule
 */
export async function cancelSchedule(topic, { partition, offset }) {
  await request(
    "DELETE",
    path`/api/v1/schedules/${topic}/partitions/${partition}/offsets/${offset}`,
  );
}

/**
 * The broker gives a delay and its limit in milliseconds.
 * @param {string} message
 */
function withDurations(message) {
  const delays = /\d+ ms\b|(?<=delay\.ms \()\d+/g;
  return message.replace(delays, (ms) => duration(Number.parseInt(ms, 10)));
}
