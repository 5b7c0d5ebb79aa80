// Queues: the list, and the page of one.
import { get, path, post, put } from "./api.js";
import { bulkDialog } from "./bulk.js";
import { Chart, drawLengths, drawRates, rangeSelect, window } from "./chart.js";
import { OPTIONAL, PHONE, VHOST, count, perSecond, size, text } from "./columns.js";
import { anchor, badge, badgeList, button, bytes, card, date, duration, facts, fill, h, link, num, objectFacts, plural, rate, table, tile, toast, twoColumns } from "./dom.js";
import { NAME_FIELD, ask, formDialog, vhostField, without } from "./form.js";
import { blockedGroups, workQueueFacts } from "./groups.js";
import { findingsFor } from "./health.js";
import { groupsOf } from "./kafka.js";
import { listPage } from "./list.js";
import { binder, bindingList, browser, publisher, tabs } from "./messages.js";
import { objectPage } from "./object.js";
import { previewDialog } from "./preview.js";
import { BADGES, FIELDS } from "./queuekeys.js";
import { topicSettings } from "./topicsettings.js";

const paused = (q) => q.state === "paused";

export const features = (q) => [
  paused(q) && badge("Paused", "The queue delivers no messages", "warn"),
  q.durable && badge("D", "Durable: survives a restart"),
  q.auto_delete && badge("AD", "Auto-delete: deleted when its last consumer unsubscribes"),
  q.exclusive && badge("Excl", "Exclusive to one connection"),
  q.deliver_early && badge("Early", "Delivers before fsync"),
  Object.keys(q.arguments ?? {}).map((k) => BADGES[k] && badge(BADGES[k][0], `${BADGES[k][1]}: ${JSON.stringify(q.arguments[k])}`)),
  q.compaction && badge("Compact", "Compacted: keeps the newest message of each key"),
  q.policy && badge(q.policy, "Policy", "policy"),
  q.operator_policy && badge(q.operator_policy, "Operator policy", "policy"),
];

const r = (q, name) => rate(q.message_stats?.[`${name}_details`]?.rate);

const bodyBytes = (n) => `${bytes(n)} of bodies`;

const compactionState = (c) => (c.error ? `Failing: ${c.error}` : `${plural(c.removed_messages, "message")} removed, ${bytes(c.dirty_bytes)} waiting`);

/** @param {Record<string, any>} q */
const tiers = (q) => [
  ["On disk", `${bytes(q.local_bytes)}, from offset ${num(q.first_local_offset)}`],
  ["Offloaded", `${bytes(q.offloaded_bytes)} in ${plural(q.offloaded_segments, "segment")}`],
  ["Cold reads", bytes(q.cold_read_bytes)],
];

/** @param {Record<string, any>} q */
function consumerState(q) {
  if (!q.consumers) return "no consumers";
  if (paused(q)) return "paused";
  if (q.kafka_consumers) return `${num(q.kafka_consumers)} in Kafka groups`;
  if (q.type === "stream") return `${num(q.consumer_details.filter((c) => c.offset_lag).length)} with lag`;
  return q.consumer_capacity > 0 ? "capacity available" : "at capacity";
}

export const queueLink = (q) => anchor(q.name, "queues", q.vhost, q.name);

/** @param {string} form */
export const argumentFields = (form) => FIELDS.filter((f) => f.form === form);

/** The JSON object takes precedence over the single fields. @param {Record<string, any>} v */
export const enteredArguments = (v) => ({ ...without(Object.fromEntries(FIELDS.map((f) => [f.name, v[f.name]]))), ...v.arguments });

function create(ctx) {
  formDialog("New queue", [
    NAME_FIELD,
    vhostField(ctx),
    { name: "type", label: "Type", type: "select", options: [["", "vhost default"], "classic", "quorum", "stream"] },
    { name: "durable", label: "Durable", type: "checkbox", value: true },
    { name: "auto_delete", label: "Auto-delete", type: "checkbox" },
    { name: "arguments", label: "Arguments", type: "json", wide: true, hint: 'A JSON object, such as {"x-max-priority": 5}' },
  ], "Create", async (v) => {
    const args = { ...without({ "x-queue-type": v.type }), ...enteredArguments(v) };
    await put(`/queues${path(v.vhost, v.name)}`, { durable: v.durable, auto_delete: v.auto_delete, arguments: args });
    return `Queue ${v.name} created.`;
  }, { more: { title: "Limits and dead letters", fields: argumentFields("queue") } });
}

