// The pages of streams, against the broker that streams_test.go prepares.
import assert from "node:assert/strict";
import { readFile, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, cleanUp, heading, open, queue, toast } from "./harness.js";

async function declare(t, name, args, payloads) {
  await api("PUT", `/queues/%2F/${name}`, { durable: true, arguments: args });
  cleanUp(t, () => api("DELETE", `/queues/%2F/${name}`));
  for (const payload of payloads) {
    await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: name, payload, payload_encoding: "string", properties: { delivery_mode: 2 } });
  }
}

const STREAM = { "x-queue-type": "stream" };
const tile = (page, label) => page.locator(".tile", { hasText: label }).locator("strong").textContent();

async function browseFrom(page, start) {
  await page.getByLabel("Start at").fill(start);
  await button(page, "Browse").click();
}

test("the overview leads to the consumer with the largest lag", async (t) => {
  await declare(t, "audit", STREAM, ["a", "b"]);
  await declare(t, "work", {}, ["a"]);
  const page = await open(t);
  await page.getByText("in 2 streams").waitFor();
  assert.deepEqual([await tile(page, "Ready"), await tile(page, "Stream messages")], ["1", "62"]);
  await checkPage(page, "stream-overview");

  await page.getByText("in 2 streams").click();
  await page.getByRole("row", { name: /^events \/ 60 .* 2 40$/ }).waitFor();
  assert.deepEqual(await page.locator("td.name").allTextContents(), ["events", "audit"]);
  await checkPage(page, "stream-list");

  await page.getByRole("link", { name: "events" }).click();
  await page.getByText("0 to 59").waitFor();
  const consumers = await page.getByRole("region", { name: "Consumers" }).locator("tbody tr").allInnerTexts();
  assert.match(consumers[0], /^<i>analytics\t19\t40\t0 chunks\tup\t127/);
  assert.match(consumers[1], /^unnamed \(0\)\t–\t0\t5 chunks\t/);
  await page.getByRole("row", { name: /^<b>checkout 0 0 0 127.* guest$/ }).waitFor();
  await page.getByRole("row", { name: "<b>billing 7 52" }).waitFor();
  assert.equal(await button(page, "Purge").count(), 0);
  await checkPage(page, "stream");

  await page.getByRole("link", { name: "Queues" }).first().click();
  await page.getByRole("cell", { name: "60 in stream" }).waitFor();
  await checkPage(page, "stream-queues");
});

test("a stream is browsed from first, last, an offset and a time", async (t) => {
  const page = await open(t, { hash: "#/queues/%2F/events?tab=messages", expected: [400], timezoneId: "Asia/Tokyo" });
  await button(page, "#19").waitFor();
  for (const name of ["Take…", "Move…", "Delete…", "Purge"]) assert.equal(await button(page, name).count(), 0, name);
  assert.equal(await page.locator(".message input").count(), 0);
  await button(page, "More").click();
  await page.getByText("40 shown").waitFor();
  await browseFrom(page, "last");
  await page.getByText("20 shown, 20 scanned.").waitFor();
  assert.equal(await page.locator(".message button").first().textContent(), "#40");
  await browseFrom(page, "57");
  await page.getByText("3 shown").waitFor();

  // As UTC, this local time would lie in the future.
  const hourAgo = new Date(Date.now() - 3_600_000).toLocaleString("sv", { timeZone: "Asia/Tokyo" });
  await browseFrom(page, hourAgo);
  await button(page, "#0").waitFor();
  await browseFrom(page, "2999-01-01 08:00");
  await page.getByText("No matching messages.").waitFor();
  await browseFrom(page, "soon");
  await page.getByRole("alert").filter({ hasText: "offset must be first, last" }).waitFor();
});

test("payloads stay text, large ones are downloaded whole, and gaps are explained", async (t) => {
  const large = "0123456789".repeat(10_000);
  await declare(t, "logs", { ...STREAM, "x-stream-max-segment-size-bytes": 1, "x-max-length-bytes": 200_000 },
    [large, large, `corrupt-me${large}`, "<img src=x onerror=alert(1)>", large]);
  // Large messages reach their files before the confirm.
  const folder = join(process.env.BROKER_DATA, "streams");
  for (const name of await readdir(folder)) {
    const content = await readFile(join(folder, name), "latin1").catch(() => ""); // retention may remove it
    if (content.includes("corrupt-me")) await writeFile(join(folder, name), content.replace("corrupt-me", "CORRUPT-ME"), "latin1");
  }
  const page = await open(t, { hash: "#/queues/%2F/logs?tab=messages" });
  await browseFrom(page, "0");
  await page.getByText("Retention has removed offsets 0 to 1.").waitFor();
  await page.getByText("Cannot read offset 2: the data is damaged").waitFor();
  await button(page, "#3").click();
  await page.locator("pre", { hasText: "<img src=x onerror=alert(1)>" }).waitFor();
  await checkPage(page, "stream-messages");
  await button(page, "#4").click();
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download").last().click()]);
  assert.equal(await readFile(await download.path(), "utf8"), large);
});

