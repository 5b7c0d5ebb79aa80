// MQTT sessions, retained messages and connection pages, against the broker that mqtt_test.go prepares.
import assert from "node:assert/strict";
import { test } from "node:test";

import { checkPage } from "./check.js";
import { api, button, cleanUp, heading, open, toast } from "./harness.js";

test("an MQTT connection shows its session", async (t) => {
  const page = await open(t, { hash: "#/connections" });
  await page.getByRole("link", { name: "<b>hall" }).click();
  await heading(page, "<b>hall");
  await page.getByRole("row", { name: "commands/+ 1 no local mqtt-subscription-<b>hallqos1" }).waitFor();
  const text = await page.locator("#main").innerText();
  assert.match(text, /Prefetch\s+128/);
  assert.match(text, /Expires\s+1 h 0 min after a disconnect/);
  assert.match(text, /Topic\s+status\/<b>hall/);
  assert.doesNotMatch(text, /Max frame size|unlimited|Channels/);
  await checkPage(page, "mqtt-connection");
});

test("the filter finds an AMQP 1.0 container ID", async (t) => {
  const page = await open(t, { hash: "#/connections?name=billing" });
  await page.getByText("1–1 of 1").waitFor();
  await checkPage(page, "connections-container");
  await page.getByRole("link", { name: "billing-service" }).click();
  await page.getByRole("heading", { name: "Links" }).waitFor();
  assert.match(await page.locator("#main").innerText(), /Container ID\s+billing-service/);
  await checkPage(page, "amqp10-connection");
});

test("an offline session is listed with its expiry and pending will", async (t) => {
  const page = await open(t);
  await page.getByRole("link", { name: "MQTT", exact: true }).click();
  await page.getByRole("row", { name: /^cellar \/ guest offline 1 0 \d/ }).waitFor();
  await checkPage(page, "mqtt-sessions");
  await page.getByRole("link", { name: "cellar" }).click();
  await page.getByText("status/cellar").waitFor();
  assert.match(await page.locator("#main").innerText(), /Delay\s+15 min/);
  await checkPage(page, "mqtt-session");
});

test("a user without the topic permission is told to narrow the filter", async (t) => {
  await api("PUT", "/users/narrow", { password: "x", tags: "management" });
  cleanUp(t, () => api("DELETE", "/users/narrow"));
  await api("PUT", "/permissions/%2F/narrow", { configure: "", write: "", read: ".*" });
  await api("PUT", "/topic-permissions/%2F/narrow", { exchange: "amq.topic", write: "", read: "^home\\.room07\\." });
  const page = await open(t, { hash: "#/mqtt/retained", user: "narrow", password: "x", expected: [401] });
  await page.getByText("This user may not subscribe to #.").waitFor();
  await page.getByRole("textbox", { name: "Topic filter" }).fill("home/room07/#");
  await button(page, "Show").click();
  await page.getByText("1–1 of 1").waitFor();
  assert.equal(await page.getByText("This user may not").count(), 0);
});

test("retained messages are paged and deleted", async (t) => {
  const page = await open(t, { hash: "#/mqtt/retained?size=25" });
  await page.getByText("1–25 of 60").waitFor();
  await page.getByRole("row", { name: /^home\/room00\/<i>temperature {"celsius": 0} 14 B 1 <b>hall never/ }).waitFor();
  await checkPage(page, "mqtt-retained");
  await button(page, "Delete home/room00/<i>temperature").click();
  await button(page.getByRole("dialog"), "Delete").click();
  await page.getByText("1–25 of 59").waitFor();

  await page.getByRole("textbox", { name: "Topic filter" }).fill("home/#");
  await page.getByRole("searchbox").fill("room07");
  assert.ok(await button(page, "Delete all matching").isDisabled(), "it would also delete the hidden rows");
  await page.getByRole("searchbox").fill("");
  await button(page, "Delete all matching").click();
  await page.getByText("59 messages will be lost.").waitFor();
  await page.getByLabel("Type home/# to confirm").fill("home/#");
  await button(page.getByRole("dialog"), "Delete").click();
  await toast(page, "59 deleted.");
  await page.getByText("No retained messages.").waitFor();
});
