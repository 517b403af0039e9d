// A broker that requires a login and enforces ACLs.

import assert from "node:assert/strict";
import { Console } from "./support/browser.js";
import { MARKUP, suite } from "./support/suite.js";

const options = [
  ...["--user", "admin:root", "--topic", "open", "--topic", "secret"],
  ...["--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"],
  ...["--set", "super.users=User:admin;User:root"],
];

suite("security", { options, login: { username: "admin", password: "root" } }, (test) => {
  test("a new user logs in, and sees only what an ACL allows", async (ui, broker) => {
    ui.expectRefusals(401);
    await ui.visit("security/users");
    await ui.press("Create user");
    await ui.submit("Create", { Name: "alice", Password: "wonderland" });
    await ui.visit("security/acls");
    await ui.press("Create ACLs");
    await ui.dialog.getByLabel("Read", { exact: true }).check();
    await ui.submit("Create", { Principal: "User:alice", Name: "open" });
    await ui.column("Resource", ["Topic open"]);
    await broker.produce("open", [{ value: "hello" }]);

    const httpCredentials = { username: "alice", password: "wonderland" };
    const alice = await Console.open(broker.url, { httpCredentials });
    await alice.sees("User:alice", alice.page.locator("aside"));
    await alice.sees("Metrics need the right Describe on the cluster");
    await alice.visit("topics");
    await alice.column("Name", ["open"]);
    await alice.visit("topics/open");
    await alice.column("Value", ["hello"]);
    await alice.visit("topics/open/partitions");
    await alice.column("End offset", ["1"]);
    assert.equal(await alice.main.getByRole("button", { name: /Produce|Delete|Add/ }).count(), 0);
    await alice.visit("topics/secret");
    await alice.sees("Not found");
    for (const path of [
      "topics/open/configuration",
      "security/users",
      "security/acls",
      "security/quotas",
    ]) {
      await alice.visit(path);
      await alice.sees("Not allowed");
    }
    alice.expectRefusals(401, 403, 404);
    alice.assertClean();
    await alice.close();
  });

  test("a new password replaces the old one, but creating a user does not", async (ui, broker) => {
    /** @param {string} password */
    const logIn = (password) =>
      broker.as({ username: "alice", password }).request("GET", "/api/v1/overview");
    await ui.visit("security/users");
    await ui.press("Set password", ui.row("alice"));
    await ui.submit("Save", { Password: "looking-glass" });
    await ui.press("Create user");
    await ui.enter({ Name: "alice", Password: "wonderland" });
    await ui.press("Create", ui.dialog);
    await ui.sees("exists already", ui.dialog);
    assert.equal((await logIn("looking-glass")).principal, "User:alice");
    await assert.rejects(logIn("wonderland"), /"error_code":401/);
  });

  test("one ACL is deleted, and a user", async (ui) => {
    await ui.visit("security/acls");
    await ui.press("Create ACLs");
    await ui.enter({ Resource: "Group" });
    await ui.dialog.getByLabel("Read", { exact: true }).check();
    await ui.submit("Create", { Principal: "User:alice", Match: "Starts with", Name: MARKUP });
    await ui.press("Delete", ui.row("open"));
    await ui.submit("Delete");
    await ui.column("Resource", [`Group starting with ${MARKUP}`]);
    await ui.visit("security/users");
    await ui.press("Delete", ui.row("alice"));
    await ui.submit("Delete");
    await ui.column("User", ["admin"]);
  });

  test("a quota is set, changed and deleted", async (ui, broker) => {
    await ui.visit("security/quotas");
    await ui.press("Set quota");
    await ui.submit("Save", { "Applies to": "User and client id", User: "bob", Produce: "2048" });
    await ui.column("Produce", ["2 KiB/s"]);
    await ui.press("Edit");
    await ui.submit("Save", { Produce: "", Fetch: "4096" });
    const quota = {
      entity: { user: "bob", "client-id": null },
      values: { consumer_byte_rate: 4096 },
    };
    assert.deepEqual(await broker.request("GET", "/api/v1/quotas"), { quotas: [quota] });
    await ui.press("Delete");
    await ui.submit("Delete");
    await ui.sees("No quotas");
  });

  test("another principal's transaction can only be aborted", async (ui, broker) => {
    await broker.request("PUT", "/api/v1/users/root", { password: "root" });
    const message = { id: "stuck", records: [{ topic: "secret", value: 1 }] };
    await broker
      .as({ username: "root", password: "root" })
      .request("POST", "/api/v1/half-messages", message);
    await ui.visit("transactions");
    await ui.sees("Half message of User:root");
    await ui.press("Abort");
    await ui.submit("Abort");
    await ui.column("State", ["Aborted"]);
  });
});

const tls = ["--tls", "--user", "admin:root", "--topic", "events"];

suite("TLS", { options: tls, login: { username: "admin", password: "root" } }, (test) => {
  test("a record is produced during a live tail", async (ui, broker) => {
    assert.match(broker.url, /^https:/);
    ui.expectRefusals(401);
    await ui.visit("topics/events");
    await ui.press("Live tail");
    await ui.sees("Live: 0 messages");
    await ui.press("Produce");
    await ui.submit("Produce", { Value: "hello" });
    await ui.column("Value", ["hello"]);
  });
});
