// Kafka consumer groups and their lag.
import { del, get, path, post } from "./api.js";
import { PHONE, VHOST, count, text } from "./columns.js";
import {
  anchor,
  button,
  buttonRow,
  card,
  fill,
  firstNames,
  link,
  note,
  num,
  plural,
  quiet,
  table,
} from "./dom.js";
import { ask, formDialog, without } from "./form.js";
import { listPage } from "./list.js";
import { objectPage } from "./object.js";

/** @import { Column, Context, Row, Values } from "./types.js" */

const GROUPS = "/kafka/groups",
  BY_LAG = { sort: "lag", sort_reverse: true };
// Without the column "partitions", the broker builds no row for each partition.
const TOTALS = "name,vhost,topics,state,member_count,lag";

const LAG = count("Lag", "lag", PHONE);
/** @type {Column} */
const NAME = {
  title: "Group",
  sort: "name",
  class: "name",
  cell: (g) => anchor(g.name, "topics", "groups", g.vhost, g.name),
};
const STATE = text("State", "state");
const MEMBERS = count("Members", "member_count");
/** @type {Column} */
const TOPICS = { title: "Topics", class: "source", cell: ({ topics }) => firstNames(topics) };

/**
 * Counts the lag in one stream or topic.
 * @param {string} vhost
 * @param {{ stream?: string, topic?: string }} only
 * @param {AbortSignal} signal
 */
export async function groupsOf(vhost, only, signal) {
  const page = await get(
    GROUPS + path(vhost),
    { ...BY_LAG, ...only, paginate: true, page: 1, page_size: 500, columns: TOTALS },
    signal,
  );
  const omitted = page.total_count - page.item_count;
  return (
    (page.total_count > 0 || only.topic) &&
    card(
      "Kafka groups",
      table("Groups", [NAME, LAG, STATE, MEMBERS], page.items, "No groups are visible."),
      omitted > 0 && quiet(`${num(omitted)} more are not shown.`),
    )
  );
}

/** @param {Context} ctx */
const groupList = (ctx) =>
  listPage(ctx, {
    title: "Kafka groups",
    what: "groups",
    by: "group or topic",
    vhosts: true,
    sort: "lag",
    desc: true,
    empty: "No groups are visible.",
    where: () => GROUPS + ctx.scope,
    query: { paginate: true },
    fields: TOTALS,
    columns: [NAME, VHOST, TOPICS, STATE, MEMBERS, LAG],
  });

/** @param {Row} g */
function resetDialog(g) {
  formDialog(
    `Reset offsets of ${g.name}`,
    [
      { name: "topic", label: "Topic", type: "select", options: [["", "All topics"], ...g.topics] },
      { name: "partition", label: "Partition", type: "number", min: 0, placeholder: "All" },
      {
        name: "to",
        label: "Reset to",
        required: true,
        wide: true,
        hint: "earliest, latest, an offset, or a time such as 2026-01-31T12:00:00Z. The group repeats or skips the records in between.",
      },
    ],
    "Reset",
    async (/** @type {Values} */ values) => {
      await post(GROUPS + path(g.vhost, g.name, "reset-offsets"), without(values));
      return "Offsets reset.";
    },
    { kind: "danger" },
  );
}

/** @param {Row} g */
function deleteDialog(g) {
  ask(
    `Delete ${g.name}`,
    "The group loses its committed offsets. Its topics keep their records.",
    "Delete",
    async () => {
      await del(GROUPS + path(g.vhost, g.name));
      location.hash = link("topics", "groups");
      return "Group deleted.";
    },
  );
}

/** @param {string} vhost @param {string} name */
function groupPage(vhost, name) {
  const body = card(),
    actions = buttonRow();
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const g = await get(GROUPS + path(vhost, name), {}, signal),
      empty = g.state === "Empty";
    fill(
      actions,
      empty && [
        button("Reset offsets", () => resetDialog(g)),
        button("Delete group", () => deleteDialog(g), "danger"),
      ],
    );
    fill(
      body,
      note(
        `${g.state} in vhost ${vhost}, with the ${g.type} protocol, ${plural(g.member_count, "member")} and a lag of ${num(g.lag)}.`,
        !empty && " Stop its consumers to reset its offsets or delete it.",
      ),
      table(
        "Partitions",
        /** @satisfies {Column[]} */ ([
          text("Topic", "topic"),
          count("Partition", "partition"),
          LAG,
          count("Committed", "committed_offset"),
          count("End", "end_offset"),
          { title: "Stream", cell: (p) => anchor(p.stream, "queues", vhost, p.stream) },
          { title: "Owner", cell: ({ owner }) => owner && `${owner.client_id} on ${owner.host}` },
        ]),
        g.partitions,
        "No partitions.",
      ),
    );
  };
  return objectPage(
    {},
    {
      kind: "Kafka group",
      name,
      list: "topics/groups",
      actions,
      refresh,
      missing: "There is no such group.",
      content: body,
    },
  );
}

/** @param {Context} ctx @param {string} vhost @param {string} name */
export const kafkaGroups = (ctx, vhost, name) => (name ? groupPage(vhost, name) : groupList(ctx));
