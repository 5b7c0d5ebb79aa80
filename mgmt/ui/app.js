// The UI: login, the frame around the pages, which page is shown, and when it is refreshed.
//
// A page is an object: title, content (nodes, made once), refresh(signal) (fetches and fills what changes) and
// every (ms). Only the page that is shown asks the broker for anything, and only while its tab is visible.
import { admin, policies } from "./admin.js";
import { Unreachable, call, get, login, loggedIn, loginMethods, logout, logoutOtherTabs, path, sessionExpired, shareLogin, watchLogout } from "./api.js";
import { cluster } from "./cluster.js";
import { channels, connections } from "./connections.js";
import { consumers } from "./consumers.js";
import { anchor, badge, button, capitalized, fill, h, link, quiet } from "./dom.js";
import { exchanges } from "./exchanges.js";
import { form } from "./form.js";
import { health, leaveHealth, pollHealth } from "./health.js";
import { mqtt } from "./mqtt.js";
import { nodes } from "./nodes.js";
import { overview } from "./overview.js";
import { queues } from "./queues.js";
import { finishSSO, logoutURL, startSSO } from "./sso.js";
import { streams } from "./streams.js";
import { topics } from "./topics.js";
import { trash } from "./trash.js";
import { usage } from "./usage.js";

const PAGES = { overview, connections, channels, consumers, exchanges, queues, streams, topics, mqtt, policies, trash, usage, health, nodes, cluster, admin };
// Bookmarks still have the former addresses of these pages.
const MOVED = [[/^\/admin\/policies\b/, "/policies"], [/^\/streams\/kafka\b/, "/topics/groups"]];
const VHOST = "firemq.vhost", REFRESH = "firemq.refresh";
const INTERVALS = [["", "Auto refresh"], ["10000", "Every 10 s"], ["30000", "Every 30 s"], ["300000", "Every 5 min"], ["0", "Paused"]];
const EXPIRED = "The session has expired. Please log in again.";
const DOCS = "https://github.com/firemq/firemq/blob/main/docs";
const MANUAL = { exchanges: "exchanges", queues: "queues", streams: "streams", topics: "kafka", mqtt: "mqtt", trash: "trash", usage: "sharing", health: "troubleshooting", nodes: "memory", cluster: "cluster", users: "security", acls: "kafka-acls", policies: "policies", shovels: "shovels", federation: "federation" };

const app = document.getElementById("app");
let user = null; // who is logged in
let vhosts = [], vhostsPending = false;
let shown = null; // the page that is shown
let frame = null; // its parts: main, banner, nav, select
let methods = {}; // of logging in, from /api/auth
let timer, calls = new AbortController();

const explain = (e) => (e.explanation?.cause === "no_management_access" ? "This user has none of the tags administrator, monitoring, policymaker and management, or has the tag kafka-only." : e.message);

async function tryLogin(name, secret, invalid) {
  login(name, secret);
  try {
    await enter();
  } catch (e) {
    logout();
    if (e.error === "not_authorized") throw new Error(invalid);
    throw new Error(explain(e), { cause: e });
  }
}

// loginPage shows why the last login ended. switchUser ends that login at its identity provider.
function loginPage(why, switchUser) {
  const passwords = form([
    { name: "name", label: "Username", required: true, autocomplete: "username" },
    { name: "password", label: "Password", type: "password", autocomplete: "current-password" },
  ], [{ text: "Log in", kind: methods.sso && "", run: (v) => tryLogin(v.name, v.password, "Invalid username or password.") }], { label: "Log in" });
  const token = form(
    [{ name: "token", label: "Access token", type: "password", required: true }],
    [{ text: "Use token", kind: "", run: (v) => tryLogin("", v.token.trim(), "Invalid or expired token.") }],
  );
  const providers = methods.sso?.map((p) => form([], [{ text: `Log in with ${p.label}`, run: () => startSSO(p) }]));
  document.title = "Log in – FireMQ";
  app.replaceChildren(h("main", { class: "login" }, h("div", { class: "card" }, brand(), h("h1", {}, "Log in"), why && h("p", { class: "problem", role: "alert" }, why),
    providers, !methods.no_passwords && passwords, methods.oauth_enabled && !providers && token,
    why && switchUser && h("a", { href: switchUser }, "Log out at the identity provider"))));
  app.querySelector("input, button").focus();
}

const brand = () => h("div", { class: "brand" }, h("img", { src: "ui/icon.svg", alt: "", width: 28, height: 28 }), h("span", {}, "FireMQ"));

