// The Usage page: the resources and limits of vhosts and users.
import { get, path } from "./api.js";
import { OPTIONAL, count, size, text } from "./columns.js";
import {
  anchor,
  badge,
  badgeList,
  bytes,
  card,
  duration,
  fill,
  h,
  heading,
  note,
  num,
  plural,
  table,
  tile,
} from "./dom.js";
import { amount, limitForm } from "./limits.js";

/** @import { Column, Context, Row } from "./types.js" */

const TOP = 100; // rows
const EVERY = 10_000; // ms; a report visits every queue, connection and file
const DISK = [
  ["vhosts_bytes", "Messages of vhosts", "Queues share one copy of a message."],
  ["trash_bytes", "Trash", "Removed messages that can be restored"],
  ["reclaimable_bytes", "Reclaimable", "Removed messages that compaction has yet to free"],
  ["journal_bytes", "Rest of the journal", "Mostly preallocated space"],
  ["other_bytes", "Other files", "Reserved space, definitions, checkpoints and a cluster's log"],
  ["total_bytes", "Total", ""],
];

/** @param {number} n @param {string} noun */
const omitted = (n, noun) =>
  n > 0 &&
  note(
    `${plural(n, `other ${noun} is`, `other ${noun}s are`)} not shown. firemq ctl usage lists all.`,
  );
/** @type {Column} */
const reached = {
  title: "At limit",
  cell: (owner) =>
    badgeList(
      owner.limits
        .filter((/** @type {Row} */ l) => l.reached)
        .map((/** @type {Row} */ l) => badge(l.name, amount(l.name, l.max), "warn")),
    ),
};

/** @param {Context} ctx */
export const usage = (ctx) => (ctx.rest[0] ? ofVHost(ctx, ctx.rest[0]) : ofBroker());

function ofBroker() {
  const body = h("div", { class: "grid" });
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const u = await get("/usage", { top: TOP }, signal);
    fill(
      body,
      card(
        "Vhosts",
        table(
          "Vhosts",
          /** @satisfies {Column[]} */ ([
            { title: "Vhost", class: "name", cell: (v) => anchor(v.name, "usage", v.name) },
            size("Stored bytes", "stored_bytes"),
            {
              title: "Max bytes",
              num: true,
              class: "optional",
              cell: (v) =>
                bytes(v.limits.find((/** @type {Row} */ l) => l.name === "max-bytes")?.max),
            },
            size("Disk", "disk_bytes", OPTIONAL),
            size("Trash", "trash_bytes", OPTIONAL),
            size("Memory", "memory_bytes", OPTIONAL),
            count("Queues", "queues", OPTIONAL),
            count("Exchanges", "exchanges", OPTIONAL),
            count("Bindings", "bindings", OPTIONAL),
            count("Connections", "connections", OPTIONAL),
            reached,
          ]),
          u.vhosts,
          "You have no access to a vhost.",
        ),
        omitted(u.vhosts_omitted, "vhost"),
      ),
      u.disk &&
        card(
          "Data directory",
          table(
            "Data directory",
            /** @satisfies {Column<string[]>[]} */ ([
              { title: "Part", cell: ([, title]) => title },
              { title: "Size", num: true, cell: ([field]) => bytes(u.disk[field]) },
              { title: "Description", class: "optional", cell: ([, , text]) => text },
            ]),
            DISK,
          ),
        ),
      card(
        "Users",
        table(
          "Users",
          [
            text("User", "name", { class: "name" }),
            count("Connections", "connections"),
            count("Channels", "channels", OPTIONAL),
            count("Published", "published", OPTIONAL),
            size("Published bytes", "published_bytes", OPTIONAL),
            count("Delivered", "delivered", OPTIONAL),
            reached,
          ],
          u.users,
          "No connections or traffic since the broker's start.",
        ),
        omitted(u.users_omitted, "user"),
      ),
    );
  };
  return { title: "Usage", every: EVERY, refresh, content: [heading(h("h1", {}, "Usage")), body] };
}

