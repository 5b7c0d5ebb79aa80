// The management UI in a headless Chromium, against the brokers at FIREMQ_HTTP_URL, USED_HTTP_URL, which has a client (see
// ui_test.go), and ALARMED_HTTP_URL. Whatever a test does, the page must not report an error or a violation of its content
// security policy.
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";

import { api, base, button, cleanUp, folder, heading, login, open, queue, toast } from "./harness.js";

const used = process.env.USED_HTTP_URL;
const alarmed = process.env.ALARMED_HTTP_URL;

test("a wrong password is told, and does not open a login window of the browser", async (t) => {
  const page = await open(t, { user: null, expected: [401] });
  await login(page, "guest", "wrong");
  await page.getByText("Invalid username or password.").waitFor();
  await login(page, "guest", "guest");
  await heading(page, "Overview");
});

test("a user without a tag is told why it may not log in", async (t) => {
  await api("PUT", "/users/untagged", { password: "p", tags: "" });
  const page = await open(t, { user: null, expected: [401] });
  await login(page, "untagged", "p");
  await page.getByText("This user has none of the tags").waitFor();
});

test("a login outlives a reload, and ends with Log out", async (t) => {
  const page = await open(t, { hash: "#/queues" });
  await page.reload();
  await heading(page, "Queues");
  await button(page, "Log out").click();
  await page.getByLabel("Username").waitFor();
  await page.reload();
  await page.getByLabel("Username").waitFor();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
  assert.equal((await page.context().cookies()).length, 0);
});

test("a user that is deleted is logged out", async (t) => {
  await api("PUT", "/users/leaving", { password: "p", tags: "monitoring" });
  const page = await open(t, { user: "leaving", password: "p", expected: [401] });
  await heading(page, "Overview");
  await api("DELETE", "/users/leaving");
  await page.getByText("The broker no longer accepts this login.").waitFor();
});

test("every page shows what it is about", async (t) => {
  const page = await open(t);
  for (const [name, shown] of [["Connections", "No connections."], ["Channels", "There are no channels."], ["Exchanges", "amq.topic"], ["Queues", "New queue"], ["Health", "Problems with their causes"], ["Overview", "Message rates"]]) {
    await page.getByRole("link", { name }).first().click();
    await heading(page, name);
    await page.getByText(shown).first().waitFor();
  }
  await page.getByRole("link", { name: "Admin", exact: true }).click();
  for (const [name, shown] of [["Users", "administrator"], ["Vhosts", "Description"], ["Definitions", "Import"], ["Policies", "Operator policies"]]) {
    await page.getByRole("link", { name, exact: true }).click();
    await heading(page, name);
    await page.getByText(shown, { exact: false }).first().waitFor();
  }
});

