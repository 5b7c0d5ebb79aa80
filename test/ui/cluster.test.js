// The cluster page, against "firemq cluster local". Set SCREENSHOTS to a folder to keep images.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";

import axe from "axe-core";
import { chromium } from "playwright-core";

/** @param {import("node:test").TestContext} t */
async function startCluster(t) {
  const args = ["cluster", "local", "--random-ports", "--restart-after", "0", "--", "--cluster-election-timeout", "2s"];
  const child = spawn(process.env.FIREMQ_BIN, args, { stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(child, "exit");
  t.after(() => (child.kill(), exited));
  const [banner] = await Promise.race([once(child.stdout, "data"), exited]);
  return [...String(banner).matchAll(/^ +(\w) +(\d+) +\S+ +(\S+)$/gm)].map(([, name, pid, url]) => ({ name, pid: Number(pid), url }));
}

/** @param {import("playwright-core").Page} page @param {string} state */
async function checkPage(page, state) {
  await page.evaluate(axe.source);
  for (const [width, colorScheme] of [[390, "dark"], [1300, "light"]]) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    await page.waitForFunction(() => globalThis.document.getAnimations().length === 0);
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${state}-${width}.png`, fullPage: true });
    const { violations } = await page.evaluate("axe.run({ preload: false })");
    assert.deepEqual(violations.flatMap((v) => v.nodes.map((n) => `${v.id}: ${n.html} ${n.failureSummary}`)), []);
    assert.ok(await page.evaluate("document.documentElement.scrollWidth <= innerWidth"), "horizontal overflow");
  }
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
    await page.getByLabel("User name").fill("guest");
    await page.getByLabel("Password").fill("guest");
    await click("Log in");
  };
  await page.goto(a.url);
  await logIn();
  await page.getByText("Uptime").waitFor(); // of the leader only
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
