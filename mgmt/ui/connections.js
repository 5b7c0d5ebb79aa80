// Connections and channels: their lists, and the page of one.
import { get, path } from "./api.js";
import { Chart, drawRates, rates, window } from "./chart.js";
import { PHONE, VHOST, count, perSecond, text } from "./columns.js";
import { anchor, badge, badgeList, button, bytes, card, date, duration, facts, fill, h, link, num, objectFacts, plural, show, table, tile, twoColumns } from "./dom.js";
import { findingsFor } from "./health.js";
import { listPage } from "./list.js";
import { sessionCards } from "./mqtt.js";
import { objectPage } from "./object.js";
import { previewDialog } from "./preview.js";
import { consumerTable } from "./queues.js";

const state = (s) => badge(s, "State", s === "running" ? "good" : "warn");
const alias = (c) => c.user_provided_name || c.container_id;
const prefetch = (c) => (c.prefetch_count || c.global_prefetch_count ? num(c.prefetch_count || c.global_prefetch_count) : "unlimited");
const octets = (d) => `${bytes(Math.round(d?.rate ?? 0))}/s`;

export function connections(ctx) {
  if (ctx.rest.length === 1) return connection(ctx, ctx.rest[0]);
  return listPage(ctx, {
    title: "Connections", what: "connections", sort: "name", where: () => "/connections",
    vhosts: true, query: { vhost: ctx.vhost }, by: "name, user or address",
    fields: "user_provided_name,blocked_by,ssl",
    empty: "No connections.",
    columns: [
      { title: "Name", sort: "name", class: "name", cell: (c) => [anchor(alias(c) || c.name, "connections", c.name), alias(c) && h("small", {}, c.name)] },
      VHOST,
      text("User", "user", PHONE),
      { title: "State", phone: true, sort: "state", cell: (c) => [state(c.state), c.blocked_by && [" ", badge("vhost limit", c.blocked_by, "warn")]] },
      { title: "Protocol", sort: "protocol", cell: (c) => [c.protocol, c.ssl && [" ", badge("TLS", "Encrypted")]] },
      text("Container ID", "container_id", { extra: true }),
      text("Node", "node", { extra: true }),
      count("Channels", "channels"),
      { title: "From client", sort: "recv_oct_details.rate", num: true, cell: (c) => octets(c.recv_oct_details) },
      { title: "To client", sort: "send_oct_details.rate", num: true, cell: (c) => octets(c.send_oct_details) },
      { title: "Connected", sort: "connected_at", num: true, cell: (c) => duration(Date.now() - c.connected_at) },
    ],
  });
}

const channelColumns = [
  { title: "Channel", sort: "name", class: "name", cell: (c) => anchor(c.name, "channels", c.name) },
  text("User", "user"),
  { title: "Mode", cell: (c) => badgeList(c.confirm && badge("confirms", "Publisher confirms enabled"), c.transactional && badge("tx", "Transactional")) },
  count("Consumers", "consumer_count"),
  { title: "Prefetch", sort: "prefetch_count", num: true, cell: prefetch },
  count("Unacked", "messages_unacknowledged", PHONE),
  count("Unconfirmed", "messages_unconfirmed"),
  perSecond("Publish", "message_stats.publish_details.rate"),
  perSecond("Deliver", "message_stats.deliver_get_details.rate"),
  perSecond("Ack", "message_stats.ack_details.rate"),
];

const linkColumns = [
  text("Link", "link_name", { class: "name" }),
  { title: "Role", cell: (l) => ("source_address" in l ? "consumer" : "publisher") },
  { title: "Address", phone: true, cell: (l) => l.source_address || l.target_address || "anonymous" },
  count("Credit", "credit", PHONE),
];

export function channels(ctx) {
  if (ctx.rest.length === 1) return channel(ctx, ctx.rest[0]);
  return listPage(ctx, {
    title: "Channels", what: "channels", sort: "name", where: () => "/channels",
    vhosts: true, query: { vhost: ctx.vhost }, by: "name, user or address",
    fields: "confirm,transactional,global_prefetch_count",
    empty: "There are no channels.", columns: channelColumns,
  });
}

// protocolCards shows a connection's session, links or channels.
async function protocolCards(c, where, signal) {
  if (c.protocol.includes("MQTT")) {
    // A client ID such as ".." cannot be part of a URL.
    const session = await get(path("mqtt", "sessions", c.vhost, c.user_provided_name), {}, signal).catch(() => null);
    if (session?.connection === c.name) return sessionCards(session);
  }
  const channels = card("Channels", table("Channels", channelColumns, await get(`${where}/channels`, {}, signal), "No channels."));
  if (c.protocol !== "AMQP 1-0") return channels;
  const links = (await get(`${where}/sessions`, {}, signal)).flatMap((s) => [...s.incoming_links, ...s.outgoing_links]);
  return [channels, card("Links", table("Links", linkColumns, links, "No links."))];
}