/** @param {Row} o */
const states = (o) =>
  [
    ...Object.entries(o.stored_bytes_by_state).map(
      ([state, n]) => `${bytes(n)} ${state.replace("_", " ")}`,
    ),
    o.offloaded_bytes > 0 && `and ${bytes(o.offloaded_bytes)} only in the bucket`,
  ]
    .filter(Boolean)
    .join(", ");

/** @param {string} vhost @param {Row} o */
function objectName(vhost, o) {
  if (o.type === undefined) return o.name;
  if (o.type === "protocol_state") return "MQTT, Kafka and deduplication state";
  return anchor(o.name, o.type === "exchange" ? "exchanges" : "queues", vhost, o.name);
}

/** @type {Column[]} */
const LIMIT_COLUMNS = [
  text("Name", "name"),
  { title: "Used", num: true, cell: (l) => (l.used === undefined ? "–" : amount(l.name, l.used)) },
  { title: "Max", num: true, cell: (l) => amount(l.name, l.max) },
  {
    title: "State",
    cell: (l) => [
      l.reached
        ? badge("reached", "Clients wait or are refused", "warn")
        : badge("ok", "Below the limit", "good"),
      l.blocked_connections > 0 && ` ${plural(l.blocked_connections, "connection")} blocked`,
      l.throttled_seconds >= 1 && ` throttled for ${duration(l.throttled_seconds * 1000)} in total`,
    ],
  },
];

/** @param {Context} ctx @param {string} name */
function ofVHost(ctx, name) {
  const tiles = h("div", { class: "tiles" }),
    limits = h("div", {}),
    objects = h("div", {}),
    users = h("div", {});
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const v = await get(path("usage", name), { top: TOP }, signal);
    fill(
      tiles,
      tile("Stored bytes", bytes(v.stored_bytes), plural(v.messages, "message")),
      tile("Disk", bytes(v.disk_bytes), `and ${bytes(v.trash_bytes)} of trash`),
      tile("Memory", bytes(v.memory_bytes), "estimated"),
      tile("Queues", num(v.queues), plural(v.consumers, "consumer")),
      tile("Exchanges", num(v.exchanges), plural(v.bindings, "binding")),
      tile("Connections", num(v.connections), plural(v.channels, "channel")),
    );
    fill(limits, table("Limits", LIMIT_COLUMNS, v.limits, "No limits."));
    const rest =
      v.objects_omitted > 0
        ? [{ ...v.omitted, name: plural(v.objects_omitted, "other object") }]
        : [];
    fill(
      objects,
      table(
        "Largest objects",
        /** @satisfies {Column[]} */ ([
          { title: "Name", class: "name", cell: (o) => objectName(name, o) },
          { title: "Type", class: "optional", cell: (o) => o.type?.replace("_", " ") },
          count("Messages", "messages", OPTIONAL),
          size("Stored bytes", "stored_bytes"),
          size("Disk", "disk_bytes", OPTIONAL),
          size("Memory", "memory_bytes", OPTIONAL),
          { title: "States", class: "optional", cell: states },
        ]),
        [...v.objects, ...rest],
        "This vhost stores no messages.",
      ),
    );
    fill(
      users,
      table(
        "Connections by user",
        [
          text("User", "name", { class: "name" }),
          count("Connections", "connections"),
          count("Channels", "channels", OPTIONAL),
          count("Consumers", "consumers", OPTIONAL),
          count("Exclusive queues", "exclusive_queues", OPTIONAL),
        ],
        v.users,
        ctx.user.monitors ? "No connections." : "You have no connections to this vhost.",
      ),
    );
  };
  const title = `Usage of vhost ${name}`;
  return {
    title,
    every: EVERY,
    refresh,
    missing: `There is no vhost ${name}.`,
    back: ["usage", "All vhosts"],
    content: [
      heading(h("h1", {}, title)),
      tiles,
      card("Limits", limits, ctx.user.admin && limitForm("vhost", name, ctx.query.get("limit"))),
      card("Largest objects", objects),
      card("Connections by user", users),
    ],
  };
}
