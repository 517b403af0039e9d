// The dialogs that register a schema and change the registry's settings.

/** @import { Schema, Version } from "../../api/schemas.js" */
import { messageOf } from "../../api/http.js";
import { checkCompatibility, register, setSetting } from "../../api/schemas.js";
import { fill, h } from "../../lib/dom.js";
import { words } from "../../lib/format.js";
import { indent, isJson } from "../../lib/json.js";
import { href, navigate } from "../../lib/location.js";
import { openForm } from "../../ui/dialog.js";
import { field, input, pairs, row, select, textarea } from "../../ui/form.js";
import { button, notice } from "../../ui/parts.js";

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
  const { form, submitter } = openForm({
    title: base ? "Register a new version" : "Register schema",
    content: [
      row(field("Subject", subject), field("Format", format)),
      field("Schema", text),
      references.element,
      verdict,
    ],
    submit: "Register",
    wide: true,
    action: async () => `Registered with id ${(await register(subject.value, schema())).id}`,
    done: () => navigate(href(["schemas", subject.value])),
  });
  const check = async () => {
    if (!form.reportValidity()) return;
    fill(verdict, await compatibility(subject.value, schema));
    verdict.firstElementChild?.scrollIntoView({ block: "nearest" });
  };
  form.addEventListener("input", () => fill(verdict));
  if (base) submitter.before(button("Check compatibility", check));
}

/**
 * @param {string} subject
 * @param {() => Schema} schema
 */
async function compatibility(subject, schema) {
  try {
    const { is_compatible, messages = [] } = await checkCompatibility(subject, schema());
    if (is_compatible) return notice("good", "The schema is compatible.");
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
      // A read-only subject refuses a new level, so the mode changes first only to allow writes.
      const ordered = current.mode === "READONLY" ? settings.toReversed() : settings;
      for (const { name, control } of ordered) {
        if (control.value !== current[name]) await setSetting(subject, name, control.value);
      }
      return "Saved the settings";
    },
    done,
  });
}
