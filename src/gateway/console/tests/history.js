// What happened before the page was opened.

/** @import { Broker } from "./support/broker.js" */
import assert from "node:assert/strict";
import { MARKUP, suite } from "./support/suite.js";

/** The brokers sample the lag at this interval. */
const STEP_MS = 30_000;

/**
 * Twenty minutes of steady traffic over HTTP, with a burst from a Kafka client in the middle.
 * @param {Broker} broker
 */
async function prepare(broker) {
  await broker.produce("orders", [{ value: "first", partition: 0 }]);
  await broker.cli("consume", "orders", "--group", "billing", "--max", "1");
  for (let step = 1; step <= 40; step++) {
    await broker.produce("orders", [{ value: "x".repeat(20_000), partition: 0 }]);
    if (step === 20) await broker.cli("bench", "produce", "clicks", "--records", "20000");
    await broker.passTime(STEP_MS);
  }
}

const TOPICS = ["--topic=orders", "--topic=clicks:3"];

for (const [name, options] of Object.entries({ "a broker": [], "a cluster": ["--brokers=3"] })) {
  suite(`the history of ${name}`, { options: [...TOPICS, ...options], prepare }, (test) => {
    test("names the topic and the client of a spike ten minutes ago", async (ui) => {
      await ui.visit("overview");
      const topics = ui.main.getByRole("table", { name: "Busiest topics" });
      const clients = ui.main.getByRole("table", { name: "Busiest clients" });
      await ui.sees("clicks", topics.locator("tbody tr").first());
      await ui.sees("highwater", clients.locator("tbody tr").first());

      const plot = ui.main.getByRole("figure").filter({ hasText: "Throughput" }).locator("svg");
      const { width = 0 } = (await plot.boundingBox()) ?? {};
      await plot.click({ position: { x: width * 0.9, y: 10 } });
      await ui.column("Topic", ["orders"]);
      await ui.page.reload();
      await ui.column("Topic", ["orders"]);
      await plot.click({ position: { x: width * 0.49, y: 10 } });
      await ui.sees("clicks", topics.locator("tbody tr").first());
    });

    test("has the lag of a group when its page opens", async (ui) => {
      await ui.visit("groups");
      await ui.row("billing").getByRole("img", { name: "Rising" }).waitFor();
      await ui.visit("groups/billing");
      const chart = ui.main.getByRole("figure");
      await chart.locator("svg").hover({ position: { x: 1, y: 10 } });
      await ui.sees(/^Lag 1$/, chart);
    });

    test("lists a connection while it is open", async (ui, broker) => {
      const socket = await broker.connectAs(MARKUP);
      await ui.visit("clients");
      await ui.sees("Browser");
      await ui.enter({ "Filter connections": "img" }, ui.main);
      await ui.column("Address", [`127.0.0.1:${socket.localPort}`]);
      await ui.column("Client", [MARKUP]);
      socket.destroy();
      await ui.sees("No match");
      assert.match(ui.page.url(), /filter=img/);
    });
  });
}