test("a queue is made, bound, published to, peeked at, emptied and deleted", async (t) => {
  const page = await open(t, { hash: "#/queues" });
  await button(page, "New queue").click();
  await page.getByLabel("Name", { exact: true }).fill("work");
  await page.getByText("Limits and dead letters").click();
  await page.getByLabel("Max length").fill("1000");
  await button(page, "Create").click();
  await toast(page, "Queue work created.");
  assert.deepEqual((await queue("work")).arguments, { "x-max-length": 1000 });
  await page.getByRole("link", { name: "work", exact: true }).click();
  await heading(page, "work");

  await page.getByRole("tab", { name: "Bindings" }).click();
  await page.getByLabel("From exchange").fill("amq.topic");
  await page.getByRole("form", { name: "Bind" }).getByLabel("Routing key").fill("work.#");
  await button(page, "Bind").click();
  await toast(page, "Bound.");
  await page.getByRole("cell", { name: "work.#" }).waitFor();
  await button(page, "Unbind").click();
  await page.getByRole("dialog").getByRole("button", { name: "Unbind" }).click();
  await page.getByText("bound only to the default exchange").waitFor();

  await page.getByRole("tab", { name: "Publish" }).click();
  await page.getByLabel("Payload", { exact: true }).fill('{"order": 1}');
  await page.getByLabel("Headers").fill('{"tenant": "north"');
  await button(page, "Publish").click();
  await page.getByText("Headers: not JSON").waitFor();
  await page.getByLabel("Headers").fill('{"tenant": "north"}');
  await page.getByText("More properties").click();
  await page.getByLabel("correlation_id").fill("c-7");
  for (let i = 0; i < 3; i++) {
    await button(page, "Publish").click();
    await page.locator(".tile", { hasText: "Ready" }).locator("strong", { hasText: String(i + 1) }).waitFor();
  }

  await page.getByRole("tab", { name: "Messages" }).click();
  await page.getByLabel("Body contains").fill("nowhere");
  await button(page, "Browse").click();
  await page.getByText("No matching messages.").waitFor();
  await page.getByLabel("Body contains").fill("order");
  await page.getByText("More filters").click();
  await page.getByLabel("Messages per page").fill("2");
  await button(page, "Browse").click();
  await page.locator(".message").nth(1).waitFor();
  assert.equal(await page.locator(".message").count(), 2);
  await button(page, "More").click();
  await page.locator(".message").nth(2).waitFor();
  assert.equal(await page.locator(".message").count(), 3);
  await page.getByLabel("Body contains").fill("nowhere");
  await button(page, "Browse").click();
  await page.getByText("No matching messages.").waitFor();
  await page.getByLabel("Body contains").fill("");
  await page.getByLabel("Messages per page").fill("20");
  await button(page, "Browse").click();
  await page.getByText('"order": 1').first().waitFor();
  assert.equal(await page.locator(".message").count(), 3);
  await button(page, "#1").click();
  await page.getByText("c-7").first().waitFor();
  await page.getByText("north").first().waitFor();
  assert.equal((await queue("work")).messages, 3);

  await button(page, "Take…").click();
  await page.getByRole("dialog").getByRole("button", { name: "Take" }).click();
  await toast(page, "1 taken.");
  assert.equal((await queue("work")).messages, 2);

  await button(page, "Purge").click();
  await button(page, "Cancel").click();
  assert.equal((await queue("work")).messages, 2);
  await button(page, "Purge").click();
  await page.getByRole("dialog").getByRole("button", { name: "Purge" }).click();
  await toast(page, "Purged.");
  assert.equal((await queue("work")).messages, 0);

  await button(page, "Delete").click();
  await page.getByLabel("Type work to confirm").fill("wok");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.getByText("The name does not match.").waitFor();
  await page.getByLabel("Type work to confirm").fill("work");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await heading(page, "Queues");
  assert.equal((await api("GET", "/queues/%2F/work")).status, 404);
});

test("an exchange is made, and a message that no queue takes is told", async (t) => {
  const page = await open(t, { hash: "#/exchanges" });
  await button(page, "New exchange").click();
  await page.getByLabel("Name", { exact: true }).fill("events");
  await page.getByLabel("Type", { exact: true }).selectOption("topic");
  await button(page, "Create").click();
  await page.getByRole("link", { name: "events", exact: true }).click();
  await heading(page, "events");
  await page.getByRole("tab", { name: "Publish" }).click();
  await page.getByRole("textbox", { name: "Routing key" }).fill("a.b");
  await button(page, "Publish").click();
  await page.getByText("not routed").waitFor();
  await button(page, "Delete").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await heading(page, "Exchanges");
});

test("what the broker refuses is told in its words", async (t) => {
  const page = await open(t, { hash: "#/queues", expected: [400] });
  await button(page, "New queue").click();
  await page.getByLabel("Name", { exact: true }).fill("bad");
  await page.getByLabel("Arguments", { exact: true }).fill('{"x-max-length": -1}');
  await button(page, "Create").click();
  await page.getByRole("dialog").getByRole("alert").filter({ hasText: "x-max-length" }).waitFor();
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
});

test("a user, its permissions, its password and its tags", async (t) => {
  const page = await open(t, { hash: "#/admin/users", expected: [404] });
  await button(page, "New user").click();
  await page.getByLabel("Name", { exact: true }).fill("ada");
  await page.getByLabel("Password", { exact: true }).fill("first");
  await page.getByLabel("monitoring", { exact: true }).check();
  await button(page, "Create").click();
  await toast(page, "User ada created.");
  assert.deepEqual((await api("GET", "/whoami", undefined, "ada:first")).value.tags, ["monitoring"]);
  assert.equal((await api("GET", "/permissions/%2F/ada")).value.write, ".*");

  await page.getByRole("link", { name: "ada" }).click();
  await heading(page, "ada");
  await page.getByLabel("Write").fill("^mine");
  await button(page, "Set permissions").click();
  await page.getByRole("cell", { name: "^mine" }).waitFor();
  await button(page, "Password").click();
  await page.getByLabel("Password", { exact: true }).fill("second");
  await button(page, "Save").click();
  await toast(page, "Password saved.");
  await button(page, "Tags").click();
  await page.getByLabel("policymaker", { exact: true }).check();
  await button(page, "Save").click();
  await toast(page, "Tags saved.");
  assert.deepEqual((await api("GET", "/whoami", undefined, "ada:second")).value.tags.sort(), ["monitoring", "policymaker"]);
  await button(page, "Clear").click();
  await page.getByRole("dialog").getByRole("button", { name: "Clear" }).click();
  await page.getByText("This user has no permissions.").waitFor();
  await button(page, "Delete").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await heading(page, "Users");
  assert.equal((await api("GET", "/users/ada")).status, 404);
});

