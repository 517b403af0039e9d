// Starts the console, and shows the page that the address names.
//
// A folder imports only from those before it: lib, api, ui, pages.

/** @import { Content } from "./lib/dom.js" */
/** @import { Visit } from "./lib/location.js" */
import { fill } from "./lib/dom.js";
import { currentLocation } from "./lib/location.js";
import { clientsPage, clientsSubpage } from "./pages/clients/page.js";
import { groupPage } from "./pages/groups/group.js";
import { groupsPage } from "./pages/groups/list.js";
import { overviewPage } from "./pages/overview/page.js";
import { queuesPage } from "./pages/queues/list.js";
import { queuePage } from "./pages/queues/queue.js";
import { schedulesPage } from "./pages/schedules/list.js";
import { scheduleTopicPage } from "./pages/schedules/topic.js";
import { schemasPage } from "./pages/schemas/list.js";
import { subjectPage } from "./pages/schemas/subject.js";
import { securityPage } from "./pages/security/page.js";
import { topicsPage } from "./pages/topics/list.js";
import { topicPage } from "./pages/topics/topic.js";
import { transactionsPage } from "./pages/transactions.js";
import { mountShell } from "./shell.js";
import { closeDialogs } from "./ui/dialog.js";
import { rememberFocus } from "./ui/focus.js";
import { empty, header } from "./ui/parts.js";

/**
 * The page of each section, and the page of a named thing in it.
 * @type {Map<string, [(visit: Visit) => Content, ((name: string, visit: Visit) => Content)?]>}
 */
const PAGES = new Map([
  ["overview", [overviewPage]],
  ["topics", [topicsPage, topicPage]],
  ["groups", [groupsPage, groupPage]],
  ["queues", [queuesPage, queuePage]],
  ["schedules", [schedulesPage, scheduleTopicPage]],
  ["transactions", [transactionsPage]],
  ["clients", [clientsPage, clientsSubpage]],
  ["schemas", [schemasPage, subjectPage]],
  ["security", [securityPage]],
]);

const shell = mountShell();
let leaving = new AbortController();

function showPage() {
  leaving.abort();
  leaving = new AbortController();
  closeDialogs();
  const visit = { ...currentLocation(), signal: leaving.signal };
  const section = visit.path[0] || "overview";
  const name = visit.path[1];
  const [list = notFound, detail] = PAGES.get(section) ?? [];
  shell.select(section);
  fill(shell.main, detail && name !== undefined ? detail(name, visit) : list(visit));
}

function notFound() {
  return [header("Not found"), empty("There is no such page", "Choose one from the menu.")];
}

addEventListener("hashchange", () => {
  rememberFocus();
  showPage();
  scrollTo(0, 0);
  shell.main.focus({ preventScroll: true });
});
showPage();
