// The logins that are not a password.

import { once } from "node:events";
import { createServer, request } from "node:http";
import { describe, it } from "node:test";
import { Broker } from "./support/broker.js";
import { Console } from "./support/browser.js";

/**
 * Produces a record during a live tail, which needs a request, a change and a stream to pass.
 * @param {Console} ui
 * @param {string} principal
 */
async function worksAs(ui, principal) {
  await ui.sees(principal, ui.page.locator("aside"));
  await ui.visit("topics/events");
  await ui.press("Live tail");
  await ui.sees("Live: 0 messages");
  await ui.press("Produce");
  await ui.submit("Produce", { Value: "hello" });
  await ui.column("Value", ["hello"]);
  ui.assertClean();
  await ui.close();
}

/** @param {string} user */
function unsignedToken(user) {
  const parts = [{ alg: "none" }, { sub: user, iat: 1, exp: 2 ** 33 }];
  return `${parts.map((it) => Buffer.from(JSON.stringify(it)).toString("base64url")).join(".")}.`;
}

describe("logins", () => {
  it("a client certificate names the user", async (context) => {
    const broker = await Broker.start([
      "--tls",
      "--set=ssl.client.auth=required",
      "--topic=events",
    ]);
    context.after(() => broker.stop());
    const { "ssl.certificate.location": certPath, "ssl.key.location": keyPath } = broker.librdkafka;
    const clientCertificates = [{ origin: broker.url, certPath, keyPath }];
    await worksAs(await Console.open(broker.url, { clientCertificates }), "User:CN=client");
  });

  it("a reverse proxy adds an OAuth token", async (context) => {
    const broker = await Broker.start([
      ...["--user=admin:root", "--topic=events", "--set=sasl.enabled.mechanisms=PLAIN,OAUTHBEARER"],
      "--set=highwater.oauthbearer.allow.unsigned=true",
    ]);
    context.after(() => broker.stop());
    const proxy = createServer((incoming, outgoing) => {
      const headers = { ...incoming.headers, authorization: `Bearer ${unsignedToken("tom")}` };
      const forwarded = request(broker.url + incoming.url, { method: incoming.method, headers });
      forwarded.on("response", (response) => {
        response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers));
      });
      forwarded.on("error", () => outgoing.destroy());
      incoming.pipe(forwarded);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    context.after(() => proxy.close().closeAllConnections());
    const { port } = /** @type {import("node:net").AddressInfo} */ (proxy.address());
    await worksAs(await Console.open(`http://127.0.0.1:${port}`), "User:tom");
  });
});
