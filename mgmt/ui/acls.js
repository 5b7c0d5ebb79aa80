// Kafka ACLs.
import { get, path, post } from "./api.js";
import { anchor, badge, button, card, h, num, table } from "./dom.js";
import { ask, dialog, formDialog } from "./form.js";
import { listPage } from "./list.js";

const ACLS = "/kafka/acls";
const OPERATIONS = ["read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs", "idempotent-write", "all"];

const text = (title, field) => ({ title, sort: field, cell: (a) => a[field] });

function addDialog(ctx) {
  formDialog("New Kafka ACL", [
    { name: "vhost", label: "Vhost", type: "select", options: ctx.vhosts, value: ctx.vhost || "/" },
    { name: "user", label: "User", required: true, hint: "* for all users, including administrators" },
    { name: "permission", label: "Permission", type: "select", options: ["allow", "deny"], hint: "A Deny holds in every protocol, and an Allow only in Kafka's." },
    { name: "operation", label: "Operation", type: "select", options: OPERATIONS },
    { name: "resource_type", label: "Resource", type: "select", options: ["topic", "group", "transactional-id", "cluster"] },
    { name: "resource_name", label: "Name", hint: "* for all names. Leave empty for the cluster." },
    { name: "pattern_type", label: "Pattern", type: "select", options: ["literal", "prefixed"] },
    { name: "host", label: "Host", value: "*", required: true, hint: "An IP address, a network or *" },
  ], "Create", async ({ vhost, user, ...acl }) => {
    const created = await post(ACLS + path(vhost), { acls: [{ ...acl, principal: `User:${user.replace(/^User:/, "")}` }] });
    ctx.refresh();
    // A toast would disappear before it can be read.
    if (created.notes) dialog("Effects outside Kafka", () => h("div", {}, ...created.notes.map((note) => h("p", {}, note))));
    if (created.warnings) return `ACL saved, but ${created.warnings.join(", and ")}.`;
    return created.acls.length > 0 ? "ACL created." : "The ACL already exists.";
  });
}

function deleteDialog(ctx, a) {
  const effect = `${a.permission} ${a.operation} on the ${a.pattern_type} ${a.resource_type} ${a.resource_name}`;
  ask("Delete Kafka ACL", `This ACL will no longer ${effect} for ${a.principal}.`, "Delete", async () => {
    await post(ACLS + path(a.vhost, "delete"), { acls: [a] });
    ctx.refresh();
    return "ACL deleted.";
  });
}

const columns = (ctx) => [
  { ...text("Principal", "principal"), class: "name" },
  { title: "Permission", sort: "permission", phone: true, cell: (a) => badge(a.permission, "Permission", a.permission === "deny" ? "policy" : "") },
  { ...text("Operation", "operation"), phone: true }, text("Resource", "resource_type"), { ...text("Name", "resource_name"), phone: true },
  text("Pattern", "pattern_type"), text("Host", "host"), text("Vhost", "vhost"),
  { title: "Actions", class: "act", cell: (a) => button("Delete", () => deleteDialog(ctx, a), "small") },
];

export const kafkaACLs = (ctx) => listPage(ctx, {
  title: "Kafka ACLs", what: "ACLs", by: "principal or name", vhosts: true, sort: "principal", empty: "There are no Kafka ACLs.",
  where: () => ACLS + (ctx.vhost && path(ctx.vhost)), query: { paginate: true },
  actions: button("New ACL", () => addDialog(ctx), "primary"), columns: columns(ctx),
});

// aclsOfUser returns a card, or false if no ACL applies to the user.
export async function aclsOfUser(ctx, user, signal) {
  let page;
  try {
    page = await get(ACLS, { user, paginate: true, page: 1, page_size: 100 }, signal);
  } catch (e) {
    if (e.status !== 401) throw e;
    return card("Kafka ACLs", h("p", { class: "quiet" }, e.message));
  }
  const omitted = page.total_count - page.item_count;
  return page.total_count > 0 && card("Kafka ACLs", table("Kafka ACLs", columns(ctx), page.items),
    omitted > 0 && h("p", {}, anchor(`${num(omitted)} more`, "admin", "acls")));
}
