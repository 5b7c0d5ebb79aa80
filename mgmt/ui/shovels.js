// Shovels, and the parts that the federation page shares with them.
import { call, del, get, path, post } from "./api.js";
import {
  badge,
  button,
  bytes,
  capitalized,
  card,
  facts,
  fill,
  h,
  heading,
  num,
  rowButton,
} from "./dom.js";
import { NAME_FIELD, ask, formDialog, vhostField, without } from "./form.js";

/** @import { Context, Values } from "./types.js" */

/** createButton opens a form for a new parameter. `value` turns the fields into its value.
 * @param {Context} ctx @param {string} noun @param {string} component @param {object[]} fields
 * @param {(values: object, vhost: string) => object} value */
export function createButton(ctx, noun, component, fields, value) {
  const title = `New ${noun.toLowerCase()}`;
  const onclick = () =>
    formDialog(
      title,
      [NAME_FIELD, vhostField(ctx), ...fields],
      "Create",
      async (/** @type {Values} */ { name, vhost, more, ...v }) => {
        const body = { value: { ...value(without(v), vhost), ...more } };
        await call("PUT", path("parameters", component, vhost, name), {
          body,
          headers: { "If-None-Match": "*" },
        }).catch((e) =>
          Promise.reject(e.status === 412 ? new Error(`${noun} ${name} already exists.`) : e),
        );
        return `${noun} created.`;
      },
    );
  return button(title, onclick, "primary");
}

/** action is a button that sends DELETE after a confirmation.
 * @param {string} verb @param {string} name @param {string} effect @param {string} where */
export const action = (verb, name, effect, where) =>
  rowButton(verb, name, () =>
    ask(`${verb} ${name}`, effect, verb, async () => {
      await del(where);
      return "Done.";
    }),
  );

/** setAside is the button for the message that blocks a link.
 * @param {string} name @param {{ id: string, size: number, discard_warning?: string }} message */
export function setAside(name, { id, size, discard_warning: warning }) {
  const effect = `The link rejects one message of ${bytes(size)} and continues. ${warning ? `Warning: ${warning}.` : "The source dead-letters it."}`;
  const onclick = () =>
    ask(
      `Set aside a message of ${name}`,
      effect,
      "Set aside",
      async () => {
        const { result } = await post(path("refused-messages", id, "set-aside"), {
          discard: Boolean(warning),
        });
        return `${capitalized(result)}.`;
      },
      warning && "discard",
    );
  return rowButton("Set aside", `a message of ${name}`, onclick);
}

/** @param {Record<string, any>} s the status of a shovel or a federation link */
export const stateBadge = (s) =>
  badge(
    s.blocked_status === "blocked" ? "blocked" : (s.state ?? s.status),
    "State",
    (s.reason ?? s.error) ? "warn" : "good",
  );

/**
 * @param {string} title
 * @param {Record<string, any>} s
 * @param {any[][]} endpoints
 * @param {any} buttons
 */
function linkCard(title, s, endpoints, buttons) {
  const problem = s.reason ?? s.error;
  return card(
    title,
    problem && h("p", { class: "problem" }, problem),
    facts([
      ["State", stateBadge(s)],
      ["Vhost", s.vhost],
      ...endpoints,
      ["Forwarded", num(s.forwarded)],
      ["Unconfirmed", num(s.pending)],
      ...[
        ["Discarded", s.discarded],
        ["Set aside", s.set_aside],
      ]
        .filter(([, n]) => n)
        .map(([label, n]) => [label, num(n)]),
    ]),
    h("p", { class: "buttons" }, s.refused_message && setAside(title, s.refused_message), buttons),
  );
}

/** @param {Context} ctx */
export function shovels(ctx) {
  const list = h("div", { class: "grid two" });
  const sides = [
    ["src", "Source"],
    ["dest", "Destination"],
  ];
  const create = createButton(
    ctx,
    "Shovel",
    "shovel",
    [
      ...sides.flatMap(([side, title]) => [
        {
          name: `${side}-uri`,
          label: `${title} URI`,
          placeholder: "amqp://user:pass@host",
          hint: "Leave empty for this vhost",
        },
        { name: `${side}-queue`, label: `${title} queue` },
      ]),
      {
        name: "src-delete-after",
        label: "Delete shovel",
        type: "select",
        options: ["never", ["queue-length", "after the backlog"]],
      },
      {
        name: "more",
        label: "Other keys",
        type: "json",
        wide: true,
        placeholder: '{"dest-exchange": "events"}',
      },
    ],
    (v, vhost) => ({
      "src-uri": `amqp://${path(vhost)}`,
      "dest-uri": `amqp://${path(vhost)}`,
      ...v,
    }),
  );
  /** @param {Record<string, any>} s */
  const item = (s) =>
    linkCard(
      s.name,
      s,
      sides.map(([side, title]) => [
        title,
        `${s[`${side}_address`] ?? s[`${side}_queue`] ?? `exchange ${s[`${side}_exchange`] ?? "(unchanged)"}`} at ${s[`${side}_uri`]}`,
      ]),
      s.type === "static"
        ? "Static: defined in the broker's configuration."
        : [
            ["Restart", "/restart"],
            ["Delete", ""],
          ].map(([verb, suffix]) =>
            action(
              verb,
              s.name,
              s.src_queue || s.src_address
                ? "Unconfirmed messages return to the source queue."
                : "Messages in its temporary queue are lost.",
              path("shovels", "vhost", s.vhost, s.name) + suffix,
            ),
          ),
    );
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const all = await get(`/shovels${ctx.scope}`, {}, signal);
    fill(list, all.length ? all.map(item) : h("p", {}, "No shovels."));
  };
  return {
    title: "Shovels",
    vhosts: true,
    every: 2000,
    refresh,
    content: [heading(h("h1", {}, "Shovels"), create), list],
  };
}
