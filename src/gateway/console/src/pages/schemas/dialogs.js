// The dialogs that register a schema and change the registry's settings.

/** @import { Schema, Setting, Version } from "../../api/schemas.js" */
import { hasStatus, messageOf } from "../../api/http.js";
import { findSubject, register, setSettings } from "../../api/schemas.js";
import { fill, h } from "../../lib/dom.js";
import { words } from "../../lib/format.js";
import { indent, isJson } from "../../lib/json.js";
import { href, navigate } from "../../lib/location.js";
import { openForm } from "../../ui/dialog.js";
import { field, input, pairs, row, select, textarea } from "../../ui/form.js";
import { button, notice } from "../../ui/parts.js";
import { incompatibilities, scaleWarnings } from "./verdict.js";

/** @type {Record<string, string>} */
const FORMATS = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

const LEVELS = ["BACKWARD", "FORWARD", "FULL"].flatMap((it) => [it, `${it}_TRANSITIVE`]);

const CHOICES = { compatibility: [...LEVELS, "NONE"], mode: ["READWRITE", "READONLY", "IMPORT"] };

/** @param {Pick<Schema, "schemaType">} schema */
export function formatOf({ schemaType = "AVRO" }) {
  return FORMATS[schemaType] ?? schemaType;
}

/** @param {Schema} schema */
export function readable({ schema }) {
  return isJson(schema) ? indent(schema) : schema;
}

/** @param {Version} [base] the version that the new one starts from */
export function openRegister(base) {
  const subject = input({
    required: true,
    value: base?.subject,
    placeholder: "orders-value",
    readonly: Boolean(base),
  });
  const format = select(FORMATS, base?.schemaType);
  const text = textarea(base ? readable(base) : "", {
    required: true,
    rows: 14,
    wrap: "off",
    autofocus: Boolean(base),
  });
  const references = pairs(
    "Reference",
    base?.references?.map((it) => [it.name, `${it.subject}:${it.version}`]),
    "subject:version",
  );
  const verdict = h("div", { class: "contents" });
  /** @returns {Schema} */
  const schema = () => ({
    schema: text.value,
    schemaType: format.value,
    references: references.values().map(parseReference),
  });
  const cautions = h("div", { class: "contents" });
  const { form, problem, submitter } = openForm({
    title: base ? "Register a new version" : "Register schema",
    content: [
      row(field("Subject", subject), field("Format", format)),
      field("Schema", text),
      references.element,
      cautions,
      verdict,
    ],
    submit: "Register",
    wide: true,
    action(signal) {
      fill(verdict);
      return registerNew(subject.value, schema(), signal);
    },
    done: () => navigate(href(["schemas", subject.value])),
  });
  const check = async () => {
    if (!form.reportValidity()) return;
    fill(problem);
    fill(verdict, await compatibility(subject.value, schema));
    verdict.firstElementChild?.scrollIntoView({ block: "nearest" });
  };
  form.addEventListener("input", () => {
    fill(verdict);
    fill(cautions, base && scaleWarnings(base.schema, text.value));
  });
  if (base) submitter.before(button("Check compatibility", check));
}

/**
 * The registry also reports success for a schema that the subject has, and adds no version.
 * @param {string} subject
 * @param {Schema} schema
 * @param {AbortSignal} signal
 */
async function registerNew(subject, schema, signal) {
  const latest = (await findSubject(subject, signal))?.version ?? 0;
  const { id, version } = await register(subject, schema).catch(async (error) => {
    const reasons = hasStatus(error, 409) && (await incompatibilities(subject, schema));
    throw reasons ? new Error(["The schema is not compatible.", ...reasons].join(" ")) : error;
  });
  if (version <= latest) {
    throw new Error(`This schema is already version ${version}. The latest is still ${latest}.`);
  }
  return `Registered version ${version}, with id ${id}`;
}

/**
 * @param {string} subject
 * @param {() => Schema} schema
 */
async function compatibility(subject, schema) {
  try {
    const messages = await incompatibilities(subject, schema());
    if (!messages) return notice("good", "The schema is compatible.");
    const reasons = h(
      "ul",
      {},
      messages.map((it) => h("li", {}, it)),
    );
    return notice("danger", "The schema is not compatible.", reasons);
  } catch (error) {
    return notice("danger", messageOf(error));
  }
}

/** @param {[string, string]} pair */
function parseReference([name, target]) {
  const [, subject, version] = /^(.+):(\d+)$/.exec(target) ?? [];
  if (!subject) throw new Error(`Write the reference ${name} as subject:version.`);
  return { name, subject, version: Number(version) };
}

/**
 * @param {string | undefined} subject
 * @param {{ compatibility: string, mode: string }} current
 * @param {() => unknown} done
 */
export function openSettings(subject, current, done) {
  const settings = /** @type {const} */ (["compatibility", "mode"]).map((name) => {
    /** @type {[string, string][]} */
    const choices = CHOICES[name].map((it) => [it, it]);
    if (subject !== undefined) choices.push(["", "Follow the global setting"]);
    return { name, control: select(choices, current[name]) };
  });
  openForm({
    title: subject === undefined ? "Global settings" : `Settings of ${subject}`,
    content: row(settings.map(({ name, control }) => field(words(name), control))),
    submit: "Save",
    async action() {
      /** @type {Setting[]} */
      const chosen = settings.map(({ name, control }) => [name, control.value]);
      const changed = chosen.filter(([name, value]) => value !== current[name]);
      // A read-only subject refuses a new level, so the mode changes first only to allow writes.
      await setSettings(subject, current.mode === "READONLY" ? changed.toReversed() : changed);
      return "Saved the settings";
    },
    done,
  });
}
