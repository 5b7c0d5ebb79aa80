// The dead letters of a queue, grouped by source queue and reason.
import { get, path } from "./api.js";
import { anchor, badge, button, buttonRow, duration, fill, h, num, plural, table } from "./dom.js";
import { form } from "./form.js";

/** @import { Column } from "./types.js" */

const MAX_GROUPS = 1000; // every message can have another cause

/** @typedef {{ source_queue: string, reason: string }} Cause It is also a filter. */
/**
 * @typedef {Cause & { messages: number, oldest_at: number, newest_at: number, source_missing:
 *   boolean }} Group
 */

/**
 * Adds the groups of a page, and returns the messages of those that do not fit.
 * @param {Map<string, Group>} sums
 * @param {Group[]} groups
 */
function addGroups(sums, groups) {
  let omitted = 0;
  for (const g of groups) {
    const key = JSON.stringify([g.source_queue, g.reason]);
    const sum = sums.get(key);
    if (sum) {
      sum.messages += g.messages;
      sum.oldest_at = Math.min(sum.oldest_at, g.oldest_at);
      sum.newest_at = Math.max(sum.newest_at, g.newest_at);
    } else if (sums.size < MAX_GROUPS) {
      sums.set(key, g);
    } else {
      omitted += g.messages;
    }
  }
  return omitted;
}

/** @param {number} at */
const age = (at) => (at ? duration(Date.now() - at) : "–");

/**
 * Counts only on request, because that reads every message. refresh repeats an earlier count.
 * @param {string} vhost @param {string} queue
 * @param {Record<string, (cause: Cause) => void>} actions The buttons of a group, by label.
 */
export function deadLetters(vhost, queue, actions) {
  const status = h("p", { class: "quiet", "aria-live": "polite" });
  const out = h("div", { class: "messages" });
  /** @type {Column[]} */
  const columns = [
    {
      title: "Source",
      class: "source",
      cell: (g) =>
        g.source_missing
          ? [g.source_queue, " ", badge("missing", "Declare the queue before a replay", "warn")]
          : anchor(g.source_queue, "queues", vhost, g.source_queue),
    },
    { title: "Reason", cell: (g) => g.reason },
    { title: "Count", num: true, cell: (g) => num(g.messages) },
    { title: "Oldest", num: true, class: "optional", cell: (g) => age(g.oldest_at) },
    { title: "Newest", num: true, class: "optional", cell: (g) => age(g.newest_at) },
    {
      title: "Actions",
      class: "act",
      cell: ({ source_queue, reason }) =>
        buttonRow(
          Object.entries(actions).map(([label, run]) =>
            button(label, () => run({ source_queue, reason }), "small"),
          ),
        ),
    },
  ];
  let counts = 0;
  const count = async () => {
    const current = ++counts;
    const sums = new Map();
    let page,
      scanned = 0,
      omitted = 0,
      others = 0;
    fill(out);
    do {
      fill(status, `${num(scanned)} scanned…`);
      page = await get(`/queues${path(vhost, queue)}/dead-letters`, { cursor: page?.cursor });
      if (current !== counts || !out.isConnected) return;
      omitted += addGroups(sums, page.groups);
      others += page.others;
      scanned += page.scanned;
    } while (page.more);
    fill(
      out,
      table(
        "Dead letters",
        columns,
        [...sums.values()].sort((a, b) => b.messages - a.messages),
        "No dead letters are ready.",
      ),
    );
    fill(
      status,
      `${plural(scanned, "ready message")} scanned.`,
      omitted > 0 && ` Not listed: ${num(omitted)} beyond the first ${num(MAX_GROUPS)} groups.`,
      others > 0 && ` Not listed: ${num(others)} without a readable x-death header.`,
      page.not_ready.total > 0 && ` Not counted: ${page.not_ready.summary}.`,
    );
  };
  const el = form([], [{ text: "Group by cause", kind: "", run: count }], {
    label: "Group dead letters",
  });
  return { content: [el, status, out], refresh: () => counts > 0 && el.requestSubmit() };
}
