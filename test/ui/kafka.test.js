// The pages of Kafka consumer groups, against the broker that kafka_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, heading, open, toast } from "./harness.js";

test("the list of groups leads to the partition with the lag", async (t) => {
  const name = "<b>billing/eu";
  const page = await open(t, { hash: "#/topics" });
  await page.getByRole("link", { name: "Kafka groups" }).click();
  await page.getByRole("row", { name: `${name} / orders Stable 1 5` }).waitFor();
  assert.deepEqual((await page.locator("td.name").allTextContents()).slice(0, 2), [name, "audit"]);
  assert.equal(await page.locator("#main b").count(), 0);
  await checkPage(page, "kafka-groups");

  await page.getByRole("link", { name }).click();
  await heading(page, name);
  await page.getByRole("row", { name: "orders 0 5 – 5 orders <i>worker on 127.0.0.1" }).waitFor();
  await page.getByText("Stop its consumers").waitFor();
  await checkPage(page, "kafka-group");

  await page.getByRole("link", { name: "orders" }).click();
  await page.getByRole("row", { name: "audit 3 Empty 0" }).waitFor();
  await page.getByText("1 in Kafka groups").waitFor();
  assert.equal(await page.locator(".tile", { hasText: "Max lag" }).locator("strong").textContent(), "5");
  await page.getByText("Kafka clients see 1 partition.").waitFor();
  await checkPage(page, "kafka-stream");
});

test("a group is found among 1,000, reset and deleted", async (t) => {
  const page = await open(t, { hash: "#/streams/kafka", expected: [400, 404] });
  await button(page, "Last page").click();
  await page.getByText("951–1,000 of 1,000").waitFor();
  await page.getByRole("searchbox").fill("archive");
  await page.getByText("1–50 of 998").waitFor();
  await page.getByRole("searchbox").fill("audit");
  await page.getByText("1–1 of 1").waitFor();
  await page.getByRole("link", { name: "audit" }).click();
  await button(page, "Reset offsets").click();
  await page.getByLabel("Reset to").fill("soon");
  await button(page, "Reset").click();
  await page.getByText("must be earliest").waitFor();
  await checkPage(page, "kafka-reset");
  await page.getByLabel("Reset to").fill("1");
  await button(page, "Reset").click();
  await page.getByRole("row", { name: "orders 0 4 1 5 orders" }).waitFor();
  await checkPage(page, "kafka-empty-group");
  await button(page, "Delete group").click();
  await button(page, "Delete").click();
  await toast(page, "Group deleted.");
  await page.getByText("1–50 of 999").waitFor();
});

test("a topic's page shows groups and settings, and finds a key in all partitions", async (t) => {
  await api("PUT", "/policies/%2F/week", { pattern: "^prices-2$", definition: { "max-age": "7D" } });
  const publish = (partition, headers, payload) => api("POST", "/exchanges/%2F/prices/publish", {
    routing_key: String(partition), properties: { headers }, payload, payload_encoding: "string",
  });
  for (let i = 0; i < 72; i++) await publish(i % 3, {}, `filler ${i}`);
  await publish(0, { "x-kafka-key": "<b>tea" }, '{"price":3}');
  await publish(2, { "x-kafka-key": "<b>tea", "x-kafka-null-value": true }, "");
  const page = await open(t, { hash: "#/streams/super/%2F/prices" });
  await page.getByText("routes to 3 streams").waitFor();
  await page.getByRole("row", { name: "group-0 74 Empty 0" }).waitFor();
  await page.locator(".settings", { hasText: "prices-2" }).getByText("604800000 (7 d 0 h)").waitFor();
  await checkPage(page, "kafka-topic");
  await button(page, "Search").click();
  await page.getByText("50 shown, 50 scanned; 3 partitions not finished.").waitFor();
  await button(page, "More").click();
  await page.getByText("74 shown, 74 scanned.").waitFor();

  await page.getByLabel("Record key").fill("<b>tea");
  await button(page, "Search").click();
  await page.getByText("2 shown, 74 scanned.").waitFor();
  await page.getByRole("row", { name: /prices-2 .* <b>tea .*tombstone/ }).waitFor();
  await button(page, "#24").first().click();
  assert.equal(await page.locator(".message pre").textContent(), '{\n  "price": 3\n}');
  await page.getByLabel("Hex").check();
  assert.match(await page.locator(".message pre").textContent(), /^0{8} {2}7b 22 70 .* 7d +\{"price":3\}$/);
  await checkPage(page, "kafka-search");
});

test("an ACL is created, shown for its user and deleted", async (t) => {
  await api("PUT", "/users/shop", { password: "secret", tags: "monitoring" });
  const page = await open(t, { hash: "#/admin/acls", expected: [400] });
  await page.getByText("There are no Kafka ACLs.").waitFor();
  await button(page, "New ACL").click();
  const field = (label) => page.getByRole("dialog").getByLabel(label, { exact: true });
  await field("User").fill("shop");
  await field("Permission").selectOption("deny");
  await field("Name").fill("<b>payroll");
  await field("Host").fill("db.example.com");
  await button(page, "Create").click();
  await page.getByText("invalid host").waitFor();
  await checkPage(page, "kafka-acl-form");
  await field("Host").fill("10.1.0.0/16");
  await button(page, "Create").click();
  const effects = page.getByRole("dialog", { name: "Effects outside Kafka" });
  await effects.getByText(/affects 'shop'.* consuming a denied topic/).waitFor();
  await checkPage(page, "kafka-acl-effects");
  await effects.getByRole("button", { name: "Close" }).click();
  const row = page.getByRole("row", { name: /User:shop .*deny read topic <b>payroll literal 10.1.0.0\/16/ });
  await row.waitFor();
  await checkPage(page, "kafka-acls");

  await page.getByRole("link", { name: "Users" }).click();
  await page.getByRole("link", { name: "shop" }).click();
  await row.waitFor();
  await checkPage(page, "kafka-acls-of-user");
  await row.getByRole("button", { name: "Delete" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await toast(page, "ACL deleted.");
  await row.waitFor({ state: "detached" });
});
