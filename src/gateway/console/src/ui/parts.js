// The small parts that pages are made of.

/** @import { Content } from "../lib/dom.js" */
/** @import { IconName } from "./icons.js" */
import { h } from "../lib/dom.js";
import { integer, visible, words } from "../lib/format.js";
import { href } from "../lib/location.js";
import { keepFocus } from "./focus.js";
import { icon } from "./icons.js";

/** @typedef {"neutral" | "good" | "info" | "warning" | "danger"} Tone */

/**
 * The title of a page, which also names the browser's tab.
 * @param {string} title
 * @param {{ parent?: string, about?: Content, actions?: Content }} [options] `parent` is a section
 */
export function header(title, { parent, about, actions } = {}) {
  document.title = `${title} · Highwater`;
  return h(
    "header",
    { class: "page-header" },
    h(
      "div",
      {},
      parent && h("a", { class: "parent", href: href([parent]) }, words(parent)),
      h("h1", {}, visible(title)),
      about && h("p", { class: "muted" }, about),
    ),
    h("div", { class: "actions" }, actions),
  );
}

/**
 * Links to the views below `path`, and the content of the current one. The first is the default.
 * @param {string[]} path
 * @param {string | undefined} current
 * @param {Record<string, [label: string, view: () => Content]>} views
 */
export function tabs(path, current, views) {
  const entries = Object.entries(views);
  const selected = entries.find(([name]) => name === current) ?? entries[0];
  const links = entries.map(([name, [label]]) => {
    const address = href([...path, name]);
    const attributes = { href: address, "aria-current": name === selected?.[0] && "page" };
    return keepFocus(address, h("a", attributes, label));
  });
  const nav = h("nav", { class: "tabs", "aria-label": "Views" }, links);
  return stack(nav, selected?.[1][1]());
}

/** @param {Content[]} children */
export function stack(...children) {
  return h("div", { class: "stack" }, ...children);
}

/**
 * @param {string} title
 * @param {Content} content
 * @param {Content} [actions]
 */
export function section(title, content, actions) {
  const heading = h("header", {}, h("h2", {}, title), h("div", { class: "actions" }, actions));
  return h("section", { class: "section" }, heading, content);
}

/**
 * A row of headline figures.
 * @param {Record<string, Content>} figures by label
 */
export function stats(figures) {
  return definitions("stats card", figures);
}

/** @param {Record<string, Content>} values by label */
export function facts(values) {
  return definitions("facts", values);
}

/**
 * @param {string} className
 * @param {Record<string, Content>} values
 */
function definitions(className, values) {
  const pairs = Object.entries(values).map(([label, value]) =>
    h("div", {}, h("dt", {}, label), h("dd", {}, value)),
  );
  return h("dl", { class: className }, pairs);
}

/**
 * @param {string} label
 * @param {() => unknown} onclick
 * @param {{ kind?: "primary" | "danger", icon?: IconName }} [options]
 */
export function button(label, onclick, options = {}) {
  const attributes = { type: "button", class: options.kind, onclick };
  return h("button", attributes, options.icon && icon(options.icon), label);
}

/**
 * @param {IconName} name
 * @param {string} label
 * @param {() => unknown} onclick
 */
export function iconButton(name, label, onclick) {
  const attributes = { type: "button", class: "quiet", title: label, "aria-label": label, onclick };
  return h("button", attributes, icon(name));
}

/**
 * A link to a topic, group or other named thing.
 * @param {string} sectionName
 * @param {string} name
 */
export function link(sectionName, name) {
  return h(
    "a",
    { class: "name", href: href([sectionName, name]) },
    visible(name) || muted("(empty name)"),
  );
}

/**
 * Links to the first few of `names`.
 * @param {string} sectionName
 * @param {string[]} names
 * @param {number} [omitted] how many there are beyond `names`
 */
export function links(sectionName, names, omitted = 0) {
  const shown = names.slice(0, 3).map((name) => link(sectionName, name));
  const more = names.length - shown.length + omitted;
  return h("span", { class: "inline" }, shown, more > 0 && muted(`and ${integer(more)} more`));
}

/**
 * @param {string} text
 * @param {Tone} [tone]
 */
export function badge(text, tone = "neutral") {
  return h("span", { class: `badge ${tone}` }, text);
}

/** @param {Content} content */
export function muted(content) {
  return h("span", { class: "muted" }, content);
}

/** @param {Content} content */
export function code(content) {
  return h("code", {}, content);
}

/**
 * @param {Tone} tone
 * @param {Content[]} content
 */
export function notice(tone, ...content) {
  const role = tone === "danger" ? "alert" : "status";
  return h("div", { class: `notice ${tone}`, role }, ...content);
}

/**
 * What a list shows while it has nothing: what would be here, and how to get it.
 * @param {string} title
 * @param {Content} text
 * @param {Content} [command]
 */
export function empty(title, text, command) {
  const example = command && h("pre", { tabindex: 0 }, command);
  return h("div", { class: "empty" }, h("h3", {}, title), h("p", {}, text), example);
}

/**
 * A bar that is filled to `used` of `limit`.
 * @param {string} label
 * @param {Int64} used
 * @param {Int64} limit
 */
export function meter(label, used, limit) {
  const value = Number(used) / (Number(limit) || 1);
  return h("meter", { "aria-label": label, value, low: 0.8, high: 0.95, optimum: 0 });
}
