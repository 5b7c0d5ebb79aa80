// Kafka consumer groups and their lag.
import { del, get, path, post } from "./api.js";
import { anchor, button, card, fill, firstNames, h, heading, link, num, plural, table } from "./dom.js";
import { ask, formDialog, without } from "./form.js";
import { listPage } from "./list.js";

const GROUPS = "/kafka/groups", BY_LAG = { sort: "lag", sort_reverse: true };
// Without the column "partitions", the broker builds no row for each partition.
const TOTALS = "name,vhost,topics,state,member_count,lag";

const text = (title, field) => ({ title, cell: (r) => r[field] });
const count = (title, field) => ({ title, num: true, cell: (r) => num(r[field]) });
const LAG = { ...count("Lag", "lag"), sort: "lag", phone: true };
const NAME = { title: "Group", sort: "name", class: "name", cell: (g) => anchor(g.name, "streams", "kafka", g.vhost, g.name) };
const STATE = { ...text("State", "state"), sort: "state" };
const MEMBERS = { ...count("Members", "member_count"), sort: "member_count" };
const TOPICS = { title: "Topics", class: "source", cell: ({ topics }) => firstNames(topics) };

/** Counts the lag in one stream or topic. @param {string} vhost @param {{ stream?: string, topic?: string }} only @param {AbortSignal} signal */
export async function groupsOf(vhost, only, signal) {
  const page = await get(GROUPS + path(vhost), { ...BY_LAG, ...only, paginate: true, page: 1, page_size: 500, columns: TOTALS }, signal);
  const omitted = page.total_count - page.item_count;
  return (page.total_count > 0 || only.topic) && card("Kafka groups", table("Groups", [NAME, LAG, STATE, MEMBERS], page.items, "No groups are visible."),
    omitted > 0 && h("p", { class: "quiet" }, `${num(omitted)} more are not shown.`));
}

const groupList = (ctx) => listPage(ctx, {
  title: "Kafka groups", what: "groups", by: "group or topic", vhosts: true, sort: "lag", desc: true, empty: "No groups are visible.",
  where: () => GROUPS + (ctx.vhost && path(ctx.vhost)), query: { paginate: true }, fields: TOTALS,
  columns: [NAME, { ...text("Vhost", "vhost"), sort: "vhost" }, TOPICS, STATE, MEMBERS, LAG],
});

function resetDialog(ctx, g) {
  formDialog(`Reset offsets of ${g.name}`, [
    { name: "topic", label: "Topic", type: "select", options: [["", "All topics"], ...g.topics] },
    { name: "partition", label: "Partition", type: "number", min: 0, placeholder: "All" },
    {
      name: "to", label: "Reset to", required: true, wide: true,
      hint: "earliest, latest, an offset, or a time such as 2026-01-31T12:00:00Z. The group repeats or skips the records in between.",
    },
  ], "Reset", async (values) => {
    await post(GROUPS + path(g.vhost, g.name, "reset-offsets"), without(values));
    ctx.refresh();
    return "Offsets reset.";
  }, { kind: "danger" });
}

function deleteDialog(g) {
  ask(`Delete ${g.name}`, "The group loses its committed offsets. Its topics keep their records.", "Delete", async () => {
    await del(GROUPS + path(g.vhost, g.name));
    location.hash = link("streams", "kafka");
    return "Group deleted.";
  });
}

function groupPage(ctx, vhost, name) {
  const body = card(), actions = h("div", { class: "buttons" });
  const refresh = async (signal) => {
    const g = await get(GROUPS + path(vhost, name), {}, signal), empty = g.state === "Empty";
    fill(actions, empty && [button("Reset offsets", () => resetDialog(ctx, g)), button("Delete group", () => deleteDialog(g), "danger")]);
    fill(body, h("p", { class: "note" }, `${g.state} in vhost ${vhost}, with the ${g.type} protocol, ${plural(g.member_count, "member")} and a lag of ${num(g.lag)}.`,
      !empty && " Stop its consumers to reset its offsets or delete it."),
    table("Partitions", [
      text("Topic", "topic"), count("Partition", "partition"), LAG, count("Committed", "committed_offset"), count("End", "end_offset"),
      { title: "Stream", cell: (p) => anchor(p.stream, "queues", vhost, p.stream) },
      { title: "Owner", cell: ({ owner }) => owner && `${owner.client_id} on ${owner.host}` },
    ], g.partitions, "No partitions."));
  };
  return {
    title: name, every: 5000, refresh, missing: "There is no such group.", back: ["streams/kafka", "All Kafka groups"],
    content: [heading(h("h1", {}, name), actions), body],
  };
}

export const kafkaGroups = (ctx, vhost, name) => (name ? groupPage(ctx, vhost, name) : groupList(ctx));
