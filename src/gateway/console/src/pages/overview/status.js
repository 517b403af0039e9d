// The broker's state, which is polled for as long as the console is open.

import { getOverview } from "../../api/broker.js";
import { ApiError } from "../../api/http.js";
import { words } from "../../lib/format.js";
import { Live } from "../../ui/live.js";
import { badge } from "../../ui/parts.js";

const INTERVAL_MS = 2000;

export const broker = new Live(new AbortController().signal, getOverview, INTERVAL_MS);

export function statusBadge() {
  if (broker.error) {
    const isRefused = broker.error instanceof ApiError && broker.error.status === 401;
    return badge(isRefused ? "Logged out" : "Unreachable", "danger");
  }
  const status = broker.value?.health.status;
  return status && badge(words(status), status === "ready" ? "good" : "warning");
}

/**
 * A `highwater` command for this broker, whose port need not be the default.
 * @param {string} command
 * @param {AbortSignal} signal
 */
export function commandLine(command, signal) {
  return broker.render(({ address }) => `${command} --broker ${address}`, signal);
}
