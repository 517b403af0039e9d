/** @import { Acl } from "../../api/security.js" */
/** @import { Column } from "../../ui/table.js" */
import { createAcls, deleteAcl, listAcls } from "../../api/security.js";
import { fill, h } from "../../lib/dom.js";
import { count, words } from "../../lib/format.js";
import { currentLocation, href } from "../../lib/location.js";
import { confirm, openForm } from "../../ui/dialog.js";
import { checkbox, field, input, row, select, shownFor } from "../../ui/form.js";
import { SLOW_INTERVAL_MS } from "../../ui/live.js";
import { badge, button, code, empty, muted, notice } from "../../ui/parts.js";
import { actionColumn, pagedTable, textColumn } from "../../ui/table.js";
import { broker } from "../overview/status.js";

const CONFIGS = ["DESCRIBE_CONFIGS", "ALTER_CONFIGS"];

/**
 * The operations that apply to each type of resource.
 * @type {Record<string, string[]>}
 */
const OPERATIONS = {
  TOPIC: ["READ", "WRITE", "DESCRIBE", "CREATE", "DELETE", "ALTER", ...CONFIGS],
  GROUP: ["READ", "DESCRIBE", "DELETE", ...CONFIGS],
  TRANSACTIONAL_ID: ["WRITE", "DESCRIBE"],
  CLUSTER: ["DESCRIBE", "CREATE", "ALTER", "CLUSTER_ACTION", "IDEMPOTENT_WRITE", ...CONFIGS],
};

/** @type {Column<Acl>[]} */
const COLUMNS = [
  textColumn("Principal", (acl) => acl.principal),
  textColumn("Permission", (acl) => acl.permission, {
    format: (it) => badge(words(it), it === "ALLOW" ? "good" : "danger"),
  }),
  textColumn("Operation", (acl) => words(acl.operation)),
  { title: "Resource", cell: resourceOf },
  textColumn("Host", (acl) => acl.host, { optional: true }),
];

/** @param {AbortSignal} signal */
export function acls(signal) {
  const disabled = empty(
    "ACLs are off",
    "The broker has no authorizer, so every client may do everything. To enforce ACLs, restart it with:",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin",
  );
  return broker.whenLoaded(
    (it) => (it.acls_enabled ? aclTable(signal) : h("div", { class: "card" }, disabled)),
    signal,
  );
}

/** @param {AbortSignal} signal */
function aclTable(signal) {
  /** @type {() => unknown} */
  const refresh = () => live.refresh();
  /** @type {Column<Acl>} */
  const deletion = actionColumn((acl) => button("Delete", () => remove(acl, refresh)));
  const principal = currentLocation().query.get("principal");
  const all = h("a", { href: href(["security", "acls"]) }, "Show all");
  const scope = ["These name ", code(principal), ". Those for User:* apply too. ", all];
  /** @type {typeof listAcls} */
  const load = (page, signal) => listAcls({ ...page, principal }, signal);
  const { live, element } = pagedTable(signal, load, SLOW_INTERVAL_MS, {
    label: "ACLs",
    columns: [...COLUMNS, deletion],
    rows: (page) => page.acls,
    key: (acl) => JSON.stringify(acl),
    sorts: {
      Principal: "principal",
      Permission: "permission",
      Operation: "operation",
      Resource: "name",
      Host: "host",
    },
    sortBy: "Principal",
    tools: button("Create ACLs", () => create(refresh), { kind: "primary", icon: "plus" }),
    empty: empty(
      "No ACLs",
      principal
        ? "No ACL names this principal."
        : "Only super users have access, unless allow.everyone.if.no.acl.found is set.",
    ),
  });
  return live.whenLoaded(() => [principal && notice("info", scope), element]);
}

/** @param {Acl} acl */
function resourceOf({ resource_type, pattern_type, resource_name }) {
  const prefix = pattern_type === "PREFIXED" ? " starting with " : " ";
  return [muted(words(resource_type) + prefix), code(resource_name)];
}

/** @param {() => unknown} done */
function create(done) {
  const principal = input({ required: true, placeholder: "User:alice", pattern: ".+:.+" });
  const permission = select({ ALLOW: "Allow", DENY: "Deny" });
  const host = input({ required: true, value: "*" });
  const type = select(Object.keys(OPERATIONS).map((it) => [it, words(it)]));
  const pattern = select({ LITERAL: "Is", PREFIXED: "Starts with" });
  const name = input({ required: true, placeholder: "* for all" });
  const operations = operationChoice(type);
  const named = Object.keys(OPERATIONS).filter((it) => it !== "CLUSTER");
  openForm({
    title: "Create ACLs",
    content: [
      row(field("Principal", principal), field("Permission", permission), field("Host", host)),
      row(
        field("Resource", type),
        shownFor(type, named, [field("Match", pattern), field("Name", name)]),
      ),
      operations.element,
    ],
    submit: "Create",
    wide: true,
    async action() {
      const chosen = operations.values();
      if (chosen.length === 0) throw new Error("Choose at least one operation.");
      const resource =
        type.value === "CLUSTER"
          ? { pattern_type: "LITERAL", resource_name: "kafka-cluster" }
          : { pattern_type: pattern.value, resource_name: name.value };
      const common = { principal: principal.value, permission: permission.value, host: host.value };
      const acl = { ...common, ...resource, resource_type: type.value };
      await createAcls(chosen.map((operation) => ({ ...acl, operation })));
      return `Created ${count(chosen.length, "ACL")}`;
    },
    done,
  });
}

/** @param {HTMLSelectElement} type */
function operationChoice(type) {
  const element = h("fieldset", { class: "choices" });
  const draw = () => {
    const boxes = [...(OPERATIONS[type.value] ?? []), "ALL"].map((operation) => {
      const box = checkbox(words(operation));
      box.control.value = operation;
      return box.element;
    });
    fill(element, h("legend", {}, "Operations"), boxes);
  };
  type.addEventListener("change", draw);
  draw();
  const values = () =>
    [...element.querySelectorAll("input")].filter((it) => it.checked).map((it) => it.value);
  return { element, values };
}

/**
 * @param {Acl} acl
 * @param {() => unknown} done
 */
function remove(acl, done) {
  const verb = acl.permission === "ALLOW" ? "allows" : "denies";
  confirm({
    title: "Delete ACL",
    content: [
      `This ACL ${verb} `,
      code(acl.principal),
      ` ${words(acl.operation)} on `,
      ...resourceOf(acl),
      ".",
    ],
    submit: "Delete",
    action: () => deleteAcl(acl).then(() => "Deleted the ACL"),
    done,
  });
}