test("a vhost with a limit, a policy in it, and definitions out and in again", async (t) => {
  const page = await open(t, { hash: "#/admin/vhosts", expected: [404] });
  await button(page, "New vhost").click();
  await page.getByLabel("Name", { exact: true }).fill("shop");
  await page.getByLabel("Description").fill("orders and invoices");
  await button(page, "Create").click();
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await heading(page, "shop");
  await page.getByLabel("Maximum").fill("3");
  await button(page, "Set limit").click();
  await page.getByText("max-queues").waitFor();
  await api("PUT", "/queues/shop/kept", { durable: true });

  await page.getByRole("link", { name: "Policies" }).click();
  await page.getByLabel("Vhost", { exact: true }).selectOption("shop");
  await button(page, "New policy").click();
  await page.getByLabel("Name", { exact: true }).fill("bounded");
  await page.getByLabel("Pattern").fill("^kept$");
  await page.getByLabel("Definition").fill('{"max-length": 5}');
  await button(page, "Preview").click();
  await button(page, "Save").click();
  await toast(page, "Policy bounded saved.");
  assert.equal((await queue("kept", "shop")).policy, "bounded");
  await button(page, "Edit").click();
  await page.getByLabel("Priority").fill("7");
  await button(page, "Preview").click();
  await button(page, "Save").click();
  await page.getByRole("cell", { name: "7", exact: true }).waitFor();

  await page.getByRole("link", { name: "Admin", exact: true }).click();
  await page.getByRole("link", { name: "Definitions" }).click();
  await page.getByLabel("Export scope", { exact: true }).selectOption("shop");
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Export").click()]);
  const file = join(folder, download.suggestedFilename());
  await download.saveAs(file);
  const exported = JSON.parse(await readFile(file, "utf8"));
  assert.deepEqual(exported.queues.map((q) => q.name), ["kept"]);
  await api("DELETE", "/queues/shop/kept");
  await page.getByLabel("Import scope").selectOption("shop");
  await page.getByLabel("File").setInputFiles(file);
  await button(page, "Import").click();
  await button(page.getByRole("dialog"), "Import").click();
  await toast(page, "imported.");
  assert.equal((await queue("kept", "shop")).policy, "bounded");
  const broken = join(folder, "broken.json");
  await writeFile(broken, "{");
  await page.getByLabel("File").setInputFiles(broken);
  await button(page, "Import").click();
  await page.getByText("broken.json is not JSON").waitFor();

  await page.getByRole("link", { name: "Policies" }).click();
  await button(page, "Delete").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await toast(page, "Policy deleted.");
  await page.goto(`${base}/#/admin/vhosts/shop`);
  await button(page, "Delete").click();
  await page.getByLabel("Type shop to confirm").fill("shop");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await heading(page, "Vhosts");
  assert.equal((await api("GET", "/vhosts/shop")).status, 404);
});

