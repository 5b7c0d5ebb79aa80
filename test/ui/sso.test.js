// Single sign-on, against the brokers that sso_test.go prepares.
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { checkPage } from "./check.js";
import { base, button, heading, login, open } from "./harness.js";
import { CLIENT_SECRET, startProvider } from "./provider.js";

const own = process.env.OWN_HTTP_URL;
const { issuer, provider, close } = await startProvider({ port: Number(process.env.PROVIDER_PORT), homes: [`${base}/`, `${own}/`] });
after(close);

const states = []; // of the authorization requests
provider.on("interaction.started", (ctx) => states.push(ctx.oidc.params.state));

const SSO = "Log in with single sign-on";
const user = (page) => page.locator(".who .name").textContent();
const stored = (page) => page.evaluate(() => JSON.parse(sessionStorage.getItem("firemq.login")));

async function signIn(page, name, choice = SSO) {
  await button(page, choice).click();
  await page.getByRole("link", { name }).click();
}

test("a login returns to its page, is renewed in all tabs, and ends at the provider", async (t) => {
  const page = await open(t, { user: null, hash: "#/queues" });
  await button(page, SSO).waitFor();
  assert.equal(await page.locator("input").count(), 0);
  await checkPage(page, "sso-login");
  await signIn(page, "alice");
  await heading(page, "Queues");
  assert.equal(await user(page), "alice");
  assert.equal(page.url(), `${base}/#/queues`);

  const tab = await page.context().newPage();
  await tab.goto(base);
  await heading(tab, "Overview");
  const first = await stored(page), errors = [];
  provider.on("grant.error", (_, e) => errors.push(e)); // such as a refresh token that is used twice
  await Promise.all([page, tab].map((p) => p.evaluate((s) => sessionStorage.setItem("firemq.login", JSON.stringify({ ...s, renewAt: 1 })), first)));
  for (const p of [page, tab]) await p.waitForFunction((old) => !sessionStorage.getItem("firemq.login").includes(old), first.header);
  assert.deepEqual(await stored(tab), await stored(page));
  assert.deepEqual(errors, []);

  await button(page, "Log out").click();
  await button(page, "Sign out").click();
  await button(tab, SSO).waitFor();
  await signIn(page, "cancel"); // the provider asks again
  await page.getByText("The identity provider refused the login: <b>cancelled</b>").waitFor();
});

test("a user without a tag and a response without a request are refused", async (t) => {
  const page = await open(t, { user: null, expected: [401] });
  await signIn(page, "bob");
  await page.getByText("This user has none of the tags").waitFor();
  await page.getByRole("link", { name: "Log out at the identity provider" }).click();
  await button(page, "Sign out").waitFor();
  await page.goto(`${base}/js/oidc-oauth/login-callback.html?code=c&state=s`);
  await page.getByText("This login was not started here").waitFor();
});

test("a confidential client works below a path prefix, and its secret stays in the broker", async (t) => {
  const page = await open(t, { url: own, user: null });
  await button(page, "Log in with portal").waitFor();
  await checkPage(page, "sso-choices");
  const bodies = [];
  await page.route(`${own}/**`, async (route) => {
    if (route.request().isNavigationRequest()) return route.continue();
    const response = await route.fetch();
    bodies.push(await response.text());
    return route.fulfill({ response });
  });
  await page.reload();
  await signIn(page, "alice", "Log in with <i>Corp</i>");
  await heading(page, "Overview");
  await page.unrouteAll({ behavior: "wait" });
  assert.equal(await user(page), "alice");
  assert.ok(bodies.some((b) => b.includes("code_challenge")));
  assert.ok(!bodies.some((b) => b.replaceAll("+", " ").includes(CLIENT_SECRET)));

  const other = await open(t, { url: own, user: null });
  await login(other, "guest", "guest");
  await heading(other, "Overview");
});

test("a portal posts a token, or a proxy adds one", async (t) => {
  const response = await fetch(`${issuer}/token`, {
    method: "POST", headers: { authorization: `Basic ${btoa("service:service")}` },
    body: new URLSearchParams({ grant_type: "client_credentials", resource: "urn:portal", extra_claims: '{"scope": "portal.tag:management"}' }),
  });
  const token = (await response.json()).access_token;
  const page = await open(t, { url: own, user: null });
  const body = `<link rel="icon" href="data:,"><form method="post" action="${own}/login"><button name="access_token" value="${token}">Broker</button></form>`;
  await page.route(`${issuer}/portal`, (route) => route.fulfill({ contentType: "text/html", body }));
  await button(page, "Log in with portal").click();
  await button(page, "Broker").click();
  await heading(page, "Overview");
  assert.equal(await user(page), "service");
  assert.deepEqual(await page.context().cookies(own), []);
  await button(page, "Log out").click();
  await button(page, "Broker").waitFor();

  const proxied = await open(t, { url: own, user: null, extraHTTPHeaders: { authorization: `Bearer ${token}` } });
  await heading(proxied, "Overview");
});

test("a response with a wrong state, or a wrong or missing issuer, is refused", async (t) => {
  const page = await open(t, { user: null });
  for (const change of [{ state: "other", iss: issuer }, { iss: "https://other.example" }, {}]) {
    await button(page, SSO).click();
    await page.getByRole("link", { name: "alice" }).waitFor();
    const state = states.at(-1);
    await page.goto(`${base}/js/oidc-oauth/login-callback.html?${new URLSearchParams({ code: "c", state, ...change })}`);
    await page.getByText("This login was not started here").waitFor();
  }
});

test("logins work behind a gateway that requires its cookie", async (t) => {
  for (const logIn of [(page) => login(page, "guest", "guest"), (page) => signIn(page, "alice", "Log in with <i>Corp</i>")]) {
    const page = await open(t, { url: own, user: null });
    await button(page, "Log in with portal").waitFor();
    await page.context().addCookies([{ name: "gateway", value: "1", url: `${own}/` }]);
    await page.route(`${own}/**`, async (route) => {
      const { cookie } = await route.request().allHeaders();
      return cookie?.includes("gateway=1") ? route.continue() : route.fulfill({ contentType: "text/html", body: "Log in to the gateway" });
    });
    await page.reload();
    await logIn(page);
    await heading(page, "Overview");
    await page.unrouteAll({ behavior: "ignoreErrors" });
  }
});

test("a session ends after its timeout, even if its token was renewed", async (t) => {
  const page = await open(t, { user: null });
  await signIn(page, "alice");
  await heading(page, "Overview");
  const edit = (change) => page.evaluate((c) => sessionStorage.setItem("firemq.login", JSON.stringify({ ...JSON.parse(sessionStorage.getItem("firemq.login")), ...c })), change);
  const first = await stored(page), since = Date.now() - 30 * 60_000;
  await edit({ since, renewAt: 1 });
  await page.waitForFunction((old) => !sessionStorage.getItem("firemq.login").includes(old), first.header);
  assert.equal((await stored(page)).since, since);
  await edit({ since: since - 30 * 60_000 });
  await page.getByText("The session has expired").waitFor();
  assert.equal(await stored(page), null);
});
