// The dialog that purges or deletes all queues that match a pattern.
import { path } from "./api.js";
import { num, plural } from "./dom.js";
import { vhostField } from "./form.js";
import { previewDialog } from "./preview.js";

/** @import { Context, Row } from "./types.js" */

/** @param {Context} ctx @param {"Purge" | "Delete"} verb */
export function bulkDialog(ctx, verb) {
  const deletes = verb === "Delete",
    filter = ctx.query.get("name") ?? "";
  /** @param {Row} result @param {string} state */
  const describe = ({ done, skipped }, state) => [
    `${plural(done, "queue")} ${state}${verb.toLowerCase()}d.`,
    ...Object.entries(skipped).map(([reason, n]) => `${num(n)} skipped (${reason}).`),
  ];
  previewDialog({
    title: `${verb} matching queues`,
    verb,
    erases: true,
    typed: verb.toLowerCase(),
    fields: [
      {
        name: "pattern",
        label: "Pattern",
        required: true,
        hint: "Regular expression for any part of a name",
        value: ctx.query.has("regex") ? filter : filter.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"),
      },
      vhostField(ctx),
      { name: "if-unused", label: "Skip queues with consumers", type: "checkbox" },
      ...(deletes
        ? [{ name: "if-empty", label: "Skip queues with messages", type: "checkbox" }]
        : []),
    ],
    request: ({ vhost, ...query }) => ({
      method: "DELETE",
      where: path("bulk", vhost, "queues") + (deletes ? "" : "/contents"),
      query,
    }),
    details: ({ queues }) => describe(queues, "will be "),
    done: (result) => describe(result, "").join(" "),
  });
}
