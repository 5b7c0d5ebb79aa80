// The lists of streams and super streams, and the page of a super stream.
import { get, path, put } from "./api.js";
import { anchor, button, bytes, card, fill, h, heading, link, num, plural, table, withTabs } from "./dom.js";
import { formDialog, without } from "./form.js";
import { groupsOf, kafkaGroups } from "./kafka.js";
import { listPage } from "./list.js";
import { exchangeLink } from "./messages.js";
import { previewDialog } from "./preview.js";
import { argumentFields, enteredArguments, queueLink } from "./queues.js";
import { topicSearch } from "./topicsearch.js";
import { topicSettings } from "./topicsettings.js";

const SUPER = "/stream/super-streams";

const size = (s) => bytes(s.message_bytes) + (s.offloaded_bytes ? ` (${bytes(s.local_bytes)} on disk)` : "");

const FIGURES = [
  { title: "Stored", phone: true, sort: "messages", num: true, cell: (s) => num(s.messages) },
  { title: "Size", sort: "message_bytes", num: true, cell: size },
  { title: "Consumers", sort: "consumers", num: true, cell: (s) => num(s.consumers) },
  { title: "Max lag", phone: true, sort: "max_offset_lag", num: true, cell: (s) => num(s.max_offset_lag) },
];

function create(ctx, isSuper) {
  formDialog(isSuper ? "New super stream" : "New stream", [
    { name: "name", label: "Name", required: true },
    { name: "vhost", label: "Vhost", type: "select", options: ctx.vhosts, value: ctx.vhost || "/" },
    isSuper && { name: "partitions", label: "Partitions", type: "number", min: 1, max: 1024, placeholder: "3" },
    isSuper && { name: "keys", label: "Binding keys", hint: "Instead of a count, such as eu,us" },
    { name: "arguments", label: "Arguments", type: "json", wide: true, hint: 'A JSON object, such as {"x-max-age": "7D"}' },
  ].filter(Boolean), "Create", async (v) => {
    const args = enteredArguments(v);
    const where = path(v.vhost, v.name), bare = Object.fromEntries(Object.entries(args).map(([k, value]) => [k.replace(/^x-/, ""), value]));
    if (isSuper) await put(SUPER + where, without({ partitions: v.partitions ?? (v.keys ? "" : 3), "binding-keys": v.keys, arguments: bare }));
    else await put(`/queues${where}`, { durable: true, arguments: { ...args, "x-queue-type": "stream" } });
    ctx.refresh();
    return `${isSuper ? "Super stream" : "Stream"} ${v.name} created.`;
  }, { more: { title: "Tiered storage", fields: argumentFields("stream") } });
}

export function streams(ctx) {
  const [tab = "", vhost, name] = ctx.rest;
  if (tab === "super" && name) return superStream(ctx, vhost, name);
  const page = tab === "kafka" ? kafkaGroups(ctx, vhost, name) : list(ctx, tab === "super");
  return withTabs(page, "Kinds of streams", "streams", [["", "Streams"], ["super", "Super streams"], ["kafka", "Kafka groups"]], tab);
}

function list(ctx, isSuper) {
  const what = isSuper ? "super stream" : "stream";
  return listPage(ctx, {
    title: isSuper ? "Super streams" : "Streams", what: `${what}s`, vhosts: true, sort: "max_offset_lag", desc: true,
    where: () => (isSuper ? SUPER : "/queues") + (ctx.vhost && path(ctx.vhost)), query: { type: "stream" },
    fields: `name,vhost,partition_count,local_bytes,offloaded_bytes,${FIGURES.map((c) => c.sort)}`, empty: `There are no ${what}s here yet.`,
    actions: button(`New ${what}`, () => create(ctx, isSuper), "primary"),
    columns: [
      { title: "Name", sort: "name", class: "name", cell: (s) => (isSuper ? anchor(s.name, "streams", "super", s.vhost, s.name) : queueLink(s)) },
      { title: "Vhost", sort: "vhost", cell: (s) => s.vhost },
      ...(isSuper ? [{ title: "Partitions", sort: "partition_count", num: true, cell: (s) => num(s.partition_count) }] : []),
      ...FIGURES,
    ],
  });
}

function superStream(ctx, vhost, name) {
  const where = SUPER + path(vhost, name), back = link("streams", "super"), partitions = h("div", { class: "grid" });
  let names = [];
  const refresh = async (signal) => {
    const s = await get(where, {}, signal);
    names = [...new Set(s.partitions.map((p) => p.name))]; // a stream can have several keys
    const cards = await Promise.all([groupsOf(vhost, { topic: name }, signal), topicSettings(where, signal)]);
    fill(partitions, h("p", { class: "note" }, "The exchange ", exchangeLink(vhost, name), ` routes to ${plural(s.partition_count, "stream")} with ${plural(s.messages, "message")}.`,
      s.offloaded_bytes > 0 && ` ${bytes(s.local_bytes)} is on disk, and ${bytes(s.offloaded_bytes)} is offloaded.`),
      cards, card("Partitions", table("Partitions", [
        { title: "Stream", cell: (p) => queueLink({ vhost, name: p.name }) },
        { title: "Key", cell: (p) => p.binding_key },
        ...FIGURES.map((c) => ({ ...c, class: c.phone ? "" : "optional" })),
      ], s.partitions, "No partitions.")));
  };
  const remove = () => previewDialog({
    title: "Delete super stream", verb: "Delete", erases: true, typed: name.length < 60 ? name : undefined,
    text: `The exchange ${name}, its partitions and their messages will be deleted.`,
    request: () => ({ method: "DELETE", where }),
    done: () => {
      ctx.leave(back);
      return `Super stream ${name} deleted.`;
    },
  });
  return {
    title: name, every: 3000, refresh, missing: `There is no super stream ${name} in the vhost ${vhost}.`, back: ["streams/super", "All super streams"],
    content: [
      heading(
        h("div", {}, h("p", { class: "crumbs" }, h("a", { href: back }, "Super streams"), " in vhost ", vhost), h("h1", {}, name)),
        button("Delete", remove, "danger")),
      card("Search all partitions", topicSearch(vhost, () => names)),
      partitions,
    ],
  };
}
