// Takes the manual's screenshots of the broker that sample_test.go prepares.
import { join } from "node:path";
import { test } from "node:test";

import { button, open } from "./harness.js";

const WIDTH = 1280;

async function save(page, name) {
  await page.mouse.move(0, 0);
  await page.waitForFunction(() => !document.querySelector(".loading, .stale"));
  await page.screenshot({ path: join(process.env.IMAGES, `ui-${name}.png`), animations: "disabled" });
}

test("overview", async (t) => {
  const page = await open(t, { viewport: { width: WIDTH, height: 720 } });
  await page.waitForTimeout(Number(process.env.HISTORY_MS)); // the charts need real time to fill
  await save(page, "overview");
});

test("messages", async (t) => {
  const page = await open(t, { hash: "#/queues/%2F/invoices.dead?tab=messages", viewport: { width: WIDTH, height: 720 } });
  await button(page, "#1").click();
  await page.getByRole("heading", { name: "Browse and search" }).evaluate((el) => scrollBy(0, el.getBoundingClientRect().top - 32));
  await page.setViewportSize({ width: WIDTH, height: 1040 });
  await save(page, "messages");
});

test("topic", async (t) => {
  const page = await open(t, { hash: "#/topics/%2F/page-views", viewport: { width: WIDTH, height: 760 } });
  await page.getByText("newest first").waitFor();
  await save(page, "topic");
});
