// Exchanges: the list, and the page of one.
import { exchangeName, get, path, put } from "./api.js";
import { Chart, drawRates, window } from "./chart.js";
import { PHONE, VHOST, perSecond, text } from "./columns.js";
import { badge, badgeList, button, card, date, facts, fill, h, num, objectFacts, twoColumns } from "./dom.js";
import { NAME_FIELD, formDialog, vhostField } from "./form.js";
import { findingsFor } from "./health.js";
import { listPage } from "./list.js";
import { binder, bindingList, browser, exchangeLink, publisher, tabs } from "./messages.js";
import { objectPage } from "./object.js";

const TYPES = ["direct", "fanout", "topic", "headers", "x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random", "x-jms-topic", "x-message-deduplication", "x-delayed-message"];

const features = (x) => [
  x.durable && badge("D", "Declared as durable"),
  x.auto_delete && badge("AD", "Auto-delete: deleted when its last binding is removed"),
  x.internal && badge("I", "Internal: clients can't publish to it"),
  x.arguments?.["alternate-exchange"] && badge("AE", `Alternate exchange: ${x.arguments["alternate-exchange"]}`),
  x.arguments?.["x-super-stream"] && badge("Super stream", "Its partitions are listed under Streams"),
  x.policy && badge(x.policy, "Policy", "policy"),
];

const held = (x) => [
  ["Delayed routing", x.delayed_routing],
  ["Held messages", x.delayed_routing && num(x.messages_delayed)],
  ["Next due", x.next_delayed_at && date(x.next_delayed_at)],
];

function create(ctx) {
  formDialog("New exchange", [
    NAME_FIELD,
    vhostField(ctx),
    { name: "type", label: "Type", type: "select", options: TYPES },
    { name: "alternate", label: "Alternate exchange", hint: "Receives unroutable messages" },
    { name: "durable", label: "Durable", type: "checkbox", value: true },
    { name: "auto_delete", label: "Auto-delete", type: "checkbox" },
    { name: "internal", label: "Internal", type: "checkbox" },
    { name: "arguments", label: "Arguments", type: "json", wide: true },
  ], "Create", async (v) => {
    const args = v.alternate ? { "alternate-exchange": v.alternate, ...v.arguments } : v.arguments;
    await put(`/exchanges${path(v.vhost, v.name)}`, { type: v.type, durable: v.durable, auto_delete: v.auto_delete, internal: v.internal, arguments: args });
    return `Exchange ${v.name} created.`;
  });
}

export function exchanges(ctx) {
  if (ctx.rest.length === 2) return exchange(ctx, ctx.rest[0], ctx.rest[1] === "amq.default" ? "" : ctx.rest[1]);
  return listPage(ctx, {
    title: "Exchanges", what: "exchanges", vhosts: true, sort: "name",
    where: () => `/exchanges${ctx.scope}`,
    fields: "durable,auto_delete,internal,arguments,policy",
    actions: button("New exchange", () => create(ctx), "primary"),
    empty: "There are no exchanges here.",
    columns: [
      { title: "Name", sort: "name", class: "name", cell: (x) => exchangeLink(x.vhost, x.name) },
      VHOST,
      text("Type", "type", PHONE),
      { title: "Features", cell: (x) => badgeList(features(x)) },
      perSecond("In", "message_stats.publish_in_details.rate", { phone: true, hint: "Published to the exchange" }),
      perSecond("Out", "message_stats.publish_out_details.rate", { hint: "Routed to queues" }),
    ],
  });
}

function exchange(ctx, vhost, name) {
  const where = `/exchanges${path(vhost, exchangeName(name))}`;
  const shown = name === "" ? "(default)" : name;
  const badges = badgeList(), details = h("div", {});
  const from = bindingList(ctx, `${where}/bindings/source`, "destination", "No bindings from this exchange.");
  const to = bindingList(ctx, `${where}/bindings/destination`, "source", "No bindings to this exchange.");
  const flow = new Chart("Rates");
  const builtIn = name === "" || name.startsWith("amq.");

  const refresh = async (signal) => {
    const [x] = await Promise.all([
      get(where, window(60), signal),
      name !== "" && from.refresh(signal),
      name !== "" && to.refresh(signal),
    ]);
    fill(badges, badge(x.type, "Type"), features(x));
    document.getElementById("tab-held")?.toggleAttribute("hidden", !x.delayed_routing);
    drawRates(flow, x.message_stats, { publish_in: "In", publish_out: "Out" }, 60);
    fill(details, facts([["Vhost", x.vhost], ["Type", x.type], ["Durable", x.durable ? "yes" : "no"], ["Auto-delete", x.auto_delete ? "yes" : "no"], ["Internal", x.internal ? "yes" : "no"], ["Policy", x.policy], ...held(x)]), h("h3", {}, "Arguments"), objectFacts(x.arguments));
  };

  return objectPage(ctx, {
    kind: "exchange", name: shown, vhost, badges, refresh,
    removal: !builtIn && { where, text: `The exchange ${shown} and its bindings will be deleted.` },
    content: [
      findingsFor(ctx, "exchange", exchangeName(name), vhost),
      tabs(ctx, [
        { id: "state", title: "State", content: twoColumns(flow.el, card("Details", details)) },
        { id: "bindings", title: "Bindings", content: name === "" ? card(null, "Every queue is bound to the default exchange by its name.")
          : [h("h2", {}, "From this exchange"), from.content, h("h2", {}, "To this exchange"), to.content, card("Add binding", binder(vhost, { from: name }))] },
        { id: "publish", title: "Publish", content: card("Publish a message", publisher(vhost, name)) },
        { id: "held", title: "Held messages", load: async () => browser(ctx, vhost, name, { held: true }) },
      ]),
    ],
  });
}
