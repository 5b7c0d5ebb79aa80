// Kafka topics: the list, and the page of one.
import { get, path, post, put } from "./api.js";
import { OPTIONAL, PHONE, VHOST, count, size } from "./columns.js";
import {
  anchor,
  badge,
  button,
  buttonRow,
  bytes,
  card,
  fill,
  h,
  num,
  plural,
  rate,
  table,
  tile,
  withTabs,
} from "./dom.js";
import { NAME_FIELD, formDialog, vhostField, without } from "./form.js";
import { groupsOf, kafkaGroups } from "./kafka.js";
import { listPage } from "./list.js";
import { objectPage } from "./object.js";
import { previewDialog } from "./preview.js";
import { topicSearch } from "./topicsearch.js";
import { settingFacts } from "./topicsettings.js";

/** @import { Column, Context, Row, Values } from "./types.js" */

const TOPICS = "/kafka/topics";
const MAIN_SETTINGS = ["retention.ms", "retention.bytes", "cleanup.policy"];

/** @param {Row} setting */
const isMain = ({ name }) => MAIN_SETTINGS.includes(name);
/** @param {number} n */
const offline = (n) =>
  n > 0 && [" ", badge("offline", "A partition's stream has been deleted", "warn")];

/** @param {Context} ctx */
const create = (ctx) =>
  formDialog(
    "New topic",
    [
      NAME_FIELD,
      { ...vhostField(ctx), hint: "Kafka clients see only one vhost" },
      { name: "partitions", label: "Partitions", type: "number", min: 1, placeholder: "default" },
      ...MAIN_SETTINGS.map((name) => ({ name, label: name, placeholder: "default" })),
    ],
    "Create",
    async (/** @type {Values} */ { name, vhost, partitions, ...settings }) => {
      await put(TOPICS + path(vhost, name), { partitions, settings: without(settings) });
      return `Topic ${name} created.`;
    },
  );

/** @param {Context} ctx */
export function topics(ctx) {
  // The number of segments decides, because a vhost can have the name "groups".
  if (ctx.rest.length === 2) return topic(ctx, ctx.rest[0], ctx.rest[1]);
  const [tab = "", vhost, name] = ctx.rest;
  const page = tab === "groups" ? kafkaGroups(ctx, vhost, name) : list(ctx);
  const tabs = [
    ["", "Topics"],
    ["groups", "Kafka groups"],
  ];
  return withTabs(page, "Topics and groups", "topics", tabs, tab);
}

/** @param {Context} ctx */
const list = (ctx) =>
  listPage(ctx, {
    title: "Topics",
    what: "topics",
    vhosts: true,
    sort: "name",
    where: () => TOPICS + ctx.scope,
    empty: "There are no topics here yet.",
    actions: button("New topic", () => create(ctx), "primary"),
    columns: /** @satisfies {Column[]} */ ([
      {
        title: "Name",
        sort: "name",
        class: "name",
        cell: (t) => [anchor(t.name, "topics", t.vhost, t.name), offline(t.offline_count)],
      },
      VHOST,
      count("Partitions", "partition_count"),
      count("Messages", "messages", PHONE),
      size("Stored bytes", "message_bytes"),
      count("Groups", "group_count"),
      count("Lag", "lag", PHONE),
    ]),
  });

/** @param {string} where @param {{ name: string, value: string, own: boolean }[]} current */
function changeSettings(where, current) {
  const all = current.map(({ name, value, own }) => ({
    name,
    label: name,
    value: own ? value : "",
    placeholder: own ? "default" : value,
  }));
  previewDialog({
    title: "Change settings",
    verb: "Save",
    kind: "primary",
    text: "An empty field selects the value of a policy or the default.",
    fields: all.filter(isMain),
    more: { title: "Other settings", fields: all.filter((f) => !isMain(f)) },
    edits: true,
    request: (v) => {
      const changes = all.filter((f) => v[f.name] !== f.value).map((f) => [f.name, v[f.name]]);
      if (changes.length === 0) throw new Error("Change a setting first.");
      return {
        method: "POST",
        where: `${where}/settings`,
        body: { settings: Object.fromEntries(changes) },
      };
    },
    details: ({ settings }) =>
      settings?.map((/** @type {Row} */ s) => `${s.name}: ${s.old_value} → ${s.new_value}`),
    done: () => "Settings saved.",
  });
}

