// Users, vhosts, policies and definitions.
import { aclsOfUser, kafkaACLs } from "./acls.js";
import { call, del, get, path, put } from "./api.js";
import { VHOST, actionColumn, count, perSecond, text } from "./columns.js";
import { anchor, badge, badgeList, button, buttonRow, bytes, capitalized, card, download, facts, fill, h, heading, link, note, num, objectFacts, table, toast, twoColumns, withTabs } from "./dom.js";
import { federation } from "./federation.js";
import { NAME_FIELD, ask, form, formDialog, vhostField, without } from "./form.js";
import { limitFacts, limitForm } from "./limits.js";
import { listPage } from "./list.js";
import { checkPolicyKeys, policyKeys } from "./policykeys.js";
import { previewDialog } from "./preview.js";
import { shovels } from "./shovels.js";

const TAGS = [
  ["administrator", "everything"], ["policymaker", "manages policies and parameters in the user's vhosts"],
  ["monitoring", "sees all vhosts, connections, channels and the node"], ["management", "sees the user's own vhosts and connections"],
  ["kafka-only", "logs in only over the Kafka protocol, and not to this page"],
];

const PASSWORD = { name: "password", label: "Password", type: "password", required: true, autocomplete: "new-password" };

// admin is the page of one section, below a row of all of them.
export function admin(ctx) {
  const sections = [
    ctx.user.admin && ["users", "Users", users], ctx.user.admin && ["vhosts", "Vhosts", vhosts],
    ["shovels", "Shovels", shovels], ["federation", "Federation", federation],
    ctx.user.admin && ["acls", "Kafka ACLs", kafkaACLs], ctx.user.admin && ["definitions", "Definitions", definitions],
  ].filter(Boolean);
  const [id, , page] = sections.find(([s]) => s === ctx.rest[0]) ?? sections[0];
  return withTabs(page(ctx, ctx.rest[1]), "Administration", "admin", sections, id);
}

const tagBadge = (t) => badge(t, "Tag", t === "administrator" ? "policy" : "");
const tagFields = (tags) => TAGS.map(([t, what]) => ({ name: `tag-${t}`, label: t, type: "checkbox", value: tags.includes(t), hint: what }));
const otherTags = (tags) => tags.filter((t) => !TAGS.some(([known]) => known === t)).join(", ");
const tagsOf = (v) => [...TAGS.map(([t]) => t).filter((t) => v[`tag-${t}`]), ...v.others.split(",").map((t) => t.trim()).filter(Boolean)];

// refuseExisting precedes a PUT that is meant to create an object, because a PUT also replaces one.
async function refuseExisting(where, what) {
  const existing = await get(where).catch((e) => (e.status === 404 ? null : Promise.reject(e)));
  if (existing !== null) throw new Error(`${what} already exists.`);
}

function users(ctx, name) {
  if (name !== undefined) return user(ctx, name);
  const create = () => formDialog("New user", [
    NAME_FIELD,
    PASSWORD,
    ...tagFields([]),
    { name: "others", label: "Other tags", hint: "Separated by commas" },
    { name: "all", label: `All permissions in ${ctx.vhost || "/"}`, type: "checkbox", value: true },
  ], "Create", async (v) => {
    await refuseExisting(`/users${path(v.name)}`, `User ${v.name}`);
    await put(`/users${path(v.name)}`, { password: v.password, tags: tagsOf(v) });
    if (v.all) await put(`/permissions${path(ctx.vhost || "/", v.name)}`, { configure: ".*", write: ".*", read: ".*" });
    return `User ${v.name} created.`;
  });
  return listPage(ctx, {
    title: "Users", what: "users", sort: "name", where: () => "/users", fields: "tags,limits", empty: "There are no users.",
    actions: button("New user", create, "primary"),
    columns: [
      { title: "Name", sort: "name", class: "name", cell: (u) => anchor(u.name, "admin", "users", u.name) },
      { title: "Tags", phone: true, cell: (u) => badgeList(u.tags.length === 0 ? h("span", { class: "quiet" }, "none (no management access)") : u.tags.map(tagBadge)) },
      { title: "Limits", cell: (u) => limitFacts(u.limits, "") },
    ],
  });
}

