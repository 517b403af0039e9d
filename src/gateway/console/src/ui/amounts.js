// The values of configs that are durations or sizes, which can be typed with a unit.

import { h } from "../lib/dom.js";
import { integer } from "../lib/format.js";
import { DURATION, lacksUnit, parseAmount, SIZE, withUnit } from "../lib/units.js";

/** For these, -1 means no limit. */
const CAN_BE_UNLIMITED = /^(log\.)?retention\.(ms|bytes)$/;

/** @param {string} name of a config or quota */
export function quantityOf(name) {
  if (name.endsWith(".ms")) return DURATION;
  return name.endsWith(".bytes") || name.endsWith("_byte_rate") ? SIZE : undefined;
}

/**
 * The text with which an editor of the config begins.
 * @param {string} name
 * @param {string} value
 */
export function editable(name, value) {
  if (value === "-1" && CAN_BE_UNLIMITED.test(name)) return "unlimited";
  const quantity = quantityOf(name);
  return quantity ? withUnit(value, quantity) : value;
}

/**
 * The value to send for what was typed. Throws if that is not an amount, and should be.
 * @param {string} name
 * @param {string} text
 */
export function configValue(name, text) {
  const quantity = quantityOf(name);
  if (!quantity || text === "") return text;
  const amount = amountOf(name, text);
  if (amount === undefined) throw new Error(`${name} cannot be "${text}". ${advice(name)}`);
  if (lacksUnit(text, quantity)) {
    throw new Error(`${name} needs a unit, as in "${amount} ms", "${amount} s" or "${amount} d".`);
  }
  return `${amount}`;
}

/**
 * A hint that shows what the text of `control` comes to, while it is typed.
 * @param {HTMLInputElement} control
 * @param {string | HTMLInputElement} config its name, or the input that has it
 */
export function amountHint(control, config) {
  const hint = h("span");
  const update = () => {
    const name = typeof config === "string" ? config : config.value;
    const amount = amountOf(name, control.value);
    const base = quantityOf(name)?.base;
    const meaning = amount === undefined || amount < 0n ? "" : `${integer(amount)} ${base}. `;
    hint.textContent = base ? meaning + advice(name) : "";
  };
  control.addEventListener("input", update);
  if (typeof config !== "string") config.addEventListener("input", update);
  update();
  return hint;
}

/**
 * @param {string} name
 * @param {string} text
 */
function amountOf(name, text) {
  if (CAN_BE_UNLIMITED.test(name) && text.trim().toLowerCase() === "unlimited") return -1n;
  const quantity = quantityOf(name);
  const amount = name.endsWith("_byte_rate") ? text.replace(/\/s\s*$/, "") : text;
  return quantity && parseAmount(amount, quantity);
}

/** @param {string} name */
function advice(name) {
  const unlimited = CAN_BE_UNLIMITED.test(name) ? "; or unlimited" : "";
  return `For example ${quantityOf(name)?.examples}${unlimited}.`;
}
