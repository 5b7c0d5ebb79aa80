// The Trash page: removed messages and deleted objects.
import { get, messageOf, path } from "./api.js";
import { OPTIONAL, VHOST, actionColumn } from "./columns.js";
import {
  anchor,
  badge,
  button,
  buttonRow,
  bytes,
  card,
  date,
  duration,
  fill,
  h,
  heading,
  num,
  plural,
  table,
  wrappable,
} from "./dom.js";
import { dialog, form, without } from "./form.js";
import { fetchFull } from "./messages.js";
import { SHOWN, messageRow, messageTable } from "./messagetable.js";
import { previewDialog } from "./preview.js";
import { describeRestored, describeShortfall, keepTime, restore, trashRequest } from "./undo.js";

/** @import { Column, Context, Row, Values } from "./types.js" */

/** @typedef {import("./undo.js").Step} Step */

const REASONS = [
  "purged",
  "deleted",
  "rejected",
  "expired",
  "max_length",
  "delivery_limit",
  "unroutable",
  "acknowledged",
];
const ALL = 2 ** 31 - 1; // messages

/** @param {Step} step */
function restoreDialog(step) {
  previewDialog({
    title: `Restore ${step.source ?? step.vhost}`,
    verb: "Restore",
    kind: "primary",
    text:
      step.source &&
      "Messages are appended to their queue. Their TTLs and delivery counts start again.",
    fields: step.source ? [{ name: "to", label: "Destination", placeholder: step.source }] : [],
    request: (v) => trashRequest("restore", step, { ...without(v), limit: ALL }),
    details: ({ transfer: t }) =>
      [
        ...describeRestored(t.restored, "will be restored"),
        `${t.more ? "At least " : ""}${plural(t.done, "message")} will be restored.`,
        t.failed > 0 && `${num(t.failed)} cannot be restored:`,
        ...describeShortfall(t, ""),
      ].filter(Boolean),
    perform: (_request, _shown, progress, v) => restore([{ ...step, ...without(v) }], progress),
    done: (result) => result,
  });
}

/** @param {Step} step */
function browseDialog({ vhost, ...selection }) {
  const where = `/trash${path(vhost, "messages")}`;
  const rows = messageTable(),
    status = h("p", { class: "quiet", "aria-live": "polite" }),
    more = buttonRow();
  /** @param {string} [cursor] */
  const load = async (cursor) => {
    const query = { ...selection, cursor, count: 20, truncate: SHOWN };
    fill(more);
    try {
      const page = await get(where, query);
      rows.append(
        ...page.messages.map((/** @type {Row} */ m, /** @type {number} */ index) =>
          messageRow(vhost, m, {
            index,
            open: false,
            fetchFull: () =>
              fetchFull(where, query, index, { sequence: m.sequence, state: undefined }),
          }),
        ),
      );
      fill(status, `${num(rows.tBodies.length)} shown.`);
      fill(more, page.more && button("More", () => load(page.cursor)));
    } catch (e) {
      fill(status, messageOf(e));
    }
  };
  dialog(`Removed from ${selection.source}`, () => [
    h("div", { class: "messages" }, rows),
    status,
    more,
  ]).classList.add("wide");
  load();
}

/** @param {Step} step */
function emptyDialog(step) {
  previewDialog({
    title: "Remove from the trash",
    verb: "Remove permanently",
    request: () => trashRequest("empty", step),
    done: ({ messages }) => `${plural(messages, "message")} removed permanently.`,
  });
}

/** @param {Step} step @param {boolean} browsable */
const actions = (step, browsable) =>
  buttonRow(
    browsable && button("Browse", () => browseDialog(step), "small"),
    button("Restore…", () => restoreDialog(step), "small"),
    button("Remove…", () => emptyDialog(step), "small danger"),
  );

/** @param {Row} e */
const sourceCell = (e) => [
  e.source_deleted || e.vhost_deleted
    ? wrappable(e.name)
    : anchor(wrappable(e.name), e.type === "exchange" ? "exchanges" : "queues", e.vhost, e.name),
  e.type !== "queue" && [" ", badge(e.type, "Type")],
];

/** Streams count whole records, and not only their bodies. @param {Row} e */
const sizeCell = (e) => [bytes(e.message_bytes), ["stream", "topic"].includes(e.type) && " stored"];