export function queues(ctx) {
  if (ctx.rest.length === 2) return queue(ctx, ...ctx.rest);
  return listPage(ctx, {
    title: "Queues", what: "queues", hides: "partitions", vhosts: true, sort: "name",
    where: () => `/queues${ctx.scope}`,
    fields: "state,durable,auto_delete,exclusive,arguments,deliver_early,compaction,policy,operator_policy",
    actions: [["Purge", "Delete"].map((verb) => button(`${verb} matching…`, () => bulkDialog(ctx, verb))), button("New queue", () => create(ctx), "primary")],
    empty: "There are no queues here yet.",
    columns: [
      { title: "Name", sort: "name", class: "name", cell: queueLink },
      { ...VHOST, minWidth: 1000 },
      text("Type", "type", { minWidth: 1280 }),
      { title: "Features", minWidth: 1000, cell: (q) => badgeList(features(q)) },
      { title: "Ready", phone: true, sort: "messages_ready", num: true, cell: (q) => (q.type === "stream" ? h("span", { class: "quiet nowrap" }, `${num(q.messages)} in stream`) : num(q.messages_ready)) },
      count("Unacked", "messages_unacknowledged"),
      count("Delayed", "messages_delayed", { minWidth: 1280 }),
      count("Total", "messages", { extra: true }),
      size("Stored bytes", "stored_bytes", { minWidth: 1280, hint: "Bodies and properties of the messages in all states" }),
      { title: "Oldest", minWidth: 1280, hint: "Age of the oldest ready message", sort: "oldest_message_age", num: true, cell: (q) => (q.oldest_message_age > 0 ? duration(q.oldest_message_age) : "–") },
      count("Consumers", "consumers", PHONE),
      perSecond("In", "message_stats.publish_details.rate", { hint: "Published" }),
      perSecond("Out", "message_stats.deliver_get_details.rate", { hint: "Deliveries, including basic.get" }),
      perSecond("Ack", "message_stats.ack_details.rate", { extra: true, hint: "Acknowledged" }),
    ],
  });
}

const connectionLink = (name) => h("a", { href: link("connections", name), class: "nowrap" }, name);

const PROGRESS = [
  { title: "Offset", num: true, cell: (c) => num(c.consumed ? c.offset : null) },
  count("Lag", "offset_lag"),
  { title: "Credit", num: true, cell: (c) => c.credit_unit && plural(c.credits, c.credit_unit) },
];

// The tag of a stream protocol consumer only has its subscription ID.
const streamConsumers = (ofChannel) => [
  { title: "Name", cell: (c) => c.consumer_name ?? c.consumer_tag.replace(/^stream\.subid-(\d+)$/, "unnamed ($1)") },
  ...PROGRESS,
  { title: "State", cell: (c) => c.activity_status.replace("_", " ") },
  ofChannel ? { title: "Stream", cell: (c) => queueLink(c.queue) } : { title: "Connection", cell: (c) => connectionLink(c.channel_details.connection_name) },
  text("User", "channel_details.user"),
];

// consumerTable lists consumers, the largest lag first; of a channel with their queues.
export const consumerTable = (list, ofChannel) => table("Consumers", list.every((c) => c.credit_unit) ? streamConsumers(ofChannel) : [
  { title: "Consumer tag", cell: (c) => h("code", {}, c.consumer_tag) },
  ofChannel
    ? { title: "Queue", cell: (c) => queueLink(c.queue) }
    : { title: "Channel", cell: (c) => anchor(c.channel_details.name, "channels", c.channel_details.name) },
  text("User", "channel_details.user"),
  { title: "Acks", cell: (c) => (c.ack_required ? "manual" : "automatic") },
  { title: "Prefetch", num: true, cell: (c) => (c.prefetch_count ? num(c.prefetch_count) : "unlimited") },
  { title: "State", cell: (c) => (c.exclusive ? "exclusive" : c.activity_status.replace("_", " ")) },
  ...(list.some((c) => c.credit_unit) ? PROGRESS : []),
], list.toSorted((a, b) => (b.offset_lag ?? 0) - (a.offset_lag ?? 0)), "No consumers.");

