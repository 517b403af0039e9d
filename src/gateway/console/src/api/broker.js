// The broker's state, and configs.

import { path, request } from "./http.js";

/**
 * @typedef {object} Overview
 * @property {string} version
 * @property {string} cluster_id
 * @property {number} node_id
 * @property {string} address
 * @property {number} now_ms
 * @property {number} uptime_ms
 * @property {string} principal
 * @property {boolean} acls_enabled
 * @property {number} topics
 * @property {number} partitions
 * @property {{ status: string, problems: string[], warnings: string[], notes: string[] }} health
 * @property {Stats | null} stats needs Describe on the cluster
 */

/**
 * @typedef {object} Stats
 * @property {string[]} listeners
 * @property {number} offline_partitions
 * @property {Disk[]} disks
 * @property {{ limit_bytes: number, used_bytes: number, resident_bytes: number | null }} memory
 * @property {Cluster | null} cluster null on a single node
 */

/**
 * @typedef {object} Cluster
 * @property {ClusterBroker[]} brokers
 * @property {string} store
 * @property {string[]} etcd_endpoints
 * @property {number} replay_bytes
 */

/**
 * @typedef {object} ClusterBroker
 * @property {number} id
 * @property {string} address
 * @property {string | null} rack
 * @property {boolean} is_fenced
 * @property {boolean} is_controller
 * @property {number} partitions_led
 */

/** @typedef {{ path: string, total_bytes: number, available_bytes: number }} Disk */

/**
 * @typedef {object} Config
 * @property {string} name
 * @property {string | null} value
 * @property {boolean} is_default
 * @property {boolean} [is_read_only]
 * @property {boolean} [is_sensitive]
 * @property {string} [source]
 * @property {string | null} [documentation]
 */

/**
 * The configs of one topic, queue or broker. Setting `null` restores the inherited value.
 * @typedef {object} Configs
 * @property {(signal: AbortSignal) => Promise<Config[]>} list
 * @property {(name: string, value: string | null) => Promise<void>} set
 * @property {(config: Config) => boolean} isOverride whether there is a value to remove
 * @property {boolean} [isReadOnly] the user may not change them
 */

/** Without a limit, a broker that hangs would be shown as ready. */
const OVERVIEW_TIMEOUT_MS = 20_000;

/** @type {string | undefined} */
let clusterId;

export async function getOverview() {
  const signal = AbortSignal.timeout(OVERVIEW_TIMEOUT_MS);
  /** @type {Overview} */
  const overview = await request("GET", "/api/v1/overview", { signal });
  clusterId = overview.cluster_id;
  return overview;
}

/**
 * Returns the address of a route of Confluent's v3 API.
 * @param {string} route
 */
export async function v3(route) {
  return path`/v3/clusters/${clusterId ?? (await getOverview()).cluster_id}` + route;
}

/** @param {number} id */
export function brokerConfigs(id) {
  return v3Configs(path`/brokers/${id}`, "DYNAMIC_BROKER_CONFIG");
}

/**
 * @param {string} owner
 * @param {string} ownSource
 * @returns {Configs}
 */
export function v3Configs(owner, ownSource) {
  return {
    async list(signal) {
      /** @type {{ data: Config[] }} */
      const { data } = await request("GET", await v3(`${owner}/configs`), { signal });
      return data;
    },
    async set(name, value) {
      const change = value === null ? { name, operation: "DELETE" } : { name, value };
      await request("POST", await v3(`${owner}/configs:alter`), { body: { data: [change] } });
    },
    isOverride: (config) => config.source === ownSource,
  };
}