function connection(ctx, name) {
  const where = `/connections${path(name)}`;
  const badges = badgeList(), details = h("div", {}), client = h("div", {}), title = h("h1", {}, name), parts = h("div", { class: "grid" });
  const flow = new Chart("Bytes per second");
  const refresh = async (signal) => {
    const c = await get(where, window(60), signal);
    const cards = await protocolCards(c, where, signal);
    fill(title, c.protocol.includes("MQTT") ? c.user_provided_name : name);
    fill(badges, state(c.state), badge(c.protocol, "Protocol"), c.ssl && badge("TLS", "Encrypted"));
    flow.draw([
      { name: "From client", points: rates(c.recv_oct_details), text: octets(c.recv_oct_details) },
      { name: "To client", points: rates(c.send_oct_details), text: octets(c.send_oct_details) },
    ], 60, (n) => bytes(Math.round(n)));
    fill(details, facts([
      ["Blocked by", c.blocked_by && anchor(c.blocked_by, "usage", c.vhost)],
      ["User", c.user], ["Vhost", c.vhost], ["Client", `${c.peer_host}:${c.peer_port}`], ["Connected", `${date(c.connected_at)}, ${duration(Date.now() - c.connected_at)} ago`],
      ["Login", c.auth_mechanism], ["Heartbeat", c.timeout ? `${c.timeout} s` : "off"], ["Node", c.node], ["Container ID", c.container_id],
      ["Compression", c.compression ?? null],
      ["Max frame size", c.frame_max ? bytes(c.frame_max) : null], ["Channels", c.channel_max > 1 ? `${num(c.channels)} of ${num(c.channel_max)}` : null],
      ["TLS", c.ssl_protocol && `${c.ssl_protocol.replace("tlsv", "")}, ${c.ssl_cipher}`],
      ["Certificate", c.peer_cert_subject], ["Issuer", c.peer_cert_issuer], ["Validity", c.peer_cert_validity],
      ["Received", bytes(c.recv_oct)], ["Sent", bytes(c.send_oct)],
    ]));
    fill(client, objectFacts(Object.fromEntries(Object.entries(c.client_properties).map(([k, v]) => [k, show(v)])), "No client properties."));
    fill(parts, cards);
  };
  const close = () => previewDialog({
    title: "Close connection", verb: "Disconnect",
    fields: [{ name: "reason", label: "Reason (sent to the client)", value: "Closed by an operator", wide: true }],
    // The dialog limits the drops to those that it has shown.
    request: (v) => ({ method: "DELETE", where, query: { "allow-drops": true }, headers: { "X-Reason": (v.reason ?? "").replace(/[^\x20-\x7e]/g, "?") } }),
    done() {
      ctx.leave(link("connections"));
      return "Connection closed.";
    },
  });
  return objectPage(ctx, {
    kind: "connection", name, title, badges, refresh, missing: "This connection is closed.", actions: button("Close", close, "danger"),
    content: [findingsFor(ctx, "connection", name), twoColumns(flow.el, card("Details", details)), parts, card("Client properties", client)],
  });
}

function channel(ctx, name) {
  const where = `/channels${path(name)}`;
  const tiles = h("div", { class: "tiles" }), details = h("div", {}), consumers = h("div", {});
  const flow = new Chart("Rates");
  const refresh = async (signal) => {
    const c = await get(where, window(60), signal);
    fill(tiles,
      tile("Unacked", num(c.messages_unacknowledged), "awaiting acknowledgement"),
      tile("Unconfirmed", num(c.messages_unconfirmed), c.confirm ? "awaiting confirmation" : "confirms are off"),
      tile("Prefetch", prefetch(c), c.global_prefetch_count ? `${num(c.global_prefetch_count)} for the channel` : "per consumer"),
      tile("Consumers", num(c.consumer_count)));
    drawRates(flow, c.message_stats, { publish: "Publish", confirm: "Confirm", deliver_get: "Deliver", ack: "Ack" }, 60);
    fill(details, facts([
      ["Connection", anchor(c.connection_details.name, "connections", c.connection_details.name)], ["Number", String(c.number)], ["User", c.user], ["Vhost", c.vhost],
      ["Mode", c.transactional ? "transactional" : c.confirm ? "publisher confirms" : "no confirms"],
      ["Uncommitted", c.transactional ? `${plural(c.messages_uncommitted, "publish", "publishes")}, ${plural(c.acks_uncommitted, "ack")}` : null],
    ]));
    fill(consumers, consumerTable(c.consumer_details, true));
  };
  return objectPage(ctx, {
    kind: "channel", name, refresh, missing: "This channel is closed.",
    content: [tiles, twoColumns(flow.el, card("Details", details)), card("Consumers", consumers)],
  });
}
