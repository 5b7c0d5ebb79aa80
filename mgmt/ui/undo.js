// Restoring from the trash, and the offer to undo an action. See mgmt/api/trash.go.
import { messageOf, path, post } from "./api.js";
import { anchor, button, buttonRow, duration, fill, h, num, plural, toast } from "./dom.js";

/** @import { Row } from "./types.js" */

/**
 * @typedef {Record<string, any>} Step It has a vhost, and a source unless it stands for that vhost.
 */
/**
 * @typedef {{ possible: boolean, limits: string[], keep: number, steps?: Step[], steps_omitted?:
 *   number }} Undo
 */

const BATCH = 5000; // messages per request
const OFFERED = 60_000; // ms

/** @param {number} ms */
export const keepTime = (ms) =>
  ms % 3_600_000 === 0 ? plural(ms / 3_600_000, "hour") : duration(ms);

/** @param {Undo} undo */
export const describeUndo = ({ possible, limits, keep }) =>
  [
    possible
      ? `${limits.length > 0 ? "Only a part" : "This"} can be undone from the trash within ${keepTime(keep)}.`
      : "This cannot be undone.",
    ...limits,
  ].join(" ");

/**
 * @param {"restore" | "empty"} verb
 * @param {Step} step
 * @param {object} [options] Not for a vhost.
 */
export const trashRequest = (verb, { vhost, ...body }, options) =>
  body.source
    ? { method: "POST", where: `/trash${path(vhost, verb)}`, body: { ...body, ...options } }
    : { method: "POST", where: `/trash${path(vhost, `${verb}-vhost`)}`, body };

/**
 * Returns sentences about the objects of a restore.
 * @param {any} restored
 * @param {string} predicate
 */
export function describeRestored(restored, predicate) {
  const { objects = [], notes = [] } = restored ?? {};
  return [
    ...objects.slice(0, 3).map((/** @type {Row} */ o) => `The ${o.type} ${o.name} ${predicate}.`),
    objects.length > 3 && "There are more.",
    ...notes,
  ].filter(Boolean);
}

/**
 * Restores until progress leaves the page. It returns the result as text, and throws it if messages
 * remain.
 * @param {Step[]} steps @param {HTMLElement} progress
 */
export async function restore(steps, progress) {
  const sentences = [],
    problems = new Set();
  let done = 0;
  for (const step of steps) {
    try {
      /** @type {Row} */
      let last = { more: true };
      while (last.more) {
        if (!progress.isConnected) throw new Error("The restore was stopped.");
        fill(progress, `${num(done)} restored…`);
        const { where, body } = trashRequest("restore", step, {
          limit: BATCH,
          cursor: last.cursor,
        });
        last = await post(where, body);
        done += last.done;
        sentences.push(...describeRestored(last.restored, "is back"));
        for (const problem of describeShortfall(last, "Others stay in the trash: "))
          problems.add(problem);
      }
    } catch (e) {
      problems.add(messageOf(e));
    }
  }
  window.dispatchEvent(new Event("restored"));
  const notes = new Set(sentences); // each request can repeat a warning
  const result = [...notes, `${plural(done, "message")} restored.`, ...problems].join(" ");
  if (problems.size > 0) throw new Error(result);
  return result;
}

/**
 * Returns the reason why a transfer has left messages behind.
 * @param {{ reason?: string, explanation?: import("./api.js").Explanation }} result
 * @param {string} alternative What the user can do if the destination would drop messages.
 */
export function reasonOf({ reason, explanation }, alternative) {
  const text = explanation?.text ?? reason;
  return explanation?.cause === "would_drop" ? `${text} Alternatively, ${alternative}.` : text;
}

/**
 * Returns sentences about the messages that a restore has left in the trash, or has not found
 * there.
 * @param {{ reason?: string, missing?: { reason: string } }} result
 * @param {string} prefix It precedes the reason of a failure.
 */
export function describeShortfall(result, prefix) {
  const { reason, missing } = result;
  const sentences = [];
  // The UI never restores at the cost of other messages, so it does not offer drops.
  if (reason && reason !== missing?.reason)
    sentences.push(prefix + reasonOf(result, "restore to another queue"));
  if (missing) sentences.push(`The restore is incomplete: ${missing.reason}.`);
  return sentences;
}

/** Joins the steps that several requests have returned for one queue. @param {Undo[]} undos */
function stepsOf(undos) {
  const steps = new Map();
  for (const step of undos.flatMap((u) => u.steps ?? [])) {
    const key = JSON.stringify({ ...step, since: 0, until: 0 });
    steps.set(key, { ...step, since: (steps.get(key) ?? step).since });
  }
  return [...steps.values()];
}

/**
 * Shows the result of an action, with an Undo button if that is possible.
 * @param {string} text
 * @param {Undo[]} undos
 */
export function offerUndo(text, undos) {
  // An earlier offer would seem to belong to this removal. Removing one that is running would
  // stop it.
  if (undos.length > 0) document.querySelector(".toast.undo:not(:has(:disabled))")?.remove();
  if (!undos.some((u) => u.possible)) return toast(text);
  dispatchEvent(new Event("changed"));
  const partial = undos.some((u) => u.steps_omitted)
    ? ["Further queues are listed in the trash."]
    : [];
  const status = h(
    "p",
    {},
    [text, ...new Set(undos.flatMap((u) => u.limits)), ...partial].join(" "),
  );
  const undo = button(
    "Undo",
    async () => {
      clearTimeout(timer);
      undo.disabled = true;
      try {
        toast(await restore(stepsOf(undos), status));
        el.remove();
      } catch (e) {
        fill(status, messageOf(e));
        undo.disabled = false;
      }
    },
    "small",
  );
  const el = h(
    "div",
    { class: "toast undo" },
    status,
    buttonRow(
      undo,
      button("Dismiss", () => el.remove(), "small"),
      anchor("Open the trash", "trash"),
    ),
  );
  const timer = setTimeout(() => el.remove(), OFFERED);
  document.getElementById("toasts")?.append(el);
}
