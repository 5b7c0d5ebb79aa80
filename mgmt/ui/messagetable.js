// Messages as a table with one expandable row each.
import {
  anchor,
  badge,
  button,
  buttonRow,
  bytes,
  date,
  download,
  duration,
  fill,
  h,
  objectFacts,
  plural,
  quiet,
  show,
  table,
  toast,
} from "./dom.js";
import { EDITABLE, editCopy } from "./editor.js";
import { indent } from "./json.js";

/** @import { Row } from "./types.js" */

/** @typedef {Record<string, any>} Message A message from the browse or get endpoint. */

export const SHOWN = 50_000; // payload bytes

/** @param {Message} m */
const decode = (m) =>
  m.payload_encoding === "base64"
    ? Uint8Array.from(atob(m.payload), (c) => c.charCodeAt(0))
    : new TextEncoder().encode(m.payload);

/** Publishers can put any value in a timestamp. @param {unknown} seconds */
const time = (seconds) =>
  typeof seconds === "number" && Math.abs(seconds) < 1e11 ? date(seconds * 1000) : show(seconds);

/** Returns the x-death entries, newest first, if they are well-formed. @param {Message} m */
function deaths(m) {
  const list = m.properties.headers?.["x-death"];
  return Array.isArray(list) && list.every((d) => typeof d?.queue === "string") ? list : [];
}

/** @param {string} text */
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // The Clipboard API is unavailable over plain HTTP.
  document.oncopy = (e) => (e.clipboardData?.setData("text/plain", text), false);
  const copied = document.execCommand("copy");
  document.oncopy = null;
  if (!copied) throw new Error("The browser denied clipboard access. Use Download.");
}

/** @param {Uint8Array} data */
const hex = (data) => Array.from(data, (b) => b.toString(16).padStart(2, "0")).join(" ");

