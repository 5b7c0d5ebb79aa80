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
  await page.getByLabel("Name").fill("<b>west");
  await page.getByLabel("URI").fill("http://");
  await button(page, "Create").click();
  await page.getByText("Upstream <b>west already exists.").waitFor();
  await page.getByLabel("Name").fill("east");
  await button(page, "Create").click();
  await page.getByText("uri: expected amqp://").waitFor();
  await page.getByLabel("URI").fill("amqp:///east");
  await checkPage(page, "upstream-form");
  await button(page, "Create").click();
  await page.locator(".card", { hasText: /events from east.*running.*exchange events at amqp:\/\/\/east/ }).waitFor();
  // The link binds its queue on the upstream asynchronously.
  const message = { routing_key: "", payload: "x", payload_encoding: "string", properties: {} };
  for (let routed = false; !routed;) routed = (await api("POST", "/exchanges/east/events/publish", message)).value.routed;
  await page.locator(".card", { hasText: /running.*Forwarded1/ }).waitFor();
  await page.locator(".card", { hasText: /events from <b>west.*ACCESS_REFUSED.*error/ }).waitFor();
  assert.doesNotMatch(await page.content(), /hunter/);
  await checkPage(page, "federation");
  await button(page, "Restart events from east").click();
  await button(page, "Restart").click();
  await toast(page, "Done.");
  await page.locator(".card", { hasText: /running.*Forwarded0/ }).waitFor();
  for (const name of ["<b>west", "east"]) {
    await button(page, `Delete ${name}`).click();
    await button(page, "Delete").click();
    await button(page, `Restart events from ${name}`).waitFor({ state: "detached" });
  }
  await page.getByText("No upstreams.").waitFor();
});
