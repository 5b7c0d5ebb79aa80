// The newest records of a topic, and the search through all its partitions.
import { get, path } from "./api.js";
import { button, buttonRow, fill, h, num, plural } from "./dom.js";
import { form, without } from "./form.js";
import { KEY_FIELD, START_FIELD, fetchFull, startOf } from "./messages.js";
import { SHOWN, messageRow, messageTable } from "./messagetable.js";

/** @import { Row, Values } from "./types.js" */

const PAGE = 50; // messages after which a search waits for "More"
const PER_REQUEST = 10; // so that one partition does not fill the page
const NEWEST = 10; // records
const NEWEST_PARTITIONS = 32; // each costs a request
const MORE_FILTERS = {
  title: "More filters",
  fields: [
    { name: "header", label: "Header", hint: "name, or name=value" },
    { name: "use_regex", label: "Regular expressions", type: "checkbox" },
  ],
};

/**
 * @typedef {{ query: object, pending: { stream: string, cursor?: string }[], shown: number,
 *   scanned: number, stopped?: boolean }} Search
 */

/**
 * @param {string} vhost
 * @param {() => string[]} streams Returns the topic's current partitions.
 * @param {() => Row[]} [ranges] Returns them with their offsets, to open with the newest records.
 */
export function topicSearch(vhost, streams, ranges) {
  const out = h("div", { class: "messages" }),
    more = buttonRow();
  const status = h("p", { class: "quiet", "aria-live": "polite" }),
    problems = h("div", { role: "status" });
  /** @type {Search} */
  let current;

  /** @param {object} query @param {Search["pending"]} pending */
  function begin(query, pending) {
    current = { query, pending, shown: 0, scanned: 0 };
    out.replaceChildren(messageTable(true));
    fill(problems);
    fill(more);
    return current;
  }

  /**
   * Returns undefined after an error, or if a later search has replaced this one.
   * @param {Search} search @param {string} stream @param {object} query
   */
  async function read(search, stream, query) {
    const where = `/queues${path(vhost, stream)}/messages`;
    /** @param {string} text @param {string} kind */
    const report = (text, kind) =>
      search === current && problems.append(h("p", { class: kind }, `${stream}: ${text}`));
    const page = await get(where, query).catch(
      (e) => void report(`not searched: ${e.message}`, "problem"),
    );
    if (!page || search !== current) return;
    for (const gap of page.stream?.gaps ?? [])
      report(gap.description, gap.reason === "damaged" ? "problem" : "note");
    /** @type {{ message: Row, row: Node }[]} */
    const records = page.messages.map((/** @type {Row} */ m, /** @type {number} */ index) => ({
      message: m,
      row: messageRow(vhost, m, {
        index,
        partition: stream,
        source: { queue: stream },
        fetchFull: () => fetchFull(where, query, index, { sequence: m.sequence, state: m.state }),
      }),
    }));
    return { ...page, records };
  }

  /** @param {Row[]} partitions */
  async function showNewest(partitions) {
    const search = begin({}, []);
    const filled = partitions.filter((p) => p.messages > 0);
    fill(status, "Loading the newest records…");
    const pages = await Promise.all(
      filled.slice(0, NEWEST_PARTITIONS).map((p) =>
        read(search, p.stream, {
          offset: Math.max(p.first_offset, p.end_offset - NEWEST),
          count: NEWEST,
          truncate: SHOWN,
        }),
      ),
    );
    if (search !== current) return;
    if (pages.length > 0 && !pages.some(Boolean)) {
      fill(problems, problems.firstChild); // usually, each partition has the same error
      return fill(status, "The records cannot be read.");
    }
    const newest = pages
      .flatMap((page) => page?.records ?? [])
      .sort(
        ({ message: a }, { message: b }) => b.stored_at - a.stored_at || b.sequence - a.sequence,
      )
      .slice(0, NEWEST);
    out.firstChild.append(...newest.map((record) => record.row));
    const scope =
      filled.length > NEWEST_PARTITIONS
        ? ` from ${NEWEST_PARTITIONS} of ${num(filled.length)} partitions`
        : "";
    fill(
      status,
      filled.length === 0
        ? "The topic has no records."
        : `${plural(newest.length, "record")}${scope}, newest first.`,
    );
  }

  /** Reads one page of the next partition, which then goes to the back. @param {Search} search */
  async function step(search) {
    const [{ stream, cursor }] = search.pending.splice(0, 1);
    const page = await read(search, stream, { ...search.query, cursor });
    if (!page) return;
    if (page.more) search.pending.push({ stream, cursor: page.cursor });
    search.scanned += page.scanned;
    search.shown += page.messages.length;
    out.firstChild.append(...page.records.map((/** @type {Row} */ record) => record.row));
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
      fill(
        status,
        `${num(search.shown)} shown, ${num(search.scanned)} scanned${rest}.`,
        h("span", {}, " Only the records of one partition are in order."),
      );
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
    const pending = streams().map((stream) => ({ stream }));
    proceed(begin(query, pending)); // the form stays usable meanwhile
  };
  const newest = ranges ? [{ text: "Show newest", run: () => void showNewest(ranges()) }] : [];
  newest[0]?.run();
  return [
    form(
      [START_FIELD, KEY_FIELD, { name: "body", label: "Body contains" }],
      [{ text: "Search", run }, ...newest],
      { label: "Search all partitions", more: MORE_FILTERS },
    ),
    status,
    problems,
    out,
    more,
  ];
}
