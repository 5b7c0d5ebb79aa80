// The form for the limits of vhosts and users, and the units of those limits.
import { del, path, put } from "./api.js";
import { bytes, num, objectFacts } from "./dom.js";
import { form } from "./form.js";

/** @import { Values } from "./types.js" */

const RATES = [
  ["max-publish-rate", "published messages per second"],
  ["max-publish-byte-rate", "published bytes per second"],
];
const CHOICES = {
  user: [["max-connections", "connections"], ["max-channels", "channels"], ...RATES],
  vhost: [
    ["max-queues", "queues"],
    ["max-connections", "connections"],
    ["max-exchanges", "exchanges"],
    ["max-bindings", "bindings"],
    ["max-consumers", "consumers"],
    ["max-bytes", "stored bytes"],
    ...RATES,
  ],
};

/** @param {string} limit */
const countsBytes = (limit) => limit.startsWith("max-bytes") || limit === "max-publish-byte-rate";

/** @param {string} limit @param {number} n */
export const amount = (limit, n) =>
  `${countsBytes(limit) ? bytes(n) : num(n)}${limit.startsWith("max-publish-") ? "/s" : ""}`;

/** @param {Record<string, number> | undefined} limits @param {string} none */
export const limitFacts = (limits, none) =>
  objectFacts(
    Object.fromEntries(
      Object.entries(limits ?? {}).map(([limit, n]) => [
        limit,
        n < 0 ? "no limit" : amount(limit, n),
      ]),
    ),
    none,
  );

/** The units are those of firemq ctl. @param {string} limit @param {string} text */
function parseAmount(limit, text) {
  if (/^(-1|\d+)$/.test(text)) return Number(text);
  if (!countsBytes(limit)) throw new Error("Enter a whole number.");
  const size = /^(\d+(?:\.\d+)?) *(?:([kmgt])(i?)b?|b)$/.exec(text.toLowerCase());
  if (size === null) throw new Error("Enter a size such as 50MB or 10GiB.");
  const [, digits, unit = "b", binary] = size;
  return Math.round(Number(digits) * (binary ? 1024 : 1000) ** "bkmgt".indexOf(unit));
}

/**
 * @param {"user" | "vhost"} kind @param {string} name
 * @param {string | null} [chosen] The limit to select, such as max-queues or max-bytes:PREFIX.
 */
export const limitForm = (kind, name, chosen) =>
  form(
    [
      {
        name: "which",
        label: "Limit",
        type: "select",
        options: CHOICES[kind],
        value: chosen?.split(":")[0],
      },
      {
        name: "value",
        label: "Maximum",
        hint: "A number, or a size such as 10GiB. Leave empty for no limit.",
      },
      kind === "vhost" && {
        name: "prefix",
        label: "Prefix",
        value: chosen?.split(":").slice(1).join(":"),
        hint: "Optional. Limits the stored bytes of the names that begin with it.",
      },
    ].filter(Boolean),
    [
      {
        text: "Set limit",
        run: async (/** @type {Values} */ { which, value, prefix }) => {
          if (prefix && which !== "max-bytes")
            throw new Error("A prefix applies only to stored bytes.");
          const where = path(`${kind}-limits`, name, prefix ? `${which}:${prefix}` : which);
          if (value.trim() === "") await del(where);
          else await put(where, { value: parseAmount(which, value.trim()) });
          return "Limit saved.";
        },
      },
    ],
    { label: "Set a limit" },
  );
