// Users, ACLs and quotas.

/** @import { Page } from "./http.js" */
import { v3 } from "./broker.js";
import { path, request } from "./http.js";

/** @typedef {{ name: string, credentials: { mechanism: string, iterations: number }[] }} User */

/**
 * @typedef {object} Acl
 * @property {string} principal
 * @property {string} permission
 * @property {string} operation
 * @property {string} resource_type
 * @property {string} pattern_type
 * @property {string} resource_name
 * @property {string} host
 */

/**
 * @typedef {object} Quota
 * @property {Record<string, string | null>} entity names by type; null is the default entity
 * @property {Record<string, Int64 | null>} values null removes one
 */

/**
 * @param {Page} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ total: number, users: User[] }>}
 */
export function listUsers(query, signal) {
  return request("GET", "/api/v1/users", { query: { ...query, sort: undefined }, signal });
}

/**
 * @param {string} name
 * @param {{ password: string, mechanism?: string }} body
 */
export async function setPassword(name, body) {
  await request("PUT", path`/api/v1/users/${name}`, { body });
}

/** @param {string} name */
export async function deleteUser(name) {
  await request("DELETE", path`/api/v1/users/${name}`);
}

/**
 * @param {Page & { principal?: string | null }} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ total: number, acls: Acl[] }>}
 */
export function listAcls(query, signal) {
  return request("GET", "/api/v1/acls", { query, signal });
}

/** @param {Acl[]} data all or none of which are created */
export async function createAcls(data) {
  await request("POST", await v3("/acls:batch"), { body: { data } });
}

/** @param {Acl} acl */
export async function deleteAcl(acl) {
  const { principal, permission, operation, resource_type, pattern_type, resource_name, host } =
    acl;
  const fields = {
    principal,
    permission,
    operation,
    resource_type,
    pattern_type,
    resource_name,
    host,
  };
  // Empty values are sent too: a filter without a field would match other ACLs.
  await request("DELETE", await v3(`/acls?${new URLSearchParams(fields)}`));
}

/**
 * @param {Partial<Page>} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ total: number, quotas: Quota[] }>}
 */
export function listQuotas(query, signal) {
  return request("GET", "/api/v1/quotas", { query: { ...query, sort: undefined }, signal });
}

/** @param {Quota} body */
export async function alterQuota(body) {
  await request("PATCH", "/api/v1/quotas", { body });
}
