// The dialog that produces one record: a new one, or a copy that can be edited.

/** @import { Example, Payload, StoredRecord } from "../../api/records.js" */
/** @import { Topic } from "../../api/topics.js" */
import { messageOf } from "../../api/http.js";
import { getExample, produce, SERIALIZERS, textOf } from "../../api/records.js";
import { fromBase64 } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { indent, isJson } from "../../lib/json.js";
import { openForm } from "../../ui/dialog.js";
import { field, integerInput, pairs, row, select, textarea } from "../../ui/form.js";
import { notice } from "../../ui/parts.js";

const FORMATS = { text: "Text", json: "JSON", base64: "Base64", null: "Null", ...SERIALIZERS };
const ROWS_MAX = 16;

/**
 * @param {Topic} topic
 * @param {() => unknown} done
 * @param {StoredRecord} [original] not truncated
 */
export async function openProduce(topic, done, original) {
  const key = new PartEditor("Key", 1, original?.key);
  const value = new PartEditor("Value", 8, original?.value);
  const partition = integerInput({ placeholder: "By key", value: original?.partition });
  // Another key may belong to another partition.
  key.text.addEventListener("input", () => {
    if (original && partition.value === partition.defaultValue) partition.value = "";
  });
  const headers = headerEditor(original?.headers ?? []);
  const { body, submitter } = openForm({
    title: `Produce to ${topic.name}`,
    content: [
      field("Key", key.text),
      field("Value", value.text),
      row(
        field("Key format", key.format),
        field("Value format", value.format),
        field("Partition", partition),
      ),
      headers.element,
    ],
    submit: "Produce",
    wide: true,
    async action() {
      const written = await produce(topic, {
        key: key.text.value === "" && !original?.key ? null : key.payload(),
        value: value.payload(),
        partition: partition.value ? Number(partition.value) : undefined,
        headers: headers.values(),
      });
      return `Produced to partition ${written.partition} at offset ${written.offset}`;
    },
    done,
  });

  // Until the schemas are known, the record could be written as text by mistake.
  submitter.disabled = true;
  // Without access to the registry, the other formats still work.
  const examples = await getExample(topic.name).catch((/** @type {unknown} */ error) => {
    const text = `The topic's schemas are unknown, so text is not encoded: ${messageOf(error)}`;
    body.append(notice("warning", text));
  });
  submitter.disabled = false;
  if (examples?.key) key.offer(examples.key);
  if (examples?.value) value.offer(examples.value);
}

/** The text and the format of a key or value. */
class PartEditor {
  format = select(FORMATS);
  /** What the formats with a schema add to the data. @type {Map<string, Payload>} */
  #templates = new Map();
  #name;
  #original;
  /** The format and the text with which the original was shown. */
  #unedited = "";
  #usesCrlf = false;

  /**
   * @param {string} name
   * @param {number} rows
   * @param {Payload | null} [original]
   */
  constructor(name, rows, original) {
    this.#name = name.toLowerCase();
    this.#original = original;
    this.text = textarea("", { rows, placeholder: name === "Key" && "None" });
    this.format.addEventListener("change", () => this.#update());
    if (original) this.#show(original);
    else if (original === null && name === "Value") this.format.value = "null";
    this.#unedited = this.#state;
    this.#update();
  }

  /** @param {Example} example */
  offer({ version, payload }) {
    const isUntouched = this.#original === undefined && this.#state === this.#unedited;
    const isTyped = this.#original === undefined && this.format.selectedIndex === 0;
    const value = this.#addFormat(payload, `Schema, version ${version}`);
    if (isUntouched && !payload.error) this.#setText(indent(payload.data));
    if (isTyped) this.format.value = value;
  }

  /** @returns {Payload | null} */
  payload() {
    if (this.#original && this.#state === this.#unedited) return this.#original;
    const { value: format } = this.format;
    // The control has turned each CRLF into LF.
    const text = this.#usesCrlf ? this.text.value.replaceAll("\n", "\r\n") : this.text.value;
    const template = this.#templates.get(format);
    if (format === "null") return null;
    if (format === "base64") return quoted(format, text.replace(/\s/g, ""));
    if (format in SERIALIZERS) {
      const encoding = /** @type {Payload["encoding"]} */ (format);
      return isJson(text) ? { encoding, data: text, size: 0 } : quoted(encoding, text.trim());
    }
    if (format !== "text") this.#checkJson(text);
    // The field has one row, so what Enter has added cannot be seen.
    if (format === "text" && this.#name === "key" && text.includes("\n")) {
      throw new Error("The key has a line break. Remove it, or enter the key as Base64.");
    }
    // JSON without a schema is stored as it was typed.
    return template ? { ...template, data: text, error: undefined } : quoted("text", text);
  }

  get #state() {
    return `${this.format.value}\n${this.text.value}`;
  }

  /** @param {Payload} payload */
  #show(payload) {
    const { encoding, schema_id: id } = payload;
    const hasSchema = encoding === "readable" || encoding === "connect";
    const label = encoding === "connect" ? "JSON with its Connect schema" : `Schema ${id}`;
    this.format.value = hasSchema ? this.#addFormat(payload, label) : encoding;
    const stored = encoding === "json" && payload.stored && fromBase64(payload.stored);
    const text = stored ? new TextDecoder().decode(stored) : textOf(payload);
    this.#usesCrlf = text.includes("\r\n") && !/(?<!\r)\n/.test(text);
    this.#setText(hasSchema ? indent(text) : text);
  }

  /**
   * @param {Payload} template
   * @param {string} label
   */
  #addFormat(template, label) {
    const value = `${template.encoding}-${template.schema_id}`;
    if (this.#templates.has(value)) return value;
    this.#templates.set(value, template);
    this.format.append(h("option", { value }, label));
    return value;
  }

  /** @param {string} text */
  #setText(text) {
    this.text.value = text;
    this.text.rows = Math.max(this.text.rows, Math.min(text.split("\n").length, ROWS_MAX));
    this.text.setSelectionRange(0, 0);
  }

  #update() {
    this.text.disabled = this.format.value === "null";
  }

  /** @param {string} text */
  #checkJson(text) {
    try {
      JSON.parse(text);
    } catch (error) {
      throw new Error(`The ${this.#name} is not valid JSON: ${messageOf(error)}`);
    }
  }
}

/**
 * A header that is left as it is keeps its bytes, even if they are no text.
 * @param {StoredRecord["headers"]} originals
 */
function headerEditor(originals) {
  /** @type {(header: StoredRecord["headers"][number]) => [string, string]} */
  const shown = ({ key, value }) => [key, value ? textOf(value).replace(/[\r\n]/g, "") : ""];
  const { element, values } = pairs("Header", originals.map(shown));
  const current = () => {
    const unused = [...originals];
    return values().map(([key, text]) => {
      const index = unused.findIndex((it) => it.key === key && shown(it)[1] === text);
      return (index >= 0 && unused.splice(index, 1)[0]) || { key, value: quoted("text", text) };
    });
  };
  // Kafka allows a header without a name.
  for (const control of element.querySelectorAll("input")) control.required = false;
  return { element, values: current };
}

/**
 * @param {Payload["encoding"]} encoding
 * @param {string} text
 * @returns {Payload}
 */
function quoted(encoding, text) {
  return { encoding, data: JSON.stringify(text), size: 0 };
}
