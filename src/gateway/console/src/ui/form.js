// Form controls.

/** @import { Attributes, Content } from "../lib/dom.js" */
import { h, uniqueId } from "../lib/dom.js";
import { button, iconButton } from "./parts.js";

const LITERAL = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

/**
 * A control with its label.
 * @param {string} label
 * @param {HTMLElement} control
 * @param {Content} [hint]
 */
export function field(label, control, hint) {
  control.id = uniqueId();
  const help = hint && h("small", { id: `${control.id}-hint` }, hint);
  if (help) control.setAttribute("aria-describedby", help.id);
  return h("div", { class: "field" }, h("label", { for: control.id }, label), control, help);
}

/** @param {Content[]} fields side by side */
export function row(...fields) {
  return h("div", { class: "fields" }, ...fields);
}

/** @param {Attributes} [attributes] */
export function input(attributes = {}) {
  return h("input", { type: "text", ...LITERAL, ...attributes });
}

/**
 * An input for a new name, in which a space at either end would not be noticed.
 * @param {Attributes} [attributes]
 */
export function nameInput(attributes = {}) {
  const title = "A name without a space at its start or end";
  return input({ pattern: String.raw`\S(.*\S)?`, title, ...attributes });
}

/**
 * An input for digits. It is not of the type `number`, which rounds 64-bit values.
 * @param {Attributes} [attributes]
 */
export function integerInput(attributes = {}) {
  return input({ inputmode: "numeric", pattern: "[0-9]+", title: "A whole number", ...attributes });
}

/** @param {Attributes} [attributes] */
export function timeInput(attributes = {}) {
  return input({ type: "datetime-local", step: 1, ...attributes });
}

/**
 * @param {string} value
 * @param {Attributes} [attributes]
 */
export function textarea(value, attributes = {}) {
  return h("textarea", { rows: 6, ...LITERAL, ...attributes }, value);
}

/**
 * @param {Record<string, string> | [string, string][]} choices labels by value
 * @param {string | null} [selected]
 */
export function select(choices, selected) {
  const entries = Array.isArray(choices) ? choices : Object.entries(choices);
  const options = entries.map(([value, label]) =>
    h("option", { value, selected: value === selected }, label),
  );
  return h("select", {}, options);
}

/**
 * @param {string} label
 * @param {boolean} [checked]
 */
export function checkbox(label, checked = false) {
  const control = h("input", { type: "checkbox", checked });
  return { control, element: h("label", { class: "checkbox" }, control, label) };
}

/**
 * Shows a field only while `choice` has one of `values`. A hidden field is not validated.
 * @param {HTMLSelectElement | HTMLInputElement} choice
 * @param {string[] | ((value: string) => boolean)} values
 * @param {Content} content
 */
export function shownFor(choice, values, content) {
  const group = h("fieldset", { class: "contents" }, content);
  const update = () => {
    const isShown = Array.isArray(values) ? values.includes(choice.value) : values(choice.value);
    group.disabled = !isShown;
    group.hidden = group.disabled;
  };
  choice.addEventListener("change", update);
  choice.addEventListener("input", update);
  update();
  return group;
}

/**
 * A list of names with values, to which the user adds.
 * @param {string} noun what one pair is, such as "Header"
 * @param {[string, string][]} [initial]
 * @param {string} [placeholder] of a value
 */
export function pairs(noun, initial = [], placeholder = "Value") {
  /** @type {Set<[HTMLInputElement, HTMLInputElement]>} */
  const entries = new Set();
  const adder = button(`Add ${noun.toLowerCase()}`, () => add("", "").focus(), { icon: "plus" });
  const element = h("fieldset", { class: "pairs" }, h("legend", {}, `${noun}s`), adder);

  /** @type {(name: string, value: string) => HTMLElement} */
  const add = (name, value) => {
    /** @type {[HTMLInputElement, HTMLInputElement]} */
    const entry = [
      input({ value: name, required: true, placeholder: "Name", "aria-label": `${noun} name` }),
      input({ value, placeholder, "aria-label": `${noun} value` }),
    ];
    const remove = () => {
      entries.delete(entry);
      line.remove();
      adder.focus();
    };
    const line = h("div", {}, entry, iconButton("close", `Remove ${noun.toLowerCase()}`, remove));
    entries.add(entry);
    adder.before(line);
    return entry[0];
  };
  for (const [name, value] of initial) add(name, value);

  /** @returns {[string, string][]} */
  const values = () => [...entries].map(([name, value]) => [name.value, value.value]);
  return { element, values };
}