/** @param {Uint8Array} data */
function hexDump(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const row = data.subarray(at, at + 16);
    const ascii = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex(row).padEnd(47)}  ${ascii}`);
  }
  return lines.join("\n");
}

/** Returns the start of a record's key, if it has one. @param {Message} m */
function recordKey(m) {
  if (m.record_key === undefined) return null;
  const start = m.record_key.slice(0, 80),
    rest = m.record_key.length > start.length && "…";
  if (m.record_key_encoding !== "base64") return h("code", {}, start || '""', rest);
  return [
    badge("hex", "The key is not text"),
    " ",
    h("code", {}, hex(decode({ payload: start, payload_encoding: "base64" })), rest),
  ];
}

/**
 * @param {Message} m
 * @param {() => Promise<Message>} [fetchFull]
 * @param {(m: Message) => void} [edit]
 */
function payload(m, fetchFull, edit) {
  const truncated = m.payload_bytes > SHOWN;
  const raw = truncated ? m.payload.slice(0, SHOWN) : m.payload;
  const pretty = indent(raw);
  const text = h("pre", { tabindex: "0" }, pretty);
  const view = { Raw: false, Hex: false };
  /** @param {"Raw" | "Hex"} name */
  const option = (name) =>
    h(
      "label",
      { class: "inline" },
      h("input", {
        type: "checkbox",
        onchange: (/** @type {{ target: HTMLInputElement }} */ e) => {
          view[name] = e.target.checked;
          text.classList.toggle("hex", view.Hex);
          if (view.Hex) fill(text, hexDump(decode(m).subarray(0, SHOWN)));
          else fill(text, view.Raw ? raw : pretty);
        },
      }),
      name,
    );
  /** @param {string} label @param {(m: Message) => unknown} run @param {boolean} [whole] */
  const action = (label, run, whole = true) =>
    button(
      label,
      () =>
        Promise.resolve(whole && truncated && fetchFull ? fetchFull() : m)
          .then(run)
          .catch((e) => toast(e.message)),
      "small",
    );
  return [
    text,
    buttonRow(
      action("Copy payload", (full) => copy(full.payload).then(() => toast("Copied."))),
      action("Download", (full) => download(`message-${m.sequence ?? "taken"}.bin`, decode(full))),
      edit && action("Edit a copy…", edit, m.payload_bytes <= EDITABLE),
      pretty !== raw && option("Raw"),
      raw !== "" && option("Hex"),
      truncated && h("small", {}, "Truncated. Copy and Download use the whole payload."),
    ),
  ];
}

let histories = 0; // scroll regions need unique labels

/** @param {Message} m */
function metadata(m) {
  const { headers: { ...headers } = {}, ...properties } = m.properties;
  const history = deaths(m),
    holder = m.unacked;
  if (history.length > 0) delete headers["x-death"];
  if (properties.delivery_mode)
    properties.delivery_mode = properties.delivery_mode === 2 ? "persistent" : "transient";
  if (properties.timestamp < 1e11) properties.timestamp += ` (${time(properties.timestamp)})`;
  return [
    quiet(
      [
        bytes(m.payload_bytes),
        m.stored_at ? `stored ${date(m.stored_at)}` : m.age > 0 && `queued for ${duration(m.age)}`,
        m.due_at && `due ${date(m.due_at)}`,
        m.expires_at && `expires ${date(m.expires_at)}`,
        m.redelivered &&
          (m.delivery_count > 0
            ? `redelivered ${plural(m.delivery_count, "time")}`
            : "redelivered"),
      ]
        .filter(Boolean)
        .join(", "),
    ),
    holder &&
      h(
        "p",
        {},
        `Delivered ${duration(holder.unacked_age)} ago to ${holder.user}, ${holder.consumer_tag ? `consumer ${holder.consumer_tag}` : "by basic.get"}, with delivery tag ${holder.delivery_tag}, on `,
        anchor(holder.connection, "connections", holder.connection),
      ),
    objectFacts({ exchange: m.exchange || "(default)", routing_key: m.routing_key, ...properties }),
    Object.keys(headers).length > 0 && [h("h3", {}, "Headers"), objectFacts(headers)],
    history.length > 0 && [
      h("h3", {}, "Dead-letter history (x-death)"),
      table(
        `Dead-letter history ${++histories}`,
        [...new Set(["reason", "queue", "time", ...history.flatMap(Object.keys)])]
          .slice(0, 12)
          .map((key) => ({
            title: key,
            cell: (/** @type {Row} */ d) => (key === "time" ? time : show)(d[key]),
          })),
        history,
      ),
    ],
  ];
}

// The style sheet shows the "death" columns only if the table has a dead letter, and "stored" only
// for a stream. "partition", "record-key" and "holder" likewise need a row that has one.
const COLUMNS = [
  ["Message", "nowrap"],
  ["Partition", "partition source"],
  ["Stored at", "stored optional nowrap"],
  ["Delivered", "holder nowrap"],
  ["Consumer", "holder source"],
  ["Channel", "holder source optional"],
  ["Reason", "death"],
  ["Source queue", "death source"],
  ["Dead-lettered", "death optional nowrap"],
  ["Routing key", "routing optional source"],
  ["Key", "record-key source"],
  ["Payload", "preview"],
  ["Body bytes", "num optional"],
];

/** Returns an empty table for messageRow's elements. @param {boolean} [stream] */
export const messageTable = (stream) =>
  h(
    "table",
    { class: `message-table ${stream ? "stream" : ""}` },
    h(
      "thead",
      {},
      h(
        "tr",
        {},
        COLUMNS.map(([title, kind], i) =>
          h("th", { scope: "col", class: kind }, stream && i === 0 ? "Offset" : title),
        ),
      ),
    ),
  );

/**
 * @param {string} vhost @param {Message} m
 * @param {{ index: number, open?: boolean, checkbox?: Node, partition?: string, fetchFull?: () =>
 *   Promise<Message>, source?: import("./editor.js").Source }} o
 */
export function messageRow(vhost, m, { index, open, checkbox, partition, fetchFull, source }) {
  const [death] = deaths(m);
  const holder = m.unacked;
  const channel = holder && `${holder.connection} (${holder.channel})`;
  const edit =
    source &&
    ((/** @type {Message} */ full) => editCopy(vhost, source, full, decode(full), death?.queue));
  const toggle = () => {
    const details = body.rows[1];
    number.setAttribute("aria-expanded", !details);
    if (details) return details.remove();
    body.append(
      h(
        "tr",
        {},
        h(
          "td",
          { colspan: COLUMNS.length, class: "expanded" },
          metadata(m),
          m.tombstone
            ? h("p", {}, "The value is null. In a compacted stream, this deletes the key.")
            : !m.unreadable && payload(m, fetchFull, edit),
        ),
      ),
    );
  };
  const number = h(
    "button",
    { type: "button", class: "small plain", "aria-expanded": "false", onclick: toggle },
    `#${m.sequence ?? index + 1}`,
  );
  const cells = [
    h("span", { class: "inline" }, checkbox, number),
    partition && anchor(partition, "queues", vhost, partition),
    m.stored_at && date(m.stored_at),
    holder && `${duration(holder.unacked_age)} ago`,
    holder && `${holder.consumer_tag || "basic.get"} of ${holder.user}`,
    holder && anchor(channel, "channels", channel),
    show(death?.reason),
    death && anchor(death.queue, "queues", vhost, death.queue),
    time(death?.time),
    m.routing_key,
    recordKey(m),
    [
      m.tombstone && badge("tombstone", "The value is null"),
      m.unreadable && badge("damaged", "The message cannot be read from disk", "warn"),
      m.payload_encoding === "base64" && badge("base64", "Payload encoding"),
      h("code", {}, m.payload.slice(0, 200)),
    ],
    bytes(m.payload_bytes),
  ];
  const kinds = [
    "message",
    death && "dead",
    holder && "unacked",
    partition && "partitioned",
    m.record_key !== undefined && "keyed",
  ];
  const body = h(
    "tbody",
    { class: kinds.filter(Boolean).join(" ") },
    h(
      "tr",
      {},
      cells.map((c, i) => h("td", { class: COLUMNS[i][1] }, c)),
    ),
  );
  if (open) toggle();
  return body;
}
