// A destructive action offers Undo, and the Trash page restores and erases entries.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, cleanUp, heading, open, queue, toast } from "./harness.js";

/** Returns the path of a new queue with three stored messages. @param {string} name */
async function filled(name, vhost = "%2F") {
  const where = `/queues/${vhost}/${encodeURIComponent(name)}`;
  await api("PUT", where, { durable: true });
  for (const payload of ["first", "second", "third"]) {
    await api("POST", `/exchanges/${vhost}/amq.default/publish`, { routing_key: name, payload, payload_encoding: "string", properties: { delivery_mode: 2 } });
  }
  return where;
}

/** @param {import("playwright-core").Page} page @param {string} preview @param {string} verb */
async function confirm(page, preview, verb) {
  await page.getByRole("status", { name: "Preview" }).filter({ hasText: preview }).waitFor();
  await button(page.getByRole("dialog"), verb).click();
}

/** @param {import("playwright-core").Page} page */
async function undo(page) {
  await button(page, "Undo").click();
  await button(page, "Undo").waitFor({ state: "detached" });
}

test("removed messages come back, unless they bypass the trash", async (t) => {
  const name = "<b>größe";
  const page = await open(t, { hash: `#${await filled(name)}?tab=messages` });
  await button(page, "Delete…").click();
  await confirm(page, "This can be undone", "Delete");
  await undo(page);
  await button(page, "Purge").click();
  await page.getByLabel("Bypass the trash").waitFor();
  await checkPage(page, "trash-preview");
  await confirm(page, "3 messages", "Purge");
  await toast(page, "Purged.");
  await checkPage(page, "trash-offer");
  await undo(page);
  assert.equal((await queue(name)).messages, 3);

  await button(page, "Purge").click();
  await page.getByLabel("Bypass the trash").check();
  await confirm(page, "This cannot be undone.", "Purge");
  await toast(page, "Purged.");
  assert.equal(await button(page, "Undo").count(), 0);
  assert.deepEqual((await api("GET", "/trash")).value.entries, []);
});

test("an undo stops at a full queue, and can be repeated", async (t) => {
  const page = await open(t, { hash: `#${await filled("capped")}` });
  await button(page, "Purge").click();
  await confirm(page, "3 messages", "Purge");
  await toast(page, "Purged.");
  await api("PUT", "/policies/%2F/cap", { pattern: "^capped$", definition: { "max-length": 1 } });
  await button(page, "Undo").click();
  await toast(page, /1 message restored. Others stay in the trash.*restore to another queue/);
  await api("DELETE", "/policies/%2F/cap");
  await undo(page);
  assert.equal((await queue("capped")).messages, 3);
});

test("an incomplete undo says what is missing", async (t) => {
  const page = await open(t, { hash: `#${await filled("erased")}` });
  await button(page, "Purge").click();
  await confirm(page, "3 messages", "Purge");
  await toast(page, "Purged.");
  await api("POST", "/trash/%2F/empty", { source: "erased" });
  await button(page, "Undo").click();
  await toast(page, /0 messages restored. The restore is incomplete: the trash has lost 3 messages of the selection, because the entry was erased/);
  cleanUp(t, () => api("DELETE", "/queues/%2F/erased?permanent=true"));
});

test("the page shows the size of the trash, and one line for each entry", async (t) => {
  await api("DELETE", `${await filled("compact")}/contents`);
  const page = await open(t, { hash: "#/trash" });
  await page.setViewportSize({ width: 1300, height: 800 });
  await page.getByText(/The trash uses \d.* of \d/).waitFor();
  const row = await page.getByRole("row").filter({ hasText: "compact" }).boundingBox();
  assert.ok(row.height < 60, `a row is ${row.height} pixels high`);
  await checkPage(page, "trash-size");
  await api("DELETE", "/queues/%2F/compact?permanent=true");
});

