// The cluster page, against "firemq cluster local". Set SCREENSHOTS to a folder to keep images.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";

import { chromium } from "playwright-core";

import { checkPage } from "./check.js";

/** @param {import("node:test").TestContext} t */
async function startCluster(t) {
  const args = ["cluster", "local", "--random-ports", "--restart-after", "0", "--", "--cluster-election-timeout", "2s"];
  const child = spawn(process.env.FIREMQ_BIN, args, { stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(child, "exit");
  t.after(() => (child.kill(), exited));
  const [banner] = await Promise.race([once(child.stdout, "data"), exited]);
  return [...String(banner).matchAll(/^ +(\w) +(\d+) +\S+ +(\S+)$/gm)].map(([, name, pid, url]) => ({ name, pid: Number(pid), url }));
}

test("the cluster page changes members and works without a leader", async (t) => {
  const [a, b, c] = await startCluster(t);
  const browser = await chromium.launch({
    executablePath: "/usr/bin/chromium", args: ["--no-sandbox", "--disable-gpu", "--disable-background-networking"],
  });
  t.after(() => browser.close());
  const page = await browser.newPage();
  const errors = [];
  page.on("pageerror", (e) => errors.push(e.message));
  /** @param {string} name */
  const click = (name) => page.getByRole("button", { name, exact: true }).click();
  const logIn = async () => {
    await page.getByLabel("Username").fill("guest");
    await page.getByLabel("Password").fill("guest");
    await click("Log in");
  };
  const { leader } = await (await fetch(`${a.url}/api/cluster`, { headers: { authorization: `Basic ${btoa("guest:guest")}` } })).json();
  const follower = leader === b.name ? c : b;
  await page.goto(`${follower.url}/#/nodes`);
  await logIn();
  await page.getByRole("cell", { name: "Go runtime" }).waitFor();
  await checkPage(page, "follower-node");
  for (const [hash, text] of [["exchanges/%2F/amq.topic?tab=bindings", "No bindings from"], ["exchanges?name=fanout", "1–1 of 1"]]) {
    await page.goto(`${follower.url}/#/${hash}`);
    await page.getByText(text).waitFor();
  }

  await page.goto(a.url);
  await logIn();
  for (const { name } of [a, b, c]) await page.getByRole("row", { name: `firemq@${name} running` }).waitFor();
  await checkPage(page, "cluster-overview");
  await page.getByRole("link", { name: "Cluster" }).click();
  await page.getByText("can lose 1 of its nodes").waitFor();
  await checkPage(page, "healthy");

  await click("Add node");
  await page.getByLabel("Name", { exact: true }).fill("d");
  await page.getByLabel("Peer address").fill(new URL(a.url).host); // never completes a peer handshake
  await click("Add");
  await page.getByText("joining", { exact: true }).waitFor();
  await click("Remove d");
  await page.getByLabel("Type d to confirm").fill("d");
  await click("Remove");
  await page.getByRole("heading", { name: "d", exact: true }).waitFor({ state: "detached" });

  process.kill(b.pid, "SIGKILL");
  await page.getByText("cannot survive the loss").waitFor();
  process.kill(c.pid, "SIGKILL");
  await page.getByText("No leader accepts clients").waitFor();
  await click("Log out");
  await page.goto(a.url);
  await logIn();
  await page.getByText("1 of 3").waitFor();
  await checkPage(page, "leaderless");
  assert.deepEqual(errors, []);
});
