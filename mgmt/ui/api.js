// Calls of the management API with the credentials of the login form. They are kept for the tab's session, go
// into a header of each call, and are never a cookie: no other page can make the browser send them.
import { parseJSON } from "./json.js";

const KEY = "firemq.login";

export class ApiError extends Error {
  value; // the decoded body
  headers = new Headers();
  /** @type {Explanation | undefined} */
  explanation;

  constructor(status, error, reason) {
    super(typeof reason === "string" ? reason.trim() : reason === undefined ? `The broker returned HTTP ${status}.` : JSON.stringify(reason));
    this.status = status;
    this.error = error;
  }
}

/** @param {unknown} e @param {number[]} statuses @returns {e is ApiError} */
export const hasStatus = (e, ...statuses) => e instanceof ApiError && statuses.includes(e.status);

/** @param {unknown} e */
export const messageOf = (e) => (e instanceof Error ? e.message : String(e));

// Unreachable is a call that got no answer.
export class Unreachable extends Error {}

let onLogout = () => {};

// watchLogout sets what is called when the broker no longer knows the user.
export const watchLogout = (f) => (onLogout = f);

// A session has the Authorization header, and after single sign-on what renews and ends it.
export function session() {
  try {
    return JSON.parse(sessionStorage.getItem(KEY));
  } catch {
    return null; // stored by an earlier version
  }
}

export const loggedIn = () => session() !== null;

// since is the time of the login. Renewed and shared sessions keep it.
export const setSession = (s) => sessionStorage.setItem(KEY, JSON.stringify({ ...s, since: s.since ?? Date.now() }));

let needsCookies = false; // of a gateway in front of the broker
let sessionLimit = Infinity; // ms

// loginMethods asks how users log in. Later requests send cookies only if this one needed them.
export async function loginMethods() {
  const ask = async (cookies) => {
    const methods = await send("GET", "api/auth", { cookies });
    if (methods?.oauth_enabled === undefined) throw new Error("A gateway responded instead of the broker. Reload the page.");
    needsCookies = cookies;
    return methods;
  };
  const methods = await ask(false).catch(() => ask(true));
  sessionLimit = (methods.login_session_timeout ?? Infinity) * 60_000;
  return methods;
}

// sessionExpired reports whether the login is older than management.login_session_timeout.
export const sessionExpired = () => loggedIn() && Date.now() - (session().since ?? 0) >= sessionLimit;

export function login(name, password) {
  const utf8 = new TextEncoder().encode(`${name}:${password}`);
  setSession({ header: `Basic ${btoa(String.fromCharCode(...utf8))}` });
}

export const logout = () => sessionStorage.removeItem(KEY);

// Tabs share a login over a same-origin channel, so it needs no storage that outlives them.
const otherTabs = new BroadcastChannel(KEY + location.pathname);

export const logoutOtherTabs = () => otherTabs.postMessage({ logout: true });

// renewSession also tells the tabs that share the session, because a refresh token may work only once.
export function renewSession(old, renewed) {
  if (session()?.header !== old.header) return;
  setSession(renewed);
  otherTabs.postMessage({ old: old.header, renewed });
}

export function shareLogin({ verified, received, ended }) {
  otherTabs.onmessage = ({ data }) => {
    if (data.request && verified()) otherTabs.postMessage({ session: session() });
    if (data.logout && loggedIn()) ended();
    if (data.renewed && session()?.header === data.old) setSession(data.renewed);
    if (data.session && !loggedIn()) {
      setSession(data.session);
      received();
    }
  };
  if (!loggedIn()) otherTabs.postMessage({ request: true });
}

let renew = async () => {};

// watchExpiry sets the function that calls wait for when the session's token is about to expire.
export const watchExpiry = (f) => (renew = f);

/**
 * An Explanation identifies the reason of an error or of a transfer's result. Without a text, the
 * reason itself is fit for display.
 * @typedef {{ cause: string, text?: string }} Explanation
 */

/** @param {Headers} headers @returns {Explanation | undefined} */
function explanationOf(headers) {
  const cause = headers.get("FireMQ-Cause");
  if (cause === null) return undefined;
  const plain = headers.get("FireMQ-Plain-Reason");
  return { cause, text: plain === null ? undefined : decodeURIComponent(plain) };
}

// path makes "/queues/%2F/orders" of its parts. The default exchange has a name there.
export const path = (...parts) => parts.map((p) => `/${encodeURIComponent(p)}`).join("");

export const exchangeName = (name) => (name === "" ? "amq.default" : name);

// call sends one request and gives the decoded answer. Errors: ApiError, Unreachable, AbortError.
// The array undos receives the way to undo the request.
export async function call(method, where, { query, body, headers, signal, raw, undos } = {}) {
  const params = new URLSearchParams(Object.entries(query ?? {}).flatMap(([k, v]) => [v].flat().map((one) => [k, one])).filter(([, v]) => v !== undefined && v !== ""));
  // The browser would resolve the names "." and ".." as a path, so they go in the query.
  const segments = where.split("/").map((segment, i) => {
    if (segment !== "." && segment !== "..") return segment;
    params.set(`segment.${i}`, segment);
    return "-";
  });
  const search = params.size ? `?${params}` : "";
  if (Date.now() > session()?.renewAt) await renew();
  return send(method, `api${segments.join("/")}${search}`, { body, signal, raw, undos, headers: { Authorization: session()?.header, ...headers }, cookies: session()?.proxy });
}

// send is call for any URL, without the session. Only a gateway or an authenticating proxy needs cookies.
/**
 * @param {string} method @param {string} url
 * @param {{ body?: unknown, headers?: Record<string, string>, signal?: AbortSignal, raw?: boolean,
 *   cookies?: boolean, undos?: import("./undo.js").Undo[] }} options
 * @returns {Promise<any>}
 */
export async function send(method, url, { body, headers, signal, raw, cookies, undos }) {
  let answer;
  try {
    answer = await fetch(url, {
      method, signal,
      headers: { ...(body !== undefined && { "Content-Type": "application/json" }), ...headers },
      body: body instanceof Blob ? body : JSON.stringify(body),
      credentials: cookies || needsCookies ? "same-origin" : "omit", // "omit" also suppresses the browser's login window
      cache: "no-store",
    });
  } catch (e) {
    if (e.name === "AbortError") throw e;
    throw new Unreachable("The broker can't be reached.");
  }
  if (answer.headers.has("FireMQ-Undo")) undos?.push(JSON.parse(answer.headers.get("FireMQ-Undo")));
  if (raw && answer.ok) return answer.blob();
  const text = await answer.text();
  let value;
  try {
    value = text === "" ? undefined : parseJSON(text);
  } catch {
    value = { reason: text.slice(0, 500) };
  }
  const explanation = explanationOf(answer.headers);
  if (answer.ok && explanation) (value.transfer ?? value).explanation = explanation;
  if (answer.ok) return value;
  const e = new ApiError(answer.status, value?.error, explanation?.text ?? value?.reason);
  e.explanation = explanation;
  e.value = value;
  e.headers = answer.headers;
  if (answer.status === 401 && (value?.error === "not_authorized" || explanation?.cause === "no_management_access")) onLogout(e);
  throw e;
}

export const get = (where, query, signal) => call("GET", where, { query, signal });
export const put = (where, body) => call("PUT", where, { body });
export const post = (where, body) => call("POST", where, { body });
export const del = (where, query, headers) => call("DELETE", where, { query, headers });