test("hostile names and payloads are only text", async (t) => {
  const evil = '<img src=x onerror="alert(1)">\'"&amp;<script>alert(2)</script>';
  const vhost = "a/b?c#d%2F<b>";
  const v = encodeURIComponent(vhost), n = encodeURIComponent(evil);
  await api("PUT", `/vhosts/${v}`, { description: evil, tags: [evil] });
  await api("PUT", `/queues/${v}/${n}`, { durable: true, arguments: { "x-dead-letter-exchange": evil, [evil]: evil } });
  await api("PUT", `/exchanges/${v}/${n}`, { type: "topic", durable: true });
  await api("POST", `/bindings/${v}/e/${n}/q/${n}`, { routing_key: evil });
  await api("PUT", `/policies/${v}/${n}`, { pattern: "<i>", definition: { "max-length": 10 } });
  await api("PUT", `/users/${n}`, { password: "p", tags: evil });
  await api("POST", `/exchanges/${v}/amq.default/publish`, { routing_key: evil, payload: evil, payload_encoding: "string", properties: { content_type: evil, headers: { [evil]: evil } } });
  cleanUp(t, async () => {
    await api("DELETE", `/vhosts/${v}`);
    await api("DELETE", `/users/${n}`);
  });

  const page = await open(t, { hash: "#/queues" });
  const elements = () => page.evaluate(() => document.querySelectorAll("#app img:not(.brand img), #app script, #app b:not(.key b, .meter b), #app i:not(.swatch)").length);
  await page.getByRole("link", { name: evil, exact: true }).click();
  await heading(page, evil);
  await page.getByRole("tab", { name: "Bindings" }).click();
  await page.getByRole("cell", { name: evil }).first().waitFor();
  await page.getByRole("tab", { name: "Messages" }).click();
  await page.locator(".message pre").waitFor();
  assert.deepEqual(await page.locator(".message pre").allInnerTexts(), [evil]);
  assert.equal(await elements(), 0);
  await page.getByRole("tab", { name: "Bindings" }).click();
  await button(page, "Unbind").click();
  await page.getByRole("dialog").getByRole("button", { name: "Unbind" }).click();
  await page.getByText("bound only to the default exchange").waitFor();
  for (const hash of [`#/exchanges/${v}/${n}`, `#/admin/users/${n}`, `#/admin/vhosts/${v}`, "#/admin/users", "#/admin/vhosts", "#/admin/policies", "#/exchanges"]) {
    await page.goto(`${base}/${hash}`);
    await page.locator("#main").getByText(hash.endsWith(v) ? vhost : evil, { exact: true }).first().waitFor();
    assert.equal(await elements(), 0, hash);
  }
  await page.goto(`${base}/#/queues/${v}/${n}`);
  await button(page, "Delete").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await heading(page, "Queues");
  assert.equal((await api("GET", `/queues/${v}/${n}`)).status, 404);
});

test("many queues come in pages, filtered and sorted by the broker", async (t) => {
  await Promise.all(Array.from({ length: 120 }, (_, i) => api("PUT", `/queues/%2F/many-${String(i).padStart(3, "0")}`, { durable: false })));
  await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: "many-077", payload: "x", payload_encoding: "string", properties: {} });
  cleanUp(t, () => Promise.all(Array.from({ length: 120 }, (_, i) => api("DELETE", `/queues/%2F/many-${String(i).padStart(3, "0")}`))));
  const page = await open(t, { hash: "#/queues?name=many&size=50", expected: [400] });
  await page.getByText("1–50 of 120").waitFor();
  await button(page, "Next page").click();
  await page.getByText("51–100 of 120").waitFor();
  await page.getByRole("columnheader", { name: "Ready" }).getByRole("button").click();
  await page.locator("tbody tr").first().getByText("many-077").waitFor();
  assert.equal(await page.getByRole("columnheader", { name: "Ready" }).getAttribute("aria-sort"), "descending");
  await page.reload();
  await page.locator("tbody tr").first().getByText("many-077").waitFor();
  await page.getByLabel("Filter queues by name").fill("many-01[0-4]");
  await page.getByText("None of", { exact: false }).waitFor();
  await page.getByLabel("Regular expression").check();
  await page.getByText("1–5 of 5").waitFor();
  await page.getByLabel("Filter queues by name").fill("many-(");
  await page.getByText("The filter is not a regular expression").waitFor();
});

