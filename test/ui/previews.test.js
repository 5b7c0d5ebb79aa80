// Destructive dialogs show the broker's preview, and remove no more than they showed.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, open, queue, toast } from "./harness.js";

/** @param {string} key @param {number} n */
async function publish(key, n, headers = {}, exchange = "amq.default") {
  for (let i = 0; i < n; i++) {
    await api("POST", `/exchanges/%2F/${exchange}/publish`, { routing_key: key, payload: "x", payload_encoding: "string", properties: { headers } });
  }
}

/** @param {string} name @param {number} n */
async function filled(name, n, args = {}) {
  await api("PUT", `/queues/%2F/${name}`, { durable: true, arguments: { "x-queue-type": "classic", ...args } });
  await publish(name, n);
}

/** @param {string} name */
const rejectAll = (name) => api("POST", `/queues/%2F/${name}/get`, { count: 100, ackmode: "reject_requeue_false", encoding: "auto" });

/** @param {import("playwright-core").Page} page @param {string} name */
async function openDialog(page, name) {
  await button(page, name).click();
  return page.getByRole("dialog");
}

/** @param {import("playwright-core").Locator} dialog @param {RegExp} text */
const previewed = (dialog, text) => dialog.getByRole("status", { name: "Preview" }).filter({ hasText: text }).waitFor();

test("closing a connection shows the messages that the requeue drops", async (t) => {
  const [{ name }] = (await api("GET", "/connections")).value;
  const page = await open(t, { hash: `#/connections/${encodeURIComponent(name)}` });
  const dialog = await openDialog(page, "Close");
  await previewed(dialog, /^3 messages will be lost.*requeues 4 messages/);
  await button(dialog, "Disconnect").click();
  await toast(page, "Connection closed.");
});

