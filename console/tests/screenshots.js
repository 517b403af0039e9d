// Saves a picture of each page, in each variant, into the folder that the first argument names.
// docs/console.png is `light/message.png`.

import { join } from "node:path";
import { Broker } from "./support/broker.js";
import { Console, closeBrowser } from "./support/browser.js";
import { OPTIONS, order, PAGES, populate } from "./support/example.js";

const VARIANTS = /** @type {const} */ ([
  ["light", "light", { width: 1280, height: 800 }],
  ["dark", "dark", { width: 1280, height: 800 }],
  ["narrow", "light", { width: 390, height: 800 }],
]);

/** The dialogs, by the page and the button that open them. */
const DIALOGS = {
  topics: "Create topic",
  "topics/payments": "Produce",
  "topics/orders": "Delete",
  "groups/billing": "Reset offsets",
  "queues/resizers/dead-letters": "Redrive all",
  "schedules/reminders": "Schedule a record",
  "schemas/payments-value": "New version",
  "security/acls": "Create ACLs",
  "security/quotas": "Set quota",
};

const broker = await Broker.start(OPTIONS);
await populate(broker);
await broker.createTopic("clicks", 12);
// The charts need traffic.
const load = setInterval(() => {
  const length = Math.round(60 + 40 * Math.sin(Date.now() / 6000));
  void broker.produce(
    "clicks",
    Array.from({ length }, (_, number) => order(number)),
  );
}, 500);
const ui = await Console.open(broker.url);

for (const [variant, colorScheme, size] of VARIANTS) {
  /** @param {string} name */
  const save = (name) => {
    const path = join(process.argv[2] ?? ".", variant, `${name.replace(/\W+/g, "-")}.png`);
    return ui.page.screenshot({ path });
  };
  await ui.page.emulateMedia({ colorScheme });
  await ui.page.setViewportSize(size);
  await ui.visit("topics/orders");
  await ui.press("Details", ui.row("order-70498"));
  await save("message");
  for (const [path, name] of Object.entries(DIALOGS)) {
    await ui.visit(path);
    await ui.press(name);
    await ui.loaded();
    await save(`dialog-${path}`);
  }
  for (const [path, text] of Object.entries(PAGES).reverse()) {
    await ui.visit(path);
    await ui.sees(text);
    await save(path);
  }
}

clearInterval(load);
await closeBrowser();
await broker.stop();
ui.assertClean();
