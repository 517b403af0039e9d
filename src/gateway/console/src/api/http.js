// Requests to the gateway that served the page. The browser adds the credentials.

/** @import { Parameters } from "../lib/location.js" */
import { parse, stringify } from "../lib/json.js";
import { queryString } from "../lib/location.js";

/** A proxy may serve the gateway below a path. `fetch` refuses a base that has a password. */
const BASE = new URL(".", location.origin + location.pathname).href;

const UNKNOWN_OUTCOME = "The outcome is unknown, so check it before you try again.";

export class ApiError extends Error {
  /**
   * @param {number} code its first three digits are the HTTP status; 0 if there was no response
   * @param {string} message
   */
  constructor(code, message) {
    super(message);
    this.code = code;
    this.status = Number(String(code).slice(0, 3));
  }
}

/**
 * @param {unknown} error
 * @param {number[]} statuses
 */
export function hasStatus(error, ...statuses) {
  return error instanceof ApiError && statuses.includes(error.status);
}

/**
 * Whether the user has a right on a topic or group. A broker of an earlier release does not say.
 * @param {{ authorized_operations?: string[] } | undefined} resource
 * @param {string} operation
 */
export function may(resource, operation) {
  return resource?.authorized_operations?.includes(operation) ?? true;
}

/** @param {unknown} error */
export function messageOf(error) {
  if (error instanceof DOMException && error.name === "TimeoutError") {
    return "the broker does not respond";
  }
  return error instanceof Error ? error.message : String(error);
}

/**
 * A template tag that encodes each value as one segment of a path.
 * @param {TemplateStringsArray} literals
 * @param {(string | Int64)[]} values
 */
export function path(literals, ...values) {
  const segments = values.map((value) => {
    // The browser would resolve these, encoded or not, and address another resource.
    if (/^\.{0,2}$/.test(`${value}`))
      throw new Error(`a browser cannot request the name "${value}"`);
    return encodeURIComponent(`${value}`);
  });
  return String.raw(literals, ...segments);
}

/**
 * @typedef {object} Options
 * @property {Parameters} [query]
 * @property {unknown} [body]
 * @property {string} [json] the text of the body, instead of `body`
 * @property {AbortSignal} [signal]
 * @property {boolean} [isDryRun] a request that changes nothing, although it is no GET
 * @property {string} [accept]
 * @property {(text: string) => unknown} [parser]
 */

export const OUT_OF_DATE = "The preview is out of date, so nothing was changed.";

/**
 * Which part of a list the broker returns.
 * @typedef {{ search?: string, filter?: string, sort?: string,
 *   order?: "asc" | "desc" | "relevance", offset?: number, limit: number }} Page
 */

/**
 * The page with the names that match `search` best. An exact match is the first.
 * @param {string} search
 * @param {number} limit
 * @returns {Page}
 */
export function bestMatches(search, limit) {
  return { search, order: "relevance", limit };
}

/**
 * Returns the JSON of the response, which is trusted to have the type that the caller names.
 * @template T
 * @param {"GET" | "POST" | "PUT" | "PATCH" | "DELETE"} method
 * @param {string} route
 * @param {Options} [options]
 * @returns {Promise<T>}
 */
export async function request(method, route, options = {}) {
  const response = await send(method, route, options);
  const text = await response.text().catch((error) => lost(error, method, options));
  return /** @type {T} */ (text === "" ? undefined : (options.parser ?? parse)(text));
}

/**
 * Yields server-sent events, as many at a time as have arrived. `EventSource` would hide the reason
 * of a refusal. Throws if nothing arrives for `silenceMs`.
 * @param {string} route
 * @param {Options & { signal: AbortSignal }} options
 * @param {number} silenceMs
 */
export async function* events(route, options, silenceMs) {
  const silence = new AbortController();
  const expire = () => silence.abort(new DOMException("no data", "TimeoutError"));
  let timer = setTimeout(expire, silenceMs);
  try {
    const signal = AbortSignal.any([options.signal, silence.signal]);
    const response = await send("GET", route, { ...options, signal, accept: "text/event-stream" });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    let unfinished = "";
    for (let read = await reader?.read(); read?.value; read = await reader?.read()) {
      clearTimeout(timer);
      timer = setTimeout(expire, silenceMs);
      const blocks = (unfinished + read.value).split("\n\n");
      unfinished = blocks.pop() ?? "";
      yield blocks.map((block) => ({
        id: fieldOf(block, "id"),
        name: fieldOf(block, "event"),
        data: fieldOf(block, "data"),
      }));
    }
  } finally {
    clearTimeout(timer);
  }
}

/**
 * @param {string} block
 * @param {string} name
 */
function fieldOf(block, name) {
  const lines = block.split("\n").filter((line) => line.startsWith(`${name}:`));
  return lines.map((line) => line.slice(name.length + 1).replace(/^ /, "")).join("\n");
}

/**
 * @param {string} method
 * @param {string} route
 * @param {Options} options
 */
async function send(method, route, options) {
  const { query = {}, body, json = stringify(body), signal, accept = "application/json" } = options;
  const headers = new Headers({ accept });
  if (json !== undefined) headers.set("content-type", "application/json");
  const init = { method, headers, signal, body: json };
  const url = BASE + route.slice(1) + queryString(query);
  const response = await fetch(url, init).catch((error) => lost(error, method, options));
  if (response.ok) return response;
  // A proxy's error is not JSON.
  const error = await response.json().catch(() => ({}));
  const message = error.message ?? `HTTP ${response.status}`;
  const isInDoubt = response.status >= 500 && isChange(method, options);
  const text = isInDoubt ? `${message.replace(/\.$/, "")}. ${UNKNOWN_OUTCOME}` : message;
  throw new ApiError(error.error_code ?? response.status, text);
}

/**
 * A browser does not tell whether the request or its response was lost.
 * @param {unknown} error
 * @param {string} method
 * @param {Options} options
 * @returns {never}
 */
function lost(error, method, options) {
  if (options.signal?.aborted) throw error;
  if (!isChange(method, options)) throw new ApiError(0, "the broker cannot be reached");
  throw new ApiError(0, `The broker did not respond. ${UNKNOWN_OUTCOME}`);
}

/**
 * @param {string} method
 * @param {Options} options
 */
function isChange(method, { isDryRun }) {
  return method !== "GET" && !isDryRun;
}

/**
 * Reads what a dialog shows. `verify` reads it again, and throws if it has changed.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} read
 * @param {AbortSignal} signal
 */
export async function snapshot(read, signal) {
  const shown = await read(signal);
  return {
    shown,
    /** @param {AbortSignal} signal */
    async verify(signal) {
      if (stringify(await read(signal)) !== stringify(shown)) throw new Error(OUT_OF_DATE);
    },
  };
}
