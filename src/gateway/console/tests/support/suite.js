/** @import { Login } from "./broker.js" */
import { after, before, describe, it } from "node:test";
import { Broker } from "./broker.js";
import { Console, closeBrowser } from "./browser.js";

after(closeBrowser);

/** If a page parsed this as markup, it would have an element `img`, and would lack this text. */
export const MARKUP = `<img src=x onerror="alert('&amp;')">`;

/** @typedef {(name: string, body: (ui: Console, broker: Broker) => Promise<void>) => void} Test */

/**
 * Declares tests that share a broker and a browser tab. Each also fails on a script error, a
 * request to another host, or a refused request that it does not expect.
 * @param {string} name
 * @param {{ options?: string[], login?: Login, prepare?: (broker: Broker) => Promise<unknown> }} setup
 * @param {(test: Test) => void} declare
 */
export function suite(name, { options = [], login, prepare }, declare) {
  describe(name, () => {
    /** @type {Broker} */
    let broker;
    /** @type {Console} */
    let ui;
    before(async () => {
      broker = await Broker.start(options, login);
      [ui] = await Promise.all([
        Console.open(broker.url, { httpCredentials: login }),
        prepare?.(broker),
      ]);
    });
    after(async () => {
      await ui?.close();
      await broker?.stop();
    });
    declare((title, body) => {
      it(title, async (context) => {
        try {
          await body(ui, broker);
        } catch (error) {
          context.diagnostic(await ui.describe());
          throw error;
        }
        ui.assertClean();
      });
    });
  });
}

/** Three brokers that require a login and enforce ACLs. */
export const SECURED_CLUSTER = {
  options: [
    ...["--brokers=3", "--user", "admin:root", "--set", "super.users=User:admin"],
    ...["--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"],
  ],
  login: { username: "admin", password: "root" },
};

/**
 * @param {number} count
 * @param {string} [value]
 */
export function records(count, value = "x") {
  return Array.from({ length: count }, () => ({ value }));
}
