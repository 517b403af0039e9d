// Modal dialogs and toasts. The browser's `dialog` element traps and restores the focus.

/** @import { Content } from "../lib/dom.js" */
import { messageOf } from "../api/http.js";
import { fill, h, uniqueId } from "../lib/dom.js";
import { field, input } from "./form.js";
import { refreshAll } from "./live.js";
import { button, notice } from "./parts.js";

const TOAST_MS = 5000;

/** It is in the document from the start, so that screen readers announce what is added. */
export const toasts = h("div", { class: "toasts", role: "status" });

/**
 * @typedef {object} FormOptions
 * @property {string} title
 * @property {Content} content
 * @property {string} submit the label of the button
 * @property {(closed: AbortSignal) => Promise<string>} action returns the text of a toast; if it
 *   throws, the dialog stays open and shows why
 * @property {() => unknown} [done] runs on success
 * @property {boolean} [danger]
 * @property {boolean} [wide]
 */

/**
 * @typedef {object} OpenForm
 * @property {HTMLFormElement} form
 * @property {HTMLElement} body
 * @property {HTMLElement} problem shows why the action has failed, until the input changes
 * @property {HTMLButtonElement} submitter
 * @property {AbortSignal} signal aborts when the dialog closes
 */

/**
 * @param {FormOptions} options
 * @returns {OpenForm}
 */
export function openForm({ title, content, submit, action, done, danger, wide }) {
  const problem = h("div", { class: "contents" });
  const submitter = h("button", { class: danger ? "primary danger" : "primary" }, submit);
  const closing = new AbortController();
  const cancel = button("Cancel", () => dialog.close());

  /** @param {SubmitEvent} event */
  const onsubmit = async (event) => {
    event.preventDefault();
    if (submitter.ariaDisabled) return;
    // `disabled` would drop the focus.
    submitter.ariaDisabled = "true";
    fill(problem);
    try {
      toast(await action(closing.signal));
      // The user may have closed the dialog and gone on to something else.
      if (dialog.open) done?.();
      dialog.close();
    } catch (error) {
      if (dialog.open) fill(problem, notice("danger", messageOf(error)));
      else toast(`${title} did not finish: ${messageOf(error)}`);
      problem.firstElementChild?.scrollIntoView({ block: "nearest" });
      // The cause may be a change that the page does not show yet.
      refreshAll();
    } finally {
      submitter.ariaDisabled = null;
    }
  };

  const oninput = () => fill(problem);
  const heading = h("h2", { id: uniqueId() }, title);
  const body = h("div", { class: "stack" }, content);
  const form = h(
    "form",
    { onsubmit, oninput },
    heading,
    body,
    problem,
    h("footer", {}, cancel, submitter),
  );
  const dialog = openDialog({ class: wide && "wide", "aria-labelledby": heading.id }, form);
  dialog.addEventListener("close", () => closing.abort(new Error("the dialog was closed")));
  return { form, body, problem, submitter, signal: closing.signal };
}

/**
 * Asks before a destructive action. For one that loses data, the user has to type `name`.
 * @param {Omit<FormOptions, "danger"> & { name?: string }} options
 */
export function confirm({ name, content, ...options }) {
  const typed = input();
  const check = () => typed.setCustomValidity(typed.value === name ? "" : "The name differs.");
  typed.addEventListener("input", check);
  check();
  const question = [h("div", {}, content), name && field(`Type ${name} to confirm`, typed)];
  return openForm({ ...options, content: question, danger: true });
}

/**
 * Opens a dialog, which is removed when it closes or the user leaves the page.
 * @param {import("../lib/dom.js").Attributes} attributes
 * @param {Content} content
 */
export function openDialog(attributes, content) {
  const dialog = h("dialog", attributes, content);
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}

/** @param {string} text */
export function toast(text) {
  const element = h("div", {}, text);
  toasts.append(element);
  setTimeout(() => element.remove(), TOAST_MS);
}
