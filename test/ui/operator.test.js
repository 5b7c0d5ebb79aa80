// Operator workflows, against the broker that operator_test.go prepares.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, base, button, cleanUp, heading, login, open, toast } from "./harness.js";

const MAX_INT64 = "9223372036854775807";
const see = (page, text) => page.getByText(text).first().waitFor();
const link = (page, name) => page.getByRole("link", { name, exact: true });
const loaded = (page) => page.locator(".content:not(.loading)").waitFor();
const rawGet = async (path) => (await fetch(`${base}/api${path}`, { headers: { authorization: `Basic ${btoa("guest:guest")}` } })).text();

async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, name).click()]);
  return readFile(await file.path());
}

test("dead letters are compact rows that expand to exact values", async (t) => {
  const page = await open(t, { hash: "#/queues/%2F/dead?tab=messages", permissions: ["clipboard-read", "clipboard-write"] });
  await button(page, "Browse").click();
  await page.getByRole("row", { name: /#20 maxlen invoices \d+ \w+ \d{4}/ }).waitFor();
  assert.ok((await page.locator(".message-table").boundingBox()).height < 900);
  await button(page, "#2").click();
  await see(page, MAX_INT64);
  assert.equal(await page.locator("pre").textContent(), '{\n  "id": 1234567890123456789,\n  "price": 10.10\n}');
  await checkPage(page, "dead-letters");
  const body = '{"id":1234567890123456789,"price":10.10}';
  await page.getByLabel("Raw").check();
  assert.equal(await page.locator("pre").textContent(), body);
  assert.equal(String(await download(page, "Download")), body);
  await button(page, "Copy payload").click();
  await toast(page, "Copied.");
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), body);

  const awkward = { 'a"{,': ["\\", " : ", [], {}, [null, -1.5]] };
  const formatted = await page.evaluate(async (texts) => texts.map((await import("/ui/json.js")).indent), [JSON.stringify(awkward), "{a, b}", '{"a":1E2,"a":"\\u0041"}']);
  assert.deepEqual(formatted, [JSON.stringify(awkward, null, 2), "{a, b}", '{\n  "a": 1E2,\n  "a": "\\u0041"\n}']);
});

test("a truncated binary payload downloads in full, despite a malformed x-death", async (t) => {
  await api("PUT", "/queues/%2F/large", { durable: true });
  const bodies = [0xfe, 0xff].map((byte) => Buffer.alloc(60_000, byte));
  for (const body of bodies) {
    await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: "large", payload: body.toString("base64"), payload_encoding: "base64", properties: { headers: { "x-death": [1] } } });
  }
  const page = await open(t, { hash: "#/queues/%2F/large?tab=messages" });
  await button(page, "#2").click();
  assert.ok(bodies[1].equals(await download(page, "Download")));
  await api("DELETE", "/queues/%2F/large/contents");
  await button(page, "Download").click();
  await toast(page, "the queue has changed");
});

