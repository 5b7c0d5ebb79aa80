// The overview's section on continuous backup, against the brokers that bucket_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { open } from "./harness.js";

test("a writer shows its restore points", async (t) => {
  const page = await open(t);
  await page.locator(".backup", { hasText: /writer file:.*Restore points[1-9].*Newest\d+ \w+ 20/ }).waitFor();
  await checkPage(page, "bucket");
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
