// The state of the whole broker.
import { get } from "./api.js";
import { bucketCard, bucketStatus } from "./bucket.js";
import { Chart, drawLengths, drawRates, rangeSelect, window } from "./chart.js";
import { anchor, badge, buttonRow, bytes, card, compact, duration, facts, fill, h, heading, link, num, plural, rate, table, tile, twoColumns } from "./dom.js";
import { topFindings } from "./health.js";

const meter = (label, value, limit, text, high) =>
  h("div", { class: "meter" }, h("div", {}, h("span", {}, label), h("b", {}, text)),
    limit > 0 && h("progress", { max: limit, value: Math.min(value, limit), class: high ? "high" : "", "aria-label": label }));

export function node(n) {
  const diskLimit = n.disk_free_limit > 0;
  return [
    meter("Memory", n.mem_used, n.mem_limit, n.mem_limit > 0 ? `${bytes(n.mem_used)} of ${bytes(n.mem_limit)}` : bytes(n.mem_used), n.mem_alarm),
    n.fd_total !== undefined && meter("Open files", n.fd_used, n.fd_total, `${num(n.fd_used)} of ${num(n.fd_total)}`),
    facts([
      ["Disk free", n.disk_free > 0 ? `${bytes(n.disk_free)}${diskLimit ? `, alarm below ${bytes(n.disk_free_limit)}` : ""}` : null],
      ["Uptime", duration(n.uptime)],
      ["Data", n.db_dir === "" ? "in memory only" : n.db_dir],
      ["Processors", n.processors && num(n.processors)],
    ]),
  ];
}

const NODES = [
  { title: "Name", cell: (n) => anchor(n.name, "nodes", n.name) },
  { title: "State", cell: (n) => {
    const problem = !n.running ? "unreachable" : n.mem_alarm ? "memory alarm" : n.disk_free_alarm && "disk alarm";
    return badge(problem || "running", "State", problem ? "warn" : "good");
  } },
  { title: "Memory", num: true, cell: (n) => bytes(n.mem_used) },
  { title: "Disk free", num: true, class: "optional", cell: (n) => bytes(n.disk_free) },
  { title: "Uptime", num: true, class: "optional", cell: (n) => n.running && duration(n.uptime) },
];

export function overview(ctx) {
  const tiles = h("div", { class: "tiles" });
  const counts = h("div", { class: "tiles small" });
  const lengths = new Chart("Queued messages");
  const flow = new Chart("Message rates");
  const machine = card();
  const backup = h("div", { class: "backup", hidden: true });
  const ports = h("div", {});
  const range = rangeSelect(ctx);
  const churnCharts = [
    [new Chart("Connection churn"), { connection_created: "Opened", connection_closed: "Closed" }],
    [new Chart("Channel churn"), { channel_created: "Opened", channel_closed: "Closed" }],
    [new Chart("Queue churn"), { queue_declared: "Declared", queue_created: "Created", queue_deleted: "Deleted" }],
  ];

  const refresh = async (signal) => {
    const seconds = Number(range.value);
    const [o, nodes, bucket] = await Promise.all([
      get("/overview", { ...window(seconds), columns: "node,cluster_name,product_version,queue_totals,streams,messages_stored,messages_stored_details,message_stats,object_totals,listeners,churn_rates" }, signal),
      ctx.user.monitors ? get("/nodes", { columns: "name,running,mem_used,mem_limit,mem_alarm,disk_free_alarm,disk_free,disk_free_limit,fd_used,fd_total,uptime,db_dir,processors" }, signal) : [],
      ctx.user.monitors && bucketStatus(signal),
    ]);
    const q = o.queue_totals, m = o.message_stats ?? {}, n = o.object_totals, churn = o.churn_rates ?? {};
    const r = (name) => rate(m[`${name}_details`]?.rate);
    fill(tiles,
      tile("Ready", num(q.messages_ready - (o.messages_stored ?? 0)), "awaiting delivery"),
      tile("Unacked", num(q.messages_unacknowledged), "awaiting ack"),
      tile("Published", r("publish"), `${compact(m.publish ?? 0)} total`),
      tile("Delivered", r("deliver_get"), `${compact(m.deliver_get ?? 0)} total`),
      tile("Acknowledged", r("ack"), `${compact(m.ack ?? 0)} total`),
      tile("Unroutable", rate((m.return_unroutable_details?.rate ?? 0) + (m.drop_unroutable_details?.rate ?? 0)), `${compact((m.return_unroutable ?? 0) + (m.drop_unroutable ?? 0))} total`));
    fill(counts,
      tile("Connections", num(n.connections), `${compact(churn.connection_created ?? 0)} opened`, link("connections")),
      tile("Channels", num(n.channels), `${compact(churn.channel_created ?? 0)} opened`, link("channels")),
      tile("Queues", num(n.queues), `${compact(churn.queue_created ?? 0)} created`, link("queues")),
      o.streams && tile("Stream messages", num(o.messages_stored ?? 0), `in ${plural(o.streams, "stream")}`, link("streams")),
      tile("Exchanges", num(n.exchanges), null, link("exchanges")),
      tile("Consumers", num(n.consumers), null, link("consumers")));
    drawLengths(lengths, q, seconds, o);
    drawRates(flow, m, { publish: "Publish", confirm: "Confirm", deliver_get: "Deliver", ack: "Ack", redeliver: "Redeliver" }, seconds);
    for (const [chart, names] of churnCharts) drawRates(chart, churn, names, seconds);
    fill(machine, h("h2", {}, nodes.length > 1 ? "Nodes" : "Node"), nodes.length > 1 ? table("Nodes", NODES, nodes) : nodes.map(node));
    backup.hidden = !bucket;
    fill(backup, bucket && bucketCard(bucket));
    fill(ports, table("Ports", [
      { title: "Protocol", cell: (l) => l.protocol },
      { title: "Address", cell: (l) => l.ip_address },
      { title: "Port", num: true, cell: (l) => String(l.port) },
      { title: "TLS", cell: (l) => (l.tls ? "yes" : "no") },
    ], o.listeners ?? [], "No listeners are visible to this user."));
  };

  return {
    title: "Overview", every: 5000, refresh,
    content: [
      heading(h("h1", {}, "Overview"), buttonRow(range)),
      topFindings(ctx), tiles, twoColumns(lengths.el, flow.el), counts, backup,
      ctx.user.monitors && twoColumns(machine, card("Ports", ports)),
      h("div", { class: "grid three" }, churnCharts.map(([chart]) => chart.el)),
    ],
  };
}
