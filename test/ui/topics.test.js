// The pages of Kafka topics, against the broker that topics_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, cleanUp, heading, open } from "./harness.js";

const topic = async (name) => (await api("GET", `/kafka/topics/%2F/${name}`)).value;
const ownSettings = async (name) => Object.fromEntries((await topic(name)).settings.filter((s) => s.own).map((s) => [s.name, s.value]));
const field = (page, label) => page.getByRole("dialog").getByLabel(label, { exact: true });

test("the list leads to a topic's lag, partitions and records", async (t) => {
  const page = await open(t);
  await page.getByRole("link", { name: "Topics" }).click();
  await page.getByRole("row", { name: /^orders \/ 2 5 .*B 1 3$/ }).waitFor();
  await checkPage(page, "topics");
  await page.getByRole("link", { name: "orders" }).click();
  await heading(page, "orders");
  await page.getByRole("row", { name: "audit 3 Empty 0" }).waitFor();
  await page.getByRole("row", { name: "0 orders-0 0 5 5" }).waitFor();
  await page.getByLabel("Record key").fill("<b>tea");
  await button(page, "Search").click();
  await page.getByText("5 shown, 5 scanned.").waitFor();
  await checkPage(page, "topic");
});

test("the list of queues omits partitions until they are asked for", async (t) => {
  await api("PUT", "/kafka/topics/%2F/single", { partitions: 1 });
  cleanUp(t, () => api("DELETE", "/kafka/topics/%2F/single"));
  const page = await open(t, { hash: "#/queues" });
  await page.getByText("1–1 of 1").waitFor();
  assert.deepEqual(await page.locator("td.name").allTextContents(), ["single"]);
  await page.getByRole("searchbox").fill("orders");
  await page.getByText("1–2 of 2").waitFor();
  await page.getByRole("searchbox").fill("");
  await page.getByText("1–1 of 1").waitFor();
  await page.getByLabel("Show partitions").check();
  await page.getByText("1–3 of 3").waitFor();
  await page.reload();
  await page.getByRole("link", { name: "orders-1" }).waitFor();
});

test("a topic is created, extended, deleted and restored", async (t) => {
  const page = await open(t, { hash: "#/topics", expected: [400, 404] });
  await button(page, "New topic").click();
  await field(page, "Name").fill("clicks");
  await field(page, "Partitions").fill("2");
  await field(page, "retention.ms").fill("a week");
  await button(page, "Create").click();
  await page.getByRole("dialog").getByRole("alert").getByText("retention.ms").waitFor();
  await checkPage(page, "topic-new");
  await field(page, "retention.ms").fill("604800000");
  await button(page, "Create").click();
  await page.getByRole("link", { name: "clicks" }).click();
  await page.getByText("604800000 (7 d 0 h)").waitFor();

  await button(page, "Add partitions").click();
  await field(page, "New total").fill("3");
  await checkPage(page, "topic-add-partitions");
  await button(page, "Add").click();
  await page.getByRole("link", { name: "clicks-2" }).waitFor();

  await button(page, "Delete").click();
  await field(page, "Type clicks to confirm").fill("clicks");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await heading(page, "Topics");
  assert.equal((await api("GET", "/kafka/topics/%2F/clicks")).status, 404);
  await button(page, "Undo").click();
  await page.getByRole("row", { name: /^clicks \/ 3 / }).waitFor();
  assert.deepEqual(await ownSettings("clicks"), { "retention.ms": "604800000" });
});

test("a change of settings shows its loss first, and sends only what was changed", async (t) => {
  const page = await open(t, { hash: "#/topics/%2F/orders" });
  await button(page, "Change settings").click();
  await field(page, "retention.ms").fill("3600000");
  assert.ok(await button(page, "Save").isDisabled());
  await button(page, "Preview").click();
  await page.getByText("retention.ms: -1 → 3600000").waitFor();
  await page.getByText("5 messages will be lost.").waitFor();
  await checkPage(page, "topic-settings");
  assert.deepEqual(await ownSettings("orders"), {});

  await field(page, "retention.ms").fill("86400000");
  await page.getByText("Other settings").click();
  await field(page, "max.message.bytes").fill("1000");
  await button(page, "Preview").click();
  await page.getByText("No messages will be lost.").waitFor();
  await checkPage(page, "topic-other-settings");
  await button(page, "Save").click();
  await page.locator(".settings", { hasText: "retention.ms86400000 (1 d 0 h)" }).waitFor();
  assert.deepEqual(await ownSettings("orders"), { "max.message.bytes": "1000", "retention.ms": "86400000" });

  await button(page, "Change settings").click();
  await field(page, "retention.ms").fill("");
  await button(page, "Preview").click();
  await page.getByText("retention.ms: 86400000 → -1").waitFor();
  await button(page, "Save").click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.deepEqual(await ownSettings("orders"), { "max.message.bytes": "1000" });
  assert.equal((await topic("orders")).messages, 5);
});

test("an offline partition is marked, and its finding leads to the topic", async (t) => {
  await api("DELETE", "/queues/%2F/orders-1");
  const page = await open(t, { hash: "#/health" });
  await page.locator(".finding", { hasText: "cannot use some partitions" }).getByRole("link", { name: "orders" }).click();
  await page.getByRole("row", { name: /^1 orders-1 offline/ }).waitFor();
  await page.getByRole("link", { name: "Topics" }).first().click();
  await page.getByRole("row", { name: /^orders offline/ }).waitFor();
});

test("a user without permissions cannot create a topic", async (t) => {
  await api("PUT", "/users/watcher", { password: "secret", tags: "management" });
  await api("PUT", "/permissions/%2F/watcher", { configure: "^$", write: "^$", read: "^$" });
  const page = await open(t, { hash: "#/topics", user: "watcher", password: "secret", expected: [401] });
  await button(page, "New topic").click();
  await field(page, "Name").fill("mine");
  await button(page, "Create").click();
  await page.getByRole("dialog").getByRole("alert").getByText("refused").waitFor();
  assert.equal((await api("GET", "/kafka/topics/%2F/mine")).status, 404);
});
