/** @import { ClientIdentity, Connection } from "../../api/clients.js" */
/** @import { Column } from "../../ui/table.js" */
import { listConnections } from "../../api/clients.js";
import { h } from "../../lib/dom.js";
import { bytes, count, dateTime, visible } from "../../lib/format.js";
import { badge, empty, muted } from "../../ui/parts.js";
import { numberColumn, pagedTable, textColumn } from "../../ui/table.js";
import { missingBrokers } from "../overview/brokers.js";

/** @type {Column<Connection>[]} */
const COLUMNS = [
  { title: "Client", cell: clientCell },
  textColumn("Principal", (it) => visible(it.principal), { optional: true }),
  { title: "Address", cell: addressOf, class: "time optional" },
  numberColumn("Broker", (it) => it.broker, { optional: true }),
  { title: "Since", cell: (it) => dateTime(it.connected_ms).slice(5, 19), class: "time optional" },
  numberColumn("Requests", (it) => it.requests, { optional: true }),
  numberColumn("In", (it) => it.bytes_in, { format: bytes }),
  numberColumn("Out", (it) => it.bytes_out, { format: bytes }),
];

/** @param {AbortSignal} signal */
export function connectionTable(signal) {
  const total = muted("");
  const { live, element } = pagedTable(signal, listConnections, 3000, {
    label: "Connections",
    columns: COLUMNS,
    rows: (page) => page.connections,
    key: (it) => `${it.broker} ${it.protocol} ${addressOf(it)}`,
    sorts: {
      Client: "name",
      Principal: "principal",
      Address: "host",
      Broker: "broker",
      Since: "connected",
      Requests: "requests",
      In: "bytes_in",
      Out: "bytes_out",
    },
    sortBy: "In",
    tools: total,
    empty: empty("No connections", "No client is connected."),
    noMatch:
      "No open connection matches the filter. A client that has disconnected is not listed here.",
  });
  live.subscribe((page) => {
    total.textContent = count(page.total, "connection");
  });
  return live.whenLoaded(() => [live.render((it) => missingBrokers(it.missing_brokers)), element]);
}

/**
 * An HTTP client has no id, so its program stands in.
 * @param {ClientIdentity} client
 */
export function clientName({ client_id, software, protocol }) {
  if (protocol === "kafka") return visible(client_id) || muted("(no client id)");
  const program = software.startsWith("Mozilla/") ? "Browser" : software.split(" ")[0];
  return [program ? visible(program) : muted("(unknown program)"), " ", badge("HTTP")];
}

/** @param {Connection} connection */
function clientCell(connection) {
  const { protocol, software } = connection;
  return [clientName(connection), protocol === "kafka" && h("small", {}, software)];
}

/** @param {Connection} connection */
function addressOf({ host, port }) {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
