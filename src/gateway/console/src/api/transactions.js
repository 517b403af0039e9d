/** @import { TopicPartition } from "./groups.js" */
import { path, request } from "./http.js";

/**
 * @typedef {object} Transaction
 * @property {string} id
 * @property {string} state
 * @property {Int64} producer_id
 * @property {number} producer_epoch
 * @property {number} timeout_ms
 * @property {number | null} start_timestamp
 * @property {TopicPartition[]} partitions
 * @property {number} [omitted_partitions]
 * @property {string} [owner] the principal of an open half message
 */

/**
 * The unfinished ones come first.
 * @param {AbortSignal} signal
 * @returns {Promise<{ transactions: Transaction[], total: number }>}
 */
export function listTransactions(signal) {
  return request("GET", "/api/v1/transactions", { query: { limit: 1000, truncate: 8 }, signal });
}

/**
 * Fails if this transaction has ended, even if its producer has begun another.
 * @param {Transaction} transaction
 */
export async function abortTransaction({ id, producer_id, producer_epoch, start_timestamp }) {
  const query = { producer_id, producer_epoch, start_timestamp };
  await request("POST", path`/api/v1/transactions/${id}/abort`, { query });
}

/**
 * @param {string} id
 * @param {"commit" | "rollback"} outcome
 */
export async function endHalfMessage(id, outcome) {
  await request("POST", path`/api/v1/half-messages/${id}/${outcome}`);
}
