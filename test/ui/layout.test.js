// Layout and navigation, against the busy broker that sample_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, cleanUp, heading, open, queue, toast } from "./harness.js";

const link = (scope, name) => scope.getByRole("link", { name, exact: true });
const menu = (page) => page.getByRole("navigation", { name: "Pages", exact: true });
const headings = async (page) => (await page.getByRole("columnheader").allTextContents()).map((title) => title.replace(/[▲▼]/, ""));
const scrolls = (page) => page.locator(".scroll").first().evaluate((el) => el.scrollWidth > el.clientWidth);

async function resize(page, width, state) {
  await page.setViewportSize({ width, height: 800 });
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${state}-at-${width}.png`, fullPage: true });
}

async function fillQueue(t, name, payloads, vhost = "/") {
  const where = `/queues/${encodeURIComponent(vhost)}/${encodeURIComponent(name)}`;
  await api("PUT", where, { durable: true });
  cleanUp(t, () => api("DELETE", `${where}?permanent=true`));
  for (const payload of payloads) {
    const message = { routing_key: name, payload, payload_encoding: "string", properties: { delivery_mode: 2 } };
    await api("POST", `/exchanges/${encodeURIComponent(vhost)}/amq.default/publish`, message);
  }
  return where;
}

test("a narrow list of queues hides other columns before the consumers and the rates", async (t) => {
  await api("PUT", "/policies/%2F/limits-of-all-notification-queues", { pattern: "^notif", definition: { "max-length": 50_000 } });
  const page = await open(t, { hash: "#/queues" });
  await link(page, "notifications.email").waitFor();
  for (const width of [601, 861, 1000, 1024, 1280, 1366]) {
    await resize(page, width, "queues");
    assert.deepEqual((await headings(page)).slice(-3), ["Consumers", "In", "Out"], `${width} px`);
    assert.equal(await scrolls(page), false, `${width} px`);
  }
  assert.ok((await headings(page)).includes("Stored bytes"));

  await resize(page, 1024, "queues");
  await button(page, "Columns").click();
  assert.equal(await page.getByLabel("Stored bytes").isChecked(), false);
  await page.getByLabel("Stored bytes").check();
  await button(page, "Apply").click();
  await button(page, "Stored bytes").waitFor();
});

test("a choice of columns outlives the change of their titles", async (t) => {
  const page = await open(t);
  await page.evaluate(() => localStorage.setItem("firemq.columns.topics", "Stored,Size"));
  await link(menu(page), "Topics").click();
  await link(page, "page-views").waitFor();
  assert.deepEqual(await headings(page), ["Name", "Messages", "Stored bytes"]);
});

test("the trash does not break a name while other columns can wrap", async (t) => {
  const names = ["notifications.sms", "billing.invoices.europe"];
  for (const name of [...names, "x".repeat(200)]) await api("DELETE", `${await fillQueue(t, name, ["text"])}/contents`);
  const page = await open(t, { hash: "#/trash" });
  await link(page, names[0]).waitFor();
  for (const width of [1024, 1280, 1366]) {
    await resize(page, width, "trash");
    for (const name of names) assert.equal(await link(page, name).evaluate((a) => a.getClientRects().length), 1, `${name}, ${width} px`);
    assert.equal(await scrolls(page), false, `${width} px`);
  }
  await checkPage(page, "trash-names");
});

test("long names hide no column, and the trash wraps them between words", async (t) => {
  const vhost = "production_payments_eu";
  const name = "order_confirmation_emails_high_priority";
  await api("PUT", `/vhosts/${vhost}`);
  await api("DELETE", `${await fillQueue(t, name, ["text"], vhost)}/contents`);
  await api("DELETE", `${await fillQueue(t, "notifications.push", ["text"], vhost)}/contents`);
  const brokenWords = (a) =>
    [...a.childNodes].filter((word) => {
      const range = document.createRange();
      range.selectNode(word);
      return word.textContent && range.getClientRects().length > 1;
    }).length;
  for (const list of ["trash", "queues"]) {
    const page = await open(t, { hash: `#/${list}` });
    await link(page, name).waitFor();
    for (const width of [390, 1024, 1366]) {
      await resize(page, width, `${list}-long-names`);
      assert.equal(await scrolls(page), false, `${list}, ${width} px`);
      if (list === "queues") continue; // it fills each line of a name, to keep its rows low
      for (const shown of [name, "notifications.push"]) assert.equal(await link(page, shown).evaluate(brokenWords), 0, `${shown}, ${width} px`);
    }
  }
});