/** @param {string} where @param {number} current */
const addPartitions = (where, current) =>
  formDialog(
    "Add partitions",
    [
      {
        name: "partitions",
        label: "New total",
        type: "number",
        min: current + 1,
        value: current,
        required: true,
        wide: true,
        hint: "This cannot be undone. A key then goes to another partition than before, so its order can break once.",
      },
    ],
    "Add",
    async (/** @type {Values} */ v) => {
      await post(`${where}/partitions`, v);
      return `The topic has ${v.partitions} partitions.`;
    },
  );

/**
 * Adds up the rates of the partitions' streams, because the API has none for a topic.
 * @param {string} vhost @param {Row} t @param {AbortSignal} signal
 */
async function ratesOf(vhost, t, signal) {
  /** @type {Set<string>} */
  const streams = new Set(t.partitions.map((/** @type {Row} */ p) => p.stream));
  const query = {
    type: "stream",
    name: [...streams].every((stream) => stream.includes(t.name)) ? t.name : undefined,
    columns: "name,message_stats.publish_details.rate,message_stats.deliver_get_details.rate",
  };
  const sums = { published: 0, delivered: 0 };
  for (const { name, message_stats: stats } of await get(path("queues", vhost), query, signal)) {
    if (!streams.has(name)) continue;
    sums.published += stats?.publish_details?.rate ?? 0;
    sums.delivered += stats?.deliver_get_details?.rate ?? 0;
  }
  return sums;
}

/** @param {Context} ctx @param {string} vhost @param {string} name */
function topic(ctx, vhost, name) {
  const where = TOPICS + path(vhost, name),
    body = h("div", { class: "grid" }),
    tiles = h("div", { class: "tiles" }),
    records = card("Records"),
    actions = buttonRow();
  /** @type {Row} */
  let t;
  /** @returns {Row[]} */
  const online = () => t.partitions.filter((/** @type {Row} */ p) => p.online);
  const streams = () => online().map((p) => p.stream);
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    t = await get(where, {}, signal);
    const [groups, rates] = await Promise.all([
      groupsOf(vhost, { topic: name }, signal),
      ratesOf(vhost, t, signal),
    ]);
    // A refresh must not replace the records that the user is reading.
    if (!records.querySelector("form")) records.append(...topicSearch(vhost, streams, online));
    const shown = t.settings.filter((/** @type {Row} */ s) => s.own || isMain(s));
    fill(
      actions,
      shown.length > 0 && button("Change settings", () => changeSettings(where, t.settings)),
      button("Add partitions", () => addPartitions(where, t.partition_count)),
    );
    fill(
      tiles,
      tile("Messages", num(t.messages), plural(t.partition_count, "partition")),
      tile(
        "Stored bytes",
        bytes(t.message_bytes),
        t.offloaded_bytes > 0 && `${bytes(t.offloaded_bytes)} offloaded`,
      ),
      tile("In", rate(rates.published), "produced"),
      tile("Out", rate(rates.delivered), "delivered"),
      tile("Max lag", num(t.lag), plural(t.group_count, "group")),
    );
    fill(
      body,
      groups,
      card(
        "Partitions",
        table(
          "Partitions",
          /** @satisfies {Column[]} */ ([
            count("Partition", "partition"),
            {
              title: "Stream",
              class: "source",
              cell: (p) =>
                p.online ? anchor(p.stream, "queues", vhost, p.stream) : [p.stream, offline(1)],
            },
            count("First", "first_offset", OPTIONAL),
            count("End", "end_offset", OPTIONAL),
            count("Messages", "messages"),
            size("Stored bytes", "message_bytes", OPTIONAL),
          ]),
          t.partitions,
          "No partitions are visible.",
        ),
      ),
      shown.length > 0 &&
        card(
          "Settings",
          h(
            "div",
            { class: "settings" },
            settingFacts(shown.map((/** @type {Row} */ s) => [s.name, s.value])),
          ),
        ),
    );
  };
  return objectPage(ctx, {
    kind: "topic",
    name,
    vhost,
    refresh,
    actions,
    removal: { where, erases: true, text: `The topic ${name} and its records will be deleted.` },
    content: [tiles, records, body],
  });
}
