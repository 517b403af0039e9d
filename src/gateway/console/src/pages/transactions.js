/** @import { Transaction } from "../api/transactions.js" */
/** @import { Visit } from "../lib/location.js" */
/** @import { Tone } from "../ui/parts.js" */
/** @import { Column } from "../ui/table.js" */
import { abortTransaction, endHalfMessage, listTransactions } from "../api/transactions.js";
import { h } from "../lib/dom.js";
import { dateTime, duration, integer, words } from "../lib/format.js";
import { confirm, openForm } from "../ui/dialog.js";
import { Live } from "../ui/live.js";
import { badge, button, code, empty, header, muted, notice } from "../ui/parts.js";
import { actionColumn, numberColumn, Table, textColumn } from "../ui/table.js";
import { partitionList } from "./groups/parts.js";
import { broker } from "./overview/status.js";

/** The timeout of a producer that takes part in a two-phase commit. */
const NO_TIMEOUT_MS = 2 ** 31 - 1;

/** @type {Record<string, [string, Tone]>} */
const STATES = {
  Empty: ["Idle", "neutral"],
  Ongoing: ["Open", "info"],
  PrepareCommit: ["Committing", "warning"],
  PrepareAbort: ["Aborting", "warning"],
  CompleteCommit: ["Committed", "good"],
  CompleteAbort: ["Aborted", "neutral"],
};

/** @type {Column<Transaction>[]} */
const COLUMNS = [
  {
    title: "Transactional id",
    cell: ({ id, owner }) => [id, owner && h("small", {}, `Half message of ${owner}`)],
    order: (it) => it.id,
  },
  textColumn("State", (it) => it.state, {
    format: (state) => badge(...(STATES[state] ?? [words(state), "warning"])),
  }),
  {
    title: "Partitions",
    cell: ({ partitions, omitted_partitions: omitted }) => [
      partitionList(partitions),
      omitted !== undefined && muted(`and ${integer(omitted)} more`),
    ],
    class: "optional",
  },
  {
    title: "Producer",
    cell: (it) => `${it.producer_id}, epoch ${it.producer_epoch}`,
    class: "time optional",
  },
  numberColumn("Open for", ageOf, { format: duration }),
  numberColumn("Timeout", (it) => it.timeout_ms, {
    format: (ms) => (ms === NO_TIMEOUT_MS ? "None" : duration(ms)),
    optional: true,
  }),
];

/** @param {Visit} visit */
export function transactionsPage({ signal }) {
  const live = new Live(signal, listTransactions, 2000);
  const table = new Table({
    label: "Transactions",
    columns: [...COLUMNS, actionColumn((it) => it.state === "Ongoing" && buttons(it, live))],
    key: (it) => it.id,
    search: (it) => `${it.id} ${it.partitions.map(({ topic }) => topic).join(" ")}`,
    empty: empty(
      "No transactions",
      "Producers with a transactional.id, and half messages sent over HTTP, appear here.",
    ),
  });
  live.subscribe(({ transactions }) => table.setRows(transactions));
  const omitted = live.render(
    ({ total, transactions: { length } }) =>
      total > length &&
      notice(
        "info",
        `The first ${integer(length)} of ${integer(total)} are listed, unfinished ones first.`,
      ),
  );
  const about = "An open transaction holds back read_committed consumers of its partitions.";
  return [header("Transactions", { about }), live.whenLoaded(() => [omitted, table.element])];
}

/** @param {Transaction} transaction */
function ageOf({ state, start_timestamp: start }) {
  if (state !== "Ongoing" || start === null) return null;
  return Math.max(0, Math.round((Date.now() - start) / 1000) * 1000);
}

/**
 * Only its owner can commit a half message.
 * @param {Transaction} transaction
 * @param {Live<{ transactions: Transaction[], total: number }>} live
 */
function buttons(transaction, live) {
  const { id, owner } = transaction;
  const done = live.refresh;
  const commit = () =>
    openForm({
      title: "Commit half message",
      content: h("p", {}, "The records of ", code(id), " become visible to consumers."),
      submit: "Commit",
      action: () => endHalfMessage(id, "commit").then(() => `Committed ${id}`),
      done,
    });
  const rollBack = () =>
    confirm({
      title: "Roll back half message",
      content: ["The records of ", code(id), " are discarded."],
      submit: "Roll back",
      action: () => endHalfMessage(id, "rollback").then(() => `Rolled back ${id}`),
      done,
    });
  // The button stays when its row goes on to the producer's next transaction.
  const abort = () =>
    confirmAbort(live.value?.transactions.find((it) => it.id === id) ?? transaction, done);
  const isOwn = owner && owner === broker.value?.principal;
  return isOwn ? [button("Commit", commit), button("Roll back", rollBack)] : button("Abort", abort);
}

/**
 * @param {Transaction} transaction
 * @param {() => unknown} done
 */
function confirmAbort(transaction, done) {
  const { id, start_timestamp: start, timeout_ms } = transaction;
  confirm({
    title: "Abort transaction",
    content: [
      "The transaction that ",
      code(id),
      ` began at ${dateTime(start)} is discarded, and its producer is fenced.`,
      timeout_ms === NO_TIMEOUT_MS &&
        " It is part of a two-phase commit, so its database may have committed already.",
    ],
    submit: "Abort",
    action: () => abortTransaction(transaction).then(() => `Aborted ${id}`),
    done,
  });
}
