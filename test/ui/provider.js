// An OpenID provider on loopback, for the tests here and in test/security.
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";

import Provider from "oidc-provider";

const ROLES = { alice: ["ops"], bob: [] };
export const CLIENT_SECRET = "secret of the confidential client";

// startProvider registers the clients "public" and "confidential" for the UIs at homes, and "service"
// for client credentials. A service chooses further claims with the parameter extra_claims. The pages
// replace the library's own, which load fonts from the internet.
export async function startProvider({ port = 0, homes = [], pem }) {
  const server = pem ? https.createServer({ cert: pem, key: pem }) : http.createServer();
  await once(server.listen(port, "127.0.0.1"), "listening");
  const issuer = `${pem ? "https" : "http"}://localhost:${server.address().port}`;
  const ui = {
    grant_types: ["authorization_code", "refresh_token"], post_logout_redirect_uris: homes,
    redirect_uris: homes.map((home) => `${home}js/oidc-oauth/login-callback.html`),
  };
  const page = (body) => `<!doctype html><link rel="icon" href="data:,">${body}`;
  const provider = new Provider(issuer, {
    jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
    cookies: { keys: ["test"] },
    clients: [
      { ...ui, client_id: "public", token_endpoint_auth_method: "none" },
      { ...ui, client_id: "confidential", client_secret: CLIENT_SECRET, token_endpoint_auth_method: "client_secret_post" },
      { client_id: "service", client_secret: "service", grant_types: ["client_credentials"], response_types: [], redirect_uris: [] },
    ],
    pkce: { required: () => true },
    clientBasedCORS: (_, origin) => homes.some((home) => new URL(home).origin === origin),
    issueRefreshToken: () => true,
    rotateRefreshToken: true,
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub }) }),
    extraTokenClaims: (_, token) => ({ roles: ROLES[token.accountId] }),
    formats: { customizers: { jwt: (ctx, _, jwt) => Object.assign(jwt.payload, JSON.parse(ctx.oidc.body?.extra_claims ?? "{}")) } },
    renderError: (ctx, out) => void (ctx.body = out),
    features: {
      clientCredentials: { enabled: true },
      devInteractions: { enabled: false },
      resourceIndicators: {
        defaultResource: () => "urn:mq",
        useGrantedResource: () => true,
        getResourceServerInfo: (_, resource) => ({ audience: resource.slice("urn:".length), scope: "", accessTokenFormat: "jwt" }),
      },
      rpInitiatedLogout: {
        logoutSource: (ctx, form) => void (ctx.body = page(`${form}<button form="op.logoutForm" name="logout" value="yes">Sign out</button>`)),
      },
    },
  });

  async function interact(request, response, user) {
    const { params } = await provider.interactionDetails(request, response);
    if (!user) {
      response.setHeader("Content-Type", "text/html");
      return response.end(page([...Object.keys(ROLES), "cancel"].map((name) => `<a href="?user=${name}">${name}</a>`).join(" ")));
    }
    const grant = new provider.Grant({ accountId: user, clientId: params.client_id });
    grant.addOIDCScope(params.scope);
    const result = user in ROLES
      ? { login: { accountId: user }, consent: { grantId: await grant.save() } }
      : { error: "access_denied", error_description: "<b>cancelled</b>" };
    return provider.interactionFinished(request, response, result);
  }

  const serve = provider.callback();
  server.on("request", (request, response) => {
    const url = new URL(request.url, issuer);
    return url.pathname.startsWith("/interaction/") ? interact(request, response, url.searchParams.get("user")) : serve(request, response);
  });
  const close = () => {
    server.close();
    server.closeAllConnections();
  };
  return { issuer, provider, close };
}

// As a program it serves HTTPS with the certificate and key in a PEM file, until its input ends.
if (process.argv[1] === import.meta.filename) {
  const { issuer, close } = await startProvider({ pem: readFileSync(process.argv[2]) });
  console.log(`issuer ${issuer}`);
  process.stdin.on("end", close).resume();
}
