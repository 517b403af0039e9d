/** @import { Attributes } from "../lib/dom.js" */
import { bestMatches } from "../api/http.js";
import { listTopics } from "../api/topics.js";
import { fill, h, uniqueId } from "../lib/dom.js";
import { field, input } from "./form.js";
import { coalesced } from "./live.js";

/**
 * A field for the name of a topic, which suggests existing ones.
 * @param {string} label
 * @param {Attributes} [attributes]
 * @param {string} [hint]
 */
export function topicField(label, attributes = {}, hint) {
  const suggestions = h("datalist", { id: uniqueId() });
  const suggest = coalesced(async () => {
    const search = control.value;
    // Without suggestions the field still works.
    const { topics } = await listTopics(bestMatches(search, 20)).catch(() => ({ topics: [] }));
    const options = topics.map((it) => h("option", {}, it.name));
    if (search === control.value) fill(suggestions, options);
  });
  const control = input({
    list: suggestions.id,
    onfocus: suggest,
    oninput: suggest,
    ...attributes,
  });
  const element = field(label, control, hint);
  element.append(suggestions);
  return { control, element };
}
