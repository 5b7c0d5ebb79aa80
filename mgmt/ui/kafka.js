// Kafka consumer groups and their lag.
import { get, path } from "./api.js";
import { anchor, card, fill, h, heading, num, plural, table } from "./dom.js";

const GROUPS = "/kafka/groups", BY_LAG = { sort: "lag", sort_reverse: true };

const text = (title, field) => ({ title, cell: (r) => r[field] });
const count = (title, field) => ({ title, num: true, cell: (r) => num(r[field]) });
const LAG = count("Lag", "lag");
const NAME = { title: "Group", class: "name", cell: (g) => anchor(g.name, "streams", "kafka", g.vhost, g.name) };

const groupTable = (list, ...more) => [
  table("Groups", [NAME, LAG, text("State", "state"), count("Members", "member_count"), ...more], list.slice(0, 500), "No groups are visible."),
  list.length > 500 && h("p", { class: "quiet" }, `${num(list.length - 500)} more are not shown.`),
];

export async function groupsOfStream(q, signal) {
  const list = await get(GROUPS + path(q.vhost), { ...BY_LAG, stream: q.name }, signal);
  return list.length > 0 && card("Kafka groups", groupTable(list));
}

export function kafkaGroups(ctx, vhost, name) {
  const body = card(), title = name ?? "Kafka groups";
  const list = async (signal) => fill(body, groupTable(
    await get(GROUPS + (ctx.vhost && path(ctx.vhost)), { ...BY_LAG, columns: "name,vhost,state,member_count,lag" }, signal), text("Vhost", "vhost")));
  const one = async (signal) => {
    const g = await get(GROUPS + path(vhost, name), {}, signal);
    fill(body, h("p", { class: "note" }, `${g.state} in vhost ${vhost}, with ${plural(g.member_count, "member")} and a lag of ${num(g.lag)}.`),
      table("Partitions", [
        text("Topic", "topic"), count("Partition", "partition"), LAG, count("Committed", "committed_offset"), count("End", "end_offset"),
        { title: "Stream", cell: (p) => anchor(p.stream, "queues", vhost, p.stream) },
        { title: "Owner", cell: ({ owner }) => owner && `${owner.client_id} on ${owner.host}` },
      ], g.partitions, "No partitions."));
  };
  return {
    title, vhosts: !name, every: 5000, refresh: name ? one : list, missing: "There is no such group.", back: ["streams/kafka", "All Kafka groups"],
    content: [heading(h("h1", {}, title)), body],
  };
}
