// The metadata and the rules of a version.

/** @import { Rule, Version } from "../../api/schemas.js" */
/** @import { Column } from "../../ui/table.js" */
import { h } from "../../lib/dom.js";
import { visible, words } from "../../lib/format.js";
import { badge, code, muted, section } from "../../ui/parts.js";
import { Table } from "../../ui/table.js";

const PHASES = /** @type {const} */ (["domainRules", "migrationRules", "encodingRules"]);

/** @type {Column<Rule & { phase: string }>[]} */
const RULE_COLUMNS = [
  {
    title: "Rule",
    cell: (it) => [it.name, it.disabled && [" ", badge("Disabled")], h("small", {}, it.doc)],
  },
  { title: "Phase", cell: (it) => words(it.phase.replace("Rules", "")), class: "optional" },
  { title: "Kind", cell: (it) => words(it.kind ?? ""), class: "optional" },
  { title: "Mode", cell: (it) => it.mode, class: "optional" },
  { title: "Type", cell: (it) => it.type },
  { title: "Applies", cell: (it) => [it.expr && code(it.expr), " ", tagList(it.tags ?? [])] },
];

/** @param {Version} version */
export function metadataSection({ metadata }) {
  const properties = Object.entries(metadata?.properties ?? {}).map(([name, value]) => {
    const shown = metadata?.sensitive?.includes(name) ? muted("hidden") : visible(`${value}`);
    return h("div", {}, h("dt", {}, visible(name)), h("dd", {}, shown));
  });
  const tags = Object.entries(metadata?.tags ?? {}).map(([path, tags]) =>
    h("div", {}, h("dt", {}, "Tags of ", code(visible(path))), h("dd", {}, tagList(tags ?? []))),
  );
  const list = h("dl", { class: "facts card padded" }, properties, tags);
  return list.childElementCount > 0 && section("Metadata", list);
}

/** @param {Version} version */
export function ruleSection({ ruleSet }) {
  const rules = PHASES.flatMap((phase) => (ruleSet?.[phase] ?? []).map((it) => ({ ...it, phase })));
  if (rules.length === 0) return undefined;
  /** @param {Rule & { phase: string }} rule */
  const key = (rule) => `${rule.phase} ${rule.name}`;
  const table = new Table({ label: "Rules", columns: RULE_COLUMNS, key, empty: "" });
  return section("Rules", table.setRows(rules).element);
}

/**
 * What a comparison shows below the schema, since two versions may differ only in this.
 * @param {Version} version
 */
export function contractText({ references, metadata, ruleSet }) {
  /** @type {(name: string, value: unknown) => unknown} */
  const hide = (name, value) =>
    typeof value === "string" && metadata?.sensitive?.includes(name) ? "(hidden)" : value;
  const parts = Object.entries({ References: references, Metadata: metadata, Rules: ruleSet });
  const present = parts.filter(([, part]) => part);
  return present.map(([name, part]) => `\n\n${name}: ${JSON.stringify(part, hide, 2)}`).join("");
}

/** @param {string[]} tags */
function tagList(tags) {
  return h(
    "span",
    { class: "inline" },
    tags.map((tag) => badge(visible(tag))),
  );
}
