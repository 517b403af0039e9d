// The configs of a topic, a queue or the broker.

/** @import { Config, Configs } from "../api/broker.js" */
/** @import { Column } from "./table.js" */
import { h } from "../lib/dom.js";
import { bytes, duration, words } from "../lib/format.js";
import { SIZE } from "../lib/units.js";
import { amountHint, configValue, editable, quantityOf } from "./amounts.js";
import { confirm, openForm } from "./dialog.js";
import { field, input } from "./form.js";
import { Live, SLOW_INTERVAL_MS } from "./live.js";
import { badge, button, code, empty, muted, notice } from "./parts.js";
import { actionColumn, Table } from "./table.js";

/** Changing one of these can make the broker delete records. */
const DELETES_RECORDS = /^(log\.)?(retention\.|cleanup\.policy)/;
const DELETION_WARNING = "Records that the new value does not retain are deleted for good.";

/**
 * @param {Configs} configs
 * @param {AbortSignal} signal
 * @param {() => unknown} [loaded] runs after each load, which follows each change
 */
export function configTable(configs, signal, loaded) {
  const live = new Live(signal, configs.list, SLOW_INTERVAL_MS);
  const table = new Table({
    label: "Configs",
    columns: columns(configs, live),
    key: (config) => config.name,
    search: (config) => `${config.name} ${config.value}`,
    tools:
      !configs.isReadOnly &&
      button("Set a config", () => editConfig(configs, undefined, live.refresh)),
    empty: empty("No configs", "There is nothing to configure here."),
    pageRows: 100,
  });
  // What was set is what people look for.
  live.subscribe((all) => table.setRows(all.toSorted((a, b) => +a.is_default - +b.is_default)));
  if (loaded) live.subscribe(loaded);
  return live.whenLoaded(() => table.element);
}

/**
 * @param {Configs} configs
 * @param {Live<Config[]>} live
 * @returns {Column<Config>[]}
 */
function columns(configs, live) {
  /** @param {string} name */
  const current = (name) => live.value?.find((config) => config.name === name);
  return [
    {
      title: "Name",
      cell: ({ name, documentation }) => [
        code(name),
        documentation && h("small", {}, documentation),
      ],
      class: "described",
    },
    { title: "Value", cell: shownValue },
    { title: "Source", cell: sourceOf, class: "optional" },
    actionColumn((config) => [
      !configs.isReadOnly &&
        configs.isOverride(config) &&
        button("Reset", () => reset(configs, config.name, live.refresh)),
      !configs.isReadOnly &&
        !config.is_read_only &&
        button("Edit", () => editConfig(configs, current(config.name), live.refresh)),
    ]),
  ];
}

/** @param {Config} config */
function shownValue({ name, value, is_sensitive }) {
  if (is_sensitive) return muted("hidden");
  if (!value) return muted(value === null ? "not set" : "empty");
  const quantity = quantityOf(name);
  const format = quantity && (quantity === SIZE ? bytes : duration);
  const isLarge = Number(value) >= 1000 && Number.isSafeInteger(Number(value));
  return [code(value), format && isLarge && h("small", {}, format(Number(value)))];
}

/** @param {Config} config */
function sourceOf({ is_default, source = "SET" }) {
  return is_default ? muted("Default") : badge(words(source.replace(/_CONFIG$/, "")), "info");
}

/**
 * @param {Configs} configs
 * @param {Omit<Config, "is_default"> | undefined} config
 * @param {() => unknown} done
 */
export function editConfig(configs, config, done) {
  const name = input({ required: true, value: config?.name });
  const initial = config?.value && editable(config.name, config.value);
  const value = input({ value: initial, type: config?.is_sensitive ? "password" : "text" });
  const warning = notice("warning", DELETION_WARNING);
  const warn = () => warning.toggleAttribute("hidden", !DELETES_RECORDS.test(name.value));
  name.addEventListener("input", warn);
  warn();
  openForm({
    title: config?.name ?? "Set a config",
    content: [
      !config && field("Name", name),
      field("Value", value, amountHint(value, name)),
      config?.documentation && muted(config.documentation),
      warning,
    ],
    submit: "Save",
    async action() {
      await configs.set(name.value, configValue(name.value, value.value));
      return `Set ${name.value}`;
    },
    done,
  });
  if (config) value.select();
}

/**
 * @param {Configs} configs
 * @param {string} name
 * @param {() => unknown} done
 */
function reset(configs, name, done) {
  confirm({
    title: "Reset config",
    content: [
      code(name),
      " gets its inherited value. ",
      DELETES_RECORDS.test(name) && DELETION_WARNING,
    ],
    submit: "Reset",
    action: () => configs.set(name, null).then(() => `Reset ${name}`),
    done,
  });
}
