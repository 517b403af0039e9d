// Consumer groups. The id is in the query, because a path cannot hold every string.

/** @import { Page } from "./http.js" */
import { queryString } from "../lib/location.js";
import { path, request } from "./http.js";

/** A group can consume thousands of topics. A list names this many, and its own page more. */
export const TRUNCATE = { list: 3, details: 50 };

/**
 * @typedef {object} GroupSummary
 * @property {string} id
 * @property {string} type
 * @property {string} state
 * @property {number} members
 * @property {string[]} topics
 * @property {number} [omitted_topics]
 * @property {Int64 | null} lag
 * @property {boolean} [is_lag_partial]
 */

/**
 * @typedef {object} Group
 * @property {string} type
 * @property {string} state
 * @property {string} assignor
 * @property {Int64 | null} lag
 * @property {boolean} [is_lag_partial]
 * @property {string[]} [authorized_operations]
 * @property {number} member_count
 * @property {Member[]} members those of the page
 * @property {string[]} topics
 * @property {number} [omitted_topics]
 * @property {number} total the number of partitions on all pages
 * @property {PartitionLag[]} partitions
 */

/** @typedef {{ topic: string, partition: number }} TopicPartition */

/**
 * @typedef {object} Member
 * @property {string} member_id
 * @property {string | null} [instance_id]
 * @property {string} client_id
 * @property {string} client_host
 * @property {TopicPartition[]} assignment
 * @property {number} [omitted_partitions]
 */

/**
 * @typedef {TopicPartition & { committed_offset: Int64 | null, end_offset: Int64 | null,
 *   lag: Int64 | null, member_id: string | null }} PartitionLag
 */

/**
 * @typedef {object} Reset
 * @property {string} to `earliest`, `latest`, `offset`, `shift`, `timestamp` or `preview`
 * @property {(TopicPartition & Pick<PartitionReset, "committed_offset" | "new_offset">)[]} [partitions]
 * @property {Int64} [value]
 * @property {{ topic: string, partitions?: number[] }[]} [topics]
 * @property {boolean} dry_run
 */

/**
 * @typedef {TopicPartition & { committed_offset: Int64 | null, new_offset: Int64,
 *   start_offset: Int64, end_offset: Int64, warning: string | null }} PartitionReset
 */

/** @typedef {(reset: Reset) => Promise<{ partitions: PartitionReset[] }>} ResetOffsets */

/**
 * @param {Page & { topic?: string }} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<{ total: number, groups: GroupSummary[] }>}
 */
export function listGroups(query, signal) {
  return request("GET", "/api/v1/groups", { query: { ...query, truncate: TRUNCATE.list }, signal });
}

/**
 * @param {string} id
 * @param {Partial<Page> & { list?: "members" }} page of the partitions, or of the members
 * @param {AbortSignal} signal
 * @returns {Promise<Group>}
 */
export function getGroup(id, page, signal) {
  const rest = queryString({ list: "partitions", ...page, truncate: TRUNCATE.details }).slice(1);
  return request("GET", `/api/v1/groups/-${idQuery(id)}&${rest}`, { signal });
}

/**
 * @param {string} id
 * @param {string | undefined} only the one topic
 * @param {AbortSignal} signal
 */
export async function committedOffsets(id, only, signal) {
  const { partitions } = await getGroup(id, { search: only }, signal);
  return partitions
    .filter((it) => it.committed_offset !== null && (only === undefined || it.topic === only))
    .map(({ topic, partition, committed_offset }) => ({ topic, partition, committed_offset }));
}

/** @param {string} id */
export async function deleteGroup(id) {
  await request("DELETE", `/api/v1/groups/-${idQuery(id)}`);
}

/**
 * @param {string} id
 * @param {string} topic
 */
export async function deleteOffsets(id, topic) {
  await request("DELETE", path`/api/v1/groups/-/offsets/${topic}` + idQuery(id));
}

/**
 * @param {string} id
 * @returns {ResetOffsets}
 */
export function groupReset(id) {
  const route = `/api/v1/groups/-/reset-offsets${idQuery(id)}`;
  return (body) => request("POST", route, { body, isDryRun: body.dry_run });
}

/**
 * Sets the offsets that a dry run has returned, unless the group has moved since.
 * @param {ResetOffsets} reset
 * @param {PartitionReset[]} previewed
 */
export async function applyReset(reset, previewed) {
  const partitions = previewed.map(({ topic, partition, committed_offset, new_offset }) => {
    return { topic, partition, committed_offset, new_offset };
  });
  await reset({ to: "preview", partitions, dry_run: false });
}

/**
 * Unlike other parameters, the id is also sent if it is empty.
 * @param {string} id
 */
function idQuery(id) {
  return `?${new URLSearchParams({ id })}`;
}
