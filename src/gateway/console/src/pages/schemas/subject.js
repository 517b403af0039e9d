/** @import { Version } from "../../api/schemas.js" */
/** @import { Visit } from "../../lib/location.js" */
import {
  deleteSubject,
  deleteVersion,
  findSubject,
  getSettings,
  getVersion,
  listVersions,
} from "../../api/schemas.js";
import { h } from "../../lib/dom.js";
import { visible } from "../../lib/format.js";
import { isJson } from "../../lib/json.js";
import { href, navigate } from "../../lib/location.js";
import { copyButton, diffBlock, jsonBlock, textBlock } from "../../ui/code.js";
import { confirm } from "../../ui/dialog.js";
import { keepFocus } from "../../ui/focus.js";
import { select } from "../../ui/form.js";
import { Live, SLOW_INTERVAL_MS } from "../../ui/live.js";
import { button, code, header, link, notice, section, stats } from "../../ui/parts.js";
import { contractText, metadataSection, ruleSection } from "./contract.js";
import { formatOf, openRegister, openSettings, readable } from "./dialogs.js";
import { referredSubject, splitSubject, subjectLink } from "./names.js";

const SOFT_DELETION = " Its schemas stay readable by id, so existing records can still be decoded.";

/** @typedef {{ versions: number[], shown: Version, compared: Version | undefined }} Subject */

/**
 * @param {string} name
 * @param {Visit} visit
 */
export function subjectPage(name, { query, signal }) {
  const live = new Live(signal, (signal) => load(name, query, signal));
  const settings = new Live(signal, (signal) => getSettings(name, signal), SLOW_INTERVAL_MS);
  const configure = () => settings.value && openSettings(name, settings.value, settings.refresh);
  const actions = live.render(({ shown, versions }) => [
    shown.subject === name && button("Delete", () => remove(name, versions), { kind: "danger" }),
    button("Settings", configure),
    button("New version", () => openRegister(shown), { kind: "primary", icon: "plus" }),
  ]);
  /** @param {Subject} subject */
  const content = (subject) => [
    subject.shown.subject !== name &&
      notice("info", ["This name stands for ", subjectLink(subject.shown.subject), "."]),
    stats({
      Format: formatOf(subject.shown),
      Versions: subject.versions.length,
      "Schema id": subject.shown.id,
      Compatibility: settings.render((it) => it.compatibility),
      Mode: settings.render((it) => it.mode),
    }),
    metadataSection(subject.shown),
    schemaSection(subject),
    ruleSection(subject.shown),
    references(subject.shown),
  ];
  const { context, name: title } = splitSubject(name);
  const about = [
    context ? ["Context ", code(visible(context))] : "Default context",
    topicLink(name, signal),
    live.render(({ shown }) => [" · GUID ", code(shown.guid)]),
  ].flat();
  return [header(title, { parent: "schemas", about, actions }), live.whenLoaded(content)];
}

/**
 * @param {string} subject
 * @param {AbortSignal} signal
 */
function topicLink(subject, signal) {
  const live = new Live(signal, (signal) => findSubject(subject, signal));
  return live.render((found) => found?.topic && [" · topic ", link("topics", found.topic)]);
}

/**
 * @param {string} name
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 * @returns {Promise<Subject>}
 */
async function load(name, query, signal) {
  const other = query.get("compare");
  const [versions, shown, compared] = await Promise.all([
    listVersions(name, signal),
    getVersion(name, query.get("version") ?? "latest", signal),
    other ? getVersion(name, other, signal) : undefined,
  ]);
  return { versions, shown, compared };
}

/** @param {Subject} subject */
function schemaSection({ versions, shown, compared }) {
  /** @type {(prefix: string) => [string, string][]} */
  const choices = (prefix) => versions.toReversed().map((it) => [`${it}`, `${prefix} ${it}`]);
  const version = select(choices("Version"), `${shown.version}`);
  const compare = select(
    [["", "No comparison"], ...choices("Changes since")],
    `${compared?.version}`,
  );
  version.ariaLabel = "Version";
  compare.ariaLabel = "Compare with";
  const open = () =>
    navigate(href(["schemas", shown.subject], { version: version.value, compare: compare.value }));
  version.addEventListener("change", open);
  compare.addEventListener("change", open);

  const plain = isJson(shown.schema) ? jsonBlock : textBlock;
  const block = compared ? changes(compared, shown) : plain(shown.schema);
  block.classList.add("whole");
  const hasOthers = versions.length > 1;
  return section("Schema", block, [
    keepFocus("version", version),
    hasOthers && keepFocus("compare", compare),
    copyButton(readable(shown)),
    hasOthers && button("Delete version", () => removeVersion(shown), { kind: "danger" }),
  ]);
}

/**
 * Scrolls to the first change once it is shown.
 * @param {Version} before
 * @param {Version} after
 */
function changes(before, after) {
  const text = (/** @type {Version} */ version) => readable(version) + contractText(version);
  const block = diffBlock(text(before), text(after));
  const first = block.querySelector("ins, del");
  if (!first)
    return notice("info", `Versions ${before.version} and ${after.version} read the same.`);
  requestAnimationFrame(() => {
    const isInView = first.getBoundingClientRect().bottom < innerHeight;
    if (!isInView) first.scrollIntoView({ block: "center" });
  });
  return block;
}

/** @param {Version} version */
function references({ subject: referrer, references = [] }) {
  const lines = references.map(({ name, subject, version }) => {
    const target = subjectLink(referredSubject(subject, referrer), version);
    return h("div", {}, h("dt", {}, name), h("dd", {}, target));
  });
  return lines.length > 0 && section("References", h("dl", { class: "facts" }, lines));
}

/**
 * @param {string} name
 * @param {number[]} versions those that the page shows
 */
function remove(name, versions) {
  confirm({
    title: "Delete subject",
    content: ["This deletes every version of ", code(name), ".", SOFT_DELETION],
    submit: "Delete",
    async action(signal) {
      const added = (await listVersions(name, signal)).find((it) => !versions.includes(it));
      if (added) {
        throw new Error(
          `Version ${added} is new, so nothing was deleted. Reload the page to see it.`,
        );
      }
      await deleteSubject(name);
      return `Deleted ${name}`;
    },
    done: () => navigate(href(["schemas"])),
  });
}

/** @param {Version} version */
function removeVersion(version) {
  confirm({
    title: `Delete version ${version.version} of ${visible(version.subject)}`,
    content: "Its schema stays readable by id, so existing records can still be decoded.",
    submit: "Delete",
    action: () => deleteVersion(version).then(() => `Deleted version ${version.version}`),
    done: () => navigate(href(["schemas", version.subject])),
  });
}