test("waiting retries are shown and released", async (t) => {
  await api("PUT", "/queues/%2F/retrying", { durable: true, arguments: { "x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000 } });
  await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: "retrying", payload: "task", payload_encoding: "string", properties: {} });
  await api("POST", "/queues/%2F/retrying/get", { count: 1, ackmode: "reject_requeue_true", encoding: "auto" });
  const page = await open(t, { hash: "#/queues/%2F/retrying" });
  await see(page, "Waiting retries");
  await checkPage(page, "retries");
  await button(page, "Retry now").click();
  await button(page.getByRole("dialog"), "Retry now").click();
  await toast(page, "1 message released.");
  assert.equal(JSON.parse(await rawGet("/queues/%2F/retrying")).messages_ready, 1);
  await api("DELETE", "/queues/%2F/retrying");
});

test("a 64-bit argument survives a form, an export and an import", async (t) => {
  const page = await open(t, { hash: "#/queues" });
  await button(page, "New queue").click();
  await page.getByLabel("Name", { exact: true }).fill("huge");
  await page.getByLabel("Arguments", { exact: true }).fill(`{"x-max-length-bytes": ${MAX_INT64}}`);
  await button(page, "Create").click();
  await toast(page, "created.");
  await page.goto(`${base}/#/admin/definitions`);
  const buffer = await download(page, "Export");
  assert.ok(String(buffer) === await rawGet("/definitions"));
  await api("DELETE", "/queues/%2F/huge");
  await page.getByLabel("File").setInputFiles({ name: "all.json", mimeType: "application/json", buffer });
  await button(page, "Import").click();
  await button(page.getByRole("dialog"), "Import").click();
  await toast(page, "imported.");
  await checkPage(page, "definitions");
  await page.goto(`${base}/#/queues/%2F/huge`);
  await see(page, MAX_INT64);
});

test("connections and channels filter by client name and vhost", async (t) => {
  await api("PUT", "/vhosts/unused", {});
  const page = await open(t);
  for (const list of ["connections", "channels"]) {
    await page.goto(`${base}/#/${list}?name=absent`);
    await see(page, "Nothing matches the filter.");
    await page.getByRole("searchbox").fill("orders-worker");
    await see(page, "1–1 of 1");
    await checkPage(page, list);
    await page.getByLabel("Vhost").selectOption("unused");
    await see(page, `no ${list}.`);
    await page.getByLabel("Vhost").selectOption("/");
    await page.locator("td.name a").click();
    await see(page, "Details");
    await loaded(page);
    await checkPage(page, `${list}-detail`);
  }
});

test("tabs share a login and a logout", async (t) => {
  const page = await open(t, { hash: "#/queues", user: null });
  await checkPage(page, "login");
  await login(page, "guest", "guest");
  const [tab] = await Promise.all([page.context().waitForEvent("page"), link(page, "orders").click({ modifiers: ["ControlOrMeta"] })]);
  await heading(tab, "orders");
  assert.equal(await tab.evaluate(() => localStorage.length), 0);
  await button(page, "Log out").click();
  await heading(tab, "Log in");
  assert.equal(await tab.evaluate(() => sessionStorage.length), 0);
});

test("the policy form lists keys and explains errors", async (t) => {
  const page = await open(t, { hash: "#/admin/policies", expected: [400, 404] });
  await button(page, "New policy").click();
  await see(page, /Valid keys: .*message-ttl/);
  await page.getByLabel("Name", { exact: true }).fill("p");
  await page.getByLabel("Pattern").fill("^dead$");
  for (const [definition, error] of [
    ['{"overflow":"a<b"}', '"a<b" is not a valid overflow value'],
    ['{"mesage-ttl":1}', 'Unknown policy key "mesage-ttl". Did you mean "message-ttl"?'],
  ]) {
    await page.getByLabel("Definition").fill(definition);
    await button(page, "Preview").click();
    await see(page, error);
  }
  await checkPage(page, "policy-form");
});

test("a queue shows exact counts, its delivery limit, findings and a time range", async (t) => {
  const page = await open(t, { hash: "#/queues/%2F/orders" });
  const ready = page.locator(".tile", { hasText: "Ready" });
  await see(ready, "10,001");
  await see(page, /^Delivery limit20$/);
  await see(page, "exchange 'absent' does not exist");
  await Promise.all([page.waitForRequest(/lengths_age=3600/), page.getByLabel("Time range").selectOption("3600")]);
  await see(page, "last hour");
  await checkPage(page, "queue");
  await page.setViewportSize({ width: 390, height: 800 });
  assert.ok(await ready.getByText("oldest").evaluate((el) => el.scrollWidth <= el.clientWidth));
  await link(page, "Manage exchanges").click();
  await heading(page, "Exchanges");
});

test("the queue list fits long names and phones, and columns can be hidden", async (t) => {
  const name = "billing.invoices.europe-west.priority-customers.retry-after-failure.".padEnd(91, "settlement-");
  await api("PUT", `/queues/%2F/${name}`, { durable: true });
  const page = await open(t, { hash: "#/overview", viewport: { width: 390, height: 800 } });
  await button(page, "Menu").click();
  await link(page, "Queues").click();
  await link(page, name).waitFor();
  assert.deepEqual(await page.getByRole("columnheader").allTextContents(), ["Name▲", "Ready", "Consumers"]);
  assert.ok(await page.locator(".scroll").evaluate((el) => el.scrollWidth <= el.clientWidth));
  await checkPage(page, "queues");
  assert.ok(await link(page, name).evaluate((a) => a.getClientRects().length <= 2));
  await button(page, "Columns").click();
  await page.getByLabel("Type").uncheck();
  await page.getByLabel("Total").check();
  await button(page, "Apply").click();
  await page.reload();
  await button(page, "Total").waitFor();
  assert.equal(await button(page, "Type").count(), 0);
});

test("bindings are paged and filtered", async (t) => {
  const page = await open(t, { hash: "#/exchanges/%2F/amq.topic?tab=bindings" });
  await button(page, "Next page").click();
  await see(page, "26–50 of 5,000");
  assert.equal(await page.locator("tbody tr").count(), 25);
  await page.getByLabel("Filter outgoing bindings").fill("key.499");
  await see(page, "1–10 of 10");
  await checkPage(page, "bindings");
});

test("topic permissions and user limits can be edited", async (t) => {
  await api("PUT", "/users/app", { password: "p", tags: "" });
  const page = await open(t, { hash: "#/admin/users/app" });
  for (const [action, pattern] of [["Add topic permission", "^first"], ["Edit", "^second"]]) {
    await button(page, action).click();
    await page.getByRole("dialog").getByLabel("Write").fill(pattern);
    await button(page, "Save").click();
    await page.getByRole("cell", { name: pattern }).waitFor();
  }
  await page.getByLabel("Maximum").fill("3");
  await button(page, "Set limit").click();
  await see(page, "max-connections");
  assert.deepEqual((await api("GET", "/user-limits/app")).value[0].value, { "max-connections": 3 });
  await checkPage(page, "user");
  await button(page, "Remove").click();
  await button(page.getByRole("dialog"), "Remove").click();
  await see(page, "No topic permissions.");
});

test("refreshing can be paused and slowed", async (t) => {
  const page = await open(t, { hash: "#/exchanges" });
  await page.getByLabel("Refresh interval").selectOption("Paused");
  await page.clock.install();
  await page.reload();
  await loaded(page);
  assert.match(await link(page, "Documentation").getAttribute("href"), /docs\/exchanges\.md$/);
  await page.evaluate(() => {
    const original = fetch;
    window.requests = 0;
    window.fetch = (...args) => (window.requests++, original(...args));
  });
  const requestsIn = async (ms) => {
    await page.evaluate("requests = 0");
    await page.clock.fastForward(ms);
    return page.evaluate("requests");
  };
  assert.equal(await requestsIn(600_000), 0);
  await Promise.all([page.waitForRequest(/health\/report/), page.getByLabel("Refresh interval").selectOption("Every 5 min")]);
  assert.equal(await requestsIn(60_000), 0);
  assert.ok(await requestsIn(300_000) > 0);
});

test("a finding's commands become links, whatever their arguments", async (t) => {
  const page = await open(t);
  const finding = {
    severity: "warning", code: "consumer-stuck", kind: "queue", vhost: "/", name: "orders", summary: "A consumer is stuck.", cause: "",
    action: `List them with "firemq ctl unacked orders". Close it with "firemq ctl close-connection 'a -> "b"'".`,
    fixes: [
      { command: ["ctl", "unacked", "orders"], text: "firemq ctl unacked orders", phrase: 'with "firemq ctl unacked orders"', lead_in: "on" },
      {
        command: ["ctl", "close-connection", 'a -> "b"'], text: `firemq ctl close-connection 'a -> "b"'`,
        phrase: `with "firemq ctl close-connection 'a -> "b"'"`, lead_in: "on",
      },
      { page: "policies" },
      { page: "of-a-later-release" },
    ],
  };
  await page.route("**/api/health/report", (route) => route.fulfill({ json: { status: "warning", findings: [finding] } }));
  await page.getByRole("link", { name: /^Health/ }).click();
  await see(page, "List them on the Messages tab. Close it on the Connections page. Edit policies.");
  assert.match(await link(page, "the Messages tab").getAttribute("href"), /orders\?tab=messages&state=unacked$/);
});

test("findings appear in the navigation and the overview, and link to the node page", async (t) => {
  const { node } = (await api("GET", "/overview")).value;
  await api("PUT", `/nodes/${node}/limits`, { memory_alarm: true });
  cleanUp(t, () => api("PUT", `/nodes/${node}/limits`, { memory_alarm: false }));
  const page = await open(t, { expected: [503] });
  await see(page, "The memory alarm is active");
  await page.getByRole("img", { name: "Connection churn: Opened" }).waitFor();
  await checkPage(page, "overview");
  await page.getByRole("link", { name: /^Health ?[2-9]$/ }).click();
  await link(page, "the node page").waitFor();
  await link(page, "Show the longest queues").first().waitFor();
  await loaded(page);
  const colour = (severity) => page.getByText(severity, { exact: true }).first().evaluate((el) => getComputedStyle(el).backgroundColor);
  assert.notEqual(await colour("critical"), await colour("warning"));
  assert.doesNotMatch(await page.locator("main").innerText(), /firemq ctl/);
  await checkPage(page, "health");
  await link(page, "the node page").click();
  await see(page, "Queue indexes");
  await see(page, "The memory alarm is active");
  await checkPage(page, "node");
});

test("the remaining pages pass the accessibility checks", async (t) => {
  await api("PUT", "/policies/%2F/bounded", { pattern: "^dead$", definition: { "max-length": 100 } });
  const page = await open(t, { expected: [503] }); // the previous alarm may still be clearing
  for (const hash of ["exchanges", "exchanges/%2F/amq.topic", "admin/users", "admin/vhosts", "admin/vhosts/%2F", "admin/policies"]) {
    await page.evaluate((to) => new Promise((resolve) => ((window.onhashchange = () => resolve()), (location.hash = `#/${to}`))), hash);
    await loaded(page);
    await checkPage(page, hash.replace(/\W/g, "-"));
  }
});
