// The page of one object.
import { button, buttonRow, capitalized, h, heading } from "./dom.js";
import { previewDialog } from "./preview.js";

/**
 * @param {{ leave: (hash: string) => void }} ctx
 * @param {object} o Its kind, name, vhost, badges, actions, refresh and content. list is the address of the list,
 * and removal has the path to delete (where), the text of that dialog, and whether messages go with it (erases).
 */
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
  const remove = () =>
    previewDialog({
      ...removal,
      title: `Delete ${kind}`,
      verb: "Delete",
      typed: removal.erases && name.length < 60 ? name : undefined,
      request: () => ({ method: "DELETE", where: removal.where }),
      done: () => {
        ctx.leave(`#/${list}`);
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
        buttonRow(actions, removal && button("Delete", remove, "danger")),
      ),
      content,
    ],
  };
}
