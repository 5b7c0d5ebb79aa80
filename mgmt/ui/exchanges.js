// Exchanges: the list, and the page of one.
import { exchangeName, get, path, put } from "./api.js";
import { Chart, drawRates, window } from "./chart.js";
import { anchor, badge, button, card, date, facts, fill, h, heading, link, num, objectFacts, rate } from "./dom.js";
import { formDialog } from "./form.js";
import { findingsFor } from "./health.js";
import { listPage } from "./list.js";
import { binder, bindingList, browser, exchangeLink, publisher, tabs } from "./messages.js";
import { previewDialog } from "./preview.js";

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
    { name: "name", label: "Name", required: true },
    { name: "vhost", label: "Vhost", type: "select", options: ctx.vhosts, value: ctx.vhost || "/" },
    { name: "type", label: "Type", type: "select", options: TYPES },
    { name: "alternate", label: "Alternate exchange", hint: "Receives unroutable messages" },
    { name: "durable", label: "Durable", type: "checkbox", value: true },
    { name: "auto_delete", label: "Auto-delete", type: "checkbox" },
    { name: "internal", label: "Internal", type: "checkbox" },
    { name: "arguments", label: "Arguments", type: "json", wide: true },
  ], "Create", async (v) => {
    const args = v.alternate ? { "alternate-exchange": v.alternate, ...v.arguments } : v.arguments;
    await put(`/exchanges${path(v.vhost, v.name)}`, { type: v.type, durable: v.durable, auto_delete: v.auto_delete, internal: v.internal, arguments: args });
    ctx.refresh();
    return `Exchange ${v.name} created.`;
  });
}

export function exchanges(ctx) {
  if (ctx.rest.length === 2) return exchange(ctx, ctx.rest[0], ctx.rest[1] === "amq.default" ? "" : ctx.rest[1]);
  return listPage(ctx, {
    title: "Exchanges", what: "exchanges", vhosts: true, sort: "name",
    where: () => (ctx.vhost ? `/exchanges${path(ctx.vhost)}` : "/exchanges"),
    fields: "name,vhost,type,durable,auto_delete,internal,arguments,policy,message_stats.publish_in_details.rate,message_stats.publish_out_details.rate",
    actions: button("New exchange", () => create(ctx), "primary"),
    empty: "There are no exchanges here.",
    columns: [
      { title: "Name", sort: "name", class: "name", cell: (x) => exchangeLink(x.vhost, x.name) },
      { title: "Vhost", sort: "vhost", cell: (x) => x.vhost },
      { title: "Type", phone: true, sort: "type", cell: (x) => x.type },
      { title: "Features", cell: (x) => h("span", { class: "badges" }, features(x)) },
      { title: "In", phone: true, hint: "Published to the exchange", sort: "message_stats.publish_in_details.rate", num: true, cell: (x) => rate(x.message_stats?.publish_in_details?.rate) },
      { title: "Out", hint: "Routed to queues", sort: "message_stats.publish_out_details.rate", num: true, cell: (x) => rate(x.message_stats?.publish_out_details?.rate) },
    ],
  });
}

function exchange(ctx, vhost, name) {
  const where = `/exchanges${path(vhost, exchangeName(name))}`;
  const shown = name === "" ? "(default)" : name;
  const badges = h("span", { class: "badges" }), details = h("div", {});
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
  const remove = () => previewDialog({
    title: "Delete exchange", verb: "Delete",
    text: `The exchange ${shown} and its bindings will be deleted.`,
    request: () => ({ method: "DELETE", where }),
    done: () => {
      ctx.leave(link("exchanges"));
      return `Exchange ${shown} deleted.`;
    },
  });

  return {
    title: shown, every: 3000, refresh, missing: `There is no exchange ${shown} in the vhost ${vhost}.`, back: ["exchanges", "All exchanges"],
    content: [
      heading(
        h("div", {}, h("p", { class: "crumbs" }, anchor("Exchanges", "exchanges"), " in vhost ", vhost), h("h1", {}, shown), badges),
        h("div", { class: "buttons" }, !builtIn && button("Delete", remove, "danger"))),
      findingsFor(ctx, "exchange", exchangeName(name), vhost),
      tabs(ctx, [
        { id: "state", title: "State", content: h("div", { class: "grid two" }, flow.el, card("Details", details)) },
        { id: "bindings", title: "Bindings", content: name === "" ? card(null, "Every queue is bound to the default exchange by its name.")
          : [h("h2", {}, "From this exchange"), from.content, h("h2", {}, "To this exchange"), to.content, card("Add binding", binder(ctx, vhost, { from: name }))] },
        { id: "publish", title: "Publish", content: card("Publish a message", publisher(ctx, vhost, name)) },
        { id: "held", title: "Held messages", load: async () => browser(ctx, vhost, name, { held: true }) },
      ]),
    ],
  };
}
