// Entries that could never work are refused, in words that a person can read.

import assert from "node:assert/strict";
import { OPTIONS } from "./support/example.js";
import { suite } from "./support/suite.js";

/** @param {number} scale */
function price(scale) {
  const type = { type: "bytes", logicalType: "decimal", precision: 9, scale };
  return { type: "record", name: "Price", fields: [{ name: "amount", type }] };
}

suite("entries", { options: [...OPTIONS, "--topic=shop"] }, (test) => {
  test("an ACL must be able to match, also on the command line", async (ui, broker) => {
    ui.expectRefusals(400);
    await ui.visit("security/acls");
    await ui.press("Create ACLs");
    await ui.dialog.getByLabel("Read", { exact: true }).check();
    const valid = { Principal: "User:al", Host: "*", Match: "Is", Name: "shop" };
    for (const [mistake, reason] of /** @type {const} */ ([
      [{ Principal: "user:al" }, "must start with User:"],
      [{ Principal: "User: al" }, "white space"],
      [{ Principal: "User:al,User:bo" }, "an ACL has one principal"],
      [{ Host: "localhost" }, "a host name would never match"],
      [{ Name: "shop.*" }, "a wildcard only"],
      [{ Name: "shop " }, "no topic can have this name"],
      [{ Match: "Starts with", Name: "*" }, "a wildcard only"],
    ])) {
      const acl = { ...valid, ...mistake };
      await ui.isRefused("Create", acl, reason);
      const options = ["--principal", acl.Principal, "--host", acl.Host, "--topic", acl.Name];
      if (acl.Match !== "Is") options.push("--prefixed");
      const created = broker.cli("acl", "create", "--operation", "read", ...options);
      await assert.rejects(created, new RegExp(reason));
    }
    const options = ["--principal=User:al", "--group=g", "--operation=read,write"];
    await assert.rejects(broker.cli("acl", "create", ...options), /has no operation Write/);
    assert.equal((await broker.request("GET", "/api/v1/acls")).total, 0);
  });

  test("a name must be one that a client would use", async (ui) => {
    ui.expectRefusals(400, 422);
    await ui.visit("security/users");
    await ui.press("Create user");
    await ui.isRefused("Create", { Name: "bob ", Password: "secret" }, "white space");
    await ui.visit("schemas");
    await ui.press("Register schema");
    await ui.isRefused("Register", { Subject: "sp-value ", Schema: '"int"' }, "white space");
    await ui.visit("security/quotas");
    await ui.press("Set quota");
    await ui.isRefused("Save", { User: "User:carol", Produce: "2 MiB/s" }, "without User:");
    await ui.submit("Save", { User: "carol" });
    await ui.column("Produce", ["2 MiB/s"]);
  });

  test("a schedule needs a target that exists, whose deletion names it", async (ui, broker) => {
    ui.expectRefusals(422);
    await ui.visit("schedules");
    await ui.press("Create schedule topic");
    await ui.isRefused("Create", { Name: "later", "Default target": "shpo" }, "does not exist");
    await ui.submit("Create", { "Default target": "shop" });
    await ui.press("Schedule a record");
    await ui.isRefused("Schedule", { Target: "shpo" }, "does not exist");
    await ui.isRefused(
      "Schedule",
      { Target: "", Delay: "9000", Unit: "Days" },
      /^The.* 9,000 d.* d\)/,
    );

    await broker.setOffset("queues/packers", "shop", 0);
    await ui.visit("topics/shop");
    await ui.press("Delete");
    await ui.sees("These queues read it: packers.", ui.dialog);
    await ui.sees("These schedule topics deliver to it: later.", ui.dialog);
  });

  test("a key has no hidden line break, and a refused record a plain reason", async (ui, broker) => {
    ui.expectRefusals(422);
    await broker.createTopic("users", 1, { "cleanup.policy": "compact" });
    await ui.visit("topics/users");
    await ui.press("Produce");
    await ui.isRefused("Produce", { Key: "ada\n" }, "The key has a line break");
    await ui.isRefused("Produce", { Key: "" }, /^Compacted topic cannot accept/);
  });

  test("a new schema is judged in sentences, with a warning for another scale", async (ui, broker) => {
    ui.expectRefusals(409);
    await broker.register("prices-value", price(2));
    await ui.visit("schemas/prices-value");
    await ui.press("New version");
    await ui.isRefused("Register", { Schema: '"int"' }, /^The schema is not compatible\. [^{]+$/);
    await broker.request("PUT", "/config/prices-value", { compatibility: "NONE" });
    await ui.enter({ Schema: JSON.stringify(price(3)) });
    await ui.press("Check compatibility", ui.dialog);
    await ui.sees("The schema is compatible", ui.dialog);
    await ui.sees("The scale of amount changes from 2 to 3", ui.dialog);
    assert.equal(await ui.dialog.getByRole("alert").count(), 0);
  });
});
