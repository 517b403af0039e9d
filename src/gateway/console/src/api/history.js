// What the brokers remember of the last 30 minutes.

/** @import { ClientIdentity } from "./clients.js" */
import { request } from "./http.js";

/**
 * The counts are those of one interval.
 * @typedef {object} Sample
 * @property {number} end_ms
 * @property {number} duration_ms
 * @property {number} records_in
 * @property {number} bytes_in
 * @property {number} bytes_out
 * @property {number} produce_requests
 * @property {number} fetch_requests
 * @property {number} failed_requests
 * @property {number} cpu_us
 * @property {number[]} produce_latency by bucket
 * @property {number[]} fsync_latency
 * @property {number} connections
 * @property {number} memory_used_bytes
 * @property {number | null} resident_bytes
 * @property {number | null} disk_used_percent
 */

/** @typedef {{ bounds_us: number[], samples: Sample[], missing_brokers: number[] }} History */
/** @typedef {{ from?: number, to?: number, broker?: string | null }} Scope */
/** @typedef {{ bytes_in: number, bytes_out: number, count: number }} Traffic */
/** @typedef {{ total: Traffic, peak: Traffic, peak_ms: number }} Load the peak is per second */
/** @typedef {{ topics: (Load & { topic: string })[], clients: (Load & ClientIdentity)[] }} Busiest */

/**
 * @typedef {{ time_ms: number, lag: Int64 | null, is_lag_partial?: boolean, in_flight?: number }}
 *   LagPoint
 */

/**
 * @param {Scope} query
 * @param {AbortSignal} signal
 * @returns {Promise<History>}
 */
export function getHistory(query, signal) {
  return request("GET", "/api/v1/history", { query, signal });
}

/**
 * @param {Scope} query
 * @param {AbortSignal} signal
 * @returns {Promise<Busiest>}
 */
export function listBusiest(query, signal) {
  return request("GET", "/api/v1/history/busiest", { query, signal });
}

/**
 * @param {string | undefined} group without one, the groups and queues with the most lag
 * @param {AbortSignal} signal
 * @returns {Promise<{ now_ms: number, groups: { group: string, points: LagPoint[] }[] }>}
 */
export function getLagHistory(group, signal) {
  return request("GET", "/api/v1/history/lag", { query: { group }, signal });
}
