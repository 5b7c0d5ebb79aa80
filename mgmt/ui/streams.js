// The lists of streams and super streams, and the page of a super stream.
import { get, path, put } from "./api.js";
import { PHONE, VHOST, count, text } from "./columns.js";
import {
  anchor,
  button,
  bytes,
  capitalized,
  card,
  fill,
  h,
  note,
  plural,
  table,
  withTabs,
} from "./dom.js";
import { NAME_FIELD, formDialog, vhostField, without } from "./form.js";
import { groupsOf } from "./kafka.js";
import { listPage } from "./list.js";
import { exchangeLink } from "./messages.js";
import { objectPage } from "./object.js";
import { argumentFields, enteredArguments, queueLink } from "./queues.js";
import { topicSearch } from "./topicsearch.js";
import { topicSettings } from "./topicsettings.js";

/** @import { Column, Context, Row, Values } from "./types.js" */

const SUPER = "/stream/super-streams";

/** @param {Row} s */
const tiers = (s) =>
  bytes(s.message_bytes) + (s.offloaded_bytes ? ` (${bytes(s.local_bytes)} on disk)` : "");

const FIGURES = [
  count("Messages", "messages", PHONE),
  { title: "Stored bytes", sort: "message_bytes", num: true, cell: tiers },
  count("Consumers", "consumers"),
  count("Max lag", "max_offset_lag", PHONE),
];

/** @param {Context} ctx @param {string} what @param {boolean} isSuper */
function create(ctx, what, isSuper) {
  formDialog(
    `New ${what}`,
    [
      NAME_FIELD,
      vhostField(ctx),
      isSuper && {
        name: "partitions",
        label: "Partitions",
        type: "number",
        min: 1,
        max: 1024,
        placeholder: "3",
      },
      isSuper && { name: "keys", label: "Binding keys", hint: "Instead of a count, such as eu,us" },
      {
        name: "arguments",
        label: "Arguments",
        type: "json",
        wide: true,
        hint: 'A JSON object, such as {"x-max-age": "7D"}',
      },
    ].filter(Boolean),
    "Create",
    async (/** @type {Values} */ v) => {
      const args = enteredArguments(v);
      const where = path(v.vhost, v.name),
        bare = Object.fromEntries(
          Object.entries(args).map(([k, value]) => [k.replace(/^x-/, ""), value]),
        );
      if (isSuper)
        await put(
          SUPER + where,
          without({
            partitions: v.partitions ?? (v.keys ? "" : 3),
            "binding-keys": v.keys,
            arguments: bare,
          }),
        );
      else
        await put(`/queues${where}`, {
          durable: true,
          arguments: { ...args, "x-queue-type": "stream" },
        });
      return `${capitalized(what)} ${v.name} created.`;
    },
    { more: { title: "Tiered storage", fields: argumentFields("stream") } },
  );
}

/** @param {Context} ctx */
export function streams(ctx) {
  const [tab = "", vhost, name] = ctx.rest;
  if (tab === "super" && name) return superStream(ctx, vhost, name);
  return withTabs(
    list(ctx, tab === "super"),
    "Kinds of streams",
    "streams",
    [
      ["", "Streams"],
      ["super", "Super streams"],
    ],
    tab,
  );
}

/** @param {Context} ctx @param {boolean} isSuper */
function list(ctx, isSuper) {
  const what = isSuper ? "super stream" : "stream";
  return listPage(ctx, {
    title: `${capitalized(what)}s`,
    what: `${what}s`,
    vhosts: true,
    sort: "max_offset_lag",
    desc: true,
    where: () => (isSuper ? SUPER : "/queues") + ctx.scope,
    query: { type: "stream" },
    fields: "local_bytes,offloaded_bytes",
    empty: `There are no ${what}s here yet.`,
    actions: button(`New ${what}`, () => create(ctx, what, isSuper), "primary"),
    columns: /** @satisfies {Column[]} */ ([
      {
        title: "Name",
        sort: "name",
        class: "name",
        cell: (s) => (isSuper ? anchor(s.name, "streams", "super", s.vhost, s.name) : queueLink(s)),
      },
      VHOST,
      ...(isSuper ? [count("Partitions", "partition_count")] : []),
      ...FIGURES,
    ]),
  });
}

/** @param {Context} ctx @param {string} vhost @param {string} name */
function superStream(ctx, vhost, name) {
  const where = SUPER + path(vhost, name),
    partitions = h("div", { class: "grid" });
  /** @type {string[]} */
  let names = [];
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const s = await get(where, {}, signal);
    // A stream can have several keys.
    names = [...new Set(s.partitions.map((/** @type {Row} */ p) => p.name))];
    const cards = await Promise.all([
      groupsOf(vhost, { topic: name }, signal),
      topicSettings(where, signal),
    ]);
    fill(
      partitions,
      note(
        "The exchange ",
        exchangeLink(vhost, name),
        ` routes to ${plural(s.partition_count, "stream")} with ${plural(s.messages, "message")}.`,
        s.offloaded_bytes > 0 &&
          ` ${bytes(s.local_bytes)} is on disk, and ${bytes(s.offloaded_bytes)} is offloaded.`,
      ),
      cards,
      card(
        "Partitions",
        table(
          "Partitions",
          /** @satisfies {Column[]} */ ([
            { title: "Stream", cell: (p) => queueLink({ vhost, name: p.name }) },
            text("Key", "binding_key"),
            ...FIGURES.map((c) => ({ ...c, class: c.phone ? "" : "optional" })),
          ]),
          s.partitions,
          "No partitions.",
        ),
      ),
    );
  };
  return objectPage(ctx, {
    kind: "super stream",
    name,
    vhost,
    list: "streams/super",
    refresh,
    removal: {
      where,
      erases: true,
      text: `The exchange ${name}, its partitions and their messages will be deleted.`,
    },
    content: [
      card(
        "Search all partitions",
        topicSearch(vhost, () => names),
      ),
      partitions,
    ],
  });
}
