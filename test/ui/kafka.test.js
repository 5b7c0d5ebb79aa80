// The pages of Kafka consumer groups, against the broker that kafka_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { heading, open } from "./harness.js";

test("the list of groups leads to the partition with the lag", async (t) => {
  const name = "<b>billing/eu";
  const page = await open(t, { hash: "#/streams" });
  await page.getByRole("link", { name: "Kafka groups" }).click();
  await page.getByRole("row", { name: `${name} 5 Stable 1 /` }).waitFor();
  assert.deepEqual(await page.locator("td.name").allTextContents(), [name, "audit"]);
  await checkPage(page, "kafka-groups");

  await page.getByRole("link", { name }).click();
  await heading(page, name);
  await page.getByRole("row", { name: "orders 0 5 – 5 orders <i>worker on 127.0.0.1" }).waitFor();
  await checkPage(page, "kafka-group");

  await page.getByRole("link", { name: "orders" }).click();
  await page.getByRole("row", { name: "audit 3 Empty 0" }).waitFor();
  await checkPage(page, "kafka-stream");
});
