// Goes to a section, topic or group by a part of its name.

import { listGroups } from "../api/groups.js";
import { listTopics } from "../api/topics.js";
import { fill, h } from "../lib/dom.js";
import { words } from "../lib/format.js";
import { href } from "../lib/location.js";
import { openDialog } from "../ui/dialog.js";
import { input } from "../ui/form.js";
import { muted } from "../ui/parts.js";

const RESULTS_MAX = 8;

/** @param {readonly string[]} sections */
export function openFinder(sections) {
  const results = h("nav", { "aria-label": "Results" });
  const update = async () => {
    const search = text.value;
    const found = await find(search, sections);
    if (search === text.value) fill(results, found.length > 0 ? found : muted("No match"));
  };
  let updated = Promise.resolve();
  const oninput = () => {
    updated = update();
  };
  const text = input({ placeholder: "Topic, group or page", "aria-label": "Go to", oninput });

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
 * @param {readonly string[]} sections
 */
async function find(search, sections) {
  /** @type {(path: string[], name: string, kind: string) => HTMLElement} */
  const result = (path, name, kind) =>
    h("a", { href: href(path) }, h("span", {}, name), muted(kind));
  const pages = sections
    .filter((name) => name.includes(search.toLowerCase()))
    .map((name) => result([name], words(name), "Page"));
  if (search === "") return pages;
  const query = { search, limit: RESULTS_MAX };
  const named = await Promise.allSettled([
    listTopics(query).then((it) =>
      it.topics.map(({ name }) => result(["topics", name], name, "Topic")),
    ),
    listGroups(query).then((it) => it.groups.map(({ id }) => result(["groups", id], id, "Group"))),
  ]);
  return [...pages, ...named.flatMap((it) => (it.status === "fulfilled" ? it.value : []))];
}
