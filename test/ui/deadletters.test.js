// Dead letters by cause and edited copies, against the broker that deadletters_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, open, queue, toast } from "./harness.js";

/** @param {string} key @param {string} payload */
const publish = (key, payload, headers = {}, exchange = "amq.default") =>
  api("POST", `/exchanges/%2F/${exchange}/publish`, { routing_key: key, payload, payload_encoding: "string", properties: { headers } });

/** @param {import("playwright-core").Page} page @param {string} label @param {string} from @param {string} to */
async function replace(page, label, from, to) {
  const field = page.getByRole("dialog").getByLabel(label, { exact: true });
  await field.fill((await field.inputValue()).replace(from, to));
}

test("one group is replayed at a rate, and Stop reports the count", async (t) => {
  const jobs = "<b>jobs";
  await api("PUT", `/queues/%2F/${jobs}`, { arguments: { "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead" } });
  for (let i = 0; i < 100; i++) await publish(jobs, `job ${i}`);
  await api("POST", `/queues/%2F/${jobs}/get`, { count: 100, ackmode: "reject_requeue_false", encoding: "auto" });
  await publish("dead", "alive");
  await publish("dead", "later", { "x-delay": 3_600_000 });
  await api("DELETE", "/queues/%2F/full");
  const page = await open(t, { hash: "#/queues/%2F/dead?tab=messages" });
  await button(page, "Group by cause").click();
  await page.getByText("104 ready messages scanned. Not listed: 1 without a readable x-death header. Not counted: 1 delayed.").waitFor();
  await button(page.getByRole("row", { name: /^full .*missing maxlen 3 / }), "Show").click();
  await page.getByText("3 shown, 104 scanned.").waitFor();
  await checkPage(page, "dead-letters-groups");

  const dialog = page.getByRole("dialog");
  const replayAt = async (rate) => {
    await dialog.getByLabel("Messages per second").fill(rate);
    await button(dialog, "Preview").click();
    await button(dialog, "Replay").click();
  };
  await button(page.getByRole("row", { name: `${jobs} rejected 100` }), "Replay group…").click();
  await dialog.getByText("100 messages will be replayed.").waitFor();
  await checkPage(page, "dead-letters-preview");
  await replayAt("1");
  await checkPage(page, "dead-letters-running");
  await button(dialog, "Stop").click();
  const done = Number(/\d+/.exec(await dialog.getByText(/^Stopped\. \d+ replayed\./).textContent()));
  assert.deepEqual([(await queue(jobs)).messages_ready, (await queue("dead")).messages_ready], [done, 104 - done]);
  await replayAt("");
  await toast(page, `${100 - done} replayed.`);
  await page.getByText(/^4 ready messages scanned/).waitFor();
});

test("a copy differs only by its edits, and the original stays", async (t) => {
  const originals = async () => (await api("GET", "/queues/%2F/dead/messages?truncate=20")).value.messages.map((m) => [m.payload, m.properties]);
  const before = await originals();
  const page = await open(t, { hash: "#/queues/%2F/dead?tab=messages" });
  await button(page, "#1").click();
  await button(page, "Edit a copy…").click();
  await page.getByText("2 MiB is too large to edit").waitFor();
  await replace(page, "Headers", '"bytes": "', '"bytes": "x');
  await button(page, "Publish copy").click();
  await page.getByText("would be damaged").waitFor();
  await replace(page, "Headers", '"bytes": "x', '"bytes": "');
  await replace(page, "Headers", '"attempt": 1', '"attempt": 2');
  await replace(page, "Routing key", "full", "absent");
  await button(page, "Publish copy").click();
  await page.getByText("was not routed").waitFor();
  await replace(page, "Routing key", "absent", "copies");
  await button(page, "Publish copy").click();
  await toast(page, 'published to the queue "copies". It was routed.');

  await button(page, "#1").click();
  await button(page, "#2").click();
  await button(page, "Edit a copy…").click();
  await replace(page, "Routing key", "full", "copies");
  await replace(page, "Payload", "two sections", "one");
  await replace(page, "Headers", '"x-attempt": 1', '"x-attempt": 2');
  await replace(page, "Headers", '"old"', '"new"');
  await replace(page, "Properties", "{", '{"content_type": "text/plain",');
  await page.getByText('The copy goes to the queue "copies". The original stays in dead.').waitFor();
  await checkPage(page, "edited-copy");
  await button(page, "Publish copy").click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.deepEqual(await originals(), before);
});

test("an edited record keeps its key, its line ends and the part that the page did not show", async (t) => {
  await api("PUT", "/queues/%2F/log", { durable: true, arguments: { "x-queue-type": "stream" } });
  await api("POST", "/bindings/%2F/e/amq.direct/q/log", { routing_key: "eu" });
  const rest = `${"ü ".repeat(100)}\r\n`.repeat(200);
  await publish("eu", `old${rest}`, {}, "amq.direct");
  const page = await open(t, { hash: "#/queues/%2F/log?tab=messages" });
  await button(page, "Edit a copy…").click();
  await replace(page, "Payload", "old", "new");
  await button(page, "Publish copy").click();
  await toast(page, "It was routed.");
  const { messages } = (await api("GET", "/queues/%2F/log/messages")).value;
  assert.deepEqual(messages.map((m) => [m.record_key, m.payload]), [["eu", `old${rest}`], ["eu", `new${rest}`]]);
});

test("a copy can keep the original exchange and routing key", async (t) => {
  for (const name of ["invoices", "billing"]) {
    await api("PUT", `/queues/%2F/${name}`, { durable: true });
    await api("POST", `/bindings/%2F/e/amq.topic/q/${name}`, { routing_key: "order.*" });
  }
  await publish("order.created", "old", {}, "amq.topic");
  const page = await open(t, { hash: "#/queues/%2F/invoices?tab=messages" });
  await button(page, "Edit a copy…").click();
  await replace(page, "Payload", "old", "new");
  await page.getByLabel("Keep the original routing").check();
  await button(page, "Publish copy").click();
  await toast(page, 'published to the queue "invoices"');
  const { messages } = (await api("GET", "/queues/%2F/invoices/messages")).value;
  assert.deepEqual(messages.map((m) => [m.exchange, m.routing_key, m.payload]), [["amq.topic", "order.created", "old"], ["amq.topic", "order.created", "new"]]);
  assert.equal((await queue("billing")).messages, 1);
});

test("the editor names the fix for an invalid payload and for another user's ID", async (t) => {
  await api("PUT", "/queues/%2F/binary", { durable: true });
  await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: "binary", properties: {}, payload: "/w==", payload_encoding: "base64" });
  const page = await open(t, { hash: "#/queues/%2F/binary?tab=messages", expected: [400] });
  await button(page, "Edit a copy…").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Payload (base64)").fill("a!!");
  await button(page, "Publish copy").click();
  await dialog.getByText("The payload is not valid base64.").waitFor();
  await dialog.getByLabel("Payload (base64)").fill("/w==");
  await dialog.getByLabel("Properties").fill('{"user_id": "bob"}');
  await button(page, "Publish copy").click();
  await dialog.getByText("Remove user_id from the properties").waitFor();
});
