// With `compat/console --large`.

import assert from "node:assert/strict";
import { suite } from "./support/suite.js";

const TOPICS = 10_000;
const STEP_MS_MAX = 3000;

/** @param {import("./support/broker.js").Broker} broker */
async function prepare(broker) {
  await broker.createTopics(Array.from({ length: TOPICS }, (_, it) => `topic-${it}`));
}

if (process.env.CONSOLE_LARGE) {
  suite("10,000 topics", { prepare }, (test) => {
    test("are listed, filtered and sorted quickly", async (ui) => {
      const steps = {
        list: () => ui.visit("topics").then(() => ui.sees("1–50 of 10,000")),
        sort: () => ui.press("Name").then(() => ui.sees("topic-9999")),
        filter: () =>
          ui
            .enter({ "Filter topics": "-4711" }, ui.main)
            .then(() => ui.column("Name", ["topic-4711"])),
        open: () => ui.visit("topics/topic-4711").then(() => ui.sees("No messages here")),
      };
      for (const [name, step] of Object.entries(steps)) {
        const started = performance.now();
        await step();
        const elapsed = Math.round(performance.now() - started);
        console.log(`${name}: ${elapsed} ms`);
        assert.ok(elapsed < STEP_MS_MAX, `${name} took ${elapsed} ms`);
      }
    });
  });
}
