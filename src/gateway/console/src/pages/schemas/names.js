// Subjects in contexts. The context `.lab` is the prefix `:.lab:` of its subjects.

import { h } from "../../lib/dom.js";
import { visible } from "../../lib/format.js";
import { href } from "../../lib/location.js";
import { badge } from "../../ui/parts.js";

/**
 * @param {string} subject
 * @returns {{ context: string | undefined, name: string }} no context for the default one
 */
export function splitSubject(subject) {
  const [prefix = "", context] = /^:(\.[^:]*):/.exec(subject) ?? [];
  return { context: context === "." ? undefined : context, name: subject.slice(prefix.length) };
}

/**
 * The subject that a reference means: one that names no context is in that of the referrer.
 * @param {string} subject
 * @param {string} referrer
 */
export function referredSubject(subject, referrer) {
  const { context } = splitSubject(referrer);
  return context && !subject.startsWith(":.") ? `:${context}:${subject}` : subject;
}

/**
 * @param {string} subject
 * @param {number} [version]
 */
export function subjectLink(subject, version) {
  const { context, name } = splitSubject(subject);
  const text = visible(name) + (version === undefined ? "" : `, version ${version}`);
  const target = h("a", { class: "name", href: href(["schemas", subject], { version }) }, text);
  return h("span", {}, target, context && [" ", badge(visible(context), "info")]);
}
