// The dialog of every action that can lose messages. It shows the broker's preview, and limits the
// confirmed action to the loss that it showed.
import { call, hasStatus } from "./api.js";
import { fill, h, plural } from "./dom.js";
import { confirmation, dialog, form } from "./form.js";
import { describeUndo, offerUndo } from "./undo.js";

/** @import { Row, Values } from "./types.js" */

/** @typedef {Record<string, any>} Preview See mgmt/api/preview.go. */
/**
 * @typedef {{ method: string, where: string, body?: any, query?: Values, headers?: Values, undos?:
 *   import("./undo.js").Undo[] }} Request
 */
/**
 * @typedef {(request: Request, shown: Preview, progress: HTMLElement, values: Values) =>
 *   Promise<any>} Perform
 */

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {string} [text]
 * @property {string} verb The label of the button that confirms.
 * @property {string} [kind] The class of that button.
 * @property {string | undefined} [typed] Text that the user must type first.
 * @property {boolean} [erases] The action can bypass the trash.
 * @property {object[]} [fields] Changing one discards the preview.
 * @property {object} [more] Further fields, as in a form.
 * @property {boolean} [edits] There is nothing to preview until a field has changed.
 * @property {(values: Values) => Request | Promise<Request>} request
 * @property {(preview: Preview, values: Values) => string[]} [details] Sentences to show before the
 *   effects.
 * @property {Perform} [perform] For an action that does not accept max-lost.
 * @property {(response: any, values: Values) => string | Promise<string>} done Returns the toast.
 */

/** @param {Request} request @param {AbortSignal} signal @returns {Promise<Preview>} */
async function fetchPreview({ method, where, body, query }, signal) {
  try {
    return await call(method, `/preview${where}`, { body, query, signal });
  } catch (e) {
    const unsupported = hasStatus(e, 404, 405) && !e.headers.has("FireMQ-Preview");
    throw unsupported
      ? new Error(
          "This broker does not support previews, so nothing was changed. Reload the page, or finish the upgrade.",
        )
      : e;
  }
}

/**
 * Messages that the trash keeps are removed, and not lost. An undo with limits does not say how many
 * the trash keeps.
 * @param {import("./undo.js").Undo} [undo]
 */
function fate(undo) {
  if (!undo?.possible) return "lost";
  return undo.limits.length > 0 ? "removed or lost" : "removed";
}

/** @param {Preview} preview @param {string[]} details */
function describe(
  {
    messages_lost: lost,
    messages_at_risk: atRisk,
    effects,
    effects_omitted: omitted,
    uncounted,
    undo,
    warnings,
  },
  details = [],
) {
  return [
    uncounted
      ? h("strong", { class: "problem" }, "An unknown number of messages can be lost.")
      : h(
          "strong",
          { class: lost > 0 && "problem" },
          lost > 0
            ? `${plural(lost, "message")} will be ${fate(undo)}.`
            : "No messages will be lost.",
        ),
    atRisk > 0 &&
      h(
        "p",
        { class: "problem" },
        `${plural(atRisk, "more message")} can be removed or lost later.`,
      ),
    (warnings ?? []).map((/** @type {string} */ text) => h("p", { class: "problem" }, text)),
    undo && h("p", {}, describeUndo(undo)),
    [...details, ...(effects ?? []).map((/** @type {Row} */ e) => e.description)].map((text) =>
      h("p", {}, text),
    ),
    omitted > 0 && h("p", {}, `${plural(omitted, "more object is", "more objects are")} affected.`),
  ];
}

/** @param {Action} action */
export function previewDialog(action) {
  const fields = action.fields ?? [];
  const effects = h("div", {
    class: "effects",
    role: "status",
    "aria-label": "Preview",
    tabindex: "0",
  });
  const unlimited = h("input", { type: "checkbox" });
  const offer = h(
    "label",
    { class: "inline", hidden: true },
    unlimited,
    "Also accept the removal of messages that arrive after this preview",
  );
  const permanent = h("input", {
    type: "checkbox",
    onchange: () => (discard(), options.requestSubmit()),
  });
  const erasure = h("label", { class: "inline", hidden: true }, permanent, "Bypass the trash");
  /** @param {Values} values @returns {Promise<Request>} */
  const requestOf = async (values) => {
    const request = await action.request(values);
    return { ...request, query: { ...request.query, permanent: permanent.checked || undefined } };
  };
  /** @type {{ values: Values, preview: Preview } | undefined} */
  let shown;
  let loading = new AbortController();

  const discard = () => {
    loading.abort();
    shown = undefined;
    unlimited.checked = false;
    fill(effects);
    confirm.updateButtons();
  };

  /** @param {Values} values */
  const load = async (values) => {
    discard();
    loading = new AbortController();
    const { signal } = loading;
    fill(effects, "Computing the preview…");
    try {
      const preview = await fetchPreview(await requestOf(values), signal);
      signal.throwIfAborted();
      shown = { values, preview };
      if (action.erases && preview.undo?.possible) erasure.hidden = false;
      fill(effects, describe(preview, action.details?.(preview, values)));
      effects.scrollIntoView({ block: "nearest" });
      confirm.updateButtons();
    } catch (e) {
      if (signal.aborted) return;
      discard();
      throw e;
    }
  };

  /** @type {Perform} */
  const guarded = ({ method, where, query, ...rest }, preview) => {
    const limit = unlimited.checked || preview.uncounted ? undefined : preview.messages_lost;
    return call(method, where, { ...rest, query: { ...query, "max-lost": limit } });
  };

  const run = async () => {
    if (shown === undefined) return; // the button is disabled without a preview
    const { values, preview } = shown;
    /** @type {import("./undo.js").Undo[]} */
    const undos = [];
    options.inert = erasure.inert = true;
    try {
      const response = await (action.perform ?? guarded)(
        { ...(await requestOf(values)), undos },
        preview,
        effects,
        values,
      );
      offerUndo(await action.done(response, values), undos);
    } catch (e) {
      if (undos.some((u) => u.possible)) offerUndo("The action was done in part.", undos);
      discard(); // a part may have been done, so a second attempt needs a new preview
      if (!hasStatus(e, 409) || action.perform) throw e;
      await load(values);
      offer.hidden = false;
      throw new Error(
        "Nothing was changed, because more messages would be removed than were shown. Check the new preview and confirm again.",
        { cause: e },
      );
    } finally {
      options.inert = erasure.inert = false;
    }
  };

  const options = form(
    fields,
    [{ text: fields.length > 0 ? "Preview" : "Refresh preview", kind: "", run: load }],
    { label: "Options", more: action.more },
  );
  const enabled = () =>
    shown !== undefined &&
    shown.preview.queues?.done !== 0 &&
    (shown.preview.transfer?.done !== 0 || shown.preview.transfer.restored !== undefined);
  const confirm = confirmation({ ...action, typed: action.typed, run, enabled }, () => el.close());
  const el = dialog(action.title, () => [
    action.text && h("p", {}, action.text),
    options,
    h("div", { class: "outcome" }, effects, erasure, offer),
    confirm,
  ]);
  el.addEventListener("close", () => loading.abort());
  options.addEventListener("input", discard);
  if (!action.edits && options.checkValidity()) options.requestSubmit();
}
