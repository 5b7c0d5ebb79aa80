// The browser, pages and API client that the UI tests share.
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before } from "node:test";

import { chromium } from "playwright-core";

const base = process.env.FIREMQ_HTTP_URL;
let browser, folder;

before(async () => {
  folder = await mkdtemp(join(tmpdir(), "firemq-ui-"));
  browser = await chromium.launch({
    executablePath: "/usr/bin/chromium",
    // The sandbox can't be had as root, and there is nothing out there that the browser has to talk to.
    args: ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
});

after(async () => {
  await browser?.close();
  await rm(folder, { recursive: true, force: true });
});

async function api(method, path, body, user = "guest:guest") {
  const answer = await fetch(`${base}/api${path}`, {
    method, headers: { authorization: `Basic ${btoa(user)}`, "content-type": "application/json" }, body: body && JSON.stringify(body),
  });
  const text = await answer.text();
  return { status: answer.status, value: text === "" ? undefined : JSON.parse(text) };
}

const queue = async (name, vhost = "/") => (await api("GET", `/queues/${encodeURIComponent(vhost)}/${encodeURIComponent(name)}`)).value;

// A test's pages close before its fixtures are deleted. An open page keeps polling, and would
// report a 404 for a deleted queue or a 401 for a deleted user.
const teardowns = new WeakMap();

function teardown(t) {
  if (!teardowns.has(t)) {
    const pages = [], fixtures = [];
    teardowns.set(t, { pages, fixtures });
    t.after(async () => {
      for (const { context } of pages) await context.close();
      for (const remove of fixtures) await remove();
      assert.deepEqual(pages.flatMap((p) => p.problems), []);
    });
  }
  return teardowns.get(t);
}

const cleanUp = (t, remove) => teardown(t).fixtures.push(remove);

// open gives a page, logged in unless user is null, and fails the test over what the page reports. expected are
// the statuses that the browser may report as failed to load.
async function open(t, { url = base, user = "guest", password = "guest", hash = "", expected = [], ...options } = {}) {
  const context = await browser.newContext({ viewport: { width: 1300, height: 900 }, acceptDownloads: true, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(30_000);
  const problems = [];
  page.on("pageerror", (e) => problems.push(e.stack ?? e.message));
  page.on("dialog", (d) => (problems.push(`a dialog: ${d.message()}`), d.dismiss()));
  page.on("console", (m) => {
    const status = /status of (\d+)/.exec(m.text())?.[1];
    if (m.type() === "error" && !expected.includes(Number(status))) problems.push(`${m.text()} (${m.location().url})`);
  });
  teardown(t).pages.push({ context, problems });
  await page.goto(`${url}/${hash}`);
  if (user !== null) {
    await login(page, user, password);
    await page.locator("#main h1").waitFor();
  }
  return page;
}

async function login(page, user, password) {
  await page.getByLabel("Username").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Log in", exact: true }).click();
}

const button = (page, name) => page.getByRole("button", { name, exact: true });
const heading = (page, name) => page.getByRole("heading", { name, level: 1, exact: true }).waitFor();
const toast = (page, text) => page.locator(".toast", { hasText: text }).first().waitFor();

export { api, base, button, cleanUp, folder, heading, login, open, queue, toast };
