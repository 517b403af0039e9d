/** @import { Configs } from "./broker.js" */
/** @import { Page } from "./http.js" */
import { v3, v3Configs } from "./broker.js";
import { bestMatches, path, request } from "./http.js";

/** The schema registry's log. As in Kafka, the broker treats it as an ordinary topic. */
const SCHEMAS_TOPIC = "_schemas";

/**
 * The values of configs are null without DescribeConfigs.
 * @typedef {object} TopicSummary
 * @property {string} name
 * @property {boolean} is_internal
 * @property {number} partitions
 * @property {Int64 | null} records
 * @property {Int64 | null} size_bytes
 * @property {string | null} cleanup_policy
 * @property {Int64 | null} retention_ms
 * @property {Int64 | null} [retention_bytes] for each partition
 * @property {"regular" | "delay" | "schedule" | "dead_letter" | null} kind
 */

/**
 * @typedef {object} Topic
 * @property {string} name
 * @property {string} id
 * @property {string[]} [authorized_operations]
 * @property {boolean} is_internal
 * @property {Int64 | null} records
 * @property {Int64 | null} size_bytes
 * @property {Partition[]} partitions
 */

/**
 * @typedef {object} Partition
 * @property {number} partition
 * @property {number | null} leader
 * @property {Int64 | null} start_offset
 * @property {Int64 | null} end_offset
 * @property {Int64 | null} last_stable_offset
 * @property {Int64 | null} size_bytes
 */

/** @typedef {{ partitions: number, records: Int64 | null, size_bytes: Int64 | null }} TopicSums */

/**
 * @param {Page & { internal?: boolean, sums?: boolean }} page
 * @param {AbortSignal} [signal]
 */
export async function listTopics({ internal = false, ...page }, signal) {
  const query = { ...page, internal, registry: internal };
  /** @type {{ total: number, topics: TopicSummary[], sums?: TopicSums }} */
  const listing = await request("GET", "/api/v1/topics", { query, signal });
  for (const topic of listing.topics) topic.is_internal ||= topic.name === SCHEMAS_TOPIC;
  return listing;
}

/**
 * Unlike {@link getTopic}, this does not fail for a topic that does not exist.
 * @param {string} name
 * @param {AbortSignal} [signal]
 */
export async function findTopic(name, signal) {
  // Names that differ only in case match equally well.
  const { topics } = await listTopics({ ...bestMatches(name, 10), internal: true }, signal);
  return topics.find((topic) => topic.name === name);
}

/**
 * @param {string} name
 * @param {AbortSignal} [signal]
 */
export async function getTopic(name, signal) {
  /** @type {Topic} */
  const topic = await request("GET", path`/api/v1/topics/${name}`, { signal });
  topic.is_internal ||= name === SCHEMAS_TOPIC;
  return topic;
}

/**
 * Returns the topic as it is now. Throws if another has taken the name of the one that was shown.
 * @param {Topic} shown
 * @param {AbortSignal} [signal]
 */
export async function requireSameTopic({ name, id }, signal) {
  const topic = await getTopic(name, signal);
  if (topic.id !== id) {
    throw new Error(`${name} has been deleted and created again, so nothing was changed.`);
  }
  return topic;
}

/**
 * Throws for a name that was mistyped, to which nothing could be delivered.
 * @param {string} name may be empty
 */
export async function requireTopic(name) {
  if (name && !(await findTopic(name))) throw new Error(`The topic ${name} does not exist.`);
}

/**
 * @param {string} name
 * @param {number | undefined} partitions
 * @param {[string, string][]} configs
 */
export async function createTopic(name, partitions, configs) {
  const body = {
    topic_name: name,
    partitions_count: partitions,
    configs: configs.map(([name, value]) => ({ name, value })),
  };
  await request("POST", await v3("/topics"), { body });
}

/** @param {string} name */
export async function deleteTopic(name) {
  await request("DELETE", await v3(path`/topics/${name}`));
}

/**
 * @param {string} name
 * @param {number} total
 */
export async function setPartitionCount(name, total) {
  await request("PATCH", await v3(path`/topics/${name}`), { body: { partitions_count: total } });
}

/**
 * @param {string} name
 * @param {{ partition: number, before_offset: Int64 }[]} partitions
 */
export async function deleteRecords(name, partitions) {
  const body = { partitions };
  /** @type {{ partitions: { partition: number, error: { message: string } | null }[] }} */
  const result = await request("POST", path`/api/v1/topics/${name}/delete-records`, { body });
  const failed = result.partitions.filter((it) => it.error);
  if (!failed[0]) return;
  const done = partitions.length - failed.length;
  const others = done > 0 ? ` The records of ${done} of the partitions have been deleted.` : "";
  throw new Error(`Partition ${failed[0].partition}: ${failed[0].error?.message}${others}`);
}

/**
 * @param {Topic} topic
 * @returns {Configs}
 */
export function topicConfigs(topic) {
  const configs = v3Configs(path`/topics/${topic.name}`, "DYNAMIC_TOPIC_CONFIG");
  return {
    ...configs,
    async set(name, value) {
      await requireSameTopic(topic);
      await configs.set(name, value);
    },
  };
}
