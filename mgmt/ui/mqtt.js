// MQTT sessions and retained messages.
import { get, path } from "./api.js";
import { PHONE, VHOST, actionColumn, count, size, text } from "./columns.js";
import {
  anchor,
  badge,
  bytes,
  card,
  date,
  duration,
  facts,
  fill,
  h,
  heading,
  num,
  quiet,
  rowButton,
  table,
  withTabs,
} from "./dom.js";
import { form } from "./form.js";
import { listPage, pagedList } from "./list.js";
import { objectPage } from "./object.js";
import { previewDialog } from "./preview.js";

/** @import { Column, Context, Values } from "./types.js" */

/** @typedef {Record<string, any>} Session */

const NEVER = 2 ** 32 - 1;

/** @param {Context} ctx */
export function mqtt(ctx) {
  const [tab, vhost, id] = ctx.rest;
  if (id !== undefined) return session(vhost, id);
  const shown = tab === "retained" ? tab : "sessions";
  const page = (shown === "retained" ? retained : sessions)(ctx);
  return withTabs(
    page,
    "MQTT",
    "mqtt",
    [
      ["sessions", "Sessions"],
      ["retained", "Retained messages"],
    ],
    shown,
  );
}

/** @param {Session} s */
const state = (s) => badge(s.state, "State", s.connection ? "good" : "");

/** @param {Session} s */
function expiry(s) {
  if (s.expires_at) return date(s.expires_at);
  if (s.expiry_interval === NEVER) return "never";
  return s.expiry_interval
    ? `${duration(s.expiry_interval * 1000)} after a disconnect`
    : "on disconnect";
}

/** @param {Context} ctx */
const sessions = (ctx) =>
  listPage(ctx, {
    title: "MQTT sessions",
    what: "sessions",
    by: "client ID",
    vhosts: true,
    empty: "No MQTT sessions.",
    where: () => `/mqtt/sessions${ctx.scope}`,
    columns: /** @satisfies {Column[]} */ ([
      {
        title: "Client ID",
        sort: "client_id",
        class: "name",
        cell: (s) => anchor(s.client_id, "mqtt", "sessions", s.vhost, s.client_id),
      },
      VHOST,
      text("User", "user"),
      { title: "State", phone: true, sort: "state", cell: state },
      count("Subscriptions", "subscription_count"),
      count("Queued", "messages", PHONE),
      { title: "Expires", cell: expiry },
    ]),
  });

/** The state of a session, for its own page and that of its connection. @param {Session} s */
export function sessionCards(s) {
  /** @param {string} name */
  const queue = (name) => anchor(name, "queues", s.vhost, name);
  const w = s.will,
    hidden = s.subscription_count - s.subscriptions.length;
  return [
    h(
      "div",
      { class: "grid two" },
      card(
        "Session",
        facts([
          ["State", state(s)],
          ["Connection", s.connection && anchor(s.connection, "connections", s.connection)],
          ["Disconnected", s.disconnected_at && date(s.disconnected_at)],
          ["Expires", expiry(s)],
          ["Prefetch", s.prefetch_count && num(s.prefetch_count)],
          ["Queue", s.queue && queue(s.queue)],
          ["Queued", num(s.messages)],
        ]),
      ),
      card(
        "Will",
        w
          ? facts([
              ["Topic", w.topic],
              ["QoS", w.qos],
              ["Retain", w.retain ? "yes" : "no"],
              ["Delay", duration(w.delay_interval * 1000)],
              ["Body bytes", bytes(w.payload_bytes)],
            ])
          : h("p", { class: "empty" }, "No will."),
      ),
    ),
    card(
      "Subscriptions",
      table(
        "Subscriptions",
        /** @satisfies {Column[]} */ ([
          text("Topic filter", "filter", { class: "name" }),
          { title: "QoS", num: true, cell: (sub) => sub.qos },
          {
            title: "Options",
            cell: (sub) =>
              [sub.no_local && "no local", sub.retain_as_published && "retain as published"]
                .filter(Boolean)
                .join(", "),
          },
          { title: "Queue", class: "optional", cell: (sub) => queue(sub.queue) },
        ]),
        s.subscriptions,
        "No subscriptions.",
      ),
      hidden > 0 && quiet(`${num(hidden)} more are not shown.`),
    ),
  ];
}

