// The list of all consumers.
import { get, messageOf } from "./api.js";
import { PHONE, count, text, vhostCell } from "./columns.js";
import { anchor, num, wrappable } from "./dom.js";
import { listPage } from "./list.js";

/** @import { Column, Context, Row, Values } from "./types.js" */

const EVERY = 10_000; // ms; each refresh fetches all consumers

/** @type {Column[]} */
const COLUMNS = [
  {
    title: "Queue",
    sort: "queue.name",
    class: "source whole",
    cell: ({ queue: { vhost, name } }) => anchor(wrappable(name), "queues", vhost, name),
  },
  text("Vhost", "queue.vhost", { minWidth: 1000, cell: (c) => vhostCell(c.queue) }),
  text("Consumer tag", "consumer_tag", { ...PHONE, class: "source" }),
  {
    title: "Channel",
    sort: "channel_details.name",
    class: "source",
    cell: ({ channel_details: { name } }) => anchor(name, "channels", name),
  },
  text("User", "channel_details.user"),
  {
    title: "Acks",
    sort: "ack_required",
    minWidth: 1280,
    cell: (c) => (c.ack_required ? "manual" : "automatic"),
  },
  count("Prefetch", "prefetch_count", {
    minWidth: 1000,
    cell: (c) => (c.prefetch_count ? num(c.prefetch_count) : "unlimited"),
  }),
  text("State", "activity_status", { cell: (c) => c.activity_status.replace("_", " ") }),
];

/** @param {string} search @param {boolean} isRegex @returns {(value: string) => boolean} */
function matcher(search, isRegex) {
  if (!isRegex) return (value) => value.toLowerCase().includes(search.toLowerCase());
  try {
    const pattern = new RegExp(search, "i");
    return (value) => pattern.test(value);
  } catch (e) {
    // With this status, the list shows the error beside its filter.
    throw Object.assign(new Error(messageOf(e)), { status: 400 });
  }
}

/**
 * The API sorts consumers, but has no filter or pages for them.
 * @param {string} where @param {Values} query @param {AbortSignal} signal
 */
async function fetchPage(where, query, signal) {
  const { page, sort, sort_reverse, columns } = query;
  const size = Number(query.page_size);
  const matches = matcher(query.search, Boolean(query.use_regex));
  /** @type {Row[]} */
  const all = await get(where, { sort, sort_reverse, columns }, signal);
  const found = all.filter((c) =>
    [c.queue.name, c.consumer_tag, c.channel_details.user].some(matches),
  );
  return {
    items: found.slice((page - 1) * size, page * size),
    page,
    page_size: size,
    page_count: Math.ceil(found.length / size),
    filtered_count: found.length,
    total_count: all.length,
  };
}

/** @param {Context} ctx */
export const consumers = (ctx) => ({
  ...listPage(ctx, {
    title: "Consumers",
    what: "consumers",
    by: "queue, tag or user",
    vhosts: true,
    sort: "queue.name",
    where: () => `/consumers${ctx.scope}`,
    fetchPage,
    fields: "queue",
    empty:
      "No consumers are visible. Only administrators and monitoring users see those of other users.",
    columns: COLUMNS,
  }),
  every: EVERY,
});
