// The state of continuous backup, on the overview.
import { get, hasStatus } from "./api.js";
import { anchor, badge, bytes, card, date, duration, facts, h, num } from "./dom.js";

/** @type {Record<string, string>} */
const COLOURS = { writer: "good", guest: "critical", conflict: "critical" };
/** @type {Record<string, string>} */
const WARNINGS = {
  guest: "This broker is not backed up, because the prefix has another broker's restore points.",
  conflict: "Another broker has written to this prefix, so old restore points are not removed.",
};

/** Returns null without a bucket. @param {AbortSignal} signal */
export async function bucketStatus(signal) {
  try {
    const status = await get("/bucket", {}, signal);
    return status.state === "off" ? null : status;
  } catch (e) {
    if (hasStatus(e, 404)) return null; // the leader runs an earlier release
    throw e;
  }
}

/** @param {Record<string, any>} b */
export function bucketCard(b) {
  const o = b.offload ?? {};
  const problems = [
    WARNINGS[b.state],
    b.error && `The last upload failed: ${b.error}`,
    b.cleanup_error && `The last cleanup failed: ${b.cleanup_error}`,
    b.missing_objects > 0 && `Missing objects: ${num(b.missing_objects)}`,
    b.damaged_files && `Damaged local files: ${b.damaged_files.join(", ")}`,
    o.paused && `Offloading is paused: ${o.paused}`,
    o.read_error && `The last cold read failed: ${o.read_error}`,
    o.lost_objects > 0 && `Lost objects of offloaded segments: ${num(o.lost_objects)}`,
  ].filter(Boolean);
  return card(
    "Continuous backup",
    h(
      "p",
      {},
      b.error ? badge("failing", "State", "warn") : badge(b.state, "State", COLOURS[b.state]),
      " ",
      b.url,
    ),
    facts([
      ["Age", b.writer && duration(b.age_seconds * 1000)], // otherwise it is an estimate
      ["Interval", `${b.interval_seconds} s`],
      ["Restore points", b.state === "starting" ? "unknown" : num(b.points)],
      ["Kept for", duration(b.keep_seconds * 1000)],
      ["Oldest", b.oldest_point && date(b.oldest_point)],
      ["Newest", b.newest_point && date(b.newest_point)],
      ["Stored bytes", b.writer && bytes(b.stored_bytes)],
      ["Pending", b.writer && bytes(b.pending_bytes)],
      ["Offloaded", o.segments ? bytes(o.bytes) : null],
      ["Cold reads", o.segments ? bytes(o.cold_read_bytes) : null],
    ]),
    problems.map((text) => h("p", {}, text)),
    problems.length > 0 && h("p", {}, anchor("Show causes and fixes", "health")),
  );
}