const clearPermissions = (p) => ask("Clear permissions", `${p.user} will lose access to the vhost ${p.vhost}.`, "Clear", async () => {
  await del(path("permissions", p.vhost, p.user));
  return "Cleared.";
});

// permissionColumns are what users and vhosts show of permissions; other is "vhost" or "user".
const permissionColumns = (other) => [
  { title: capitalized(other), cell: (p) => anchor(p[other], "admin", `${other}s`, p[other]) },
  ...["configure", "write", "read"].map((k) => ({ title: capitalized(k), cell: (p) => h("code", {}, p[k] === "" ? "nothing" : p[k]) })),
  actionColumn((p) => button("Clear", () => clearPermissions(p), "small")),
];

// permissionForm gives a user permissions in a vhost; one of both is known.
const permissionForm = (ctx, known) => form([
  known.vhost === undefined ? { name: "vhost", label: "Vhost", type: "select", options: ctx.vhosts } : { name: "user", label: "User", required: true },
  ...["configure", "write", "read"].map((name) => ({ name, label: capitalized(name), value: ".*", hint: name === "configure" ? "Regular expression for resource names. Empty denies access." : undefined })),
], [{
  text: "Set permissions", run: async (v) => {
    await put(`/permissions${path(known.vhost ?? v.vhost, known.user ?? v.user)}`, { configure: v.configure, write: v.write, read: v.read });
    return "Permissions saved.";
  },
}], { label: "Set permissions" });

function user(ctx, name) {
  const where = `/users${path(name)}`;
  const badges = badgeList(), permissions = h("div", {}), topics = h("div", {}), limits = h("div", {}), acls = h("div", {});
  const editTopic = (p) => formDialog("Topic permission", [
    { name: "vhost", label: "Vhost", type: "select", options: p ? [p.vhost] : ctx.vhosts },
    { name: "exchange", label: "Exchange", value: p?.exchange ?? "amq.topic", required: true, readonly: p !== undefined },
    { name: "write", label: "Write", value: p?.write ?? ".*", hint: "Regular expression for routing keys" },
    { name: "read", label: "Read", value: p?.read ?? ".*" },
  ], "Save", async ({ vhost, ...permission }) => {
    await put(path("topic-permissions", vhost, name), permission).catch((e) => {
      throw e.value?.reason?.[0] === "no_such_exchange" ? new Error(`There is no exchange ${permission.exchange} in the vhost ${vhost}.`) : e;
    });
    return "Topic permission saved.";
  });
  const removeTopic = (p) => ask("Remove topic permission", `${name} will be able to use any routing key on ${p.exchange}.`, "Remove", async () => {
    await del(path("topic-permissions", p.vhost, name, p.exchange));
    return "Removed.";
  });
  let current;
  const refresh = async (signal) => {
    const [u, list, topicList] = await Promise.all([get(where, {}, signal), get(`${where}/permissions`, {}, signal), get(`${where}/topic-permissions`, {}, signal)]);
    current = u;
    fill(limits, limitFacts(u.limits, "No limits."));
    fill(badges, u.tags.length ? u.tags.map(tagBadge) : h("span", { class: "quiet" }, "no tags"));
    fill(permissions, table("Permissions", permissionColumns("vhost"), list, "This user has no permissions."));
    fill(topics, table("Topic permissions", [
      VHOST, text("Exchange", "exchange"), { title: "Write", cell: (p) => h("code", {}, p.write) }, { title: "Read", cell: (p) => h("code", {}, p.read) },
      actionColumn((p) => [button("Edit", () => editTopic(p), "small"), " ", button("Remove", () => removeTopic(p), "small")]),
    ], topicList, "No topic permissions. Routing keys are not restricted."));
    fill(acls, await aclsOfUser(name, signal));
  };
  const edit = () => formDialog(`Tags of ${name}`, [...tagFields(current.tags), { name: "others", label: "Other tags", value: otherTags(current.tags), hint: "Separated by commas" }], "Save", async (v) => {
    const now = await get(where); // its password may have changed meanwhile
    await put(where, { password_hash: now.password_hash, hashing_algorithm: now.hashing_algorithm, tags: tagsOf(v) });
    return "Tags saved.";
  });
  const password = () => formDialog(`New password for ${name}`, [PASSWORD], "Save", async (v) => {
    await put(where, { password: v.password, tags: (await get(where)).tags });
    return "Password saved.";
  });
  const remove = () => ask("Delete user", `${name} will be deleted, and the user's connections will be closed.`, "Delete", async () => {
    await del(where);
    ctx.leave(link("admin", "users"));
    toast(`User ${name} deleted.`);
  });
  return {
    title: name, every: 5000, refresh, missing: `There is no user ${name}.`, back: ["admin/users", "All users"],
    content: [
      heading(
        h("div", {}, h("h1", {}, name), badges),
        buttonRow(button("Tags", edit), button("Password", password), button("Delete", remove, "danger"))),
      card("Permissions", permissions, permissionForm(ctx, { user: name })),
      card("Topic permissions", topics, button("Add topic permission", () => editTopic())),
      acls,
      card("Limits", limits, limitForm("user", name, ctx.query.get("limit"))),
    ],
  };
}

