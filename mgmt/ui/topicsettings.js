// The settings in effect for a stream or super stream, under Kafka's names.
import { ApiError, get } from "./api.js";
import { bytes, card, duration, facts, firstNames, h, note, plural } from "./dom.js";

/** @import { Row } from "./types.js" */

/** @type {Record<string, string>} */
const SPECIAL = {
  "-1": "unlimited",
  "9223372036854775807": "unlimited",
  "-2": "same as retention",
};

/** @param {string} name @param {string} value */
function readable(name, value) {
  if (Object.hasOwn(SPECIAL, value)) return SPECIAL[value];
  if (name.endsWith(".bytes")) return `${value} (${bytes(Number(value))})`;
  return name.endsWith(".ms") && Number(value) >= 1000
    ? `${value} (${duration(Number(value))})`
    : value;
}

/** @param {string[][]} pairs */
export const settingFacts = (pairs) =>
  facts(pairs.map(([name, value]) => [name, readable(name, value)]));

/** @param {string} where The path of the stream or super stream. @param {AbortSignal} signal */
export async function topicSettings(where, signal) {
  try {
    const { partitions, variants } = await get(`${where}/topic-settings`, {}, signal);
    return card(
      "Topic settings",
      note(
        partitions > 0 && `Kafka clients see ${plural(partitions, "partition")}. `,
        "These values are in effect, including policies and defaults.",
        variants.length > 1 && " They differ between the partitions.",
      ),
      variants.map((/** @type {Row} */ { streams, settings }) =>
        h(
          "div",
          { class: "settings" },
          variants.length > 1 && h("h3", {}, firstNames(streams)),
          settingFacts(Object.entries(settings)),
        ),
      ),
    );
  } catch (e) {
    if (!(e instanceof ApiError)) throw e;
    return card("Topic settings", note(`The settings are not available: ${e.message}`));
  }
}
