// The federation page. Every upstream is another vhost of the same broker.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, open, toast } from "./harness.js";

test("upstreams are created and deleted, and their links are diagnosed and restarted", async (t) => {
  await api("PUT", "/vhosts/east", {});
  await api("PUT", "/exchanges/east/events", { type: "fanout" });
  await api("PUT", "/exchanges/%2F/events", { type: "fanout" });
  await api("PUT", "/queues/%2F/audit", { durable: true });
  await api("POST", "/bindings/%2F/e/events/q/audit", {});
  await api("PUT", "/policies/%2F/all", { pattern: "^events$", definition: { "federation-upstream-set": "all" } });
  await api("PUT", "/parameters/federation-upstream/%2F/%3Cb%3Ewest", { value: { uri: ["amqp://app:hunter2@/east?password=hunter3"] } });
  const page = await open(t, { hash: "#/admin/federation", expected: [400, 412] });
  await button(page, "New upstream").click();
  await page.getByLabel("Name", { exact: true }).fill("<b>west");
  await page.getByLabel("URI").fill("http://");
  await button(page, "Create").click();
  await page.getByText("Upstream <b>west already exists.").waitFor();
  await page.getByLabel("Name", { exact: true }).fill("east");
  await button(page, "Create").click();
  await page.getByText("uri: expected amqp://").waitFor();
  await page.getByLabel("URI").fill("amqp:///east");
  await checkPage(page, "upstream-form");
  await button(page, "Create").click();
  await page.getByRole("row", { name: "events from east exchange events at amqp:///east running" }).waitFor();
  // The link binds its queue on the upstream asynchronously.
  const message = { routing_key: "", payload: "x", payload_encoding: "string", properties: {} };
  for (let routed = false; !routed;) routed = (await api("POST", "/exchanges/east/events/publish", message)).value.routed;
  await page.getByRole("row", { name: "running / all 1 0 0" }).waitFor();
  await page.getByRole("row", { name: /events from <b>west.*ACCESS_REFUSED.*error/ }).waitFor();
  assert.equal(await page.locator("#main b").count(), 0);
  assert.doesNotMatch(await page.content(), /hunter/);
  await checkPage(page, "federation");
  await button(page, "Restart events from east").click();
  await button(page, "Restart").click();
  await toast(page, "Done.");
  await page.getByRole("row", { name: "running / all 0 0 0" }).waitFor();
  for (const name of ["<b>west", "east"]) {
    await button(page, `Delete ${name}`).click();
    await button(page, "Delete").click();
    await button(page, `Restart events from ${name}`).waitFor({ state: "detached" });
  }
  await page.getByText("No upstreams.").waitFor();
});

test("an edit keeps the upstream's passwords and the messages in its link's queue", async (t) => {
  const where = "/parameters/federation-upstream/edited/north", stored = async () => (await api("GET", where)).value.value;
  const login = "amqp://link:p%40ss$&:w@/north";
  for (const vhost of ["north", "edited"]) {
    await api("PUT", `/vhosts/${vhost}`, {});
    await api("PUT", `/exchanges/${vhost}/events`, { type: "fanout" });
  }
  await api("PUT", "/users/link", { password: "p@ss$&:w", tags: "" });
  await api("PUT", "/permissions/north/link", { configure: ".*", write: ".*", read: ".*" });
  // The full queue blocks the link, so the message stays on the upstream.
  await api("PUT", "/queues/edited/inbox", { durable: true });
  await api("PUT", "/policies/edited/full", { pattern: "^inbox$", definition: { "max-length": 0, overflow: "reject-publish" } });
  await api("POST", "/bindings/edited/e/events/q/inbox", {});
  await api("PUT", "/policies/edited/all", { pattern: "^events$", definition: { "federation-upstream-set": "all" } });
  await api("PUT", where, { value: { uri: `${login}?password=hunter3`, "max-hops": 2 } });
  const message = { routing_key: "", payload: "x", payload_encoding: "string", properties: {} };
  for (let routed = false; !routed;) routed = (await api("POST", "/exchanges/north/events/publish", message)).value.routed;

  const page = await open(t, { hash: "#/admin/federation" });
  await page.getByRole("row", { name: /events from north.*blocked/ }).waitFor();
  assert.equal((await api("GET", "/federation-links?paginate=true&search=blocked")).value.length, 1);
  await button(page, "Edit north").click();
  const uri = page.getByLabel("URI"), shown = "amqp://link:********@/north?password=********";
  assert.equal(await uri.inputValue(), shown);
  await checkPage(page, "upstream-edit");
  await uri.fill(`${shown}&heartbeat=20`);
  await page.getByLabel("Other keys").fill('{"max-hops": 3}');
  await button(page, "Save").click();
  await toast(page, "Upstream saved.");
  assert.deepEqual(await stored(), { uri: `${login}?password=hunter3&heartbeat=20`, "max-hops": 3 });
  await api("DELETE", "/policies/edited/full");
  await page.getByRole("row", { name: "running edited all 1 0 0" }).waitFor();

  const both = [login, "amqp://link:other@/east"];
  await api("PUT", where, { value: { uri: both } });
  await page.getByRole("cell", { name: "amqp:///north, amqp:///east" }).waitFor();
  await button(page, "Edit north").click();
  await uri.fill("amqp://link:********@/west");
  await button(page, "Save").click();
  await page.getByText("Enter the password of the changed URI in line 1.").waitFor();
  await uri.fill("amqp://link:********@/east\namqp://link:********@/north");
  await button(page, "Save").click();
  await uri.waitFor({ state: "detached" });
  assert.deepEqual(await stored(), { uri: both.reverse() });
  await api("DELETE", where);
});

test("the failed link comes first among 1,000", async (t) => {
  const exchanges = Array.from({ length: 999 }, (_, i) => `x${i}`).concat("zone");
  await api("PUT", "/vhosts/many", {});
  await api("POST", "/definitions/many", {
    exchanges: exchanges.map((name) => ({ name, type: "fanout", durable: true, auto_delete: false, arguments: {} })),
  });
  await api("PUT", "/parameters/federation-upstream/many/good", { value: { uri: "amqp:///east" } });
  await api("PUT", "/parameters/federation-upstream/many/wrong", { value: { uri: "amqp://app:wrong@/east" } });
  await api("PUT", "/policies/many/good", { pattern: "^x", definition: { "federation-upstream": "good" } });
  await api("PUT", "/policies/many/wrong", { pattern: "^zone$", definition: { "federation-upstream": "wrong" } });
  const page = await open(t, { hash: "#/admin/federation" });
  await page.getByText("1–50 of 1,000").waitFor();
  await page.locator("tbody tr:first-child", { hasText: /zone from wrong.*error/ }).waitFor();
  await checkPage(page, "federation-many");
  await page.getByLabel("Filter links").fill("x99");
  await page.getByText("1–10 of 10").waitFor();
});
