// Shows a record: in the cells of a table, and in full.

/** @import { Payload, StoredRecord } from "../api/records.js" */
/** @import { Content } from "../lib/dom.js" */
/** @import { Parameters } from "../lib/location.js" */
/** @import { Column } from "./table.js" */
import { getRecord, isPreview, SERIALIZERS, textOf } from "../api/records.js";
import { fromBase64, hexDump, toHex } from "../lib/bytes.js";
import { fill, h } from "../lib/dom.js";
import { bytes, dateTime, visible } from "../lib/format.js";
import { href } from "../lib/location.js";
import { copyButton, jsonBlock, jsonLine, textBlock } from "./code.js";
import { Live } from "./live.js";
import { button, facts, muted, notice, section, stack } from "./parts.js";

const CELL_CHARACTERS_MAX = 240;

/** More of a key or value makes the browser slow. It can still be downloaded. */
const SHOWN_CHARACTERS_MAX = 1024 * 1024;
const DUMPED_BYTES_MAX = 64 * 1024;

const ENCODINGS = {
  text: "Text",
  json: "JSON",
  base64: "Binary",
  schema: "Schema",
  readable: "Schema",
  connect: "Kafka Connect",
  internal: "Internal",
  ...SERIALIZERS,
};

/** @type {Column<StoredRecord>[]} */
export const KEY_AND_VALUE = [
  { title: "Key", cell: (record) => preview(record.key), class: "payload short" },
  { title: "Value", cell: (record) => preview(record.value), class: "payload wide" },
];

/** @param {StoredRecord} record */
export function recordKey({ partition, offset }) {
  return `${partition}-${offset}`;
}

/**
 * A link to the topic's messages from this position on.
 * @param {{ topic: string, partition: number, offset: Int64 }} position
 * @param {Content} [label]
 */
export function recordLink({ topic, partition, offset }, label) {
  const address = href(["topics", topic, "messages"], { start: "offset", partition, offset });
  return h("a", { href: address }, label ?? `${topic}-${partition} at ${offset}`);
}

/**
 * Everything in a record. What the list has truncated or not decoded is loaded again.
 * @param {string} topic
 * @param {StoredRecord} record
 * @param {AbortSignal} signal
 * @param {{ formats?: Parameters, actions?: (whole: StoredRecord) => Content }} [options]
 */
export function recordDetails(topic, record, signal, { formats, actions } = {}) {
  /** @param {StoredRecord} whole */
  const show = (whole) => fullRecord(topic, whole, actions?.(whole));
  if (!isPreview(record)) return show(record);
  return new Live(signal, () => getRecord(topic, record, formats)).whenLoaded(show);
}

/**
 * @param {string} topic
 * @param {StoredRecord} record
 * @param {Content} actions
 */
function fullRecord(topic, record, actions) {
  const headers = record.headers.map(({ key, value }) =>
    h("div", {}, h("dt", {}, visible(key)), h("dd", {}, oneLine(value, DUMPED_BYTES_MAX))),
  );
  const side = stack(
    actions && h("div", { class: "actions" }, actions),
    record.key && payloadSection(topic, record, "key"),
    headers.length > 0 && section("Headers", h("dl", { class: "facts headers" }, headers)),
    facts({
      Position: recordLink({ ...record, topic }),
      Time: dateTime(record.timestamp),
      Timestamp: record.timestamp,
    }),
  );
  return h("div", { class: "record" }, payloadSection(topic, record, "value"), side);
}

/**
 * @param {string} topic
 * @param {StoredRecord} record
 * @param {"key" | "value"} part
 */
function payloadSection(topic, record, part) {
  const payload = record[part];
  const title = part === "key" ? "Key" : "Value";
  if (!payload) return section(title, muted("null"));
  const { encoding, size, schema_id: id, schema_context: context, error } = payload;
  const problem = h("div", { class: "contents" }, error && notice("warning", error));
  const download = () =>
    getRecord(topic, record, { format: "base64" }).then(
      (raw) =>
        save(`${topic}-${recordKey(record)}.${part}`, [
          fromBase64(raw[part] ? textOf(raw[part]) : ""),
        ]),
      (failure) => fill(problem, notice("danger", failure.message)),
    );
  const address = href(["schemas"], { id, subject: context && `:${context}:` });
  const schema = id !== undefined && h("a", { href: address }, `Schema ${id}`);
  return section(
    title,
    [problem, block(payload)],
    [
      muted([schema || ENCODINGS[encoding], ` · ${bytes(size)}`]),
      copyButton(textOf(payload)),
      button("Download", download),
    ],
  );
}

/** @param {Payload} payload */
function block(payload) {
  const text = textOf(payload);
  const more = "\n… Download it for the rest.";
  if (payload.encoding === "base64") {
    const dump = hexDump(leadingBytes(text, DUMPED_BYTES_MAX));
    return textBlock(payload.size > DUMPED_BYTES_MAX ? dump + more : dump);
  }
  if (text.length > SHOWN_CHARACTERS_MAX)
    return textBlock(text.slice(0, SHOWN_CHARACTERS_MAX) + more);
  return payload.encoding === "text" ? textBlock(text) : jsonBlock(text);
}

/** @param {Payload | null} payload */
function preview(payload) {
  return h("div", {}, oneLine(payload, CELL_CHARACTERS_MAX));
}

/**
 * @param {Payload | null} payload
 * @param {number} length
 */
function oneLine(payload, length) {
  if (!payload) return h("i", { class: "muted" }, "null");
  if (payload.size === 0 && payload.schema_id === undefined)
    return h("i", { class: "muted" }, "empty");
  const text = textOf(payload);
  if (payload.encoding === "base64") return muted(toHex(leadingBytes(text, length / 3)));
  const start = text.length > length ? `${text.slice(0, length)}…` : text;
  if (payload.encoding === "text") return visible(start);
  // In JSON, a tab can only be white space.
  return jsonLine(visible(start.replaceAll("\t", " ")));
}

/**
 * @param {string} base64
 * @param {number} count
 */
function leadingBytes(base64, count) {
  return fromBase64(base64.slice(0, Math.ceil(count / 3) * 4)).subarray(0, count);
}

/**
 * @param {string} name
 * @param {BlobPart[]} content
 */
export function save(name, content) {
  const address = URL.createObjectURL(new Blob(content, { type: "application/octet-stream" }));
  h("a", { href: address, download: name }).click();
  URL.revokeObjectURL(address);
}
