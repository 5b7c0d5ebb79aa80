// The federation page and its list of links.
import { path } from "./api.js";
import { h, heading, num } from "./dom.js";
import { pagedList } from "./list.js";
import { action, setAside, stateBadge } from "./shovels.js";
import { newUpstream, upstreamList } from "./upstreams.js";

/** @param {Record<string, any>} l */
const nameOf = (l) => `${l[l.type]} from ${l.upstream}`;

/** @param {import("./shovels.js").Context} ctx */
const linkList = (ctx) => pagedList(ctx, {
  title: "Link list", what: "links", by: "name, upstream or state", empty: 'No links. A policy with the key "federation-upstream" starts them.',
  // Without a sort column, the broker lists failed links first.
  where: () => `/federation-links${ctx.vhost && path(ctx.vhost)}`, query: { paginate: true },
  fields: "id,node,vhost,type,exchange,queue,upstream,upstream_exchange,upstream_queue,uri,policy,status,blocked_status,error,forwarded,pending,set_aside,refused_message",
  columns: [
    { title: "Link", sort: "upstream", class: "name", cell: (l) => [
      nameOf(l), h("small", { class: "quiet" }, `${l.type} ${l[`upstream_${l.type}`]} at ${l.uri}`), l.error && h("small", { class: "problem" }, l.error),
    ] },
    { title: "State", sort: "status", cell: stateBadge },
    { title: "Vhost", sort: "vhost", optional: true, cell: (l) => l.vhost },
    { title: "Policy", sort: "policy", optional: true, cell: (l) => l.policy },
    ...[["Forwarded", "forwarded"], ["Unconfirmed", "pending"], ["Set aside", "set_aside"]]
      .map(([title, sort]) => ({ title, sort, num: true, optional: true, cell: (l) => num(l[sort]) })),
    { title: "Actions", class: "act", cell: (l) => h("div", { class: "buttons" },
      l.refused_message && setAside(ctx, nameOf(l), l.refused_message),
      action(ctx, "Restart", nameOf(l), "Unconfirmed messages return to the upstream.", path("federation-links", "vhost", l.vhost, l.id, l.node, "restart"))) },
  ],
});

/** @param {import("./shovels.js").Context} ctx */
export function federation(ctx) {
  const links = linkList(ctx), upstreams = upstreamList(ctx);
  return {
    title: "Federation", vhosts: true, every: 2000,
    refresh: (signal) => Promise.all([links.refresh(signal), upstreams.refresh(signal)]),
    content: [heading(h("h1", {}, "Federation"), newUpstream(ctx)), h("h2", {}, "Links"), links.content, h("h2", {}, "Upstreams"), upstreams.content],
  };
}
