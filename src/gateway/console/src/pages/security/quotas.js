/** @import { Quota } from "../../api/security.js" */
/** @import { Column } from "../../ui/table.js" */
import { snapshot } from "../../api/http.js";
import { alterQuota, listQuotas } from "../../api/security.js";
import { h } from "../../lib/dom.js";
import { bytesPerSecond, integer, UNKNOWN } from "../../lib/format.js";
import { configValue, editable, quantityOf } from "../../ui/amounts.js";
import { openForm } from "../../ui/dialog.js";
import { field, input, nameInput, row, select, shownFor } from "../../ui/form.js";
import { SLOW_INTERVAL_MS } from "../../ui/live.js";
import { button, empty, muted } from "../../ui/parts.js";
import { openPreviewed } from "../../ui/preview.js";
import { actionColumn, numberColumn, pagedTable, textColumn } from "../../ui/table.js";

/** @type {Record<string, string>} */
const ENTITIES = { user: "User", "client-id": "Client id", ip: "IP address" };

/** The combinations of entity types that can have quotas. */
const CLIENT_KINDS = ["user", "client-id", "user client-id"];
const KINDS = { ...ENTITIES, "user client-id": "User and client id" };

/** @type {{ key: string, title: string, unit: string, format: (value: Int64) => string }[]} */
const LIMITS = [
  {
    key: "producer_byte_rate",
    title: "Produce",
    unit: "Such as 10 MiB/s",
    format: bytesPerSecond,
  },
  {
    key: "consumer_byte_rate",
    title: "Fetch",
    unit: "Such as 10 MiB/s",
    format: bytesPerSecond,
  },
  {
    key: "request_percentage",
    title: "Request time",
    unit: "Percent of one thread",
    format: (it) => `${it}%`,
  },
  {
    key: "controller_mutation_rate",
    title: "Mutations",
    unit: "Partitions a second",
    format: (it) => `${integer(it)}/s`,
  },
  {
    key: "connection_creation_rate",
    title: "Connections",
    unit: "New ones a second",
    format: (it) => `${integer(it)}/s`,
  },
];

/** @param {AbortSignal} signal */
export function quotas(signal) {
  /** @type {() => unknown} */
  const refresh = () => live.refresh();
  /** @type {(quota: Quota) => Quota | undefined} */
  const current = (quota) => live.value?.quotas.find((it) => keyOf(it) === keyOf(quota));
  /** @type {Column<Quota>[]} */
  const columns = [
    textColumn("Applies to", entityOf),
    ...LIMITS.map(({ key, title, format }, index) =>
      numberColumn(title, (/** @type {Quota} */ quota) => quota.values[key], {
        format: (value) => (value === undefined || value === null ? UNKNOWN : format(value)),
        optional: index >= 2,
      }),
    ),
    actionColumn((quota) => [
      button("Edit", () => edit(current(quota), refresh)),
      button("Delete", () => remove(quota, refresh)),
    ]),
  ];
  const { live, element } = pagedTable(signal, listQuotas, SLOW_INTERVAL_MS, {
    label: "Quotas",
    columns,
    rows: (page) => page.quotas,
    key: keyOf,
    sortBy: "Applies to",
    sorts: { "Applies to": "name" },
    tools: button("Set quota", () => edit(undefined, refresh), {
      kind: "primary",
      icon: "plus",
    }),
    empty: empty(
      "No quotas",
      "A quota slows down a user, client id or address that exceeds a rate.",
    ),
  });
  return live.whenLoaded(() => element);
}

/** @param {Quota} quota */
function keyOf({ entity }) {
  return JSON.stringify(entity);
}

/** @param {Quota} quota */
function entityOf({ entity }) {
  const types = Object.keys(ENTITIES).filter((type) => type in entity);
  return types.map((type) => `${ENTITIES[type]} ${entity[type] ?? "(default)"}`).join(", ");
}

/**
 * @param {Quota | undefined} quota
 * @param {() => unknown} done
 */
function edit(quota, done) {
  const kind = select(KINDS, Object.keys(quota?.entity ?? {}).includes("ip") ? "ip" : "user");
  const names = Object.entries(ENTITIES).map(([type, label]) => {
    const control = nameInput({ placeholder: "Empty for the default" });
    const kinds = Object.keys(KINDS).filter((it) => it.split(" ").includes(type));
    return { type, control, element: shownFor(kind, kinds, field(label, control)) };
  });
  const limits = LIMITS.map(({ key, title, unit }) => {
    const control = input({
      pattern: !quantityOf(key) && "[0-9]+([.][0-9]+)?",
      placeholder: "No limit",
      value: editable(key, `${quota?.values[key] ?? ""}`),
    });
    const kinds = key === "connection_creation_rate" ? ["ip"] : CLIENT_KINDS;
    return { key, control, element: shownFor(kind, kinds, field(title, control, unit)) };
  });
  openForm({
    title: quota ? entityOf(quota) : "Set quota",
    content: [
      !quota &&
        row(
          field("Applies to", kind),
          names.map((it) => it.element),
        ),
      h(
        "div",
        { class: "fields pairwise" },
        limits.map((it) => it.element),
      ),
    ],
    submit: "Save",
    async action() {
      const entity = names
        .filter((it) => !it.element.disabled)
        .map((it) => [it.type, it.control.value || null]);
      // The other limits are left alone, because someone may have changed them meanwhile.
      const changed = limits.filter(
        ({ element, control }) => !element.disabled && control.value !== control.defaultValue,
      );
      if (changed.length === 0 && !quota) throw new Error("Enter at least one limit.");
      const values = changed.map(({ key, control }) => [
        key,
        control.value ? Number(configValue(key, control.value)) : null,
      ]);
      await alterQuota({
        entity: quota?.entity ?? Object.fromEntries(entity),
        values: Object.fromEntries(values),
      });
      return "Saved the quota";
    },
    done,
  });
}

/**
 * @param {Quota} quota
 * @param {() => unknown} done
 */
function remove(quota, done) {
  const form = {
    title: "Delete quota",
    content: h("p", {}, `This removes every limit of: ${entityOf(quota)}.`),
    submit: "Delete",
    danger: true,
    done,
  };
  openPreviewed(form, async (signal) => {
    const { shown, verify } = await snapshot((signal) => currentLimits(quota, signal), signal);
    const limits = LIMITS.flatMap(({ key, title, format }) => {
      const value = shown[key] ?? null;
      return value === null ? [] : h("div", {}, `${title}: ${format(value)}`);
    });
    if (limits.length === 0) return { content: muted("It has been deleted already.") };
    return {
      content: limits,
      async action(signal) {
        await verify(signal);
        const values = Object.fromEntries(Object.keys(shown).map((key) => [key, null]));
        await alterQuota({ entity: quota.entity, values });
        return "Deleted the quota";
      },
    };
  });
}

/**
 * @param {Quota} quota
 * @param {AbortSignal} signal
 */
async function currentLimits(quota, signal) {
  const search = Object.values(quota.entity).find(Boolean) ?? undefined;
  const { quotas } = await listQuotas({ search }, signal);
  return quotas.find((it) => keyOf(it) === keyOf(quota))?.values ?? {};
}