test("tags decide what is shown", async (t) => {
  await api("PUT", "/users/small", { password: "p", tags: "management" });
  await api("PUT", "/permissions/%2F/small", { configure: "^$", write: ".*", read: ".*" });
  await api("PUT", "/users/rules", { password: "p", tags: "policymaker" });
  await api("PUT", "/permissions/%2F/rules", { configure: ".*", write: ".*", read: ".*" });
  cleanUp(t, () => Promise.all([api("DELETE", "/users/small"), api("DELETE", "/users/rules")]));

  const small = await open(t, { user: "small", password: "p", hash: "#/admin/users", expected: [401] });
  await heading(small, "Overview");
  assert.equal(await small.getByRole("link", { name: "Admin" }).count(), 0);
  assert.equal(await small.getByText("Open files").count(), 0);
  await small.getByRole("link", { name: "Queues", exact: true }).first().click();
  await button(small, "New queue").click();
  await small.getByLabel("Name", { exact: true }).fill("forbidden");
  await button(small, "Create").click();
  await small.getByRole("dialog").getByText("Access refused.").waitFor();

  const rules = await open(t, { user: "rules", password: "p", hash: "#/admin" });
  await heading(rules, "Shovels");
  assert.equal(await rules.getByRole("link", { name: "Users" }).count(), 0);
  await rules.getByRole("link", { name: "Policies" }).click();
  await button(rules, "New policy").waitFor();
  assert.equal(await button(rules, "New operator policy").count(), 0);
});

test("an alarm is a banner", async (t) => {
  const page = await open(t, { url: alarmed, expected: [503] });
  await page.getByRole("alert").filter({ hasText: "Alarm: disk space." }).waitFor();
});

test("a broker that can't be reached is told, and nothing is lost when it is back", async (t) => {
  const page = await open(t, { hash: "#/exchanges" });
  await page.getByRole("columnheader", { name: "Name" }).waitFor();
  page.removeAllListeners("console"); // the browser reports each call that fails
  await page.route("**/api/**", (r) => r.abort());
  await page.getByText("The broker can't be reached.").waitFor();
  await page.unroute("**/api/**");
  await page.getByText("The broker can't be reached.").waitFor({ state: "hidden" });
});

test("the keyboard is enough: focus stays through a refresh, dialogs give it back", async (t) => {
  const page = await open(t, { hash: "#/exchanges" });
  const row = page.getByRole("link", { name: "amq.fanout" });
  await row.focus();
  const [answer] = await Promise.all([page.waitForResponse((r) => r.url().includes("/api/exchanges"))]);
  await answer.finished();
  await page.evaluate(() => new Promise(requestAnimationFrame));
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "amq.fanout");
  await button(page, "New exchange").focus();
  await page.keyboard.press("Enter");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "New exchange");
});

test("pages fit a phone", async (t) => {
  await api("PUT", "/queues/%2F/phone", { durable: true });
  cleanUp(t, () => api("DELETE", "/queues/%2F/phone"));
  const page = await open(t, { viewport: { width: 360, height: 740 } });
  for (const hash of ["#/overview", "#/queues", "#/queues/%2F/phone", "#/queues/%2F/phone?tab=publish", "#/exchanges", "#/admin/users", "#/admin/vhosts/%2F", "#/admin/policies", "#/admin/definitions"]) {
    await page.goto(`${base}/${hash}`);
    await page.locator(".content:not(.loading)").waitFor();
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), 0, hash);
  }
});

// filled is a queue with messages of the bodies "a 0", "b 1", "a 2" and so on.
async function filled(t, name, n, args = {}) {
  await api("PUT", `/queues/%2F/${name}`, { durable: false, arguments: args });
  cleanUp(t, () => api("DELETE", `/queues/%2F/${name}`));
  for (let i = 0; i < n; i++) await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: name, payload: `${i % 2 ? "b" : "a"} ${i}`, payload_encoding: "string", properties: {} });
}

const bodies = async (name) => (await api("GET", `/queues/%2F/${name}/messages?count=1000`)).value.messages.map((m) => m.payload);