// enter finds out who is logged in, and shows the page of the address.
async function enter() {
  const who = await get("/whoami");
  const has = (t) => who.tags.includes(t);
  user = { name: who.name, tags: who.tags, admin: has("administrator"), policies: has("administrator") || has("policymaker"), monitors: has("administrator") || has("monitoring") };
  // Without a leader only the cluster page works, and the vhosts are loaded later.
  vhostsPending = user.monitors && !(await get("/cluster", { columns: "serving" })).serving;
  if (vhostsPending) history.replaceState(null, "", link("cluster"));
  else await loadVHosts();
  const o = await get("/overview", { columns: "node,cluster_name,product_version", local: true });
  build(o);
  route();
}

async function loadVHosts() {
  vhosts = (await get("/vhosts", { columns: "name" })).map((v) => v.name);
  vhostsPending = false;
  if (frame) fillVHosts();
}

function leaveSession(why) {
  const switchUser = logoutURL();
  stop();
  logout();
  sessionStorage.removeItem(VHOST);
  user = shown = frame = null;
  for (const d of document.querySelectorAll("dialog, .toast.undo")) d.remove();
  loginPage(why, switchUser);
}

function logOut() {
  const provider = logoutURL();
  logoutOtherTabs();
  leaveSession();
  if (provider) location.assign(provider);
}

watchLogout((e) => user && leaveSession(e.error === "not_authorized" ? "The broker no longer accepts this login." : "This user no longer has management access."));

function build(o) {
  const select = h("select", { id: "vhost", onchange: () => chooseVHost(select.value) });
  frame = {
    node: o.node, healthCount: h("span", { id: "health-count" }),
    docs: h("a", { target: "_blank", rel: "noreferrer" }, "Documentation"),
    menu: h("button", { type: "button", class: "menu", onclick: () => void (frame.menu.ariaExpanded = frame.menu.ariaExpanded !== "true") }, "Menu"),
    interval: h("select", { "aria-label": "Refresh interval", onchange: chooseInterval },
      INTERVALS.map(([value, text]) => h("option", { value, selected: value === localStorage.getItem(REFRESH) }, text))),
    select, scope: h("div", { class: "scope", hidden: true }, h("label", { for: "vhost" }, "Vhost"), select),
    alarm: h("div", { class: "alarm", role: "alert", hidden: true }), trouble: h("div", { class: "alarm", role: "alert", hidden: true }),
    nav: h("nav", { "aria-label": "Pages", onclick: () => void (frame.menu.ariaExpanded = false) }), main: h("main", { id: "main", tabindex: "-1" }),
  };
  fill(frame.nav, Object.keys(PAGES).filter(allowed).map((n) =>
    anchor([n === "mqtt" ? "MQTT" : capitalized(n), n === "health" && frame.healthCount], n)));
  app.replaceChildren(
    h("div", { class: "frame" },
      h("aside", {},
        h("a", { class: "skip", href: "#main", onclick: (e) => (e.preventDefault(), frame.main.focus()) }, "Skip to content"),
        brand(), frame.menu, frame.nav,
        h("footer", {}, frame.docs, h("p", { title: "Cluster name" }, o.cluster_name), quiet(`FireMQ ${o.product_version}`))),
      h("div", { class: "page" },
        h("header", { class: "top" }, frame.scope, frame.interval,
          h("div", { class: "who" }, h("span", { class: "name" }, user.name), user.tags.map((t) => badge(t, "Tag")), button("Log out", logOut, "small"))),
        frame.alarm, frame.trouble, frame.main)));
  fillVHosts();
}

// interval is the time between refreshes in ms, or 0 for none.
const interval = () => shown?.every && Number(frame.interval.value || shown.every);

function chooseInterval() {
  localStorage.setItem(REFRESH, frame.interval.value);
  if (interval()) tick();
  else clearTimeout(timer);
}

const vhost = () => {
  const v = new URLSearchParams(location.hash.split("?")[1]).get("vhost") ?? sessionStorage.getItem(VHOST) ?? "";
  return vhosts.includes(v) ? v : "";
};

function fillVHosts() {
  frame.select.replaceChildren(...[["", "all"], ...vhosts.map((v) => [v, v])].map(([value, text]) => h("option", { value, selected: value === vhost() }, text)));
}

function chooseVHost(v) {
  sessionStorage.setItem(VHOST, v);
  const [where, query] = location.hash.slice(1).split("?");
  const q = new URLSearchParams(query);
  q.delete("page");
  q.delete("vhost");
  if (v) q.set("vhost", v);
  history.replaceState(null, "", `#${where}${q.size ? `?${q}` : ""}`);
  route();
}

const allowed = (page) => (["admin", "policies"].includes(page) ? user.policies : !["cluster", "nodes"].includes(page) || user.monitors);

// parse cuts the address "#/queues/%2F/orders?tab=messages".
function parse() {
  const [where, query] = location.hash.slice(1).split("?");
  let parts;
  try {
    parts = MOVED.reduce((address, [from, to]) => address.replace(from, to), where).split("/").slice(1).map(decodeURIComponent);
  } catch {
    parts = [];
  }
  const name = parts[0] in PAGES && allowed(parts[0]) ? parts[0] : "overview";
  return { name, rest: name === parts[0] ? parts.slice(1) : [], where: where || "/overview", query: new URLSearchParams(query) };
}

