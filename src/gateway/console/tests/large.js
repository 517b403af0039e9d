// No page loads more than 1 MB. With `compat/run console --large`, that is with 10,000 topics and
// 5,000 subjects; otherwise with fewer, and a bound that a whole list would still exceed.

/** @import { Console } from "./support/browser.js" */
import assert from "node:assert/strict";
import { OPTIONS } from "./support/example.js";
import { suite } from "./support/suite.js";

const IS_LARGE = Boolean(process.env.CONSOLE_LARGE);
const TOPICS = IS_LARGE ? 10_000 : 500;
const SUBJECTS = TOPICS / 2;
const PAGE_BYTES_MAX = 1_000_000;
const RESPONSE_BYTES_MAX = 60_000;

/** @param {number} number */
const topicName = (number) => `shop.production.eu-central.topic-${number}`;
const [FIRST, OTHER] = [topicName(0), topicName(SUBJECTS - 1)];

/** @param {import("./support/broker.js").Broker} broker */
async function prepare(broker) {
  const names = Array.from({ length: TOPICS }, (_, it) => topicName(it));
  await broker.createTopics(names);
  const unregistered = names.slice(0, SUBJECTS);
  const register = async () => {
    for (let name = unregistered.pop(); name; name = unregistered.pop()) {
      const schema = { type: "record", name: "Row", doc: name.repeat(50), fields: [] };
      await broker.register(`${name}-value`, schema);
    }
  };
  await Promise.all(Array.from({ length: 8 }, register));
  for (let at = 0; at < TOPICS; at += 500) {
    const topics = names.slice(at, at + 500).map((topic) => ({ topic }));
    const reset = { to: "earliest", topics, dry_run: false };
    await broker.request("POST", "/api/v1/groups/mirror/reset-offsets", reset);
    await broker.request("POST", "/api/v1/queues/workers/reset-offsets", reset);
    const right = { principal: "User:alice", host: "*", operation: "READ", permission: "ALLOW" };
    const resource = { resource_type: "TOPIC", pattern_type: "LITERAL" };
    const data = topics.map(({ topic }) => ({ ...right, ...resource, resource_name: topic }));
    await broker.request("POST", `${await broker.v3()}/acls:batch`, { data });
  }
}

/** @param {number} total */
const firstPageOf = (total) => `1–50 of ${total.toLocaleString("en-US")}`;

/** Each page, and a text that it shows once it has all its data. */
const PAGES = {
  overview: "Peak rates",
  topics: firstPageOf(TOPICS),
  [`topics/${FIRST}`]: `${FIRST}-value`,
  [`topics/${FIRST}/groups`]: "mirror",
  groups: "mirror",
  "groups/mirror": firstPageOf(TOPICS),
  queues: "workers",
  "queues/workers": firstPageOf(TOPICS),
  schedules: "No schedule topics",
  transactions: "No transactions",
  clients: "Browser",
  schemas: firstPageOf(SUBJECTS),
  [`schemas/${FIRST}-value`]: /^shop\S*-0$/,
  "security/acls": firstPageOf(TOPICS),
};

suite(`${TOPICS} topics and ${SUBJECTS} subjects`, { options: OPTIONS, prepare }, (test) => {
  test("are loaded a page at a time", async (ui, broker) => {
    const devTools = await ui.page.context().newCDPSession(ui.page);
    await devTools.send("Network.enable");
    await devTools.send("Network.setCacheDisabled", { cacheDisabled: true });
    for (const [path, text] of Object.entries(PAGES)) {
      await ui.page.goto("about:blank");
      await assertLight(ui, path, async () => {
        await ui.page.goto(`${broker.url}/#/${path}`);
        await ui.sees(text);
      });
    }
  });

  test("are sorted, filtered and found by the broker", async (ui) => {
    await assertLight(ui, "sorting and filtering", async () => {
      await ui.visit("topics");
      await ui.press("Name");
      await ui.sees(topicName(IS_LARGE ? 9999 : 99));
      await ui.main.getByLabel("Filter topics").pressSequentially(`shop -${TOPICS - 1}`);
      await ui.column("Name", [topicName(TOPICS - 1)]);
    });
    await assertLight(ui, "the finder", async () => {
      await ui.page.keyboard.press("Control+k");
      await ui.page.keyboard.type(`${OTHER}-v`);
      await ui.page.keyboard.press("Enter");
      await ui.main.getByRole("heading", { name: `${OTHER}-value` }).waitFor();
    });
    await assertLight(ui, "a topic input", async () => {
      await ui.visit("groups/mirror");
      await ui.press("Delete a topic's offsets");
      await ui.dialog.getByLabel("Topic").pressSequentially(OTHER);
      await ui.dialog
        .locator("option")
        .first()
        .filter({ hasText: OTHER })
        .waitFor({ state: "attached" });
      await ui.submit("Delete");
      await ui.sees(firstPageOf(TOPICS - 1));
    });
  });
});

/**
 * Counts the bytes of the responses during `step`, including the console's own files.
 * @param {Console} ui
 * @param {string} name
 * @param {() => Promise<unknown>} step
 */
async function assertLight(ui, name, step) {
  /** @type {[url: string, bytes: number][]} */
  const responses = [];
  /** @param {import("playwright-core").Response} response */
  const count = (response) => {
    // A body without a length must not pass as empty.
    const length = response.headers()["content-length"] ?? Infinity;
    if (response.status() === 200) responses.push([response.url(), Number(length)]);
  };
  ui.page.on("response", count);
  await step();
  ui.page.off("response", count);
  const total = responses.reduce((sum, [, bytes]) => sum + bytes, 0);
  if (IS_LARGE) console.log(`${name}: ${total} bytes in ${responses.length} responses`);
  assert.ok(total > 0 && total < PAGE_BYTES_MAX, `${name} has loaded ${total} bytes`);
  assert.deepEqual(
    responses.filter(([, bytes]) => bytes > RESPONSE_BYTES_MAX),
    [],
  );
}
