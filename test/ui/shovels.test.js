// Shovels and token logins, against the broker that shovels_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, heading, open, queue, toast } from "./harness.js";

test("a token logs in", async (t) => {
  const page = await open(t, { user: null, expected: [401] });
  await page.getByLabel("Access token").fill("invalid");
  await button(page, "Use token").click();
  await page.getByText("Invalid or expired token.").waitFor();
  await checkPage(page, "token-login");
  await page.getByLabel("Access token").fill(process.env.TOKEN);
  await button(page, "Use token").click();
  await heading(page, "Overview");
  assert.equal(await page.locator(".who .name").textContent(), "service");
});

test("shovels are created, diagnosed, restarted and deleted", async (t) => {
  await api("PUT", "/queues/%2F/inbox", { durable: true });
  await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: "inbox", payload: "x", payload_encoding: "string", properties: {} });
  await api("PUT", "/parameters/shovel/%2F/%3Cb%3Eevents", { value: { "src-uri": "amqp://", "src-exchange": "amq.topic", "dest-uri": "amqp://app:hunter2@" } });
  const page = await open(t, { hash: "#/admin/shovels", expected: [400, 412] });
  await button(page, "New shovel").click();
  await page.getByLabel("Name").fill("<b>events");
  await button(page, "Create").click();
  await page.getByText("Shovel <b>events already exists.").waitFor();
  await page.getByLabel("Name").fill("archive");
  await button(page, "Create").click();
  await page.getByText("specify src-queue").waitFor();
  await page.getByLabel("Source queue").fill("inbox");
  await page.getByLabel("Destination queue").fill("archive");
  await checkPage(page, "shovel-form");
  await button(page, "Create").click();
  await page.locator(".card", { hasText: /running.*Forwarded1/ }).waitFor();
  assert.equal((await queue("archive")).messages, 1);
  await page.getByText("ACCESS_REFUSED").waitFor();
  assert.doesNotMatch(await page.content(), /hunter2/);
  await checkPage(page, "shovels");
  await button(page, "Restart archive").click();
  await button(page, "Restart").click();
  await toast(page, "Done.");
  await page.locator(".card", { hasText: /running.*Forwarded0/ }).waitFor();
  for (const name of ["<b>events", "archive"]) {
    await button(page, `Delete ${name}`).click();
    await button(page, "Delete").click();
    await button(page, `Delete ${name}`).waitFor({ state: "detached" });
  }
  await page.getByText("No shovels.").waitFor();
});

test("a refused message is set aside after a warning", async (t) => {
  await api("PUT", "/queues/%2F/blocked", { durable: true });
  await api("POST", "/exchanges/%2F/amq.default/publish", { routing_key: "blocked", payload: "x", payload_encoding: "string", properties: {} });
  await api("PUT", "/parameters/shovel/%2F/stuck", { value: { "src-uri": "amqp://", "src-queue": "blocked", "dest-uri": "amqp://", "dest-exchange": "amq.direct" } });
  const page = await open(t, { hash: "#/admin/shovels" });
  await button(page, "Set aside a message of stuck").click();
  await page.getByText("its queue has no dead-letter exchange").waitFor();
  await checkPage(page, "set-aside");
  await page.getByLabel("Type discard to confirm").fill("discard");
  await button(page, "Set aside").click();
  await toast(page, "Message set aside.");
  await page.locator(".card", { hasText: /running.*Set aside1/ }).waitFor();
});
