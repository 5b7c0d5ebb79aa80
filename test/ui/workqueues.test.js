import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, open, queue, toast } from "./harness.js";

const publish = (exchange, key, payload, headers) =>
  api("POST", `/exchanges/%2F/${exchange}/publish`, { routing_key: key, payload, payload_encoding: "string", properties: { headers } });

async function deleteFirst(page) {
  await page.getByLabel(/^Select message/).first().check();
  await button(page, "Delete…").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("1 message will be deleted.").waitFor();
  await button(dialog, "Delete").click();
  await toast(page, "1 deleted.");
}

test("a blocked group is shown, and deleting its retry frees it", async (t) => {
  const args = { "x-group-by": "header:customer", "x-max-unacked": 7, "x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000 };
  await api("PUT", "/queues/%2F/jobs", { arguments: args });
  for (const payload of ["fails", "waits"]) await publish("amq.default", "jobs", payload, { customer: "<b>a" });
  await api("POST", "/queues/%2F/jobs/get", { count: 1, ackmode: "reject_requeue_true", encoding: "auto" });
  const page = await open(t, { hash: "#/queues/%2F/jobs" });
  await page.getByRole("row", { name: /^<b>a 1 0 1 / }).waitFor();
  await page.getByText("1 by header:customer, concurrency 1").waitFor();
  await checkPage(page, "blocked-groups");

  await page.getByRole("tab", { name: "Messages" }).click();
  await page.getByLabel("Message state").selectOption("retrying");
  await button(page, "Browse").click();
  await page.getByText("none selected: applies to all retrying messages").waitFor();
  await deleteFirst(page);
  assert.equal((await queue("jobs")).messages, 1);
  await page.getByRole("tab", { name: "State" }).click();
  await page.getByText("No group waits for a slot.").waitFor();
});

test("one held message is cancelled", async (t) => {
  await api("PUT", "/exchanges/%2F/later", { type: "x-delayed-message", arguments: { "x-delayed-type": "fanout", "x-delayed-routing": "when-due" } });
  for (const payload of ["cancelled", "kept"]) await publish("later", "", payload, { "x-delay": 3_600_000 });
  const page = await open(t, { hash: "#/exchanges/%2F/later?tab=held" });
  await page.getByText("2 shown, 2 scanned.").waitFor();
  await checkPage(page, "held-messages");
  await deleteFirst(page);
  await page.getByText("1 shown, 1 scanned.").waitFor();
  await page.getByText("kept").first().waitFor();
});

test("a queue that delivers early has a badge", async (t) => {
  await api("PUT", "/queues/%2F/quotes", { durable: true });
  await api("PUT", "/policies/%2F/fast", { pattern: "^quotes$", "apply-to": "queues", definition: { "deliver-early": true } });
  const page = await open(t, { hash: "#/queues" });
  await page.getByRole("row", { name: /^quotes / }).getByText("Early", { exact: true }).waitFor();
  assert.equal(await page.getByText("Early", { exact: true }).count(), 1);
  await page.getByRole("link", { name: "quotes" }).click();
  await page.getByRole("tab", { name: "State" }).waitFor();
  await page.getByText("Early", { exact: true }).waitFor();
});
