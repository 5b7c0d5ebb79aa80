// The page of one object.
import { button, buttonRow, capitalized, h, heading } from "./dom.js";
import { previewDialog } from "./preview.js";

/** @import { Context } from "./types.js" */

/**
 * @typedef {object} ObjectPage
 * @property {string} kind
 * @property {string} name
 * @property {string} [vhost]
 * @property {string} [list] The address of the list.
 * @property {Node} [title]
 * @property {unknown} [badges]
 * @property {unknown} [actions]
 * @property {Removal} [removal]
 * @property {(signal: AbortSignal) => Promise<void>} refresh
 * @property {unknown} content
 * @property {string} [missing] The text to show if the object does not exist.
 */

/**
 * @typedef {object} Removal
 * @property {string} where The path to delete.
 * @property {string} [text] The text of the dialog.
 * @property {boolean} [erases] Messages are deleted with the object.
 */

/** @param {Partial<Context>} ctx Only a removal needs it. @param {ObjectPage} page */
export function objectPage(
  ctx,
  {
    kind,
    name,
    vhost,
    list = `${kind}s`,
    title = h("h1", {}, name),
    badges,
    actions,
    removal,
    refresh,
    content,
    missing,
  },
) {
  /** @param {Removal} removal */
  const remove = (removal) =>
    previewDialog({
      ...removal,
      title: `Delete ${kind}`,
      verb: "Delete",
      typed: removal.erases && name.length < 60 ? name : undefined,
      request: () => ({ method: "DELETE", where: removal.where }),
      done: () => {
        ctx.leave?.(`#/${list}`);
        return `${capitalized(kind)} ${name} deleted.`;
      },
    });
  return {
    title: name,
    every: 3000,
    refresh,
    missing: missing ?? `There is no ${kind} ${name} in the vhost ${vhost}.`,
    back: [list, `All ${kind}s`],
    content: [
      heading(
        h(
          "div",
          {},
          h(
            "p",
            { class: "crumbs" },
            h("a", { href: `#/${list}` }, `${capitalized(kind)}s`),
            vhost && ` in vhost ${vhost}`,
          ),
          title,
          badges,
        ),
        buttonRow(actions, removal && button("Delete", () => remove(removal), "danger")),
      ),
      content,
    ],
  };
}
