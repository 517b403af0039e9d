// The HTTP client of the control API, which docs/reference/controls.yaml describes. Keys are in
// camelCase here, and in snake_case there.

import { once } from "node:events";
import { Agent, request } from "node:http";
import { json } from "node:stream/consumers";

const DEFAULT_WAIT_MS = 30_000;

// The global agent may have a proxy, and the controls refuse the headers of a browser's `fetch`.
const agent = new Agent();

export class BrokerError extends Error {
  name = "BrokerError";
}

export class Client {
  #url;
  #timeoutMs;

  constructor(url, timeoutMs) {
    this.#url = url;
    this.#timeoutMs = timeoutMs;
  }

  async request(method, path, body) {
    const url = new URL(path, this.#url);
    const sent = request(url, { method, agent, signal: AbortSignal.timeout(this.#timeoutMs) });
    sent.end(body && JSON.stringify(renameKeys(body, snakeCase)));
    let response;
    let result;
    try {
      [response] = await once(sent, "response");
      result = await json(response);
    } catch (cause) {
      throw new BrokerError(`${method} ${url} failed: ${cause.message}`, { cause });
    }
    if (response.statusCode !== 200) throw new BrokerError(result.error);
    return renameKeys(result, camelCase);
  }

  query(path, fields) {
    const pairs = Object.entries(renameKeys(fields, snakeCase));
    const query = new URLSearchParams(pairs.filter(([, value]) => value !== undefined));
    return this.request("GET", `${path}?${query}`);
  }

  wait(name, { timeoutMs = DEFAULT_WAIT_MS, ...fields }) {
    const patient = new Client(this.#url, this.#timeoutMs + timeoutMs);
    return patient.request("POST", `/wait/${name}`, { ...fields, timeoutMs });
  }
}

function renameKeys(value, rename) {
  if (Array.isArray(value)) return value.map((element) => renameKeys(element, rename));
  if (value === null || typeof value !== "object") return value;
  const entries = Object.entries(value);
  return Object.fromEntries(
    entries.map(([key, field]) => [rename(key), renameKeys(field, rename)]),
  );
}

function snakeCase(key) {
  return key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

function camelCase(key) {
  return key.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase());
}