test("a queue counts one message in the singular and shows it at once", async (t) => {
  await declare(t, "single", {}, ["only"]);
  const page = await open(t, { hash: "#/queues/%2F/single" });
  await page.getByText("1 message, 4 B").waitFor();
  await page.getByRole("tab", { name: "Messages" }).click();
  await page.locator("pre", { hasText: "only" }).waitFor();
  await checkPage(page, "queue-messages");
});

test("streams and super streams are created, and a super stream is deleted", async (t) => {
  const name = "<b>invoices";
  cleanUp(t, () => api("DELETE", "/queues/%2F/plain"));
  const page = await open(t, { hash: "#/streams", expected: [400, 404] });
  await button(page, "New stream").click();
  await page.getByRole("dialog").getByLabel("Name").fill("plain");
  await button(page, "Create").click();
  await page.getByRole("link", { name: "plain" }).waitFor();

  await page.getByRole("link", { name: "Super streams" }).click();
  await page.getByText("There are no super streams here yet.").waitFor();
  await button(page, "New super stream").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Name").fill(name);
  await dialog.getByLabel("Partitions").fill("2");
  await dialog.getByLabel("Binding keys").fill("us, eu");
  await dialog.getByLabel("Arguments").fill('{"x-max-age": "7D"}');
  await button(page, "Create").click();
  await dialog.getByText("Specify partitions or binding keys, not both").waitFor();
  await checkPage(page, "super-stream-new");
  await dialog.getByLabel("Partitions").fill("");
  await button(page, "Create").click();
  await page.getByRole("row", { name: `${name} / 2 0` }).waitFor();
  assert.equal((await queue(`${name}-eu`)).arguments["x-max-age"], "7D");
  await checkPage(page, "super-streams");

  await page.getByRole("link", { name }).click();
  await heading(page, name);
  await page.getByText("routes to 2 streams with 0 messages").waitFor();
  assert.deepEqual(await page.locator("tbody a").allTextContents(), [`${name}-us`, `${name}-eu`]);
  await checkPage(page, "super-stream");
  await button(page, "Delete").click();
  await dialog.getByLabel(`Type ${name} to confirm`).fill(name);
  await dialog.getByRole("button", { name: "Delete" }).click();
  await toast(page, "deleted");
  await page.getByText("There are no super streams here yet.").waitFor();
  assert.equal((await api("GET", `/queues/%2F/${encodeURIComponent(name)}-eu`)).status, 404);
});

test("a compacted stream is marked in the list and on its page", async (t) => {
  await declare(t, "table", { ...STREAM, "x-cleanup-policy": "compact" }, ["a"]);
  const page = await open(t, { hash: "#/queues" });
  await page.getByRole("row", { name: /^table .*Compact/ }).getByRole("link", { name: "table" }).click();
  await page.getByText("0 messages removed").waitFor();
});

test("a queue is paused while its bad messages are deleted", async (t) => {
  await declare(t, "jobs", {}, ["good", "bad"]);
  const page = await open(t, { hash: "#/queues/%2F/jobs?tab=messages" });
  const dialog = page.getByRole("dialog");
  await button(page, "Pause").click();
  await button(dialog, "Pause").click();
  await button(page, "Resume").waitFor();
  assert.equal((await queue("jobs")).state, "paused");
  await page.getByLabel("Body contains").fill("bad");
  await button(page, "Browse").click();
  await page.getByText("1 shown, 2 scanned.").waitFor();
  await checkPage(page, "paused-queue");
  await button(page, "Delete…").click();
  await dialog.getByText('the ready messages of jobs with "bad" in the body').waitFor();
  await checkPage(page, "delete-matches");
  await button(dialog, "Delete").click();
  await toast(page, "1 deleted.");
  await button(page, "Resume").click();
  await button(page, "Pause").waitFor();
  assert.equal((await queue("jobs")).state, "running");
});
