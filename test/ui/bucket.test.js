// The overview's section on continuous backup, against the brokers that bucket_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, open } from "./harness.js";

test("a writer shows its restore points", async (t) => {
  const page = await open(t);
  await page.locator(".backup", { hasText: /writer file:.*Restore points[1-9].*Newest\d+ \w+ 20/ }).waitFor();
  await checkPage(page, "bucket");
});

test("a super stream with a local retention shows its offloaded part", async (t) => {
  const page = await open(t, { hash: "#/streams/super" });
  await button(page, "New super stream").click();
  const form = page.getByRole("dialog");
  await form.getByLabel("Name").fill("events");
  await form.getByLabel("Arguments").fill('{"x-stream-max-segment-size-bytes": 1}');
  await form.getByText("Tiered storage").click();
  await form.getByLabel("Local retention (bytes)").fill("0");
  await button(page, "Create").click();
  await page.getByRole("link", { name: "events" }).click();
  for (const letter of "abc") {
    await api("POST", "/exchanges/%2F/events/publish", { routing_key: "0", payload: letter.repeat(100_000), payload_encoding: "string", properties: {} });
  }
  await page.getByText(/is on disk, and .+ is offloaded/).waitFor();
  await checkPage(page, "super-stream-offloaded");
  await page.getByRole("link", { name: "events-0" }).click();
  await page.locator("dl", { hasText: /On disk.+from offset [12]Offloaded.+segments?Cold reads/ }).waitFor();
  await checkPage(page, "stream-offloaded");
});

test("a guest links to the fix", async (t) => {
  const page = await open(t, { url: process.env.GUEST_HTTP_URL });
  await page.locator(".backup", { hasText: "not backed up" }).getByRole("link").click();
  await page.getByText("firemq ctl bucket take-over").waitFor();
});

test("an error is shown as text", async (t) => {
  const page = await open(t, { url: process.env.FAILING_HTTP_URL });
  await page.getByText(/The last upload failed: .*<b>file/).waitFor();
  assert.equal(await page.locator(".backup b").count(), 0);
  await checkPage(page, "bucket-failing");
});

test("the overview works without a bucket, and with a leader of an earlier release", async (t) => {
  const page = await open(t, { url: process.env.OFF_HTTP_URL, expected: [404] });
  await page.getByText("Uptime").waitFor();
  assert.ok(await page.locator(".backup").isHidden());
  await page.route("**/api/bucket", (route) => route.fulfill({ status: 404 }));
  await page.reload();
  await page.getByText("Uptime").waitFor();
});