test("a topic opens with its newest records and its rates", async (t) => {
  const page = await open(t, { hash: "#/topics/%2F/page-views" });
  await page.getByText("10 records, newest first.").waitFor();
  for (const name of [/^In[1-9]/, /^Out[1-9]/]) await page.locator(".tile", { hasText: name }).waitFor();
  for (const width of [1024, 1366]) {
    await resize(page, width, "topic");
    assert.ok((await page.locator(".message").first().boundingBox()).y < 700, `${width} px`);
  }
  await checkPage(page, "topic-newest");
});

test("the newest records come from all partitions, and stay during a refresh", async (t) => {
  await api("PUT", "/kafka/topics/%2F/quiet", { partitions: 2 });
  const publish = (partition, payload) =>
    api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: `quiet-${partition}`, payload, payload_encoding: "string", properties: {} });
  const page = await open(t, { hash: "#/topics/%2F/quiet" });
  await page.getByText("The topic has no records.").waitFor();
  for (let i = 0; i < 15; i++) await publish(0, `<b>${i}`);
  await publish(1, "other");
  await page.locator(".tile", { hasText: /^Messages16/ }).waitFor();
  await page.getByText("The topic has no records.").waitFor();

  await button(page, "Show newest").click();
  await page.getByText("10 records, newest first.").waitFor();
  const payloads = await page.locator("td.preview").allTextContents();
  assert.ok(payloads.includes("other"));
  assert.deepEqual(payloads.filter((p) => p !== "other"), [14, 13, 12, 11, 10, 9, 8, 7, 6].map((i) => `<b>${i}`));
});

test("a user who may not read a topic gets one error, and the rest of its page", async (t) => {
  await api("PUT", "/users/observer", { password: "secret", tags: "monitoring", permissions: { "/": { configure: "^page-views$", write: "^$", read: "^$" } } });
  const page = await open(t, { hash: "#/topics/%2F/page-views", user: "observer", password: "secret", expected: [401] });
  await page.getByText("The records cannot be read.").waitFor();
  assert.equal(await page.getByText("not searched").count(), 1);
  await page.getByRole("region", { name: "Partitions" }).waitFor();
});

