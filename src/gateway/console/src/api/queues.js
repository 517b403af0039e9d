// Queues, which are share groups, and their dead letters.

/** @import { Parameters } from "../lib/location.js" */
/** @import { Config, Configs } from "./broker.js" */
/** @import { Member, ResetOffsets, TopicPartition } from "./groups.js" */
/** @import { Page } from "./http.js" */
/** @import { StoredRecord } from "./records.js" */
import { parseKeepingData } from "../lib/json.js";
import { TRUNCATE } from "./groups.js";
import { ApiError, hasStatus, messageOf, OUT_OF_DATE, path, request } from "./http.js";
import { createTopic, deleteTopic, findTopic } from "./topics.js";

export const DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name";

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
 * @typedef {QueueSummary & { members: Member[], total: number, partitions: QueuePartition[],
 *   authorized_operations?: string[] }} Queue
 */

/**
 * @typedef {StoredRecord & { source: TopicPartition & { offset: Int64 }, delivery_count: number,
 *   cause: string, reason?: string, state: string }} DeadLetter
 */

/**
 * @typedef {object} Redrive
 * @property {{ cause?: string, text?: string,
 *   dead_letter?: { partition: number, offset: Int64 } }} filter
 * @property {string} dlq
 * @property {string} [to]
 * @property {boolean} [skip_lost]
 */

/**
 * @param {Page & { topic?: string }} page
 * @param {AbortSignal} [signal]
 * @returns {Promise<{ total: number, queues: QueueSummary[] }>}
 */
export function listQueues(page, signal) {
  return request("GET", "/api/v1/queues", { query: { ...page, truncate: TRUNCATE.list }, signal });
}

/**
 * @param {string} group
 * @param {Partial<Page> & { list?: "members" }} page of the partitions, or of the members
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
  return (body) =>
    request("POST", path`/api/v1/queues/${group}/reset-offsets`, { body, isDryRun: body.dry_run });
}

/**
 * Changes configs, creates a dead-letter topic that they name, and runs `finish`. If one step is
 * refused, the earlier ones are undone.
 * @param {string} group
 * @param {Record<string, string | null>} configs
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} [finish]
 */
export async function configureQueue(group, configs, signal, finish) {
  if (Object.keys(configs).length === 0) return finish?.();
  await alterQueue(group, configs, { isDryRun: true });
  const before = await queueOverrides(group, signal);
  const topic = await missingTopic(configs);
  if (topic) await createTopic(topic, undefined, [["errors.deadletterqueue.group.enable", "true"]]);
  try {
    await alterQueue(group, configs);
    await finish?.();
  } catch (error) {
    const isInDoubt = error instanceof ApiError && (error.status === 0 || error.status >= 500);
    if (isInDoubt) throw error;
    const restored = Object.keys(configs).map((name) => [name, before[name] ?? null]);
    await alterQueue(group, Object.fromEntries(restored));
    if (topic) await deleteTopic(topic);
    throw error;
  }
}

/**
 * The configs that are set on a queue, which need not exist, as far as the user may see them.
 * @param {string} group
 * @param {AbortSignal} signal
 * @returns {Promise<Record<string, string | null>>}
 */
export async function queueOverrides(group, signal) {
  try {
    const set = (await queueConfigs(group).list(signal)).filter((config) => !config.is_default);
    return Object.fromEntries(set.map(({ name, value }) => [name, value]));
  } catch (error) {
    if (hasStatus(error, 403)) return {};
    throw error;
  }
}

/**
 * The dead-letter topic that `configs` name, unless it exists or the broker will create it.
 * @param {Record<string, string | null>} configs
 */
async function missingTopic({ [DEAD_LETTER_TOPIC]: topic }) {
  return topic && topic !== "_dlq.{group}" && !(await findTopic(topic)) ? topic : undefined;
}

/**
 * @param {string} group
 * @param {Record<string, string | null>} configs
 * @param {{ isDryRun?: true }} [options]
 */
async function alterQueue(group, configs, { isDryRun } = {}) {
  const body = { configs, dry_run: isDryRun };
  await request("PATCH", path`/api/v1/queues/${group}/configs`, { body, isDryRun });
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
    async set(name, value) {
      const configs = { [name]: value };
      if (await missingTopic(configs)) {
        throw new Error(`The topic ${value} does not exist, so no dead letter could be written.`);
      }
      await alterQueue(group, configs);
    },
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
export function planRedrive(group, options, signal) {
  return plan(path`/api/v1/queues/${group}/dead-letters/redrive`, options, signal);
}

/**
 * @param {string} group
 * @param {{ dlq: string, only_redriven: boolean }} options
 * @param {AbortSignal} signal
 */
export function planPurge(group, options, signal) {
  return plan(path`/api/v1/queues/${group}/dead-letters/purge`, options, signal);
}

/**
 * Counts the dead letters of a redrive or purge. `apply` leaves out those that arrive later, and
 * `verify` throws if it would still do something else.
 * @param {string} route
 * @param {object} options
 * @param {AbortSignal} signal
 */
async function plan(route, options, signal) {
  const { extent, count, lost, isBlocked } = await run(
    route,
    { ...options, dry_run: true },
    signal,
  );
  const limited = { ...options, cursor: extent };
  return {
    count,
    lost,
    isBlocked,
    /** @param {AbortSignal} signal */
    async verify(signal) {
      const now = await run(route, { ...limited, dry_run: true }, signal);
      if (now.count !== count || now.lost !== lost) throw new Error(OUT_OF_DATE);
    },
    /** @param {AbortSignal} signal */
    apply: async (signal) => (await run(route, limited, signal)).count,
  };
}

/**
 * @typedef {{ redriven?: number, deleted?: number, lost?: number, kept?: unknown[],
 *   extent?: string | null, cursor: string | null }} RunStep
 */

/**
 * Repeats a request that does a bounded amount of work until it is finished, and adds up its counts.
 * @param {string} route
 * @param {{ dry_run?: boolean, cursor?: string }} options
 * @param {AbortSignal} signal
 */
async function run(route, options, signal) {
  const { dry_run: isDryRun } = options;
  let { cursor } = options;
  /** @type {{ count: number, lost: number, isBlocked: boolean, extent?: string }} */
  const total = { count: 0, lost: 0, isBlocked: false };
  try {
    do {
      /** @type {RunStep} */
      const step = await request("POST", route, { body: { ...options, cursor }, signal, isDryRun });
      total.count += step.redriven ?? step.deleted ?? 0;
      total.lost += step.lost ?? 0;
      total.isBlocked ||= Boolean(step.kept?.length);
      total.extent ??= step.extent ?? undefined;
      cursor = step.cursor ?? undefined;
    } while (cursor);
  } catch (error) {
    if (isDryRun || total.count === 0) throw error;
    throw new Error(`It stopped after ${total.count} of the dead letters: ${messageOf(error)}`);
  }
  return total;
}