const vhostFields = (v) => [
  { name: "description", label: "Description", value: v?.description },
  { name: "tags", label: "Tags", value: v?.tags?.join(", "), hint: "Separated by commas" },
  { name: "type", label: "Default queue type", type: "select", options: ["classic", "quorum", "stream"], value: v?.default_queue_type },
];
const vhostBody = (v) => ({ description: v.description, tags: v.tags, default_queue_type: v.type });

function vhosts(ctx, name) {
  if (name !== undefined) return vhost(ctx, name);
  const create = ({ default_queue_type }) => formDialog("New vhost", [NAME_FIELD, ...vhostFields({ default_queue_type })], "Create", async (v) => {
    if (ctx.vhosts.includes(v.name)) throw new Error(`Vhost ${v.name} already exists.`);
    await put(`/vhosts${path(v.name)}`, vhostBody(v));
    await ctx.loadVHosts();
    return `Vhost ${v.name} created.`;
  });
  return listPage(ctx, {
    title: "Vhosts", what: "vhosts", sort: "name", where: () => "/vhosts", empty: "There are no vhosts.",
    fields: "description,tags,messages_stored",
    actions: button("New vhost", () => get("/overview", { columns: "default_queue_type" }).then(create, (e) => toast(e.message)), "primary"),
    columns: [
      { title: "Name", sort: "name", class: "name", cell: (v) => anchor(v.name, "admin", "vhosts", v.name) },
      { title: "Description", cell: (v) => v.description },
      { title: "Tags", cell: (v) => badgeList(v.tags.map((t) => badge(t, "Tag"))) },
      { title: "Ready", phone: true, sort: "messages_ready", num: true, cell: (v) => num(v.messages_ready - (v.messages_stored ?? 0)) },
      count("Unacked", "messages_unacknowledged"),
      { title: "Stored bytes", sort: "stored_bytes", num: true, cell: (v) => anchor(bytes(v.stored_bytes), "usage", v.name) },
      count("Queues", "queue_count"),
      count("Exchanges", "exchange_count"),
      count("Bindings", "binding_count"),
      perSecond("In", "message_stats.publish_details.rate"),
      perSecond("Out", "message_stats.deliver_get_details.rate"),
    ],
  });
}

