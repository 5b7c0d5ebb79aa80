// The page of a stream, against the broker that streams_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { button, open } from "./harness.js";

test("a stream shows its offsets and the lag of its consumers", async (t) => {
  const page = await open(t, { hash: "#/queues/%2F/events" });
  await page.getByText("0 to 59").waitFor();
  await page.getByRole("row", { name: /stream\.subid-0 .* 19 40$/ }).waitFor();
  await page.getByRole("row", { name: "<b>billing 7 52" }).waitFor();
  assert.equal(await button(page, "Purge").count(), 0);
  await checkPage(page, "stream");
});
