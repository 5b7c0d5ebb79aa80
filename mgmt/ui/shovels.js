// Dynamic shovels.
import { call, del, get, path } from "./api.js";
import { badge, card, facts, fill, h, num } from "./dom.js";
import { ask, formDialog, without } from "./form.js";

/** @param {{ vhost: string, vhosts: string[], refresh: () => void }} ctx */
export function shovels(ctx) {
  const list = h("div", { class: "grid two" });
  const sides = [["src", "Source"], ["dest", "Destination"]];
  const create = () => formDialog("New shovel", [
    { name: "name", label: "Name", required: true },
    { name: "vhost", label: "Vhost", type: "select", options: ctx.vhosts, value: ctx.vhost || "/" },
    ...sides.flatMap(([side, title]) => [
      { name: `${side}-uri`, label: `${title} URI`, placeholder: "amqp://user:pass@host", hint: "Leave empty for this vhost" },
      { name: `${side}-queue`, label: `${title} queue` },
    ]),
    { name: "src-delete-after", label: "Delete shovel", type: "select", options: ["never", ["queue-length", "after the backlog"]] },
    { name: "more", label: "Other keys", type: "json", wide: true, placeholder: '{"dest-exchange": "events"}' },
  ], "Create", async ({ name, vhost, more, ...v }) => {
    const local = `amqp://${path(vhost)}`, value = { "src-uri": local, "dest-uri": local, ...without(v), ...more };
    await call("PUT", path("parameters", "shovel", vhost, name), { body: { value }, headers: { "If-None-Match": "*" } })
      .catch((e) => Promise.reject(e.status === 412 ? new Error(`Shovel ${name} already exists.`) : e));
    ctx.refresh();
    return "Shovel created.";
  });
  /** @param {Record<string, any>} s */
  const item = (s) => card(s.name,
    s.reason && h("p", { class: "problem" }, s.reason),
    facts([
      ["State", badge(s.blocked_status === "blocked" ? "blocked" : s.state, "State", s.reason ? "warn" : "good")],
      ["Vhost", s.vhost],
      ...sides.map(([side, title]) => [title, `${s[`${side}_queue`] ?? `exchange ${s[`${side}_exchange`] ?? "(unchanged)"}`} at ${s[`${side}_uri`]}`]),
      ["Forwarded", num(s.forwarded)], ["Unconfirmed", num(s.pending)],
    ]),
    h("p", { class: "buttons" }, [["Restart", "/restart"], ["Delete", ""]].map(([verb, suffix]) => h("button", {
      type: "button", class: "small", "aria-label": `${verb} ${s.name}`,
      onclick: () => ask(`${verb} ${s.name}`, s.src_queue ? "Unconfirmed messages return to the source queue." : "Messages in its temporary queue are lost.", verb, async () => {
        await del(path("shovels", "vhost", s.vhost, s.name) + suffix);
        ctx.refresh();
        return "Done.";
      }),
    }, verb))));
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const all = await get(`/shovels${ctx.vhost && path(ctx.vhost)}`, {}, signal);
    fill(list, all.length ? all.map(item) : h("p", {}, "No shovels."));
  };
  return {
    title: "Shovels", vhosts: true, every: 2000, refresh,
    content: [h("header", { class: "head" }, h("h1", {}, "Shovels"), h("button", { type: "button", class: "primary", onclick: create }, "New shovel")), list],
  };
}
