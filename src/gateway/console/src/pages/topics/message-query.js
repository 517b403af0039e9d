// The form above a topic's messages. Its values are also in the address.

/** @import { Topic } from "../../api/topics.js" */
/** @import { Parameters } from "../../lib/location.js" */
import { PREVIEW, SERIALIZERS } from "../../api/records.js";
import { h } from "../../lib/dom.js";
import { dateTime } from "../../lib/format.js";
import { remember } from "../../lib/location.js";
import { field, input, integerInput, select, shownFor, timeInput } from "../../ui/form.js";
import { Conditions, formatCondition } from "./conditions.js";

const STARTS = { newest: "Newest", oldest: "Oldest", offset: "Offset", time: "Time" };
const FIELDS = { text: "Anywhere", key: "Key", header: "Header" };
const FORMATS = {
  readable: "Detected",
  auto: "Standard JSON",
  text: "Text",
  base64: "Hex",
  ...SERIALIZERS,
};
const PERIODS = {
  any: "Any time",
  "15m": "Last 15 minutes",
  "1h": "Last hour",
  "24h": "Last 24 hours",
  "7d": "Last 7 days",
};
/** @type {Record<string, number>} */
const PERIOD_MINUTES = { "15m": 15, "1h": 60, "24h": 24 * 60, "7d": 7 * 24 * 60 };
const ISOLATIONS = { read_committed: "Committed", read_uncommitted: "All" };

/** @type {Record<string, string>} */
const PLACEHOLDERS = {
  text: "Text in the key, value or headers",
  key: "The exact key",
  header: "Name",
};

/**
 * @param {Topic} topic
 * @param {URLSearchParams} address
 */
export function messageQuery(topic, address) {
  const query = upgraded(address);
  const conditions = new Conditions(query.get("where") ?? "");
  /** @type {[string, string][]} */
  const partitions = topic.partitions.map((it) => [`${it.partition}`, `${it.partition}`]);
  const controls = {
    start: linkedChoice(STARTS, query.get("start")),
    offset: integerInput({ required: true, value: query.get("offset"), size: 10 }),
    time: timeInput({ required: true, value: localTime(query.get("time")) }),
    period: linkedChoice(PERIODS, query.get("period")),
    partition: linkedChoice([["", "All"], ...partitions], query.get("partition")),
    in: linkedChoice(FIELDS, query.get("in")),
    find: input({ type: "search", value: query.get("find"), "data-filter": true }),
    equals: input({ value: query.get("equals"), placeholder: "Any value", size: 12 }),
    key_format: linkedChoice(FORMATS, query.get("key_format")),
    value_format: linkedChoice(FORMATS, query.get("value_format")),
    isolation: linkedChoice(ISOLATIONS, query.get("isolation")),
  };
  const hint = () =>
    controls.find.setAttribute("placeholder", PLACEHOLDERS[controls.in.value] ?? "");
  controls.in.addEventListener("change", hint);
  hint();

  const search = field("Search", controls.find);
  search.classList.add("grow");
  const scope = [
    field("Start at", controls.start),
    shownFor(controls.start, ["offset"], field("Offset", controls.offset)),
    shownFor(controls.start, ["time"], field("Time", controls.time)),
    shownFor(controls.start, ["newest", "oldest", "offset"], field("Period", controls.period)),
    field("Partition", controls.partition),
    field("Transactions", controls.isolation),
    field("Key as", controls.key_format),
    field("Value as", controls.value_format),
  ];
  const filter = [
    field("Look in", controls.in),
    search,
    shownFor(controls.in, ["header"], field("Equals", controls.equals)),
  ];

  /** Stores the values in the address, and returns them as parameters of the API, or throws. */
  const submit = () => {
    Object.values(controls).forEach(checkControl);
    const values = Object.entries(controls).map(([name, control]) => {
      const isDefault = control instanceof HTMLSelectElement && control.selectedIndex === 0;
      return [name, isDefault || control.matches(":disabled") ? "" : control.value];
    });
    /** @type {Record<string, string>} */
    const chosen = { ...Object.fromEntries(values), where: `${conditions}`, format: "" };
    if (chosen.equals && !chosen.find) throw new Error("Equals needs the name of a header.");
    // The link may be opened in another time zone.
    remember({ ...chosen, time: chosen.time && new Date(chosen.time).toJSON() });
    const isFiltered = Boolean(chosen.find || chosen.where || chosen.period);
    return { start: startOf(chosen), filter: filterOf(chosen), isFiltered };
  };
  return { scope, filter, conditions, submit };
}

/**
 * Keeps a value of a link that is none of the choices, because the default would select more.
 * @param {Record<string, string> | [string, string][]} choices
 * @param {string | null} value
 */
function linkedChoice(choices, value) {
  const control = select(choices, value);
  if (value && control.value !== value) {
    control.append(h("option", { value, selected: true, "data-unknown": true }, value));
  }
  return control;
}

/** @param {HTMLInputElement | HTMLSelectElement} control */
function checkControl(control) {
  if (control.matches(":disabled")) return;
  const label = control.parentElement?.querySelector("label")?.textContent;
  if (control.querySelector("[data-unknown]:checked") || !control.validity.valid) {
    throw new Error(`${label} cannot be ${control.value || "empty"}.`);
  }
}

/** @param {string | null} time */
function localTime(time) {
  const timestamp = Date.parse(time ?? "");
  return Number.isNaN(timestamp) ? "" : dateTime(timestamp).slice(0, 19).replace(" ", "T");
}

/**
 * Saved links can have one `format` for the key and the value, and a JSON path into the standard
 * JSON of the value.
 * @param {URLSearchParams} address
 */
function upgraded(address) {
  const query = new URLSearchParams(address);
  const { format, find: path, equals: value = "" } = Object.fromEntries(address);
  if (format) for (const name of ["key_format", "value_format"]) query.set(name, format);
  if (path && address.get("in") === "path") {
    query.set("where", formatCondition({ path, operator: value ? "=" : "exists", value }));
    query.set("value_format", format || "auto");
    query.delete("find");
    query.delete("in");
  }
  return query;
}

/**
 * @param {Record<string, string>} chosen
 * @returns {Parameters}
 */
function startOf({ start, offset, time, period = "" }) {
  const minutes = PERIOD_MINUTES[period];
  const from = minutes ? Date.now() - minutes * 60_000 : time && new Date(time).getTime();
  return { order: start ? "oldest" : "newest", offset, from };
}

/**
 * @param {Record<string, string>} chosen
 * @returns {Parameters}
 */
function filterOf({
  partition,
  key_format,
  value_format,
  isolation,
  where,
  find,
  equals,
  in: place,
}) {
  const decode = key_format === "auto" || value_format === "auto" || undefined;
  const formats = { ...PREVIEW, key_format, value_format, decode };
  const common = { ...formats, partitions: partition, isolation, where };
  if (!find) return common;
  if (place === "key") return { ...common, key: find };
  if (place === "header") return { ...common, header: find, header_value: equals };
  return { ...common, text: find, ignore_case: true };
}
