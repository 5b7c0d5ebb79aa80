// The federation page and its list of links.
import { path } from "./api.js";
import { count, text } from "./columns.js";
import { buttonRow, h, heading } from "./dom.js";
import { pagedList } from "./list.js";
import { action, setAside, stateBadge } from "./shovels.js";
import { newUpstream, upstreamList } from "./upstreams.js";

/** @import { Column, Context } from "./types.js" */

/** @param {Record<string, any>} l */
const nameOf = (l) => `${l[l.type]} from ${l.upstream}`;

/** @param {Context} ctx */
const linkList = (ctx) =>
  pagedList(ctx, {
    title: "Link list",
    what: "links",
    by: "name, upstream or state",
    empty: 'No links. A policy with the key "federation-upstream" starts them.',
    // Without a sort column, the broker lists failed links first.
    where: () => `/federation-links${ctx.scope}`,
    query: { paginate: true },
    fields:
      "id,node,type,exchange,queue,upstream_exchange,upstream_queue,uri,blocked_status,error,refused_message",
    columns: /** @satisfies {Column[]} */ ([
      {
        title: "Link",
        sort: "upstream",
        class: "name",
        cell: (l) => [
          nameOf(l),
          h("small", { class: "quiet" }, `${l.type} ${l[`upstream_${l.type}`]} at ${l.uri}`),
          l.error && h("small", { class: "problem" }, l.error),
        ],
      },
      { title: "State", sort: "status", cell: stateBadge },
      text("Vhost", "vhost", { optional: true }),
      text("Policy", "policy", { optional: true }),
      ...[
        ["Forwarded", "forwarded"],
        ["Unconfirmed", "pending"],
        ["Set aside", "set_aside"],
      ].map(([title, field]) => count(title, field, { optional: true })),
      {
        title: "Actions",
        class: "act",
        cell: (l) =>
          buttonRow(
            l.refused_message && setAside(nameOf(l), l.refused_message),
            action(
              "Restart",
              nameOf(l),
              "Unconfirmed messages return to the upstream.",
              path("federation-links", "vhost", l.vhost, l.id, l.node, "restart"),
            ),
          ),
      },
    ]),
  });

/** @param {Context} ctx */
export function federation(ctx) {
  const links = linkList(ctx),
    upstreams = upstreamList(ctx);
  return {
    title: "Federation",
    vhosts: true,
    every: 2000,
    refresh: (/** @type {AbortSignal} */ signal) =>
      Promise.all([links.refresh(signal), upstreams.refresh(signal)]),
    content: [
      heading(h("h1", {}, "Federation"), newUpstream(ctx)),
      h("h2", {}, "Links"),
      links.content,
      h("h2", {}, "Upstreams"),
      upstreams.content,
    ],
  };
}