// streamClients lists what only a stream has. A user without the read permission sees no offsets.
async function streamClients(q, signal) {
  const where = path(q.vhost, q.name);
  const [groups, settings, publishers, { offsets = {} }] = await Promise.all([
    groupsOf(q.vhost, { stream: q.name }, signal), topicSettings(`/queues${where}`, signal),
    get(`/stream/publishers${where}`, {}, signal), get(`/stream${where}/tracking`, {}, signal).catch(() => ({})),
  ]);
  const skippedAfter = (offset) => (q.skipped_offsets ?? [])
    .reduce((sum, [first, last]) => sum + Math.max(Math.min(last, q.committed_offset) - Math.max(first - 1, offset), 0), 0);
  return [groups, settings, card("Publishers", table("Publishers", [
    { title: "Name", cell: (p) => p.reference || `unnamed (${p.publisher_id})` },
    count("Published", "published"), count("Confirmed", "confirmed", OPTIONAL), count("Errored", "errored"),
    { title: "Connection", cell: (p) => connectionLink(p.connection_details.name) },
    text("User", "connection_details.user"),
  ], publishers, "No stream protocol publishers are visible.")), card("Stored offsets", table("Stored offsets", [
    { title: "Name", cell: ([n]) => n },
    { title: "Offset", num: true, cell: ([, o]) => num(o) },
    { title: "Lag", num: true, cell: ([, o]) => num(Math.min(Math.max(q.committed_offset - o - skippedAfter(o), 0) || 0, q.messages)) },
  ], Object.entries(offsets).sort((a, b) => a[1] - b[1]).slice(0, 500), "None visible."))];
}