test("a purge counts retained dead letters, and asks again if messages arrive", async (t) => {
  await filled("safe", 5, { "x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "absent" });
  await rejectAll("safe");
  const page = await open(t, { hash: "#/queues/%2F/safe", expected: [409] });
  const dialog = await openDialog(page, "Purge");
  await previewed(dialog, /^5 messages will be lost.*5 retained/);
  await publish("safe", 1);
  await button(dialog, "Purge").click();
  await previewed(dialog, /^6 messages will be lost/);
  await dialog.getByText("Nothing was changed").waitFor();
  await checkPage(page, "preview-purge");
  await publish("safe", 1);
  await dialog.getByLabel("Also accept the removal").check();
  await button(dialog, "Purge").click();
  await toast(page, "Purged.");
  assert.equal((await api("GET", "/inventory/%2F/queues/safe")).value.total, 0);
});

test("deleting an exchange counts its delayed messages", async (t) => {
  await api("PUT", "/exchanges/%2F/later", { type: "x-delayed-message", arguments: { "x-delayed-type": "direct", "x-delayed-routing": "when-due" } });
  await publish("k", 3, { "x-delay": 3_600_000 }, "later");
  const page = await open(t, { hash: "#/exchanges/%2F/later" });
  await previewed(await openDialog(page, "Delete"), /^3 messages will be lost/);
});

test("policies and imports show their losses, with names as text", async (t) => {
  await filled("capped", 5);
  const policy = (priority, length) => ({ pattern: "^capped$", priority, definition: { "max-length": length } });
  await api("PUT", "/policies/%2F/wide", policy(1, 100));
  await api("PUT", "/policies/%2F/<b>narrow", policy(0, 1));
  const page = await open(t, { hash: "#/admin/policies" });
  const row = page.getByRole("row", { name: /^wide/ }), dialog = page.getByRole("dialog");
  await button(row, "Delete").click();
  await previewed(dialog, /^4 messages will be lost.*<b>narrow/);
  await button(dialog, "Cancel").click();

  await button(row, "Edit").click();
  await previewed(dialog, /^No messages will be lost/);
  await dialog.getByLabel("Definition").fill('{"max-length": 3}');
  assert.ok(await button(dialog, "Save").isDisabled());
  await button(dialog, "Preview").click();
  await previewed(dialog, /^2 messages will be lost/);
  await checkPage(page, "preview-policy");
  await button(dialog, "Cancel").click();

  await page.getByRole("link", { name: "Admin", exact: true }).click();
  await page.getByRole("link", { name: "Definitions" }).click();
  const buffer = Buffer.from(JSON.stringify({ policies: [{ vhost: "/", name: "wide", ...policy(1, 2) }] }));
  await page.getByLabel("File").setInputFiles({ name: "cap.json", mimeType: "application/json", buffer });
  await previewed(await openDialog(page, "Import"), /^3 messages will be lost/);
  assert.equal((await queue("capped")).messages, 5);
});

test("a replay beside a failing worker takes each dead letter once", async (t) => {
  await filled("dead", 0);
  await filled("jobs", 5, { "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead" });
  await rejectAll("jobs");
  const page = await open(t, { hash: "#/queues/%2F/dead?tab=messages" });
  // Small batches stand for a long queue. The worker rejects each batch before the next one.
  await page.route("**/api/queues/**/replay", async (route) => {
    const body = route.request().postDataJSON();
    const response = await route.fetch({ postData: JSON.stringify({ ...body, limit: Math.min(2, body.limit) }) });
    await rejectAll("jobs");
    await route.fulfill({ response });
  });
  await button(await openDialog(page, "Replay…"), "Replay").click();
  assert.equal(await page.locator(".toast").textContent(), "5 replayed.");
});

test("a deletion spares messages that arrive after its preview", async (t) => {
  await filled("busy", 3);
  const page = await open(t, { hash: "#/queues/%2F/busy?tab=messages" });
  const dialog = await openDialog(page, "Delete…");
  await previewed(dialog, /3 messages will be deleted/);
  await api("POST", "/queues/%2F/busy/messages/delete", { all: true, limit: 1 });
  await publish("busy", 4);
  await button(dialog, "Delete").click();
  await toast(page, "2 deleted.");
  assert.equal((await queue("busy")).messages, 4);
});

test("a move stops at a full destination unless drops are allowed", async (t) => {
  await filled("source", 5);
  await filled("small", 0, { "x-max-length": 2 });
  const page = await open(t, { hash: "#/queues/%2F/source?tab=messages" });
  const dialog = await openDialog(page, "Move…");
  await dialog.getByLabel("Destination queue").fill("small");
  await page.keyboard.press("Enter");
  await previewed(dialog, /2 messages will be moved.*3 cannot be moved.*length limit\. Alternatively, select Allow drops\./);
  await checkPage(page, "preview-move");
  await button(dialog, "Move").click();
  await dialog.getByText("2 moved. 3 failed and remain in the queue.").waitFor();
  assert.ok(await button(dialog, "Move").isDisabled());
  await dialog.getByLabel("Allow drops").check();
  await button(dialog, "Preview").click();
  await previewed(dialog, /^3 messages will be lost/);
  await button(dialog, "Move").click();
  await toast(page, "3 moved. The destination dropped 3.");
});

test("ticked rows do not match the messages of a queue that was declared again", async (t) => {
  await filled("again", 1);
  const page = await open(t, { hash: "#/queues/%2F/again?tab=messages", expected: [400] });
  await page.getByLabel("Select all shown").check();
  // The page must not notice that the queue is missing for a moment.
  await page.route(/\/api\/(queues|bindings)\//, () => {});
  await api("DELETE", "/queues/%2F/again");
  await filled("again", 1);
  const dialog = await openDialog(page, "Delete…");
  await dialog.getByRole("alert").filter({ hasText: "selection" }).waitFor();
  assert.ok(await button(dialog, "Delete").isDisabled());
});

test("a search keeps two conditions on a header, and fractions of a second", async (t) => {
  await filled("found", 1);
  await publish("found", 1, { k: "v" });
  await publish("found", 1, { k: "w" });
  const page = await open(t, { hash: "#/queues/%2F/found?tab=messages" });
  await page.getByText("More filters").click();
  await page.getByLabel("Header", { exact: true }).fill("k=v");
  await page.getByLabel("Second header").fill("k");
  await page.getByLabel("Exchange", { exact: true }).fill("amq.default");
  await page.getByLabel("Min age (s)").fill("0.001");
  await button(page, "Browse").click();
  await page.getByText("1 shown, 3 scanned").waitFor();
  await previewed(await openDialog(page, "Delete…"), /^1 message will be lost/);
});

test("nothing can be confirmed on a broker without previews", async (t) => {
  await filled("old", 1);
  const page = await open(t, { hash: "#/queues/%2F/old", expected: [404] });
  await page.route("**/api/preview/**", (route) => route.fulfill({ status: 404 }));
  const dialog = await openDialog(page, "Purge");
  await dialog.getByText("does not support previews").waitFor();
  assert.ok(await button(dialog, "Purge").isDisabled());
});

test("a queue named .. has a preview", async (t) => {
  await api("PUT", "/queues/%2F/-?segment.3=..", { durable: true });
  await publish("..", 2);
  const page = await open(t, { hash: "#/queues/%2F/.." });
  await previewed(await openDialog(page, "Delete"), /^2 messages will be lost/);
});

test("a new vhost starts with the broker's default queue type", async (t) => {
  const page = await open(t, { hash: "#/admin/vhosts" });
  const dialog = await openDialog(page, "New vhost");
  assert.equal(await dialog.getByLabel("Default queue type").inputValue(), "quorum");
});
