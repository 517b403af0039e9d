// Goes to a section, topic, group, queue or subject by a part of its name.

import { listGroups } from "../api/groups.js";
import { bestMatches } from "../api/http.js";
import { listQueues } from "../api/queues.js";
import { listSubjects } from "../api/schemas.js";
import { listTopics } from "../api/topics.js";
import { fill, h } from "../lib/dom.js";
import { visible, words } from "../lib/format.js";
import { href } from "../lib/location.js";
import { openDialog } from "../ui/dialog.js";
import { input } from "../ui/form.js";
import { coalesced } from "../ui/live.js";
import { muted } from "../ui/parts.js";

const RESULTS_MAX = 10;

/** @typedef {{ path: string[], name: string, kind: string }} Place */

/** @param {readonly string[]} sections */
export function openFinder(sections) {
  const results = h("nav", { "aria-label": "Results" });
  const pages = sections.map((name) => ({ path: [name], name: words(name), kind: "Page" }));
  const update = coalesced(async () => {
    const search = text.value;
    const found = search ? best([...pages, ...(await candidates(search))], search) : pages;
    if (search !== text.value) return;
    fill(results, found.length > 0 ? found.map(result) : muted("No match"));
  });
  /** @type {Promise<unknown>} */
  let updated = Promise.resolve();
  const oninput = () => {
    updated = update();
  };
  const text = input({
    placeholder: "Topic, group, queue, subject or page",
    "aria-label": "Go to",
    oninput,
  });

  /** @param {KeyboardEvent} event */
  const onkeydown = (event) => {
    const stops = [text, ...results.querySelectorAll("a")];
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) {
      event.preventDefault();
      stops[stops.findIndex((it) => it.matches(":focus")) + step]?.focus();
    } else if (event.key === "Enter" && event.target === text) {
      void updated.then(() => results.querySelector("a")?.click());
    }
  };
  /** @param {MouseEvent} event */
  const onclick = ({ target }) => target !== text && dialog.close();
  const attributes = { class: "finder", "aria-label": "Go to", onkeydown, onclick };
  const dialog = openDialog(attributes, [text, results]);
  oninput();
}

/**
 * @param {string} search
 * @returns {Promise<Place[]>}
 */
function candidates(search) {
  const query = bestMatches(search, RESULTS_MAX);
  const topics = listTopics({ ...query, internal: true });
  return fulfilled([
    topics.then((it) => it.topics.map(({ name }) => place("topics", name, "Topic"))),
    listGroups(query).then((it) => it.groups.map(({ id }) => place("groups", id, "Group"))),
    listQueues(query).then((it) => it.queues.map(({ group }) => place("queues", group, "Queue"))),
    listSubjects(query).then((it) =>
      it.subjects.map(({ subject }) => place("schemas", subject, "Subject")),
    ),
  ]);
}

/**
 * The exact name comes first, then names that start with `search`, and shorter before longer.
 * @param {Place[]} places
 * @param {string} search
 */
function best(places, search) {
  const wanted = search.toLowerCase();
  /** @param {Place} place */
  const isPrefixed = ({ name }) => Number(name.toLowerCase().startsWith(wanted));
  return places
    .filter((it) => it.name.toLowerCase().includes(wanted))
    .sort((a, b) => isPrefixed(b) - isPrefixed(a) || a.name.length - b.name.length)
    .slice(0, RESULTS_MAX);
}

/**
 * @param {string} section
 * @param {string} name
 * @param {string} kind
 */
function place(section, name, kind) {
  return { path: [section, name], name, kind };
}

/** @param {Place} place */
function result({ path, name, kind }) {
  return h("a", { href: href(path) }, h("span", {}, visible(name)), muted(kind));
}

/**
 * A list that the user may not read is left out.
 * @param {Promise<Place[]>[]} lists
 */
async function fulfilled(lists) {
  return (await Promise.all(lists.map((list) => list.catch(() => [])))).flat();
}