function queue(ctx, vhost, name) {
  const where = `/queues${path(vhost, name)}`;
  const badges = badgeList();
  const tiles = h("div", { class: "tiles" });
  const lengths = new Chart("Messages");
  const flow = new Chart("Rates");
  const details = h("div", {}), policies = h("div", {}), consumers = card(), groups = card(), clients = h("div", { class: "grid", hidden: true });
  let setStream;
  const isStream = new Promise((resolve) => (setStream = resolve));
  const bindings = bindingList(ctx, `${where}/bindings`, "source", "The queue is bound only to the default exchange, with its name as the routing key.");
  const range = rangeSelect(ctx);

  const refresh = async (signal) => {
    const seconds = Number(range.value);
    const [q] = await Promise.all([get(where, window(seconds), signal), bindings.refresh(signal)]);
    fill(badges, badge(q.type, "Type"), features(q));
    const stream = q.type === "stream";
    const age = q.oldest_message_age;
    setStream(stream);
    purgeButton.hidden = stream;
    pauseButton.hidden = stream || paused(q);
    resumeButton.hidden = !paused(q);
    retryButton.hidden = !q.messages_retrying;
    clients.hidden = !stream;
    if (stream) fill(clients, q.consumers !== q.kafka_consumers && card("Consumers", consumerTable(q.consumer_details)), await streamClients(q, signal));
    fill(tiles,
      tile(stream ? "Messages" : "Ready", num(q.messages_ready), (stream ? `${bytes(q.message_bytes_ready)} stored` : bodyBytes(q.message_bytes_ready)) + (age > 0 ? `, oldest ${duration(age)}` : "")),
      stream ? tile("Max lag", num(q.max_offset_lag), q.max_offset_lag === 1 ? "message" : "messages") : tile("Unacked", num(q.messages_unacknowledged), bodyBytes(q.message_bytes_unacknowledged)),
      q.messages_delayed > 0 && tile("Delayed", num(q.messages_delayed), bodyBytes(q.message_bytes_delayed)),
      q.messages_retrying > 0 && tile("Waiting retries", num(q.messages_retrying), "included in Delayed"),
      q.messages_dlx > 0 && tile("Retained", num(q.messages_dlx), "awaiting a dead-letter retry"),
      tile("In", r(q, "publish"), `${num(q.message_stats?.publish ?? 0)} published`),
      tile("Out", r(q, "deliver_get"), `${num(q.message_stats?.deliver_get ?? 0)} delivered`),
      tile("Consumers", num(q.consumers), consumerState(q)));
    drawLengths(lengths, q, seconds);
    drawRates(flow, q.message_stats, { publish: "Publish", deliver_get: "Deliver", ack: "Ack", redeliver: "Redeliver" }, seconds);
    fill(details, facts([
      ["Vhost", q.vhost], ["Type", q.type], ["Durable", q.durable ? "yes" : "no"], ["Auto-delete", q.auto_delete ? "yes" : "no"],
      ["Owner", q.owner_pid_details && anchor(q.owner_pid_details.name, "connections", q.owner_pid_details.name)],
      ["Persistent", stream ? null : `${plural(q.messages_persistent, "message")}, ${bodyBytes(q.message_bytes_persistent)}`],
      ["Stored bytes", bytes(q.stored_bytes)],
      ["Oldest ready message", age > 0 ? `since ${date(Date.now() - age)}` : null],
      ["Head message timestamp", q.head_message_timestamp ? date(q.head_message_timestamp * 1000) : null],
      ["Offsets", stream && q.messages ? `${num(q.first_offset)} to ${num(q.committed_offset)}` : null], ["Segments", q.segments],
      ...(q.offloaded_bytes ? tiers(q) : []),
      ["Compaction", q.compaction && compactionState(q.compaction)],
      ["Open Kafka transaction", q.last_stable_offset == null ? null : `Consumers wait at offset ${num(q.last_stable_offset)}`],
      ["Delivery limit", q.delivery_limit],
      ["Delayed retry", q.delayed_retry],
      ...workQueueFacts(q),
      ["Next delayed message", q.next_delayed_at && date(q.next_delayed_at)],
      ["Last delayed message", q.last_delayed_at && date(q.last_delayed_at)],
      ["Memory", bytes(q.memory)],
      ["Duplicates dropped", q.messages_deduplicated ? num(q.messages_deduplicated) : null],
      ["Active consumer", q.single_active_consumer_tag],
    ]), h("h3", {}, "Arguments"), objectFacts(q.arguments));
    fill(policies, facts([["Policy", q.policy ?? "none"], ["Operator policy", q.operator_policy ?? "none"]]), h("h3", {}, "Effective definition"), objectFacts(q.effective_policy_definition));
    consumers.hidden = stream;
    if (!stream) fill(consumers, h("h2", {}, "Consumers"), consumerTable(q.consumer_details));
    if (q.group_by) fill(groups, h("h2", {}, "Blocked groups"), await blockedGroups(where, signal));
    groups.hidden = !q.group_by;
  };

  const purge = () => previewDialog({
    title: "Purge queue", verb: "Purge", erases: true,
    text: `All messages in ${name} except unacknowledged ones will be deleted, whatever the search.`,
    request: () => ({ method: "DELETE", where: `${where}/contents` }),
    done: () => "Purged.",
  });
  const purgeButton = button("Purge", purge);
  const retry = () => ask("Retry now", `All messages in ${name} that wait for a retry become ready at once. Another failure counts toward the delivery limit.`, "Retry now", async () => {
    const { released } = await post(`${where}/retries/release`);
    return `${plural(released, "message")} released.`;
  });
  const retryButton = button("Retry now", retry);
  const setState = (action, result) => put(`${where}/${action}`).then(() => result);
  const pause = () => ask("Pause queue", `The consumers of ${name} will get no messages until you resume it. It still accepts messages, and its TTL and length limits still apply.`, "Pause", () => setState("pause", "Paused."));
  const resume = () => setState("resume", "Resumed.").then(toast, (e) => toast(e.message));
  const pauseButton = button("Pause", pause);
  const resumeButton = button("Resume", resume, "primary");
  const actions = [retryButton, pauseButton, resumeButton, purgeButton];
  for (const el of [...actions, groups]) el.hidden = true; // until the queue's type and state are known

  return objectPage(ctx, {
    kind: "queue", name, vhost, badges, refresh, actions,
    removal: { where, erases: true, text: `The queue ${name}, its messages and its bindings will be deleted.` },
    content: [
      findingsFor(ctx, "queue", name, vhost), tiles,
      tabs(ctx, [
        { id: "state", title: "State", content: [clients, groups, range, twoColumns(lengths.el, flow.el), twoColumns(card("Details", details), card("Policies", policies)), consumers] },
        { id: "bindings", title: "Bindings", content: [bindings.content, card("Bind to an exchange", binder(vhost, { to: { kind: "q", name } }))] },
        { id: "publish", title: "Publish", content: card("Publish a message to this queue", publisher(vhost, "", name)) },
        { id: "messages", title: "Messages", load: async () => browser(ctx, vhost, name, { stream: await isStream }) },
      ]),
    ],
  });
}
