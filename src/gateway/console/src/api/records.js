// Reading and producing records.

/** @import { Parameters } from "../lib/location.js" */
import { parseKeepingData, parseKeepingNumbers, stringify } from "../lib/json.js";
import { ApiError, events, path, request } from "./http.js";

/** A list has at most this much of each key, value and header. */
const PREVIEW_BYTES = 16 * 1024;

/** How a list asks for its records. */
export const PREVIEW = { format: "readable", truncate: PREVIEW_BYTES };

/** The formats of Kafka's serializers. */
export const SERIALIZERS = {
  short: "Short",
  int: "Integer",
  long: "Long",
  float: "Float",
  double: "Double",
  uuid: "UUID",
  uuid_binary: "UUID in 16 bytes",
};

const RECONNECT_MS = 1000;

/** The broker sends something at least every 10 s. */
const TAIL_SILENCE_MS = 15_000;

/**
 * @typedef {object} Payload
 * @property {"text" | "json" | "base64" | "schema" | "readable" | "connect" | "internal" | keyof typeof SERIALIZERS} encoding
 * @property {string} data JSON text, which for `text` and `base64` is a quoted string
 * @property {number} size
 * @property {number} [schema_id]
 * @property {string} [schema_context]
 * @property {string} [stored] the bytes in base64, if encoding the data may give others
 * @property {string} [error] why decoding failed
 * @property {boolean} [deferred] it is decoded in a shorter list
 * @property {boolean} [truncated]
 */

/**
 * @typedef {object} StoredRecord
 * @property {number} partition
 * @property {Int64} offset
 * @property {Int64} timestamp
 * @property {Payload | null} key
 * @property {Payload | null} value
 * @property {{ key: string, value: Payload | null }[]} headers
 */

/** @typedef {{ partition: number, offset: Int64, message: string }} Skipped an unreadable batch */

/**
 * @typedef {object} SearchPage
 * @property {StoredRecord[]} records
 * @property {string | null} cursor
 * @property {number} scanned_records
 * @property {Skipped[]} skipped
 * @property {string} [decode_error]
 */

/** @typedef {{ isConnected: boolean, records: StoredRecord[], skipped: Skipped[] }} TailBatch */

/** @typedef {{ version: number, payload: Payload }} Example */

/**
 * @param {string} topic
 * @param {Parameters} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<SearchPage>}
 */
export function search(topic, query, signal) {
  const options = { query, signal, parser: parseKeepingData };
  return request("GET", path`/api/v1/topics/${topic}/search`, options);
}

/**
 * Returns one record, without truncation.
 * @param {string} topic
 * @param {{ partition: number, offset: Int64 }} position
 * @param {Parameters} [formats]
 */
export async function getRecord(topic, { partition, offset }, formats) {
  const position = { partitions: partition, offset, limit: 1, isolation: "read_uncommitted" };
  const query = { ...position, format: PREVIEW.format, ...formats };
  const [record] = (await search(topic, query)).records;
  if (record?.offset !== offset) throw new Error("the record has been deleted");
  return record;
}

/**
 * Whether a list has left out something of `record`, which {@link getRecord} returns.
 * @param {StoredRecord} record
 */
export function isPreview({ key, value, headers }) {
  const payloads = [key, value, ...headers.map((it) => it.value)];
  return payloads.some((it) => it?.truncated || it?.deferred);
}

/**
 * Yields the records that are appended from now on. The first batch shows that the tail is open.
 * After a lost connection it resumes where it was.
 * @param {string} topic
 * @param {Parameters} query
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<TailBatch>}
 */
export async function* tail(topic, query, signal) {
  const route = path`/api/v1/topics/${topic}/tail`;
  /** @type {string | undefined} */
  let cursor;
  for (;;) {
    try {
      const options = { query: { ...query, cursor }, signal };
      for await (const batch of events(route, options, TAIL_SILENCE_MS)) {
        cursor = batch.findLast((it) => it.id)?.id ?? cursor;
        yield* tailBatch(batch);
      }
    } catch (error) {
      const isRefused = error instanceof ApiError && error.status >= 400 && error.status < 500;
      if (isRefused || signal.aborted || !cursor) throw error;
    }
    yield { isConnected: false, records: [], skipped: [] };
    await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));
  }
}

/**
 * Yields the records in `batch`, and then throws if it ends with a failure.
 * @param {{ name: string, data: string }[]} batch
 */
function* tailBatch(batch) {
  /** @param {string} name */
  const all = (name) => batch.filter((it) => it.name === name).map((it) => it.data);
  yield {
    isConnected: true,
    records: /** @type {StoredRecord[]} */ (all("record").map(parseKeepingData)),
    skipped: /** @type {Skipped[]} */ (all("skipped").map(parseKeepingData)),
  };
  const [failure] = all("failure").map((data) => JSON.parse(data));
  if (failure) throw new ApiError(failure.error_code, failure.message);
}

/**
 * @param {string} topic
 * @returns {Promise<{ key: Example | null, value: Example | null }>}
 */
export function getExample(topic) {
  return request("GET", path`/api/v1/topics/${topic}/example`, { parser: parseKeepingData });
}

/**
 * Fails if the topic has been deleted, also if another has taken its name.
 * @param {{ name: string, id: string }} topic
 * @param {Pick<StoredRecord, "key" | "value" | "headers"> & { partition?: number }} record
 * @returns {Promise<{ partition: number, offset: Int64 }>}
 */
export function produce(topic, { partition, key, value, headers }) {
  const pairs = headers.map(
    (it) => `{"key":${stringify(it.key)},"value":${payloadJson(it.value)}}`,
  );
  const parts = `"key":${payloadJson(key)},"value":${payloadJson(value)},"headers":[${pairs}]`;
  const query = { topic_id: topic.id };
  const json = `{"partition":${partition ?? null},${parts}}`;
  return request("POST", path`/api/v1/topics/${topic.name}/records`, { json, query });
}

/**
 * The data stays text, because parsing it would reorder its keys.
 * @param {Payload | null} payload
 */
export function payloadJson(payload) {
  if (!payload) return "null";
  const { encoding, data, ...rest } = payload;
  return `{"encoding":"${encoding}","data":${data},${stringify(rest).slice(1)}`;
}

/**
 * Returns the text of a payload; for binary data that is base64.
 * @param {Payload} payload
 * @returns {string}
 */
export function textOf({ encoding, data }) {
  const isString = encoding === "text" || encoding === "base64" || encoding in SERIALIZERS;
  return isString && data.startsWith('"') ? JSON.parse(data) : data;
}

/** @param {Payload | null} payload */
export function contentOf(payload) {
  return payload && parseKeepingNumbers(payload.data);
}
