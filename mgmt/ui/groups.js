// The message groups and the delivery limits of a queue.
import { get } from "./api.js";
import { count } from "./columns.js";
import { duration, h, num, plural, quiet, table } from "./dom.js";

/** @import { Column } from "./types.js" */

/** Returns rows for facts. @param {Record<string, any>} q */
export const workQueueFacts = (q) => [
  [
    "Delivery rate",
    q.delivery_rate && `${q.delivery_rate} per second, burst ${num(q.delivery_burst)}`,
  ],
  ["Max unacked", q.max_unacked && num(q.max_unacked)],
  [
    "Groups",
    q.group_by &&
      `${num(q.message_groups)} by ${q.group_by}, concurrency ${num(q.group_concurrency)}`,
  ],
];

/** @type {Column[]} */
const COLUMNS = [
  { title: "Key", class: "source", cell: (g) => h("code", {}, g.key || "?") },
  count("Ready", "ready"),
  count("In progress", "in_progress"),
  count("Retrying", "retrying"),
  {
    title: "Oldest",
    num: true,
    cell: (g) => (g.oldest_at ? duration(Math.max(Date.now() - g.oldest_at, 0)) : "–"),
  },
];

/**
 * An error stays in the card, because the page needs no read permission.
 * @param {string} where
 * @param {AbortSignal} signal
 */
export const blockedGroups = (where, signal) =>
  get(`${where}/groups`, {}, signal).then(
    (v) => [
      table("Blocked groups", COLUMNS, v.list, "No group waits for a slot."),
      v.blocked > 0 && quiet(`The longest and oldest of ${plural(v.blocked, "blocked group")}.`),
    ],
    (e) => e.message,
  );