/** @param {string} vhost @param {string} id */
function session(vhost, id) {
  const owner = quiet(),
    body = h("div", { class: "grid" });
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const s = await get(path("mqtt", "sessions", vhost, id), {}, signal);
    fill(owner, `User ${s.user}, vhost ${vhost}`);
    fill(body, sessionCards(s));
  };
  return objectPage(
    {},
    {
      kind: "MQTT session",
      name: id,
      list: "mqtt",
      badges: owner,
      refresh,
      missing: "This session has ended.",
      content: body,
    },
  );
}

/** @param {Context} ctx */
function retained(ctx) {
  const vhost = ctx.vhost || (ctx.vhosts.includes("/") ? "/" : ctx.vhosts[0]),
    where = path("mqtt", "retained", vhost);
  const query = { topic_filter: ctx.query.get("filter") ?? "#" };
  const denied = h("p", { class: "problem", role: "alert" });
  /** @param {string} filter @param {string} [typed] */
  const remove = (filter, typed) =>
    previewDialog({
      title: "Delete retained messages",
      verb: "Delete",
      typed,
      text: `New subscribers to ${filter} will get no retained message.`,
      request: () => ({ method: "POST", where: `${where}/delete`, body: { topic_filter: filter } }),
      details: ({ retained: { refused } }) =>
        refused ? [`${num(refused)} will be kept for lack of permission.`] : [],
      done: ({ deleted, refused }) =>
        `${num(deleted)} deleted${refused ? `, ${num(refused)} kept for lack of permission` : ""}.`,
    });
  const list = pagedList(ctx, {
    title: "Topics",
    what: "retained messages",
    by: "text in the topic",
    where: () => where,
    query,
    empty: "No retained messages.",
    columns: /** @satisfies {Column[]} */ ([
      text("Topic", "topic", { class: "name" }),
      {
        title: "Payload",
        class: "preview",
        optional: true,
        cell: (m) => [
          m.payload_encoding === "base64" && badge("base64", "Payload encoding"),
          h("code", {}, m.payload),
        ],
      },
      size("Body bytes", "payload_bytes"),
      { title: "QoS", num: true, optional: true, cell: (m) => m.qos },
      text("Publisher", "client_id", { optional: true }),
      {
        title: "Expires",
        optional: true,
        cell: (m) => (m.expires_at ? date(m.expires_at) : "never"),
      },
      actionColumn((m) => rowButton("Delete", m.topic, () => remove(m.topic))),
    ]),
  });
  /** @param {{ filter: string }} values */
  const apply = ({ filter }) => {
    query.topic_filter = filter;
    ctx.query.set("filter", filter);
    ctx.query.delete("page");
    ctx.remember(ctx.query);
    ctx.refresh();
  };
  /** @param {AbortSignal} signal */
  const refresh = (signal) =>
    list.refresh(signal).then(
      () => fill(denied),
      (e) => {
        if (e.error !== "not_authorised") throw e;
        fill(
          denied,
          `This user may not subscribe to ${query.topic_filter}. Try a narrower topic filter.`,
        );
      },
    );
  // The broker deletes by topic filter, which would include the rows that the text filter hides.
  const enabled = () => list.filter.value === "";
  const narrowed = h(
    "p",
    { class: "note", hidden: enabled() },
    "Delete all matching uses only the topic filter. Clear the text filter below to enable it.",
  );
  const topicForm = form(
    [
      {
        name: "filter",
        label: "Topic filter",
        value: query.topic_filter,
        required: true,
        wide: true,
        hint: "Such as home/+/temperature or home/#",
      },
    ],
    [
      { text: "Show", run: apply },
      {
        text: "Delete all matching",
        kind: "danger",
        enabled,
        run: (/** @type {Values} */ v) => remove(v.filter, v.filter),
      },
    ],
    { label: "Topic filter" },
  );
  list.filter.addEventListener("input", () => {
    narrowed.hidden = enabled();
    topicForm.updateButtons();
  });
  return {
    title: "Retained messages",
    vhosts: true,
    every: 10_000,
    refresh,
    content: [
      heading(h("div", {}, h("h1", {}, "Retained messages"), quiet(`Vhost ${vhost}`))),
      card(null, topicForm, narrowed),
      denied,
      list.content,
    ],
  };
}