/** @param {Context} ctx */
export function trash(ctx) {
  const note = h("p", { class: "note" }),
    list = h("div", {}),
    foot = h("div", { class: "tools" });
  const fields = [
    { name: "source", label: "Queue, stream or topic" },
    { name: "removal_reason", label: "Reason", type: "select", options: [["", "any"], ...REASONS] },
    { name: "since", label: "Removed since", type: "datetime-local", step: 1 },
    { name: "until", label: "Removed until", type: "datetime-local", step: 1 },
  ].map((f) => ({ ...f, value: ctx.query.get(f.name) ?? "" }));
  /** @param {Values} values */
  const apply = (values) => {
    for (const [name, value] of Object.entries(values)) {
      if (value) ctx.query.set(name, value);
      else ctx.query.delete(name);
    }
    ctx.remember(ctx.query);
    ctx.refresh();
  };
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const filter = without(
      Object.fromEntries(
        fields.map(({ name, type }) => {
          const value = ctx.query.get(name) ?? "";
          return [name, (type === "datetime-local" && new Date(value).toJSON()) || value];
        }),
      ),
    );
    const found = await get(`/trash${ctx.scope}`, filter, signal);
    const { enabled, keep, entries, entries_omitted: omitted } = found;
    const usage =
      found.max_bytes === undefined
        ? ""
        : ` The trash uses ${bytes(found.bytes)} of ${bytes(found.max_bytes)}.`;
    /** @param {Row} e */
    const stepOf = (e) => ({
      vhost: e.vhost,
      id: e.id,
      ...filter,
      source: e.name,
      held: e.type === "exchange",
    });
    /** @param {Row} e */
    const actionsOf = (e) => {
      if (e.type === "vhost") return actions({ vhost: e.vhost, id: e.id }, false);
      return e.vhost_deleted
        ? "Restore its vhost first."
        : actions(stepOf(e), e.type !== "topic" && e.messages > 0);
    };
    fill(
      note,
      enabled
        ? `Stored messages that left a durable queue unprocessed, and deleted queues, streams and vhosts, are kept for up to ${keepTime(keep)}.${usage}`
        : "The trash is off. It needs a data directory and the broker's setting --trash-keep.",
    );
    fill(
      list,
      table(
        "Entries",
        /** @satisfies {Column[]} */ ([
          { title: "ID", class: "from-1280", cell: (e) => String(e.id) },
          { title: "Source", class: "source", cell: sourceCell },
          { ...VHOST, ...OPTIONAL },
          {
            title: "Reason",
            ...OPTIONAL,
            cell: (e) => [
              e.reason,
              e.by && ` by ${e.by}`,
              e.no_destination && [
                " ",
                badge("no destination", "No queue accepted the dead letters", "warn"),
              ],
            ],
          },
          {
            title: "Messages",
            num: true,
            cell: (e) => [
              num(e.messages),
              e.messages_evicted > 0 && [
                " ",
                badge(`${num(e.messages_evicted)} evicted`, "The trash was full", "warn"),
              ],
            ],
          },
          { title: "Body bytes", num: true, class: "from-1280", cell: sizeCell },
          { title: "Removed", class: "optional", cell: (e) => date(e.first_removed_at) },
          {
            title: "Kept for",
            num: true,
            class: "from-1280",
            cell: (e) => duration(e.kept_until - Date.now()),
          },
          actionColumn(actionsOf),
        ]),
        entries,
        "No entries.",
      ),
    );
    const oneSource =
      filter.source &&
      entries.length > 1 &&
      entries.every((/** @type {Row} */ e) => e.vhost === entries[0].vhost && !e.vhost_deleted);
    foot.hidden = !oneSource && omitted === 0;
    fill(
      foot,
      omitted > 0 &&
        h("span", {}, `${plural(omitted, "older entry is", "older entries are")} not shown.`),
      oneSource && [
        h("span", {}, "All matching entries:"),
        actions({ vhost: entries[0].vhost, ...filter }, true),
      ],
    );
  };
  return {
    title: "Trash",
    vhosts: true,
    every: 5000,
    refresh,
    content: [
      heading(h("h1", {}, "Trash")),
      card(
        "",
        note,
        form(fields, [{ text: "Filter", kind: "", run: apply }], { label: "Filter the trash" }),
        foot,
      ),
      h("section", { class: "card flush trash" }, list),
    ],
  };
}
