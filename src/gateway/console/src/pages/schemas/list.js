/** @import { Page } from "../../api/http.js" */
/** @import { SubjectSummary } from "../../api/schemas.js" */
/** @import { Visit } from "../../lib/location.js" */
/** @import { Column } from "../../ui/table.js" */
import { deleteSubject, getSettings, listSubjects, versionsWithId } from "../../api/schemas.js";
import { href } from "../../lib/location.js";
import { confirm } from "../../ui/dialog.js";
import { Live, SLOW_INTERVAL_MS } from "../../ui/live.js";
import { badge, button, code, empty, header, link, notice, section } from "../../ui/parts.js";
import { actionColumn, numberColumn, pagedTable, textColumn } from "../../ui/table.js";
import { formatOf, openRegister, openSettings } from "./dialogs.js";
import { subjectLink } from "./names.js";

/** The most versions that the page of an id offers. All of them have the same schema. */
const CHOICES_MAX = 100;

/** @type {Column<SubjectSummary>[]} */
const COLUMNS = [
  { title: "Subject", cell: (it) => subjectLink(it.subject) },
  { title: "Topic", cell: (it) => it.topic && link("topics", it.topic), class: "optional" },
  {
    title: "Format",
    cell: ({ format }) =>
      format ? badge(formatOf({ schemaType: format })) : badge("Unusable", "warning"),
  },
  numberColumn("Latest version", (it) => it.version),
  numberColumn("Schema id", (it) => it.id, { format: String, optional: true }),
];

/** @param {Visit} visit */
export function schemasPage({ query, signal }) {
  const id = query.get("id");
  if (id) return schemaById(id, query.get("subject"), signal);
  const settings = new Live(signal, (signal) => getSettings(undefined, signal), SLOW_INTERVAL_MS);
  const topic = query.get("topic") ?? undefined;
  /** @type {typeof listSubjects} */
  const load = (page, signal) => listSubjects({ ...page, topic }, signal);
  const { live, element } = pagedTable(signal, load, SLOW_INTERVAL_MS, {
    label: "Subjects",
    columns: COLUMNS,
    rows: (page) => page.subjects,
    key: (it) => it.subject,
    sorts: { Subject: "name", Format: "format", "Latest version": "version", "Schema id": "id" },
    sortBy: "Subject",
    empty: empty(
      "No schemas",
      "Register one here, or let a serializer do it. Confluent's clients need only this setting:",
      `schema.registry.url=${location.origin}`,
    ),
  });
  const about = settings.render(
    (it) => `Global compatibility ${it.compatibility} · mode ${it.mode}`,
  );
  const configure = () =>
    settings.value && openSettings(undefined, settings.value, settings.refresh);
  const actions = [
    settings.render(() => button("Settings", configure)),
    button("Register schema", () => openRegister(), { kind: "primary", icon: "plus" }),
  ];
  return [
    header("Schemas", { about, actions }),
    topic && notice("info", "These are the subjects of ", link("topics", topic), "."),
    live.whenLoaded(() => [element, deletedSubjects(signal)]),
  ];
}

/** @param {AbortSignal} signal */
function deletedSubjects(signal) {
  /** @param {string} subject */
  const erase = (subject) =>
    confirm({
      title: "Delete subject permanently",
      content: [
        "Records that were written with the schemas of ",
        code(subject),
        " may no longer be readable.",
      ],
      name: subject,
      submit: "Delete",
      action: () =>
        deleteSubject(subject, { permanent: true }).then(() => `Deleted ${subject} permanently`),
      done: live.refresh,
    });
  /** @type {Column<string>[]} */
  const columns = [
    textColumn("Subject", String),
    actionColumn((subject) => button("Delete permanently", () => erase(subject))),
  ];
  /** @type {(page: Page, signal: AbortSignal) => ReturnType<typeof listSubjects>} */
  const load = (page, signal) => listSubjects({ ...page, deleted: true }, signal);
  const { live, element: table } = pagedTable(signal, load, undefined, {
    label: "Deleted subjects",
    columns,
    rows: (page) => page.subjects.map((it) => it.subject),
    key: String,
    sorts: { Subject: "name" },
    hasFilter: false,
    empty: "",
  });
  const element = section("Deleted subjects", table);
  live.watch(() => {
    element.hidden = !live.value?.total;
  });
  return element;
}

/**
 * A record names only the id of its schema. This goes on to the subject if there is just one.
 * @param {string} id
 * @param {string | null} hint the context of the id, or a subject that has it
 * @param {AbortSignal} signal
 */
function schemaById(id, hint, signal) {
  const live = new Live(signal, (signal) => versionsWithId(id, hint, CHOICES_MAX + 1, signal));
  const content = live.whenLoaded((versions) => {
    const choices = versions.map(({ subject, version }, index) =>
      index < CHOICES_MAX
        ? subjectLink(subject, version)
        : notice("info", `Only the first ${CHOICES_MAX} versions with this id are listed.`),
    );
    const [only] = versions;
    if (versions.length === 1 && only) {
      location.replace(href(["schemas", only.subject], { version: only.version }));
    }
    return choices.length > 0 ? choices : empty("No subject", "Its versions have been deleted.");
  });
  return [header(`Schema ${id}`, { parent: "schemas" }), content];
}
