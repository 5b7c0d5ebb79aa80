// Single sign-on. The broker makes all requests to the identity provider, and the page keeps the
// state.
import { renewSession, send, session, setSession, watchExpiry } from "./api.js";

/** @import { Row } from "./types.js" */

const PENDING = "firemq.sso",
  CALLBACK = "#callback?",
  RETRY_MS = 10_000;

// RabbitMQ's UI uses the same two addresses, so its client registration keeps working.
const home = new URL(".", location.href).href;
const redirectURI = `${home}js/oidc-oauth/login-callback.html`;

/** @param {Row} provider */
export async function startSSO({ id, portal_url }) {
  if (portal_url) return location.assign(portal_url);
  const { url, ...pending } = await send("POST", "login/start", {
    body: { id, redirect_uri: redirectURI },
  });
  sessionStorage.setItem(PENDING, JSON.stringify({ ...pending, id, hash: location.hash }));
  location.assign(url);
}

// finishSSO takes over a login from a provider or a portal, and reports whether there was one.
/** @param {Row[]} providers */
export async function finishSSO(providers) {
  if (location.hash.startsWith(CALLBACK)) {
    await finishRedirect(new URLSearchParams(location.hash.slice(CALLBACK.length)));
    return true;
  }
  const portal = providers.find((p) => p.portal_url);
  if (!portal) return false;
  const { access_token, proxy } = await send("GET", "login-token", { cookies: true });
  if (access_token)
    setSession({
      header: `Bearer ${access_token}`,
      proxy,
      logout: portal.logout_url ?? portal.portal_url,
    });
  return Boolean(access_token);
}

/** @param {URLSearchParams} response */
async function finishRedirect(response) {
  const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? "null");
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, "", pending?.hash || home);
  // The state ties the response to this tab, and the issuer (RFC 9207) to the chosen provider.
  const otherIssuer = response.has("iss")
    ? pending?.issuer && response.get("iss") !== pending.issuer
    : pending?.sends_issuer;
  if (!pending || response.get("state") !== pending.state || otherIssuer)
    throw new Error("This login was not started here. Please log in again.");
  if (response.has("error"))
    throw new Error(
      `The identity provider refused the login: ${response.get("error_description") ?? response.get("error")}`,
    );
  setSession(
    await redeem(
      { id: pending.id },
      { code_verifier: pending.verifier, redirect_uri: redirectURI },
      response.get("code"),
    ),
  );
}

// redeem returns the session that follows old, for an authorization code or a refresh token.
/** @param {Row} old @param {object} body @param {string | null} grant */
async function redeem(old, body, grant) {
  const t = await send("POST", "login/token", {
    body: { id: old.id, ...body },
    headers: { Authorization: `Bearer ${grant}` },
  });
  const refresh = t.refresh_token ?? old.refresh,
    lifetime = (t.expires_in ?? 60) * 1000;
  return {
    id: old.id,
    since: old.since,
    header: `Bearer ${t.access_token}`,
    refresh,
    idToken: t.id_token ?? old.idToken,
    logout: t.logout_url,
    renewAt: refresh && Date.now() + Math.max(lifetime / 2, lifetime - 60_000),
  };
}

async function refresh() {
  const old = session();
  if (!(Date.now() > old?.renewAt)) return; // another tab was first
  // After a failure the old token stays in use until the broker refuses it.
  renewSession(
    old,
    await redeem(old, {}, old.refresh).catch(() => ({ ...old, renewAt: Date.now() + RETRY_MS })),
  );
  await new Promise((resolve) => setTimeout(resolve, 50)); // the other tabs get the new token before the lock
}

/** @type {Promise<unknown> | null} */
let renewing = null;
watchExpiry(
  () =>
    (renewing ??= (navigator.locks?.request(PENDING, refresh) ?? refresh()).finally(
      () => (renewing = null),
    )),
);

// logoutURL returns the page that ends the session at the provider, if there is one.
export function logoutURL() {
  const { id, logout, idToken } = session() ?? {};
  if (!logout || !id) return logout;
  const url = new URL(logout);
  url.searchParams.set("post_logout_redirect_uri", home);
  if (idToken) url.searchParams.set("id_token_hint", idToken);
  return url.href;
}
