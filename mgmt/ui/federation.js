// Federation links and upstreams.
import { get, path } from "./api.js";
import { card, fill, h, heading, table } from "./dom.js";
import { action, createButton, linkCard } from "./shovels.js";

const UPSTREAM = "federation-upstream";

/** A URI's query can hold the password of a key. @param {string} uri */
const withoutSecrets = (uri) => uri.replace(/\/\/.*@/, "//").replace(/[?#].*/, "");

/** @param {import("./shovels.js").Context} ctx */
export function federation(ctx) {
  const links = h("div", { class: "grid two" }), upstreams = h("div");
  const create = createButton(ctx, "Upstream", UPSTREAM, [
    { name: "uri", label: "URI", required: true, wide: true, placeholder: "amqp://user:pass@host" },
    { name: "more", label: "Other keys", type: "json", wide: true, placeholder: '{"max-hops": 2}' },
  ], (v) => v);
  /** @param {Record<string, any>} l */
  const item = (l) => {
    const name = `${l[l.type]} from ${l.upstream}`;
    return linkCard(ctx, name, l, [["Source", `${l.type} ${l[`upstream_${l.type}`]} at ${l.uri}`], ["Policy", l.policy]],
      action(ctx, "Restart", name, "Unconfirmed messages return to the upstream.", path("federation-links", "vhost", l.vhost, l.id, l.node, "restart")));
  };
  const columns = [
    { title: "Name", cell: (u) => u.name },
    { title: "Vhost", cell: (u) => u.vhost },
    { title: "URI", cell: (u) => [u.value.uri].flat().map(withoutSecrets).join(", ") },
    { title: "Action", cell: (u) => action(ctx, "Delete", u.name, "Its links stop. Messages that wait upstream for its federated exchanges can be lost.", path("parameters", UPSTREAM, u.vhost, u.name)) },
  ];
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const scope = ctx.vhost && path(ctx.vhost);
    const [all, defined] = await Promise.all([
      get(`/federation-links${scope}`, {}, signal), get(`/parameters/${UPSTREAM}${scope}`, {}, signal),
    ]);
    fill(upstreams, table("Upstream list", columns, defined, "No upstreams."));
    fill(links, all.length ? all.map(item) : h("p", {}, 'No links. A policy with the key "federation-upstream" starts them.'));
  };
  return {
    title: "Federation", vhosts: true, every: 2000, refresh,
    content: [heading(h("h1", {}, "Federation"), create), h("div", { class: "grid" }, card("Upstreams", upstreams), links)],
  };
}
