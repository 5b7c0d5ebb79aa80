// The broker's health report: its page, the count in the navigation, and panels on other pages.
import { get } from "./api.js";
import { badge, card, fill, h, heading, link, num, quiet } from "./dom.js";
import { actionOf, queueOf } from "./fixlinks.js";

const COLOURS = { critical: "critical", warning: "warn", note: "" };
const INTERVAL = 15_000; // ms; a report visits every queue

let panel = null; // draws a report on the current page
let requested = 0;

function objectPage(f, user) {
  if (f.code.startsWith("federation") && user.policies) return link("admin", "federation");
  if (["queue", "exchange", "topic"].includes(f.kind)) return link(`${f.kind}s`, f.vhost, f.name);
  if (f.kind === "transaction") return link("streams");
  if (f.kind === "group") return link("topics", "groups", f.vhost, f.name);
  if (f.kind === "connection") return link("connections", f.name);
  if (f.kind === "user") return user.admin && link("admin", "users", f.name);
  if (f.kind === "vhost") return user.admin && link("admin", "vhosts", f.name);
  if (f.kind === "node") return user.monitors && (f.code.startsWith("cluster") ? link("cluster") : link("nodes", f.name));
  return user.policies && (f.kind === "shovel" ? link("admin", "shovels") : link("policies"));
}

// commandPage returns the label and address of the page that is equivalent to a command, if any.
function commandPage(command, page, user) {
  const messages = ["the Messages tab", `${page}?tab=messages`], connections = ["the Connections page", link("connections")];
  const pages = {
    memory: page && ["the node page", page], browse: messages, unacked: ["the Messages tab", `${queueOf(command)}?tab=messages&state=unacked`], "list connections": connections,
    "dead-letters": messages, "list consumers": ["the queue's page", page], "close-connection": connections,
    usage: ["the Usage page", link("usage", ...command.slice(3, 4))], // the value of --vhost
    "list bindings": ["the Bindings tab", `${page}?tab=bindings`],
    "delete-messages": messages, import: user.admin && ["the Definitions page", link("admin", "definitions")],
  };
  const [tool, verb, kind] = command;
  return tool === "ctl" && pages[verb === "list" ? `list ${kind}` : verb];
}

// advice returns a finding's action with the links that follow from its fixes.
function advice({ action, fixes = [] }, page, user) {
  const anchor = ([text, href]) => h("a", { href }, text);
  const parts = [];
  let rest = action;
  for (const fix of fixes) {
    const own = fix.command && actionOf(fix.command, user), phrase = `, run "${fix.text}"`;
    if (own && rest.includes(phrase)) {
      parts.push(rest.slice(0, rest.indexOf(phrase)), `, ${own.before}`, anchor([own.text, own.href]), own.after);
      rest = rest.slice(rest.indexOf(phrase) + phrase.length);
      continue;
    }
    const target = fix.command && commandPage(fix.command, page, user);
    const at = target && fix.phrase ? rest.indexOf(fix.phrase) : -1;
    if (at < 0) continue;
    parts.push(rest.slice(0, at), `${fix.lead_in} `, anchor(target));
    rest = rest.slice(at + fix.phrase.length);
  }
  const pages = {
    exchanges: ["Manage exchanges", link("exchanges")],
    "longest-queues": ["Show the longest queues", `${link("queues")}?sort=messages_ready&desc=1`],
    policies: user.policies && ["Edit policies", link("policies")],
    trash: ["Open the trash", link("trash")],
  };
  return [parts, rest, fixes.map((fix) => pages[fix.page]).filter(Boolean).map((target) => [" ", anchor(target), "."])];
}

function finding(f, user, { named = true, brief = false } = {}) {
  const page = objectPage(f, user);
  return h("div", { class: `card finding ${COLOURS[f.severity]}` },
    h("p", {}, badge(f.severity, "Severity", COLOURS[f.severity]), " ", h("strong", {}, f.summary),
      named && [` (${f.kind} `, page ? h("a", { href: page }, f.name) : f.name, f.vhost && ` in vhost ${f.vhost}`, ")"]),
    !brief && [h("p", {}, f.cause), f.action && h("p", {}, h("strong", {}, "Fix: "), advice(f, page, user))]);
}

const problems = (report) => report.findings.filter((f) => f.severity !== "note");

function reportPanel(render) {
  const el = h("div", { class: "grid findings" });
  panel = (report) => fill(el, render(report));
  return el;
}

export const findingsFor = (ctx, kind, name, vhost) => reportPanel((r) => r.findings
  .filter((f) => f.kind === kind && f.name === name && (vhost === undefined || f.vhost === vhost))
  .slice(0, 5).map((f) => finding(f, ctx.user, { named: false })));

export const topFindings = (ctx) => reportPanel((r) => [
  problems(r).slice(0, 3).map((f) => finding(f, ctx.user, { brief: true })),
  problems(r).length > 3 && h("a", { href: link("health") }, "Show all findings"),
]);

// leaveHealth must be called before the next page is built.
export function leaveHealth() {
  panel = null;
  requested = 0;
}

// pollHealth updates the counter and the page's panel. With force, a panel skips the interval.
export async function pollHealth(counter, force) {
  if (!(force && panel) && Date.now() - requested < INTERVAL) return;
  const started = (requested = Date.now());
  const report = await get("/health/report");
  if (started !== requested) return;
  const n = problems(report).length;
  const count = `${n}${report.left_out > 0 && n === report.findings.length ? "+" : ""}`;
  fill(counter, n > 0 && badge(count, "Critical findings and warnings", COLOURS[report.status]));
  panel?.(report);
}

export function health(ctx) {
  const list = reportPanel((r) => [
    r.findings.length === 0 ? card(null, h("p", {}, "No problems found.")) : r.findings.map((f) => finding(f, ctx.user)),
    r.left_out > 0 && card(null, h("p", {}, `${num(r.left_out)} more not shown.`)),
  ]);
  return {
    title: "Health", every: 5000, refresh: () => pollHealth(ctx.healthCount, true),
    content: [heading(h("h1", {}, "Health"), quiet("Problems with their causes and fixes")), list],
  };
}