function vhost(ctx, name) {
  const where = `/vhosts${path(name)}`;
  const details = h("div", {}), permissions = h("div", {}), limits = h("div", {});
  let current;
  const refresh = async (signal) => {
    const [v, list, bounds] = await Promise.all([get(where, {}, signal), get(`${where}/permissions`, {}, signal), get(`/vhost-limits${path(name)}`, {}, signal)]);
    current = v;
    fill(details, facts([
      ["Description", v.description], ["Tags", v.tags.join(", ")], ["Default queue type", v.default_queue_type || "classic"], ["Ready", num(v.messages_ready - (v.messages_stored ?? 0))], ["Messages in streams", v.messages_stored && num(v.messages_stored)], ["Unacked", num(v.messages_unacknowledged)],
      ["Stored bytes", anchor(bytes(v.stored_bytes), "usage", name)], ["Received", bytes(v.recv_oct)], ["Sent", bytes(v.send_oct)],
    ]));
    fill(permissions, table("Permissions", permissionColumns("user"), list, "No user has access to this vhost."));
    fill(limits, limitFacts(bounds[0]?.value, "No limits."));
  };
  const edit = () => formDialog(`Vhost ${name}`, vhostFields(current), "Save", async (v) => {
    await put(where, vhostBody(v));
    return "Saved.";
  });
  const remove = () => previewDialog({
    title: "Delete vhost", verb: "Delete", erases: true, typed: name,
    text: `The vhost ${name} will be deleted with its queues, messages, exchanges and policies. Its connections will be closed.`,
    request: () => ({ method: "DELETE", where }),
    done: async () => {
      await ctx.loadVHosts();
      ctx.leave(link("admin", "vhosts"));
      return `Vhost ${name} deleted.`;
    },
  });
  const limit = limitForm("vhost", name);
  return {
    title: name, every: 5000, refresh, missing: `There is no vhost ${name}.`, back: ["admin/vhosts", "All vhosts"],
    content: [
      heading(h("h1", {}, name),
        buttonRow(button("Edit", edit), button("Delete", remove, "danger"))),
      twoColumns(card("Details", details), card("Limits", limits, limit)),
      card("Permissions", permissions, permissionForm(ctx, { vhost: name })),
    ],
  };
}

const APPLY = ["all", "queues", "classic_queues", "quorum_queues", "streams", "exchanges"];

