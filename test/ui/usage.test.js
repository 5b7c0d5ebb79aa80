// The Usage page leads from a full vhost to its objects, and sets limits.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, cleanUp, heading, open } from "./harness.js";

const row = (page, text) => page.getByRole("row").filter({ hasText: text });

async function setLimit(page, label, value) {
  await page.getByLabel("Limit", { exact: true }).selectOption({ label });
  await page.getByLabel("Maximum").fill(value);
  await button(page, "Set limit").click();
}

test("an administrator limits a vhost, and finds its blocked publisher", async (t) => {
  const name = "<b>events";
  await api("PUT", `/queues/%2F/${encodeURIComponent(name)}`, { durable: true });
  await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: name, payload: "x".repeat(2 << 20), payload_encoding: "string", properties: { delivery_mode: 2 } });
  const page = await open(t, { hash: "#/usage/%2F" });
  await row(page, /<b>events.*2 MiB ready/).waitFor();
  await setLimit(page, "stored bytes", "plenty");
  await page.getByText("Enter a size").waitFor();
  await page.getByLabel("Prefix").fill("logs/");
  await setLimit(page, "stored bytes", "50MB");
  await row(page, "max-bytes:logs/").waitFor();
  await page.getByLabel("Prefix").fill("");
  await setLimit(page, "stored bytes", "1.5 MiB");
  await row(page, "reached").waitFor();
  assert.deepEqual((await api("GET", "/vhost-limits")).value[0].value, { "max-bytes": 3 << 19, "max-bytes:logs/": 50e6 });

  const publisher = spawn(process.env.FIREMQ_BIN, ["pub", "--queue", name, "x"]);
  const exit = once(publisher, "exit");
  cleanUp(t, () => publisher.kill());
  assert.match(String(await once(publisher.stderr, "data")), /^publishing is blocked: vhost '\/' has reached its limit max-bytes/);
  const go = (title) => page.getByRole("navigation", { name: "Pages", exact: true }).getByRole("link", { name: title }).click();
  await go("Usage");
  await row(page, "Reclaimable").waitFor();
  await row(page, "max-bytes").waitFor();
  await checkPage(page, "usage");
  await go("Queues");
  await row(page, /<b>events.*2 MiB/).waitFor();
  await go("Connections");
  await row(page, "vhost limit").getByRole("link").first().click();
  await page.getByRole("link", { name: "has reached its limit" }).click();
  await row(page, "1 connection blocked").waitFor();
  await checkPage(page, "usage-vhost");
  await setLimit(page, "stored bytes", "");
  assert.equal((await exit)[0], 0);
});

test("a team sees its own vhost, without the disk or the form", async (t) => {
  await api("PUT", "/vhosts/shop");
  await api("PUT", "/users/team", { password: "secret", tags: "management", permissions: { shop: { configure: "", write: "", read: "" } } });
  const admin = await open(t, { hash: "#/admin/users/team" });
  await setLimit(admin, "published bytes per second", "2MiB");
  await admin.getByText("2 MiB/s").waitFor();

  const page = await open(t, { user: "team", password: "secret", hash: "#/usage" });
  await row(page, "shop").waitFor();
  assert.deepEqual(await page.locator("#main td:first-child").allTextContents(), ["shop", "team"]);
  await page.getByRole("link", { name: "shop" }).click();
  await heading(page, "Usage of vhost shop");
  assert.equal(await button(page, "Set limit").count(), 0);
});
