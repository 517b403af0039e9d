// Queues, which are share groups, and their dead letters.

/** @import { Parameters } from "../lib/location.js" */
/** @import { Config, Configs } from "./broker.js" */
/** @import { Member, ResetOffsets, TopicPartition } from "./groups.js" */
/** @import { Page } from "./http.js" */
/** @import { StoredRecord } from "./records.js" */
import { parseKeepingData } from "../lib/json.js";
import { TRUNCATE } from "./groups.js";
import { path, request } from "./http.js";

/**
 * @typedef {object} Backlog
 * @property {Int64 | null} lag
 * @property {boolean} [is_lag_partial]
 * @property {number} in_flight
 * @property {number} in_backoff
 * @property {number} awaiting_dead_letter
 * @property {number} archived
 */

/**
 * @typedef {Backlog & { group: string, state: string, member_count: number, topics: string[],
 *   omitted_topics?: number, dead_letter_topic: string | null }} QueueSummary
 */

/**
 * @typedef {Backlog & TopicPartition & { start_offset: Int64 | null, end_offset: Int64 | null }}
 *   QueuePartition
 */

/**
 * @typedef {QueueSummary & { members: Member[], total: number, partitions: QueuePartition[] }} Queue
 */

/**
 * @typedef {StoredRecord & { source: TopicPartition & { offset: Int64 }, delivery_count: number,
 *   cause: string, state: string }} DeadLetter
 */

/**
 * @typedef {object} Redrive
 * @property {{ cause?: string, contains?: string,
 *   dead_letter?: { partition: number, offset: Int64 } }} filter
 * @property {string} [to]
 * @property {boolean} [dry_run]
 * @property {boolean} [skip_lost]
 */

/**
 * @param {Page} page
 * @param {AbortSignal} [signal]
 * @returns {Promise<{ total: number, queues: QueueSummary[] }>}
 */
export function listQueues(page, signal) {
  return request("GET", "/api/v1/queues", { query: { ...page, truncate: TRUNCATE.list }, signal });
}

/**
 * @param {string} group
 * @param {Page & { list?: "members" }} page of the partitions, or of the members
 * @param {AbortSignal} signal
 * @returns {Promise<Queue>}
 */
export async function getQueue(group, page, signal) {
  const query = { list: "partitions", ...page, truncate: TRUNCATE.details };
  return request("GET", path`/api/v1/queues/${group}`, { query, signal });
}

/** @param {string} group */
export async function deleteQueue(group) {
  await request("DELETE", path`/api/v1/queues/${group}`);
}

/**
 * A reset creates the queue if it does not exist.
 * @param {string} group
 * @returns {ResetOffsets}
 */
export function queueReset(group) {
  const query = { truncate: TRUNCATE.reset };
  return (body) => request("POST", path`/api/v1/queues/${group}/reset-offsets`, { query, body });
}

/**
 * @param {string} group
 * @param {Record<string, string | null>} configs
 */
export async function alterQueue(group, configs) {
  await request("PATCH", path`/api/v1/queues/${group}/configs`, { body: { configs } });
}

/**
 * @param {string} group
 * @returns {Configs}
 */
export function queueConfigs(group) {
  return {
    async list(signal) {
      /** @type {{ configs: Config[] }} */
      const { configs } = await request("GET", path`/api/v1/queues/${group}/configs`, { signal });
      return configs;
    },
    set: (name, value) => alterQueue(group, { [name]: value }),
    isOverride: (config) => !config.is_default,
  };
}

/**
 * @param {string} group
 * @param {Parameters} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ dead_letters: DeadLetter[], cursor: string | null }>}
 */
export function listDeadLetters(group, query, signal) {
  const options = { query, signal, parser: parseKeepingData };
  return request("GET", path`/api/v1/queues/${group}/dead-letters`, options);
}

/**
 * @param {string} group
 * @param {Redrive} options
 * @param {AbortSignal} signal
 */
export function redrive(group, options, signal) {
  return total(path`/api/v1/queues/${group}/dead-letters/redrive`, options, "redriven", signal);
}

/**
 * @param {string} group
 * @param {{ only_redriven: boolean, dry_run?: boolean }} options
 * @param {AbortSignal} signal
 */
export function purge(group, options, signal) {
  return total(path`/api/v1/queues/${group}/dead-letters/purge`, options, "deleted", signal);
}

/**
 * Repeats a request that does a bounded amount of work until it is finished, and adds up a count.
 * @template {string} Count
 * @param {string} route
 * @param {object} options
 * @param {Count} count
 * @param {AbortSignal} signal
 */
async function total(route, options, count, signal) {
  let sum = 0;
  /** @type {string | undefined} */
  let cursor;
  do {
    /** @type {Record<Count, number> & { cursor: string | null }} */
    const step = await request("POST", route, { body: { ...options, cursor }, signal });
    sum += step[count];
    cursor = step.cursor ?? undefined;
  } while (cursor);
  return sum;
}
