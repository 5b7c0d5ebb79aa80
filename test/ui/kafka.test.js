// The pages of Kafka consumer groups, against the broker that kafka_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { button, heading, open, toast } from "./harness.js";

test("the list of groups leads to the partition with the lag", async (t) => {
  const name = "<b>billing/eu";
  const page = await open(t, { hash: "#/streams" });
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