function route() {
  if (user === null) return;
  stop();
  const at = parse();
  const ctx = {
    user, vhosts, vhost: vhost(), scope: vhost() && path(vhost()), rest: at.rest, query: at.query, loadVHosts,
    node: frame.node, healthCount: frame.healthCount, refresh: () => tick(true),
    remember: (q) => history.replaceState(null, "", `#${at.where}${q.size ? `?${q}` : ""}`),
    leave: (where) => (location.hash = where),
  };
  for (const a of frame.nav.children) a.ariaCurrent = a.hash === link(at.name) ? "page" : null;
  frame.menu.ariaExpanded = false;
  frame.docs.href = `${DOCS}/${MANUAL[at.name === "admin" ? at.rest[0] : at.name] ?? "ui"}.md`;
  leaveHealth();
  shown = { ...PAGES[at.name](ctx), where: at.where };
  document.title = `${shown.title} – FireMQ`;
  frame.scope.hidden = shown.vhosts !== true;
  frame.select.value = vhost();
  frame.trouble.hidden = true;
  frame.main.replaceChildren(h("div", { class: "content loading" }, shown.content));
  window.scrollTo(0, 0);
  tick();
}

function stop() {
  clearTimeout(timer);
  calls.abort();
  calls = new AbortController();
}

// tick refreshes the page that is shown, and again after its interval.
async function tick(changed) {
  stop();
  const page = shown, { signal } = calls;
  if (page === null) return;
  try {
    if (vhostsPending && parse().name !== "cluster") {
      await loadVHosts();
      return route();
    }
    await Promise.all([page.refresh(signal), alarms(signal)]);
    if (signal.aborted) return;
    // The report needs a leader and must not delay the page. The Health page shows its errors.
    const { healthCount } = frame;
    pollHealth(healthCount, changed).catch(() => fill(healthCount, badge("?", "The health report is unavailable")));
    frame.main.firstChild.classList.remove("loading");
    frame.main.classList.remove("stale");
    frame.trouble.hidden = true;
  } catch (e) {
    if (signal.aborted || frame === null) return;
    if (e.status === 404 && page.missing) {
      const [where, text] = page.back;
      frame.main.replaceChildren(h("div", { class: "content" }, h("div", { class: "card gone" }, h("h1", {}, "Not found"), h("p", {}, page.missing), h("a", { href: `#/${where}` }, text))));
      return;
    }
    frame.main.classList.add("stale");
    frame.trouble.hidden = false;
    fill(frame.trouble, e instanceof Unreachable ? "The broker can't be reached. The data may be stale. Retrying." : `Request failed: ${e.message}`);
  }
  if (interval() && !document.hidden) timer = setTimeout(tick, interval());
}

// alarms shows the banner while the broker has stopped reading from publishers.
async function alarms(signal) {
  let list = [];
  try {
    await call("GET", "/health/checks/alarms", { signal });
  } catch (e) {
    if (e.status !== 503) throw e;
    list = e.value?.alarms ?? [];
  }
  frame.alarm.hidden = list.length === 0;
  fill(frame.alarm, list.length > 0 && [h("strong", {}, `Alarm: ${list.map((a) => a.resource).join(", ")}. `), "Publishers are blocked until the alarm clears. Consumers keep running, so queues can drain."]);
}

window.addEventListener("hashchange", route);
// After a deletion, the address has already left the page of the deleted object.
window.addEventListener("changed", () => shown?.where === parse().where && tick(true));
// The page reports an unreachable broker itself.
window.addEventListener("restored", () => user && loadVHosts().then(route, route));
document.addEventListener("visibilitychange", () => (document.hidden ? clearTimeout(timer) : interval() && tick()));

const resume = (refused = "Please log in again.") =>
  enter().catch((e) => (e instanceof Unreachable ? loginPage(e.message) : leaveSession(e.error === "not_authorized" ? refused : explain(e))));

async function start() {
  let fresh, problem;
  try {
    methods = await loginMethods();
    fresh = await finishSSO(methods.sso ?? []);
  } catch (e) {
    problem = e.message;
  }
  // A single timer would not count the time for which the computer sleeps.
  if (methods.login_session_timeout) setInterval(() => sessionExpired() && leaveSession(EXPIRED), 1000);
  shareLogin({ verified: () => user !== null, received: resume, ended: leaveSession });
  if (sessionExpired()) leaveSession(EXPIRED);
  else if (loggedIn()) resume(fresh ? "The broker refused the identity provider's token. Its log has the reason." : undefined);
  else loginPage(problem);
}

start();
