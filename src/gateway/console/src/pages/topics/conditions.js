// The comparisons of a search, as rows of controls and as the API's parameter `where`.

/** @import { StoredRecord } from "../../api/records.js" */
import { contentOf } from "../../api/records.js";
import { fill, h, uniqueId } from "../../lib/dom.js";
import { leaves, pathOf } from "../../lib/fields.js";
import { isJson } from "../../lib/json.js";
import { input, select, shownFor } from "../../ui/form.js";
import { button, iconButton } from "../../ui/parts.js";

const OPERATORS = ["=", "!=", ">", ">=", "<", "<=", "contains", "exists"];
const SUGGESTIONS_MAX = 500;

const PATH = String.raw`(?:\[[^\]]*\]|[^\s[!=<>])+`;
const VALUE = String.raw`"(?:[^"\\]|\\.)*"|\S+`;
const CONDITION = String.raw`\s*(${PATH})\s*(?:exists|([!<>]=|[=<>]|contains)\s*(${VALUE}))(?:\s+and\s|\s*$)`;

/** @typedef {{ path: string, operator: string, value: string }} Condition */

export class Conditions {
  /** @type {Set<() => Condition>} */
  #rows = new Set();
  /** @type {Set<string>} */
  #paths = new Set();
  #suggestions = h("datalist", { id: uniqueId() });
  element = h("div", { class: "conditions" }, this.#suggestions);
  adder = button("Add condition", () => this.#add({ path: "", operator: "=", value: "" }).focus(), {
    icon: "plus",
  });

  /** @param {string} where */
  constructor(where) {
    for (const condition of parse(where)) this.#add(condition);
  }

  get #values() {
    const all = [...this.#rows].map((read) => read());
    return all.filter(({ path, value }) => path !== "" || value !== "");
  }

  get paths() {
    return [...new Set(this.#values.map(({ path }) => path))];
  }

  /** Throws if a condition is incomplete. */
  toString() {
    this.#values.forEach(checkCondition);
    return this.#values.map(formatCondition).join(" and ");
  }

  /**
   * Offers the fields of these records as paths.
   * @param {StoredRecord[]} records
   */
  suggest(records) {
    const known = this.#paths.size;
    for (const record of records) {
      for (const [path, value] of fieldsOf(record)) {
        if (value !== null && this.#paths.size < SUGGESTIONS_MAX) this.#paths.add(path);
      }
    }
    if (this.#paths.size === known) return;
    fill(
      this.#suggestions,
      [...this.#paths].map((value) => h("option", { value })),
    );
  }

  /** @param {Condition} condition */
  #add(condition) {
    const list = this.#suggestions.id;
    const path = input({
      value: condition.path,
      list,
      placeholder: "Field",
      "aria-label": "Field",
    });
    const operator = select(
      OPERATORS.map((symbol) => /** @type {[string, string]} */ ([symbol, symbol])),
      condition.operator,
    );
    operator.ariaLabel = "Comparison";
    const value = input({
      value: condition.value,
      placeholder: "Value",
      "aria-label": "Compared with",
    });
    const read = () => ({
      path: pathOf(path.value.trim()),
      operator: operator.value,
      value: value.value.trim(),
    });
    const remove = () => {
      const { form } = path;
      this.#rows.delete(read);
      line.remove();
      this.adder.focus();
      form?.requestSubmit();
    };
    // The value is still to be typed, so a new operator does not start a search.
    operator.addEventListener("change", (event) => event.stopPropagation());
    const compared = shownFor(operator, OPERATORS.slice(0, -1), value);
    const line = h(
      "div",
      {},
      path,
      operator,
      compared,
      iconButton("close", "Remove condition", remove),
    );
    this.#rows.add(read);
    this.element.append(line);
    return path;
  }
}

/**
 * The values in a record's key and value, by their paths in a condition.
 * @param {StoredRecord} record
 */
export function fieldsOf({ key, value }) {
  const fields = [...leaves(contentOf(value), ""), ...leaves(contentOf(key), "$key")];
  return new Map(fields.filter(([path]) => path !== ""));
}

/** @param {Condition} condition */
function checkCondition({ path, operator, value }) {
  if (path === "") throw new Error(`The comparison with ${value} needs a field.`);
  if (operator === "exists") return;
  if (value === "") throw new Error(`${path} needs a value to compare with. Empty text is "".`);
  // In the quotes that it would get, `1 000` would be compared as text.
  const isAmount = /^[^\p{L}"].*\s/u.test(value) && !/^\d{4}-\d\d-\d\d/.test(value);
  if (/^[<>]/.test(operator) && isAmount) {
    throw new Error(`${path}: ${value} is no number or timestamp; put text in double quotes.`);
  }
}

/** @param {Condition} condition */
export function formatCondition({ path, operator, value }) {
  if (operator === "exists") return `${path} exists`;
  return `${path} ${operator} ${needsQuotes(value) ? JSON.stringify(value) : value}`;
}

/**
 * Without quotes, `42` is the number or the text. The user may type quotes to mean only the text.
 * @param {string} value
 */
function needsQuotes(value) {
  return value.startsWith('"') ? !isJson(value) : !/^[^\s'=<>]\S*$/.test(value);
}

/**
 * What cannot be parsed becomes one path, so that the broker says what is wrong with it.
 * @param {string} where
 * @returns {Condition[]}
 */
function parse(where) {
  const matches = [...where.matchAll(new RegExp(CONDITION, "giy"))];
  if (matches.map(([text]) => text).join("") !== where) {
    return [{ path: where, operator: "exists", value: "" }];
  }
  return matches.map(([, path = "", operator = "exists", value = ""]) => {
    const text = value.startsWith('"') && isJson(value) ? JSON.parse(value) : value;
    const isBare =
      text !== "" && text === text.trim() && needsQuotes(text) && !/^[<>]/.test(operator);
    return { path, operator, value: isBare ? text : value };
  });
}