test("messages are selected and moved, copied and deleted, those that fit a search too", async (t) => {
  await filled(t, "from", 6);
  await filled(t, "parking", 0);
  await filled(t, "small-parking", 0, { "x-max-length": 1, "x-overflow": "reject-publish" });
  const page = await open(t, { hash: "#/queues/%2F/from?tab=messages", expected: [404] });
  const treat = async (name) => {
    await button(page, `${name}…`).click();
    return page.getByRole("dialog", { name: `${name} messages` });
  };
  await button(page, "Browse").click();
  await page.getByText("all ready messages").waitFor();
  // With the keyboard alone.
  await page.getByLabel("Select message 2").focus();
  await page.keyboard.press("Space");
  await page.getByLabel("Select message 3").check();
  await page.getByText("2 selected").waitFor();
  assert.equal(await page.getByLabel("Select all shown").evaluate((b) => b.indeterminate), true);
  let dialog = await treat("Move");
  await dialog.getByText("Applies to the 2 selected messages.").waitFor();
  await dialog.getByLabel("Destination queue").fill("nowhere");
  await page.keyboard.press("Enter");
  await dialog.getByRole("alert").filter({ hasText: "no queue 'nowhere'" }).waitFor();
  await dialog.getByLabel("Destination queue").fill("parking");
  await page.keyboard.press("Enter");
  await button(dialog, "Move").click();
  await toast(page, "2 moved.");
  await page.locator(".message").nth(3).waitFor();
  assert.deepEqual(await bodies("parking"), ["b 1", "a 2"]);
  assert.deepEqual(await bodies("from"), ["a 0", "b 3", "a 4", "b 5"]);
  assert.equal(await page.locator(".message").count(), 4);

  // One of them is gone meanwhile, and the queue takes but one.
  await page.getByLabel("Select all shown").check();
  await page.getByText("4 selected").waitFor();
  await api("POST", "/queues/%2F/from/messages/delete", { sequences: [1] });
  dialog = await treat("Copy");
  await dialog.getByLabel("Destination queue").fill("small-parking");
  await button(dialog, "Preview").click();
  await dialog.getByRole("button", { name: "Copy" }).click();
  await dialog.getByRole("alert").filter({ hasText: /1 copied\. 2 failed and remain in the queue\..* 1 is no longer in the queue\./ }).waitFor();
  await dialog.getByRole("button", { name: "Cancel" }).click();
  assert.deepEqual(await bodies("small-parking"), ["b 3"]);

  // Nothing selected: all matching messages.
  await page.getByLabel("Body contains").fill("b");
  await button(page, "Browse").click();
  await page.getByText("all matching messages").waitFor();
  dialog = await treat("Delete");
  await dialog.getByText(/ready messages of from with .*"b".*including those not shown/).waitFor();
  await dialog.getByRole("button", { name: "Delete" }).click();
  await toast(page, "2 deleted.");
  await page.getByText("No matching messages.").waitFor();
  assert.deepEqual(await bodies("from"), ["a 4"]);
});

test("message actions are disabled while the search form differs from the results", async (t) => {
  await filled(t, "typed", 4);
  const page = await open(t, { hash: "#/queues/%2F/typed?tab=messages" });
  const enabled = () => page.getByRole("group", { name: "Message actions" }).locator("button:enabled").count();
  await page.getByText("all ready messages").waitFor();
  await page.getByLabel("Message state").selectOption("delayed");
  assert.equal(await enabled(), 0);
  await page.getByLabel("Message state").selectOption("ready");
  assert.equal(await enabled(), 5);
  await page.getByLabel("Body contains").fill("b 3");
  assert.equal(await enabled(), 0);
  await page.getByText("Press Browse to apply the search first.").waitFor();
  await button(page, "Browse").click();
  await button(page, "Delete…").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await toast(page, "1 deleted.");
  assert.deepEqual(await bodies("typed"), ["a 0", "b 1", "a 2"]);
});

for (const [kind, title] of [["policies", "New policy"], ["operator-policies", "New operator policy"]]) {
  test(`${title} does not replace a policy of the same name`, async (t) => {
    const where = `/${kind}/%2F/taken`;
    await api("PUT", where, { pattern: "^first$", "apply-to": "queues", definition: { "max-length": 1 } });
    cleanUp(t, () => api("DELETE", where));
    const page = await open(t, { hash: "#/admin/policies" });
    await button(page, title).click();
    await page.getByLabel("Name", { exact: true }).fill("taken");
    await page.getByLabel("Pattern").fill("^second$");
    await page.getByLabel("Definition").fill('{"max-length": 2}');
    await button(page, "Preview").click();
    await page.getByRole("alert").filter({ hasText: "Policy taken already exists." }).waitFor();
    assert.equal((await api("GET", where)).value.pattern, "^first$");
  });
}

