// Kafka ACLs.
import { get, hasStatus, path, post } from "./api.js";
import { PHONE, VHOST, actionColumn, text } from "./columns.js";
import { anchor, badge, button, card, h, num, quiet, table } from "./dom.js";
import { ask, dialog, formDialog, vhostField } from "./form.js";
import { listPage } from "./list.js";

/** @import { Column, Context, Row, Values } from "./types.js" */

const ACLS = "/kafka/acls";
const OPERATIONS = [
  "read",
  "write",
  "create",
  "delete",
  "alter",
  "describe",
  "describe-configs",
  "alter-configs",
  "idempotent-write",
  "all",
];

/** @param {Context} ctx */
function addDialog(ctx) {
  formDialog(
    "New Kafka ACL",
    [
      vhostField(ctx),
      {
        name: "user",
        label: "User",
        required: true,
        hint: "* for all users, including administrators",
      },
      {
        name: "permission",
        label: "Permission",
        type: "select",
        options: ["allow", "deny"],
        hint: "A Deny holds in every protocol, and an Allow only in Kafka's.",
      },
      { name: "operation", label: "Operation", type: "select", options: OPERATIONS },
      {
        name: "resource_type",
        label: "Resource",
        type: "select",
        options: ["topic", "group", "transactional-id", "cluster"],
      },
      {
        name: "resource_name",
        label: "Name",
        hint: "* for all names. Leave empty for the cluster.",
      },
      { name: "pattern_type", label: "Pattern", type: "select", options: ["literal", "prefixed"] },
      {
        name: "host",
        label: "Host",
        value: "*",
        required: true,
        hint: "An IP address, a network or *",
      },
    ],
    "Create",
    async (/** @type {Values} */ { vhost, user, ...acl }) => {
      const created = await post(ACLS + path(vhost), {
        acls: [{ ...acl, principal: `User:${user.replace(/^User:/, "")}` }],
      });
      // A toast would disappear before it can be read.
      if (created.notes)
        dialog("Effects outside Kafka", () =>
          h("div", {}, ...created.notes.map((/** @type {string} */ note) => h("p", {}, note))),
        );
      if (created.warnings) return `ACL saved, but ${created.warnings.join(", and ")}.`;
      return created.acls.length > 0 ? "ACL created." : "The ACL already exists.";
    },
  );
}

/** @param {Row} a */
function deleteDialog(a) {
  const effect = `${a.permission} ${a.operation} on the ${a.pattern_type} ${a.resource_type} ${a.resource_name}`;
  ask(
    "Delete Kafka ACL",
    `This ACL will no longer ${effect} for ${a.principal}.`,
    "Delete",
    async () => {
      await post(ACLS + path(a.vhost, "delete"), { acls: [a] });
      return "ACL deleted.";
    },
  );
}

/** @type {Column[]} */
const COLUMNS = [
  { ...text("Principal", "principal"), class: "name" },
  {
    title: "Permission",
    sort: "permission",
    phone: true,
    cell: (a) => badge(a.permission, "Permission", a.permission === "deny" ? "policy" : ""),
  },
  text("Operation", "operation", PHONE),
  text("Resource", "resource_type"),
  text("Name", "resource_name", PHONE),
  text("Pattern", "pattern_type"),
  text("Host", "host"),
  VHOST,
  actionColumn((a) => button("Delete", () => deleteDialog(a), "small")),
];

/** @param {Context} ctx */
export const kafkaACLs = (ctx) =>
  listPage(ctx, {
    title: "Kafka ACLs",
    what: "ACLs",
    by: "principal or name",
    vhosts: true,
    sort: "principal",
    empty: "There are no Kafka ACLs.",
    where: () => ACLS + ctx.scope,
    query: { paginate: true },
    actions: button("New ACL", () => addDialog(ctx), "primary"),
    columns: COLUMNS,
  });

// aclsOfUser returns a card, or false if no ACL applies to the user.
/** @param {string} user @param {AbortSignal} signal */
export async function aclsOfUser(user, signal) {
  let page;
  try {
    page = await get(ACLS, { user, paginate: true, page: 1, page_size: 100 }, signal);
  } catch (e) {
    if (!hasStatus(e, 401)) throw e;
    return card("Kafka ACLs", quiet(e.message));
  }
  const omitted = page.total_count - page.item_count;
  return (
    page.total_count > 0 &&
    card(
      "Kafka ACLs",
      table("Kafka ACLs", COLUMNS, page.items),
      omitted > 0 && h("p", {}, anchor(`${num(omitted)} more`, "admin", "acls")),
    )
  );
}