export function policies(ctx) {
  const body = h("div", {}), operator = h("div", {});
  const fields = (kind, p) => [
    { name: "name", label: "Name", required: true, value: p?.name, readonly: p !== undefined },
    p ? null : vhostField(ctx),
    { name: "pattern", label: "Pattern", value: p?.pattern, placeholder: "^orders\\.", hint: "Regular expression for queue or exchange names", required: true },
    { name: "apply", label: "Applies to", type: "select", options: kind === "policies" ? APPLY : APPLY.filter((a) => a !== "exchanges" && a !== "all"), value: p?.["apply-to"] ?? "queues" },
    { name: "priority", label: "Priority", type: "number", value: p?.priority ?? 0, hint: "The matching policy with the highest priority applies" },
    { name: "definition", label: "Definition", type: "json", rows: 5, wide: true, value: JSON.stringify(p?.definition ?? {}, null, 2), hint: `Such as {"max-length": 1000}. Valid keys: ${policyKeys(kind !== "policies").join(", ")}.` },
  ].filter(Boolean);
  const edit = (kind, p) => previewDialog({
    title: p ? `Policy ${p.name}` : kind === "policies" ? "New policy" : "New operator policy", verb: "Save", kind: "primary", fields: fields(kind, p),
    request: async (v) => {
      if (!p && !v.vhost) throw new Error("You have access to no vhost. Ask an administrator for permissions.");
      const where = path(kind, p?.vhost ?? v.vhost, p?.name ?? v.name);
      checkPolicyKeys(v.definition, kind !== "policies", p?.definition);
      if (!p) await refuseExisting(where, `Policy ${v.name}`);
      return { method: "PUT", where, body: without({ pattern: v.pattern, "apply-to": v.apply, priority: v.priority, definition: v.definition }) };
    },
    done: (_, v) => `Policy ${v.name} saved.`,
  });
  const remove = (kind, p) => previewDialog({
    title: "Delete policy", verb: "Delete", text: `${p.name} will no longer apply to matching queues and exchanges.`,
    request: () => ({ method: "DELETE", where: path(kind, p.vhost, p.name) }),
    done: () => "Policy deleted.",
  });
  const list = (kind, rows, mayChange) => table(kind === "policies" ? "Policies" : "Operator policies", [
    text("Name", "name", { class: "name" }), VHOST, { title: "Pattern", cell: (p) => h("code", {}, p.pattern) },
    text("Applies to", "apply-to"), { title: "Priority", num: true, cell: (p) => String(p.priority) }, { title: "Definition", cell: (p) => objectFacts(p.definition) },
    actionColumn((p) => mayChange && [button("Edit", () => edit(kind, p), "small"), " ", button("Delete", () => remove(kind, p), "small")]),
  ], rows, "No policies.");
  const refresh = async (signal) => {
    const [mine, operators] = await Promise.all([get(`/policies${ctx.scope}`, {}, signal), get(`/operator-policies${ctx.scope}`, {}, signal)]);
    fill(body, list("policies", mine, true));
    fill(operator, list("operator-policies", operators, ctx.user.admin));
  };
  return {
    title: "Policies", vhosts: true, every: 5000, refresh,
    content: [
      heading(h("h1", {}, "Policies"), buttonRow(button("New policy", () => edit("policies"), "primary"))),
      h("section", { class: "card flush" }, body),
      heading(h("h2", {}, "Operator policies"), buttonRow(ctx.user.admin && button("New operator policy", () => edit("operator-policies")))),
      note("Operator policies set limits that policies and arguments cannot exceed."),
      h("section", { class: "card flush" }, operator),
    ],
  };
}

function definitions(ctx) {
  const choices = [["", "the whole broker"], ...ctx.vhosts.map((v) => [v, `vhost ${v}`])];
  const of = (v) => `/definitions${v === "" ? "" : path(v)}`;
  const save = form([{ name: "vhost", label: "Export scope", type: "select", options: choices }], [{
    text: "Export", run: async (v) => {
      const file = await call("GET", of(v.vhost), { raw: true });
      download(`firemq-${v.vhost === "" ? "definitions" : v.vhost.replace(/[^\w.-]+/g, "_")}-${new Date().toISOString().slice(0, 10)}.json`, file);
      return "Exported.";
    },
  }], { label: "Export definitions" });
  const restore = form([
    { name: "vhost", label: "Import scope", type: "select", options: choices },
    { name: "file", label: "File", type: "file", accept: ".json,application/json", required: true },
  ], [{
    text: "Import", run: async (v) => {
      try {
        JSON.parse(await v.file.text());
      } catch (e) {
        throw new Error(`${v.file.name} is not JSON: ${e.message}`);
      }
      previewDialog({
        title: `Import ${v.file.name}`, verb: "Import", kind: "primary",
        request: () => ({ method: "POST", where: of(v.vhost), body: v.file }),
        details: (preview) => [...preview.import.warnings ?? [], ...preview.import.notes ?? []],
        done: async () => {
          await ctx.loadVHosts();
          return `${v.file.name} imported.`;
        },
      });
    },
  }], { label: "Import definitions" });
  return {
    title: "Definitions", every: 0, refresh: async () => {},
    content: [
      heading(h("h1", {}, "Definitions")),
      note("Users, vhosts, permissions, queues, exchanges, bindings and policies as one JSON file, in RabbitMQ's format. The file contains password hashes but no messages."),
      h("div", { class: "grid two" },
        card("Export", save),
        card("Import", note("The whole file is validated first. Existing objects are kept, but users, permissions and policies in the file overwrite those with the same name."), restore)),
    ],
  };
}
