// The page of an AMQP 1.0 connection, against the broker that links_test.go prepares.
import { test } from "node:test";

import { checkPage } from "./check.js";
import { open } from "./harness.js";

test("an AMQP 1.0 connection shows its links", async (t) => {
  const page = await open(t, { hash: "#/connections" });
  await page.getByRole("row", { name: /AMQP 1-0/ }).getByRole("link", { name: "billing" }).click();
  await page.getByRole("row", { name: "<b>results publisher anonymous" }).waitFor();
  await page.getByRole("row", { name: "worker consumer /queue/jobs 7" }).waitFor();
  await checkPage(page, "links");
});