test("the page browses, restores and erases", async (t) => {
  await api("DELETE", `${await filled("orders")}/contents`);
  const jobs = await filled("jobs");
  await api("POST", `${jobs}/get`, { count: 1, ackmode: "reject_requeue_false", encoding: "auto" });
  await api("DELETE", `${jobs}/contents`);
  const page = await open(t, { hash: "#/trash" });
  const row = page.getByRole("row", { name: /orders/ });
  await row.waitFor();
  await checkPage(page, "trash-page");
  await button(row, "Browse").click();
  await page.getByRole("dialog").getByText("second").waitFor();
  await checkPage(page, "trash-browse");
  await button(page, "Close").click();
  await button(row, "Remove…").click();
  await confirm(page, "This cannot be undone.", "Remove permanently");
  await toast(page, "3 messages removed permanently.");

  await page.getByLabel("Queue, stream or topic").fill("jobs");
  await page.getByLabel("Removed since").fill("2020-01-01T00:00");
  await button(page, "Filter").click();
  await button(page.locator(".tools"), "Restore…").click();
  await page.getByLabel("Destination").fill("orders");
  await button(page, "Preview").click();
  await checkPage(page, "trash-restore");
  await confirm(page, "3 messages will be restored.", "Restore");
  await page.getByText("No entries.").waitFor();
  assert.equal((await queue("orders")).messages, 3);
});

test("a deleted queue and a deleted vhost come back", async (t) => {
  await api("PUT", "/vhosts/shop", {});
  const page = await open(t, { hash: `#${await filled("carts", "shop")}`, expected: [404] });
  await button(page, "Delete").click();
  await page.getByLabel("Type carts to confirm").fill("carts");
  await confirm(page, "This can be undone", "Delete");
  await heading(page, "Queues");
  await undo(page);
  await page.getByRole("link", { name: "carts" }).waitFor();

  await api("DELETE", "/vhosts/shop");
  await page.getByRole("link", { name: "Trash", exact: true }).click();
  await button(page.getByRole("row", { name: /shop/ }), "Restore…").click();
  await confirm(page, "The vhost shop will be restored.", "Restore");
  await toast(page, "The vhost shop is back.");
  assert.equal((await queue("carts", "shop")).messages, 3);
});

test("matching queues are purged and deleted with one preview and one undo", async (t) => {
  const names = ["tmp.<b>a", "tmp.b", "tmp.empty", "tmpXkept"];
  for (const name of names) {
    await api("PUT", `/queues/%2F/${encodeURIComponent(name)}`, { durable: true });
    if (name === "tmp.empty") continue;
    await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: name, payload: "x", payload_encoding: "string", properties: { delivery_mode: 2 } });
  }
  const lengths = () => Promise.all(names.map(async (name) => (await queue(name)).messages));
  const page = await open(t, { hash: "#/queues?name=tmp." });
  const dialog = page.getByRole("dialog");
  const confirm = async (verb) => {
    await dialog.getByLabel("to confirm").fill(verb.toLowerCase());
    await dialog.getByRole("button", { name: verb, exact: true }).click();
    await dialog.waitFor({ state: "detached" });
  };
  const undo = async () => {
    await button(page, "Undo").click();
    await page.locator(".toast.undo").waitFor({ state: "detached" });
    assert.deepEqual(await lengths(), [1, 1, 0, 1]);
  };

  await button(page, "Purge matching…").click();
  assert.equal(await dialog.getByLabel("Pattern").inputValue(), "tmp\\.");
  await dialog.getByText("2 messages will be removed.").waitFor();
  await confirm("Purge");
  assert.deepEqual(await lengths(), [0, 0, 0, 1]);
  await undo();

  await button(page, "Delete matching…").click();
  await dialog.getByLabel("Pattern").fill("^absent$");
  await button(page, "Preview").click();
  await dialog.getByText("0 queues will be deleted.").waitFor();
  assert.ok(await button(page, "Delete").isDisabled());
  await dialog.getByLabel("Pattern").fill("^tmp\\.");
  await dialog.getByLabel("Skip queues with messages").check();
  await button(page, "Preview").click();
  await dialog.getByText("1 queue will be deleted.").waitFor();
  await dialog.getByText("2 skipped").waitFor();
  await dialog.getByLabel("Skip queues with messages").uncheck();
  await button(page, "Preview").click();
  await dialog.getByText("3 queues will be deleted.").waitFor();
  await checkPage(page, "bulk-delete");
  await confirm("Delete");
  await toast(page, "3 queues deleted.");
  assert.deepEqual(await lengths(), [undefined, undefined, undefined, 1]);
  await undo();
  await checkPage(page, "bulk-restored");
});