test("a cursor goes on where a step ended, and Cancel stops between steps", async (t) => {
  await filled(t, "steps", 5);
  const page = await open(t, { hash: "#/queues/%2F/steps?tab=messages" });
  const asked = [];
  let held, hold = false;
  // As with messages by the ten thousand: the broker is asked for two at a time.
  await page.route("**/api/queues/**/messages/delete", async (route) => {
    const body = route.request().postDataJSON();
    asked.push(body.cursor ?? null);
    const answer = await route.fetch({ postData: JSON.stringify({ ...body, limit: Math.min(2, body.limit) }) });
    if (hold) await new Promise((f) => (held = f));
    await route.fulfill({ response: answer });
  });
  await button(page, "Browse").click();
  await button(page, "Delete…").click();
  await page.getByLabel("Maximum").fill("3");
  await button(page, "Preview").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await toast(page, "3 deleted. More messages may match.");
  assert.equal(asked.length, 2);
  assert.equal(asked[0], null);
  assert.notEqual(asked[1], null);
  assert.deepEqual(await bodies("steps"), ["b 3", "a 4"]);

  await filled(t, "steps", 4);
  hold = true;
  asked.length = 0;
  await button(page, "Browse").click();
  await page.locator(".message").nth(5).waitFor();
  await button(page, "Delete…").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  while (held === undefined) await new Promise((f) => setTimeout(f, 5));
  await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  hold = false;
  held();
  await toast(page, "2 deleted.");
  assert.equal(asked.length, 1);
  assert.equal((await bodies("steps")).length, 4);
});

test("a dead letter is replayed to where it came from", async (t) => {
  await filled(t, "dead", 1);
  await filled(t, "alive", 1, { "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead" });
  await api("POST", "/queues/%2F/alive/get", { count: 1, ackmode: "reject_requeue_false", encoding: "auto" });
  while ((await bodies("dead")).length < 2) await new Promise((f) => setTimeout(f, 5));
  const page = await open(t, { hash: "#/queues/%2F/dead?tab=messages" });
  await button(page, "Browse").click();
  await button(page, "Replay…").click();
  await page.getByRole("dialog").getByRole("button", { name: "Replay" }).click();
  await page.getByRole("dialog").getByRole("alert").filter({ hasText: /1 replayed\. 1 failed and remains in the queue\./ }).waitFor();
  await page.keyboard.press("Escape");
  assert.deepEqual(await bodies("alive"), ["a 0"]);
  assert.deepEqual(await bodies("dead"), ["a 0"]);
});

test("nobody holds a message of an empty queue", async (t) => {
  await filled(t, "empty", 0);
  const page = await open(t, { hash: "#/queues/%2F/empty?tab=messages&state=unacked" });
  assert.equal(await page.getByLabel("Message state").inputValue(), "unacked");
  await page.getByText("No matching messages.").waitFor();
});

test("who holds messages, and how old the oldest one is, beside a consumer that does not acknowledge", async (t) => {
  const page = await open(t, { url: used, hash: "#/queues/%2F/held?tab=messages" });
  await page.getByLabel("Message state").selectOption("unacked");
  await button(page, "Browse").click();
  const row = page.getByRole("row", { name: /#1 .* ago keeper of guest 127\.0\.0\.1:.* \(1\) kept 4 B/ });
  await row.waitFor();
  await page.getByText("consumer keeper, with delivery tag 1,").waitFor();
  assert.equal(await button(page, "Take…").count(), 0);
  assert.equal(await button(page, "Move…").count(), 0);
  await page.getByRole("tab", { name: "State" }).click();
  await page.getByText("Oldest ready message").waitFor();
  await page.getByRole("tab", { name: "Messages" }).click();
  await row.getByRole("link").click();
  await page.getByText("awaiting acknowledgement").waitFor();
});

test("objects named like a relative path have their pages", async (t) => {
  const page = await open(t, { expected: [404] });
  for (const [name, encoded] of [["..", "%2E%2E"], [".", "%2E"]]) {
    const where = `/queues/%2F/-?segment.3=${encoded}`;
    assert.equal((await api("PUT", where, { durable: true })).status, 201);
    cleanUp(t, () => api("DELETE", where));
    await page.evaluate((hash) => (location.hash = hash), `#/queues/%2F/${name}`);
    await heading(page, name);
    await page.locator(".content:not(.loading)").waitFor();
    for (const hash of [`#/mqtt/sessions/%2F/${name}`, `#/streams/kafka/%2F/${name}`]) {
      await page.evaluate((h) => (location.hash = h), hash);
      await heading(page, "Not found");
      await page.evaluate(() => (location.hash = "#/overview"));
      await heading(page, "Overview");
    }
  }
  assert.equal((await api("GET", "/queues/%2F/-?segment.3=other")).status, 404);
});
