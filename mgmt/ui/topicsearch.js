// The search through all partitions of a topic.
import { get, path } from "./api.js";
import { button, buttonRow, fill, h, note, num, plural } from "./dom.js";
import { form, without } from "./form.js";
import { KEY_FIELD, START_FIELD, fetchFull, startOf } from "./messages.js";
import { SHOWN, messageRow, messageTable } from "./messagetable.js";

/** @import { Row, Values } from "./types.js" */

const PAGE = 50; // messages after which a search waits for "More"
const PER_REQUEST = 10; // so that one partition does not fill the page

/**
 * @typedef {{ query: object, pending: { stream: string, cursor?: string }[], shown: number,
 *   scanned: number, stopped?: boolean }} Search
 */

/** @param {string} vhost @param {() => string[]} streams Returns the topic's current partitions. */
export function topicSearch(vhost, streams) {
  const out = h("div", { class: "messages" }),
    more = buttonRow();
  const status = h("p", { class: "quiet", "aria-live": "polite" }),
    problems = h("div", { role: "status" });
  /** @type {Search} */
  let current;

  /** Reads one page of the next partition, which then goes to the back. @param {Search} search */
  async function step(search) {
    const [{ stream, cursor }] = search.pending.splice(0, 1),
      where = `/queues${path(vhost, stream)}/messages`;
    /** @param {string} text @param {string} kind */
    const report = (text, kind) =>
      search === current && problems.append(h("p", { class: kind }, `${stream}: ${text}`));
    const page = await get(where, { ...search.query, cursor }).catch(
      (e) => void report(`not searched: ${e.message}`, "problem"),
    );
    if (!page || search !== current) return;
    for (const gap of page.stream?.gaps ?? [])
      report(gap.description, gap.reason === "damaged" ? "problem" : "note");
    if (page.more) search.pending.push({ stream, cursor: page.cursor });
    search.scanned += page.scanned;
    search.shown += page.messages.length;
    out.firstChild.append(
      ...page.messages.map((/** @type {Row} */ m, /** @type {number} */ index) =>
        messageRow(vhost, m, {
          index,
          partition: stream,
          source: { queue: stream },
          fetchFull: () =>
            fetchFull(where, search.query, index, { sequence: m.sequence, state: m.state }),
        }),
      ),
    );
  }

  /** @param {Search} search */
  async function proceed(search) {
    const enough = search.shown + PAGE;
    search.stopped = false;
    fill(
      more,
      button("Stop", () => (search.stopped = true)),
    );
    while (
      search.pending.length > 0 &&
      search.shown < enough &&
      !search.stopped &&
      out.isConnected
    ) {
      await step(search);
      if (search !== current) return;
      const rest =
        search.pending.length > 0
          ? `; ${plural(search.pending.length, "partition")} not finished`
          : "";
      fill(status, `${num(search.shown)} shown, ${num(search.scanned)} scanned${rest}.`);
    }
    fill(more, search.pending.length > 0 && button("More", () => proceed(search)));
  }

  /** @param {Values} v */
  const run = async (v) => {
    const query = {
      ...without(v),
      offset: startOf(v.offset.trim()),
      use_regex: v.use_regex || undefined,
      count: PER_REQUEST,
      truncate: SHOWN,
    };
    current = { query, pending: streams().map((stream) => ({ stream })), shown: 0, scanned: 0 };
    out.replaceChildren(messageTable(true));
    fill(problems);
    proceed(current); // the form stays usable meanwhile
  };
  return [
    note(
      "The search takes the partitions in turn. Only the messages of one partition are in order.",
    ),
    form(
      [
        START_FIELD,
        KEY_FIELD,
        { name: "body", label: "Body contains" },
        { name: "header", label: "Header", hint: "name, or name=value" },
        { name: "use_regex", label: "Regular expressions", type: "checkbox" },
      ],
      [{ text: "Search", run }],
      { label: "Search all partitions" },
    ),
    status,
    problems,
    out,
    more,
  ];
}
