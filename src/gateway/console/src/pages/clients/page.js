/** @import { Visit } from "../../lib/location.js" */
import { header, tabs } from "../../ui/parts.js";
import { connectionTable } from "./connections.js";
import { clientPage, pushedMetrics } from "./metrics.js";

/** @param {Visit} visit */
export function clientsPage({ path, signal }) {
  const about = "Every open connection, and the metrics that producers and consumers push.";
  return [
    header("Clients", { about }),
    tabs(["clients"], path[1], {
      connections: ["Connections", () => connectionTable(signal)],
      metrics: ["Pushed metrics", () => pushedMetrics(signal)],
    }),
  ];
}

/**
 * @param {string} name of a tab, or the id of a client instance
 * @param {Visit} visit
 */
export function clientsSubpage(name, visit) {
  return ["connections", "metrics"].includes(name) ? clientsPage(visit) : clientPage(name, visit);
}
