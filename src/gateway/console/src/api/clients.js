/** @import { Page } from "./http.js" */
import { path, request } from "./http.js";

/**
 * @typedef {{ client_id: string, principal: string, host: string, software: string,
 *   protocol: "kafka" | "http" }} ClientIdentity
 */

/**
 * @typedef {ClientIdentity & { broker: number, port: number, connected_ms: number,
 *   requests: number, bytes_in: number, bytes_out: number }} Connection
 */

/**
 * @typedef {object} Client
 * @property {string} instance_id
 * @property {string} client_id
 * @property {string} principal
 * @property {string} software_name
 * @property {string} software_version
 * @property {string} address
 * @property {Record<string, string>} attributes
 * @property {number} push_timestamp
 * @property {boolean} terminated
 * @property {number} series_count
 */

/**
 * @typedef {object} Series
 * @property {string} metric the name that the client pushed
 * @property {string} name the name at /metrics
 * @property {Record<string, string>} labels
 * @property {"gauge" | "counter"} kind
 * @property {number | null} value
 */

/**
 * @param {Page} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ total: number, connections: Connection[], missing_brokers: number[] }>}
 */
export function listConnections(query, signal) {
  return request("GET", "/api/v1/connections", { query, signal });
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<{ subscriptions: Record<string, Record<string, string>>, clients: Client[] }>}
 */
export function listClients(signal) {
  return request("GET", "/api/v1/client-metrics", { signal });
}

/**
 * @param {string} instanceId
 * @param {AbortSignal} signal
 * @returns {Promise<{ client: Client, series: Series[] }>}
 */
export function getClient(instanceId, signal) {
  return request("GET", path`/api/v1/client-metrics/${instanceId}`, { signal });
}
