// The dialog that publishes an edited copy of a message. It sends only the edits, and the broker
// takes everything else from the original.
import { path, post } from "./api.js";
import { bytes, fill, h, note, show } from "./dom.js";
import { dialog, form } from "./form.js";
import { parseJSON } from "./json.js";

/** @import { Values } from "./types.js" */

/** @typedef {import("./messagetable.js").Message} Message */
/** @typedef {{ queue: string, selection?: string }} Source Where a message was browsed. */

export const EDITABLE = 1 << 20; // payload bytes; a larger text area is too slow

/** @param {unknown} v */
const isObject = (v) => v instanceof Object && Object.getPrototypeOf(v) === Object.prototype;

/**
 * Returns the JSON merge patch (RFC 7386) between two values.
 * @param {any} before @param {any} after @returns {unknown}
 */
function mergePatch(before, after) {
  if (!isObject(before) || !isObject(after)) return after;
  return Object.fromEntries(
    Object.keys({ ...before, ...after })
      .filter((name) => JSON.stringify(before[name]) !== JSON.stringify(after[name]))
      .map((name) => [
        name,
        Object.hasOwn(after, name) ? mergePatch(before[name], after[name]) : null,
      ]),
  );
}

/**
 * Returns the payload for a text area, which turns every line end into LF.
 * @param {Message} m
 * @param {Uint8Array} data
 * @returns {{ text: string, encoding: string, lineEnd: string }}
 */
function editable({ payload, payload_encoding: encoding }, data) {
  const lineEnds = new Set(payload.match(/\r\n?|\n/g));
  const [lineEnd = "\n"] = lineEnds;
  if (encoding === "string" && lineEnds.size <= 1)
    return { text: payload.replaceAll(lineEnd, "\n"), encoding, lineEnd };
  return {
    text: btoa(Array.from(data, (b) => String.fromCharCode(b)).join("")),
    encoding: "base64",
    lineEnd: "",
  };
}

/** @param {Record<string, any>} v The values of the form. */
function destination({ exchange, routing_key: key, headers, keep_routing: direct }) {
  const further = direct ? [] : [headers?.CC, headers?.BCC].filter(Array.isArray).flat();
  const target = ["", "amq.default"].includes(exchange)
    ? `the queue "${key}"`
    : `the exchange "${exchange}" with the routing key "${key}"`;
  return further.length > 0
    ? `${target}, and also with the CC and BCC keys ${show(further)}`
    : target;
}

/**
 * Adds the fix to the errors that are worded as in RabbitMQ.
 * @param {import("./api.js").ApiError} e
 */
function explain(e) {
  if (e.value?.reason?.[0] === "not_base64")
    e.message = "The payload is not valid base64. Correct it and publish again.";
  if (e.explanation?.cause === "user_id_mismatch")
    e.message += ". Remove user_id from the properties, or set it to your user.";
  throw e;
}

/**
 * @param {string} vhost @param {Source} source @param {Message} m
 * @param {Uint8Array} data The decoded payload, which may be truncated.
 * @param {string} [target] The queue to suggest.
 */
export function editCopy(vhost, { queue, selection }, m, data, target = queue) {
  const payload = data.length === m.payload_bytes && editable(m, data);
  const { headers = {}, ...properties } = m.properties;
  // A record's key can come from its routing key, which the copy does not keep.
  const recordKey = m.record_key_encoding === "string" && { "x-kafka-key": m.record_key };
  /** @param {Values} v */
  const publish = async (v) => {
    const patch = mergePatch({ ...properties, headers }, { ...v.properties, headers: v.headers });
    if (JSON.stringify(patch).includes("\ufffd"))
      throw new Error(
        "An edited value has binary data, shown as \ufffd, which would be damaged. Undo that edit, or replace the whole value.",
      );
    const edited = payload && v.payload !== payload.text;
    const { routed } = await post(`/queues${path(vhost, queue)}/messages/republish`, {
      sequence: m.sequence,
      state: m.state,
      stored_at: m.stored_at,
      selection,
      exchange: v.exchange,
      routing_key: v.routing_key,
      keep_routing: v.keep_routing || undefined,
      properties: patch,
      ...(edited && {
        payload: v.payload.replaceAll("\n", payload.lineEnd),
        payload_encoding: payload.encoding,
      }),
    }).catch(explain);
    if (!routed)
      throw new Error(`The copy was not routed, so no queue received it. Check ${destination(v)}.`);
    opened.close();
    return `The copy was published to ${destination(v)}. It was routed.`;
  };
  const el = form(
    [
      {
        name: "exchange",
        label: "Exchange",
        value: "amq.default",
        hint: "amq.default routes to the queue that the key names",
      },
      { name: "routing_key", label: "Routing key", value: target },
      {
        name: "keep_routing",
        label: "Keep the original routing",
        type: "checkbox",
        wide: true,
        hint: "Only that queue gets the copy, which shows the original exchange and key",
      },
      payload && {
        name: "payload",
        label: payload.encoding === "base64" ? "Payload (base64)" : "Payload",
        type: "text",
        rows: 6,
        wide: true,
        value: payload.text,
      },
      {
        name: "headers",
        label: "Headers",
        type: "json",
        rows: 6,
        wide: true,
        value: JSON.stringify({ ...recordKey, ...headers }, null, 2),
        hint: "Unedited values keep their exact types and bytes",
      },
      {
        name: "properties",
        label: "Properties",
        type: "json",
        rows: 3,
        wide: true,
        value: JSON.stringify(properties, null, 2),
      },
    ].filter(Boolean),
    [
      { text: "Publish copy", run: publish },
      { text: "Cancel", leave: () => opened.close() },
    ],
    { label: "Edited copy" },
  );
  const route = h("p", { role: "status" });
  const showRoute = () => {
    /** @type {Values} */
    const v = Object.fromEntries(new FormData(el));
    try {
      v.headers = parseJSON(v.headers);
    } catch {
      // The form reports invalid JSON when it is submitted.
    }
    fill(route, `The copy goes to ${destination(v)}. The original stays in ${queue}.`);
  };
  el.addEventListener("input", showRoute);
  showRoute();
  const opened = dialog(`Edit a copy of message #${m.sequence}`, () => [
    route,
    !payload &&
      note(
        `The payload of ${bytes(m.payload_bytes)} is too large to edit here. The copy gets all of it.`,
      ),
    el,
  ]);
}
