/** @import { User } from "../../api/security.js" */
/** @import { Column } from "../../ui/table.js" */
import { deleteUser, listUsers, setPassword } from "../../api/security.js";
import { h } from "../../lib/dom.js";
import { href } from "../../lib/location.js";
import { confirm, openForm } from "../../ui/dialog.js";
import { field, input, select } from "../../ui/form.js";
import { Live } from "../../ui/live.js";
import { badge, button, code, empty } from "../../ui/parts.js";
import { actionColumn, Table, textColumn } from "../../ui/table.js";

const MECHANISMS = {
  "": "Both",
  "SCRAM-SHA-256": "SCRAM-SHA-256",
  "SCRAM-SHA-512": "SCRAM-SHA-512",
};

/** @param {AbortSignal} signal */
export function users(signal) {
  const live = new Live(signal, listUsers);
  /** @type {Column<User>[]} */
  const columns = [
    textColumn("User", (user) => user.name),
    {
      title: "Mechanisms",
      cell: (user) =>
        h(
          "span",
          { class: "inline" },
          user.credentials.map((it) => badge(it.mechanism)),
        ),
      class: "optional",
    },
    {
      title: "Rights",
      cell: ({ name }) =>
        h("a", { href: href(["security", "acls"], { filter: `User:${name}` }) }, "ACLs"),
      class: "optional",
    },
    actionColumn(({ name }) => [
      button("Set password", () => edit(name, live)),
      button("Delete", () => remove(name, live.refresh)),
    ]),
  ];
  const table = new Table({
    label: "Users",
    columns,
    key: (user) => user.name,
    sortBy: "User",
    search: (user) => user.name,
    tools: button("Create user", () => edit(undefined, live), { kind: "primary", icon: "plus" }),
    empty: empty(
      "No SCRAM users",
      "They log in on a SASL listener. Users of PLAIN, OAuth and certificates are not stored by the broker, and are not listed.",
    ),
  });
  live.subscribe((it) => table.setRows(it.users));
  return live.whenLoaded(() => table.element);
}

/**
 * @param {string | undefined} existing
 * @param {Live<{ users: User[] }>} live
 */
function edit(existing, live) {
  /** @param {string | undefined} name */
  const find = (name) => live.value?.users.find((user) => user.name === name);
  const credentials = find(existing)?.credentials;
  const name = input({ required: true, value: existing });
  const password = input({ required: true, type: "password", autocomplete: "new-password" });
  const mechanism = select(MECHANISMS, credentials?.length === 1 ? credentials[0]?.mechanism : "");
  openForm({
    title: existing ? `Set the password of ${existing}` : "Create user",
    content: [
      !existing && field("Name", name),
      field("Password", password),
      field("Mechanism", mechanism),
    ],
    submit: existing ? "Save" : "Create",
    async action() {
      const user = existing ?? name.value;
      if (!existing && find(user)) throw new Error(`The user ${user} exists already.`);
      await setPassword(user, {
        password: password.value,
        mechanism: mechanism.value || undefined,
      });
      return existing ? `Set the password of ${user}` : `Created ${user}`;
    },
    done: live.refresh,
  });
}

/**
 * @param {string} name
 * @param {() => unknown} done
 */
function remove(name, done) {
  confirm({
    title: "Delete user",
    content: [code(name), " can no longer log in. Its ACLs and quotas stay."],
    submit: "Delete",
    action: () => deleteUser(name).then(() => `Deleted ${name}`),
    done,
  });
}