test("Kafka groups are under Topics, and their former addresses work", async (t) => {
  const page = await open(t, { hash: "#/topics" });
  await link(page, "Kafka groups").click();
  await link(page, "analytics").click();
  await heading(page, "analytics");
  assert.match(page.url(), /#\/topics\/groups\/%2F\/analytics$/);
  for (const [hash, title] of [["#/streams/kafka", "Kafka groups"], ["#/streams/kafka/%2F/analytics", "analytics"]]) {
    const old = await open(t, { hash });
    await heading(old, title);
    assert.equal(await link(menu(old), "Topics").getAttribute("aria-current"), "page");
  }
});

test("a queue has one list of messages, and Take is an action on it", async (t) => {
  await fillQueue(t, "jobs", ["first", "second", "third"]);
  const page = await open(t, { hash: "#/queues/%2F/jobs?tab=messages" });
  await page.getByText("3 shown").waitFor();
  assert.deepEqual(await page.getByRole("tabpanel").getByRole("heading", { level: 2 }).allTextContents(), ["Dead letters", "Browse and search"]);
  await resize(page, 1024, "messages");

  // Take cannot follow a selection or a search, so it must not look as if it did.
  await page.getByLabel("Select message 2").check();
  assert.ok(await button(page, "Take…").isDisabled());
  await page.getByLabel("Body contains").fill("third");
  await button(page, "Browse").click();
  await page.getByText("applies to all matching messages").waitFor();
  assert.ok(await button(page, "Take…").isDisabled());
  await page.getByLabel("Body contains").fill("");
  await button(page, "Browse").click();

  await button(page, "Take…").click();
  await page.getByRole("dialog").getByLabel("Messages", { exact: true }).fill("2");
  await checkPage(page, "take");
  await button(page, "Take").click();
  await toast(page, "2 taken.");
  assert.deepEqual(await page.locator("td.preview").allTextContents(), ["first", "second"]);
  assert.equal(await button(page, "Delete…").count(), 0);
  assert.equal((await queue("jobs")).messages, 1);
  await button(page, "Browse").click();
  await page.getByRole("cell", { name: "third", exact: true }).waitFor();
});

test("the fixes for a vhost's limit are links", async (t) => {
  const vhost = "team <b>", name = "-events";
  await api("PUT", `/vhosts/${encodeURIComponent(vhost)}`);
  await fillQueue(t, name, ["x".repeat(2 << 20)], vhost);
  await api("PUT", `/vhost-limits/${encodeURIComponent(vhost)}/max-bytes`, { value: 1 << 20 });
  const page = await open(t, { hash: "#/health" });
  const finding = page.locator(".finding", { hasText: "has reached its limit max-bytes" });
  await finding.waitFor();
  assert.doesNotMatch(await finding.innerText(), /firemq ctl/);
  await resize(page, 1024, "health");
  await checkPage(page, "health-limit");

  await link(finding, "the queue's page").click();
  await heading(page, name);
  await button(page, "Purge").waitFor();
  await page.goBack();
  await link(finding, "set the vhost's max-bytes").click();
  await heading(page, `Usage of vhost ${vhost}`);
  await page.getByLabel("Maximum").fill("1GiB");
  await button(page, "Set limit").click();
  await toast(page, "Limit saved.");
  assert.deepEqual((await api("GET", `/vhost-limits/${encodeURIComponent(vhost)}`)).value[0].value, { "max-bytes": 1 << 30 });
});

test("the menu lists consumers", async (t) => {
  const page = await open(t, { viewport: { width: 1366, height: 700 } });
  assert.ok(await page.locator("aside").evaluate((el) => el.scrollHeight <= el.clientHeight));
  await link(menu(page), "Consumers").click();
  await page.getByRole("row", { name: /^orders \/ orders-worker 127\.0\.0\.1:.* guest manual 20 up$/ }).waitFor();
  assert.deepEqual(await page.locator("td:first-child").allTextContents(), ["invoices", "notifications.email", "orders"]);
  for (const width of [390, 1024]) {
    await resize(page, width, "consumers");
    assert.equal(await scrolls(page), false, `${width} px`);
    assert.equal(await link(page, "notifications.email").evaluate((a) => a.getClientRects().length), 1, `${width} px`);
  }
  await checkPage(page, "consumers");

  await page.getByRole("searchbox").fill("ORDERS-");
  await page.getByText("1–1 of 1").waitFor();
  await page.getByLabel("Regular expression").check();
  await page.getByRole("searchbox").fill("^(invoices|orders");
  await page.getByText("The filter is not a regular expression").waitFor();
  await page.getByRole("searchbox").fill("^(invoices|orders)$");
  await page.getByText("1–2 of 2").waitFor();

  const second = await open(t, { hash: "#/consumers?size=2&page=2" });
  await second.getByText("3–3 of 3").waitFor();
  await link(second, "orders").click();
  await heading(second, "orders");
});

test("the menu lists policies for the users who may manage them", async (t) => {
  const page = await open(t);
  await link(menu(page), "Policies").click();
  await button(page, "New policy").waitFor();
  const old = await open(t, { hash: "#/admin/policies" });
  await heading(old, "Policies");
  assert.equal(await link(menu(old), "Policies").getAttribute("aria-current"), "page");

  await api("PUT", "/users/watcher", { password: "secret", tags: "monitoring" });
  const watcher = await open(t, { hash: "#/policies", user: "watcher", password: "secret" });
  await heading(watcher, "Overview");
  assert.equal(await link(menu(watcher), "Policies").count(), 0);
});
