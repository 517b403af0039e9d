/** @import { Content } from "../lib/dom.js" */
/** @import { FormOptions } from "./dialog.js" */
import { messageOf } from "../api/http.js";
import { fill, h } from "../lib/dom.js";
import { openForm } from "./dialog.js";
import { loading } from "./live.js";
import { muted, notice } from "./parts.js";

/** A preview starts when the user has not typed for this long. */
const PAUSE_MS = 200;

/**
 * What a dialog would do, and the action that does exactly that. It has none if there is nothing.
 * @typedef {{ content: Content, action?: FormOptions["action"] | false }} Plan
 */

/**
 * Opens a dialog that can only apply the preview of its current input. If that fails, it shows a
 * new preview.
 * @param {Omit<FormOptions, "action">} options
 * @param {(signal: AbortSignal) => Promise<Plan>} dryRun
 */
export function openPreviewed(options, dryRun) {
  const output = h("div", { class: "preview", "aria-live": "polite" });
  let running = new AbortController();
  /** @type {Plan | undefined} */
  let shown;

  /** @type {FormOptions["action"]} */
  const action = async (signal) => {
    try {
      if (!shown?.action) throw new Error("There is no preview to apply.");
      return await shown.action(signal);
    } catch (error) {
      restart(0);
      throw error;
    }
  };
  const { form, body, submitter, signal: closed } = openForm({ ...options, action });

  /**
   * @param {Plan} plan
   * @param {AbortSignal} signal
   */
  const show = (plan, signal) => {
    if (signal.aborted) return;
    shown = plan;
    submitter.disabled = !plan.action;
    fill(output, plan.content);
  };
  /** @param {AbortSignal} signal */
  const run = async (signal) => {
    if (signal.aborted) return;
    if (form.matches(":invalid")) {
      return show({ content: muted("Complete the fields to see a preview.") }, signal);
    }
    const refused = (/** @type {unknown} */ error) => ({
      content: notice("danger", messageOf(error)),
    });
    show(await dryRun(signal).catch(refused), signal);
  };
  /** @param {number} delayMs */
  const restart = (delayMs) => {
    running.abort();
    running = new AbortController();
    const signal = AbortSignal.any([closed, running.signal]);
    show({ content: loading() }, signal);
    setTimeout(run, delayMs, signal);
  };
  form.addEventListener("input", () => restart(PAUSE_MS));
  body.append(output);
  restart(0);
}
