import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import test from "node:test";

import { chromium } from "playwright-core";

// Runs in the page. Each body goes from MQTT to STOMP and back.
async function echo([mqttAddress, stompAddress, protocolVersion, bodies]) {
  const stomp = new globalThis.StompJs.Client({
    brokerURL: `ws://${stompAddress}/ws`,
    connectHeaders: { login: "guest", passcode: "guest" },
  });
  await new Promise((resolve, reject) => {
    stomp.configure({ onConnect: resolve, onStompError: reject, onWebSocketError: reject });
    stomp.activate();
  });
  await new Promise((resolve) => {
    stomp.watchForReceipt("ready", resolve);
    stomp.subscribe("/topic/page.out", (message) => {
      stomp.publish({ destination: "/topic/page.back", binaryBody: message.binaryBody });
      message.ack();
    }, { ack: "client", receipt: "ready" });
  });
  const mqtt = await globalThis.mqtt.connectAsync(`ws://${mqttAddress}/ws`, { protocolVersion }, false);
  await mqtt.subscribeAsync("page/back", { qos: 1 });
  const echoed = [];
  for (const body of bodies) {
    const back = new Promise((resolve) => mqtt.once("message", (_, payload) => resolve(payload)));
    await mqtt.publishAsync("page/out", Uint8Array.from(atob(body), (c) => c.charCodeAt(0)), { qos: 1 });
    echoed.push((await back).toString("base64"));
  }
  await Promise.all([mqtt.endAsync(), stomp.deactivate()]);
  return echoed;
}

test("a page exchanges messages over MQTT and STOMP", { timeout: 240_000 }, async (t) => {
  const site = createServer((_, response) => response.end("<!doctype html>")).listen(0, "127.0.0.1");
  await once(site, "listening");
  t.after(() => site.close());
  const browser = await chromium.launch({
    executablePath: "/usr/bin/chromium", args: ["--no-sandbox", "--disable-gpu", "--disable-background-networking"],
  });
  t.after(() => browser.close());
  const page = await browser.newPage();
  await page.goto(`http://127.0.0.1:${site.address().port}`);
  await page.addScriptTag({ path: "node_modules/mqtt/dist/mqtt.min.js" });
  await page.addScriptTag({ path: "node_modules/@stomp/stompjs/bundles/stomp.umd.min.js" });

  const { BROKER, WEB_MQTT, WEB_STOMP } = process.env;
  // RabbitMQ sends every STOMP frame as text, which a browser rejects unless it is UTF-8.
  const binary = BROKER === "FireMQ" ? [[0, 255, 0]] : [];
  const bodies = ["grüße", "x".repeat(300_000), ...binary].map((body) => Buffer.from(body).toString("base64"));
  for (const version of [4, 5]) {
    assert.deepEqual(await page.evaluate(echo, [WEB_MQTT, WEB_STOMP, version, bodies]), bodies);
  }
});
