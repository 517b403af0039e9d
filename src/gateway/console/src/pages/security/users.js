/** @import { User } from "../../api/security.js" */
/** @import { Column } from "../../ui/table.js" */
import { bestMatches } from "../../api/http.js";
import { deleteUser, listUsers, setPassword } from "../../api/security.js";
import { h } from "../../lib/dom.js";
import { href } from "../../lib/location.js";
import { confirm, openForm } from "../../ui/dialog.js";
import { field, input, select } from "../../ui/form.js";
import { SLOW_INTERVAL_MS } from "../../ui/live.js";
import { badge, button, code, empty } from "../../ui/parts.js";
import { actionColumn, pagedTable, textColumn } from "../../ui/table.js";

const MECHANISMS = {
  "": "Both",
  "SCRAM-SHA-256": "SCRAM-SHA-256",
  "SCRAM-SHA-512": "SCRAM-SHA-512",
};

/** @param {AbortSignal} signal */
export function users(signal) {
  /** @type {() => unknown} */
  const refresh = () => live.refresh();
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
        h("a", { href: href(["security", "acls"], { principal: `User:${name}` }) }, "ACLs"),
      class: "optional",
    },
    actionColumn(({ name }) => [
      button("Set password", () => changePassword(name, refresh)),
      button("Delete", () => remove(name, refresh)),
    ]),
  ];
  const { live, element } = pagedTable(signal, listUsers, SLOW_INTERVAL_MS, {
    label: "Users",
    columns,
    rows: (page) => page.users,
    key: (user) => user.name,
    sortBy: "User",
    sorts: { User: "name" },
    tools: button("Create user", () => create(refresh), { kind: "primary", icon: "plus" }),
    empty: empty(
      "No SCRAM users",
      "They log in on a SASL listener. Users of PLAIN, OAuth and certificates are not stored by the broker, and are not listed.",
    ),
  });
  return live.whenLoaded(() => element);
}

/** @param {() => unknown} done */
function create(done) {
  const name = input({ required: true });
  const password = passwordInput();
  const mechanism = select(MECHANISMS);
  openForm({
    title: "Create user",
    content: [field("Name", name), field("Password", password), field("Mechanism", mechanism)],
    submit: "Create",
    async action(signal) {
      // The request would replace the password of an existing user.
      if (await find(name.value, signal)) throw new Error(`The user ${name.value} exists already.`);
      await setPassword(name.value, {
        password: password.value,
        mechanism: mechanism.value || undefined,
      });
      return `Created ${name.value}`;
    },
    done,
  });
}

/**
 * Changes it for each mechanism that the user has, so that the old password stops working.
 * @param {string} name
 * @param {() => unknown} done
 */
function changePassword(name, done) {
  const password = passwordInput();
  openForm({
    title: `Set the password of ${name}`,
    content: field("Password", password),
    submit: "Save",
    async action(signal) {
      const user = await find(name, signal);
      if (!user) throw new Error(`The user ${name} has been deleted.`);
      const mechanism = user.credentials.length === 1 ? user.credentials[0]?.mechanism : undefined;
      await setPassword(name, { password: password.value, mechanism });
      return `Set the password of ${name}`;
    },
    done,
  });
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
async function find(name, signal) {
  // Names that differ only in case match equally well.
  const page = await listUsers(bestMatches(name, 100), signal);
  return page.users.find((user) => user.name === name);
}

function passwordInput() {
  return input({ required: true, type: "password", autocomplete: "new-password" });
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
