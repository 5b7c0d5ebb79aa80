// What the pages of queues and exchanges have in common: publishing, reading and binding.
import { call, exchangeName, get, path, post } from "./api.js";
import { actionColumn } from "./columns.js";
import { deadLetters } from "./deadletters.js";
import { anchor, badge, button, buttonRow, card, duration, fill, h, note, num, objectFacts, plural } from "./dom.js";
import { form, formDialog, without } from "./form.js";
import { pagedList } from "./list.js";
import { SHOWN, messageRow, messageTable } from "./messagetable.js";
import { previewDialog } from "./preview.js";
import { reasonOf } from "./undo.js";

// publisher is a form that publishes to an exchange; key: the routing key, unless the user gives it.
export function publisher(vhost, exchange, key) {
  const list = [
    key === undefined && { name: "routing_key", label: "Routing key" },
    { name: "payload", label: "Payload", type: "text", rows: 6, wide: true },
    { name: "encoding", label: "Payload encoding", type: "select", options: [["string", "text"], ["base64", "base64"]] },
    { name: "delivery_mode", label: "Delivery mode", type: "select", options: [["2", "persistent"], ["1", "transient"]] },
    { name: "headers", label: "Headers", type: "json", hint: 'A JSON object, such as {"x-delay": 5000}' },
  ].filter(Boolean);
  const texts = ["content_type", "content_encoding", "correlation_id", "reply_to", "expiration", "message_id", "type", "user_id", "app_id"];
  const more = { title: "More properties", fields: [...texts.map((name) => ({ name, label: name })), { name: "priority", label: "priority", type: "number", min: 0, max: 255 }, { name: "timestamp", label: "timestamp", type: "number" }] };
  return form(list, [{
    text: "Publish", run: async (v) => {
      const properties = without(Object.fromEntries([...texts, "priority", "timestamp"].map((k) => [k, v[k]])));
      properties.delivery_mode = Number(v.delivery_mode);
      if (Object.keys(v.headers).length > 0) properties.headers = v.headers;
      const { routed } = await post(`/exchanges${path(vhost, exchangeName(exchange))}/publish`, { routing_key: key ?? v.routing_key, payload: v.payload, payload_encoding: v.encoding, properties });
      if (!routed) throw new Error("The message was published but not routed: no binding matches.");
      return "Published.";
    },
  }], { label: "Publish a message", more });
}

// fetchFull repeats a browse request to get the message at index without truncation.
export async function fetchFull(where, query, index, { sequence, state }) {
  const from = state === "stored" ? { offset: sequence } : index === 0 ? query
    : { ...query, cursor: (await get(where, { ...query, count: index, truncate: 0 })).cursor };
  const [m] = (await get(where, { ...from, encoding: query.encoding, count: 1, truncate: undefined })).messages;
  if (m?.sequence !== sequence) throw new Error("Cannot fetch the payload because the queue has changed. Browse again.");
  return m;
}

const DEEDS = {
  move: { title: "Move", done: "moved", to: true, text: "The messages will be appended to the destination queue and removed from this queue." },
  copy: { title: "Copy", done: "copied", to: true, text: "Copies will be appended to the destination queue. The originals stay in this queue." },
  replay: { title: "Replay", done: "replayed", through: true, text: "Dead letters will be returned to their original queue. Other messages stay in this queue." },
  delete: { title: "Delete", done: "deleted", kind: "danger", text: "The messages will be removed from this queue." },
};

/** The states whose messages have actions. Held messages belong to an exchange. */
const ACTIONABLE = ["ready", "delayed", "retrying", "held"];

/** @param {string} vhost @param {string} source @param {string} state */
const messagesPath = (vhost, source, state) => `/${state === "held" ? "exchanges" : "queues"}${path(vhost, source)}/messages`;

/** @param {string} state */
const apiState = (state) => (state === "held" ? "delayed" : state);

const STEP = 5000; // messages of one request: so often progress is shown, and Stop is heard

/** Waits for ms, or until the signal aborts. @param {number} ms @param {AbortSignal} signal */
const pause = (ms, signal) => new Promise((resolve) => {
  signal.onabort = resolve;
  setTimeout(resolve, signal.aborted ? 0 : ms);
});

/** Returns the conditions of filterOf in words. @param {Record<string, any>} f */
function describeFilter(f) {
  const value = (text) => (f.use_regex ? `/${text}/` : `"${text}"`);
  const pairs = (noun, all = {}) => Object.entries(all).flatMap(([name, texts]) => texts.map((text) => `the ${noun} ${name}${text === null ? "" : ` = ${value(text)}`}`));
  return [
    f.body && `${value(f.body)} in the body`, f.routing_key && `the routing key ${value(f.routing_key)}`, f.exchange && `the exchange "${f.exchange}"`,
    f.source_queue && `the source queue ${value(f.source_queue)}`, f.reason && `the reason ${value(f.reason)}`,
    ...pairs("header", f.headers), ...pairs("property", f.properties),
    f.older_than >= 0 && `an age of at least ${f.older_than} s`, f.newer_than >= 0 && `an age of at most ${f.newer_than} s`,
  ].filter(Boolean).join(" and ");
}

/** @typedef {{ done: number, failed: number, dropped: number, more: boolean, reason?: string }} Transferred */

const whyLeft = (result) => reasonOf(result, "select Allow drops");

// treat asks how, and then treats messages in steps until it is through or the user leaves. picked are sequence numbers;
// without any, all that fit the filter are meant. then is called when something was done.
function treat(vhost, queue, name, { picked = [], selection, filter, state = "ready", limit = 1000, rate }, then) {
  const deed = DEEDS[name];
  const which = picked.length > 0 ? { sequences: picked, selection } : filter ? { filter } : { all: true };
  const whichText = picked.length > 0 ? (picked.length === 1 ? "Applies to the selected message." : `Applies to the ${num(picked.length)} selected messages.`)
    : filter ? `Applies to the ${state} messages of ${queue} with ${describeFilter(filter)}, in delivery order, including those not shown.`
      : `Applies to all ${state} messages of ${queue}, in delivery order, up to the maximum.`;
  /** @param {Transferred} t */
  const gone = (t) => (t.more ? 0 : Math.max(0, picked.length - t.done - t.failed));
  /** @param {Transferred} t */
  const caveats = (t) => [
    t.reason,
    gone(t) > 0 && `${plural(gone(t), "is", "are")} no longer in the queue.`,
    picked.length === 0 && t.more && "More messages may match.",
  ];
  /** @type {import("./preview.js").Perform} */
  const perform = async ({ where, body, query, undos }, { transfer: shown }, progress, { rate = Infinity }) => {
    const pinned = { ...body, selection: shown.selection, allow_drops: body.allow_drops && shown.dropped > 0 };
    const total = { done: 0, failed: 0, dropped: 0, more: true };
    const unfinished = () => total.more && total.done < shown.done;
    const stop = new AbortController(); // it lets the current request finish, so the count is exact
    const report = () => fill(progress, h("p", {}, `${num(total.done)} of ${num(shown.done)} ${deed.done}…`), h("div", {}, button("Stop", () => stop.abort())));
    report();
    try {
      while (unfinished() && progress.isConnected && !stop.signal.aborted) {
        const began = performance.now();
        const batch = { ...pinned, cursor: total.cursor, limit: Math.min(STEP, rate, shown.done - total.done) };
        const next = await call("POST", where, { body: batch, query, undos });
        for (const counter of ["done", "failed", "dropped"]) total[counter] += next[counter];
        Object.assign(total, { more: next.more, cursor: next.cursor, reason: total.reason ?? whyLeft(next) });
        report();
        const wait = began + (1000 * next.done) / rate - performance.now();
        if (wait > 0 && unfinished()) await pause(wait, stop.signal);
      }
    } catch (e) {
      if (total.done === 0) throw e;
      total.reason = e.message; // what is done is done
    }
    if (total.done > 0) then();
    // The action stops at the previewed count, so only the preview has seen the messages after it.
    if (total.more && total.done === shown.done) {
      Object.assign(total, { more: shown.more, failed: Math.max(total.failed, shown.failed), reason: total.reason ?? whyLeft(shown) });
    }
    const { done, failed, dropped, reason } = total;
    const told = [
      unfinished() && "Stopped.", `${num(done)} ${deed.done}.`, dropped > 0 && `The destination dropped ${num(dropped)}.`,
      failed > 0 && `${num(failed)} failed and ${failed === 1 ? "remains" : "remain"} in the queue.`, ...caveats(total),
    ].filter(Boolean).join(" ");
    if ((failed > 0 || reason || gone(total) > 0 || unfinished()) && progress.isConnected) throw new Error(told);
    return told;
  };
  previewDialog({
    title: `${deed.title} messages`, text: `${whichText} ${deed.text}`, verb: deed.title, kind: deed.kind ?? "primary", erases: name === "delete",
    fields: [
      deed.to && { name: "to", label: "Destination queue", required: true },
      picked.length === 0 && { name: "limit", label: "Maximum", type: "number", value: limit, min: 1, required: true },
      name !== "delete" && { name: "rate", label: "Messages per second", type: "number", value: rate, min: 1, placeholder: "Unlimited" },
      deed.through && { name: "through_exchange", label: "Republish to the original exchange", type: "checkbox", hint: "Routes by the current bindings instead of directly to the original queue" },
      name !== "delete" && { name: "allow_drops", label: "Allow drops", type: "checkbox", hint: "Continues when a full destination drops messages" },
    ].filter(Boolean),
    request: (v) => ({ method: "POST", where: `${messagesPath(vhost, queue, state)}/${name}`, body: { limit: picked.length, state: apiState(state), ...which, ...v, rate: undefined } }),
    details: ({ transfer: t }, { rate }) => [
      `${plural(t.done, "message")} will be ${deed.done}.`, t.failed > 0 && `${num(t.failed)} cannot be ${deed.done}:`, ...caveats({ ...t, reason: whyLeft(t) }),
      t.done > rate && `That takes about ${duration((1000 * t.done) / rate)}. Keep this dialog open.`,
    ].filter(Boolean),
    perform, done: (told) => told,
  });
}

/** Groups the conditions NAME and NAME=VALUE by name. @param {...string} texts */
function named(...texts) {
  const byName = new Map();
  for (const text of texts.filter(Boolean)) {
    const [name, ...value] = text.split("=");
    byName.set(name, [...(byName.get(name) ?? []), value.length > 0 ? value.join("=") : null]);
  }
  return byName.size > 0 ? Object.fromEntries(byName) : undefined;
}

// filterOf is a search as the body of a request has it; undefined if it is for all messages.
function filterOf(v) {
  const filter = without({ body: v.body, routing_key: v.routing_key, exchange: v.exchange, source_queue: v.source_queue, reason: v.reason, headers: named(v.header, v.header2), properties: named(v.property), older_than: v.older_than, newer_than: v.newer_than });
  return Object.keys(filter).length > 0 ? { ...filter, use_regex: v.use_regex } : undefined;
}

// startOf converts a local time, because the broker does not know the user's time zone.
export const startOf = (text) => (/^\d{4}-/.test(text) && new Date(text).toJSON()) || text;

export const START_FIELD = { name: "offset", label: "Start at", value: "first", hint: "first, last, an offset, an age such as 1h, or a time such as 2025-01-31 08:00" };
export const KEY_FIELD = { name: "record_key", label: "Record key", hint: "as Kafka consumers see it" };

// browser pages through a queue and searches it, without disturbing it, and treats what is selected or found.
// With held, queue names an exchange.
export function browser(ctx, vhost, queue, { stream, held }) {
  const states = held ? ["held"] : ["ready", "unacked", "delayed", "retrying", "retained"];
  const initial = states.find((s) => s === ctx.query.get("state")) ?? states[0];
  const out = h("div", { class: "messages" });
  const more = buttonRow();
  const said = h("p", { class: "quiet", "aria-live": "polite" });
  const gaps = h("div", { role: "status" });
  const tools = h("div", { class: "tools", role: "group", "aria-label": "Message actions", hidden: true });
  const all = h("input", { type: "checkbox", onchange: () => (boxes.forEach((b) => (b.checked = all.checked)), count()) });
  const target = h("span", { class: "quiet", "aria-live": "polite" });
  let shown, looked, boxes, selection, filter, last, requests = 0;
  const formState = () => new URLSearchParams(new FormData(el)).toString();
  let browsedState; // of the form that the results belong to; undefined during a search
  const picked = () => boxes.filter((b) => b.checked).map((b) => Number(b.value));
  const count = () => {
    const n = picked().length;
    all.checked = n > 0 && n === boxes.length;
    all.indeterminate = n > 0 && n < boxes.length;
    // An action uses the last search, so it would ignore whatever was typed since.
    const stale = formState() !== browsedState;
    for (const action of tools.querySelectorAll("button")) action.disabled = stale;
    // The broker takes from the head of the queue, so it cannot follow a selection or a search.
    takeButton.disabled ||= n > 0 || filter !== undefined;
    takeButton.hidden = last.state !== "ready";
    if (stale) fill(target, "Press Browse to apply the search first.");
    else fill(target, n > 0 ? `${num(n)} selected` : `none selected: applies to all ${filter ? "matching" : last.state} messages`);
  };
  const reload = () => {
    browse(last).catch((e) => fill(said, e.message));
    causes.refresh();
    ctx.refresh();
  };
  const causes = deadLetters(vhost, queue, {
    Show: (cause) => {
      el.reset();
      for (const [name, value] of Object.entries({ ...cause, count: last.count })) el.elements[name].value = value;
      el.querySelector("details").open = true;
      el.requestSubmit();
      el.scrollIntoView();
    },
    "Replay group…": (cause) => treat(vhost, queue, "replay", { filter: cause, limit: 1_000_000, rate: 100 }, reload),
  });
  const take = async (v) => {
    // A taken message cannot be fetched again, so it is not truncated.
    const list = await post(`/queues${path(vhost, queue)}/get`, { count: v.count, encoding: "auto", ackmode: "ack_requeue_false" });
    requests++; // a page that is still loading must not join these rows
    out.replaceChildren(messageTable());
    out.firstChild.append(...list.map((m, index) => messageRow(vhost, m, { index, open: list.length === 1 })));
    fill(more);
    fill(said, `${plural(list.length, "message")} taken from the queue. Browse replaces this list. Its numbers count the taken messages.`);
    tools.hidden = true;
    return `${num(list.length)} taken.`;
  };
  const takeButton = button("Take…", () => formDialog("Take messages", [
    { name: "count", label: "Messages", type: "number", value: 1, min: 1, max: 1000, required: true, wide: true, hint: "The first ready messages are consumed and shown here. They leave the queue as acknowledged, so the trash does not keep them. One request takes about 64 MiB at most." },
  ], "Take", take, { kind: "danger" }), "small danger");
  takeButton.title = "Consumes the first ready messages. It is disabled during a search or a selection.";
  tools.append(h("label", { class: "inline" }, all, "Select all shown"), target, buttonRow(Object.entries(DEEDS).filter(([name]) => !held || name !== "replay").map(([name, deed]) =>
    button(`${deed.title}…`, () => treat(vhost, queue, name, { picked: picked(), selection, filter, state: last.state }, reload), `small ${deed.kind ?? ""}`)), takeButton));
  const page = async (query, cursor) => {
    const where = messagesPath(vhost, queue, last.state);
    const request = ++requests;
    const b = await get(where, { ...query, cursor });
    if (request !== requests) return; // a later request has replaced it
    gaps.append(...(b.stream?.gaps ?? []).map((g) => h("p", { class: g.reason === "damaged" ? "problem" : "note" }, g.description)));
    selection = b.selection;
    looked += b.scanned;
    shown += b.messages.length;
    out.firstChild.append(...b.messages.map((m, index) => {
      const checkbox = ACTIONABLE.includes(m.state) && h("input", { type: "checkbox", value: m.sequence, "aria-label": `Select message ${m.sequence}`, onchange: count });
      if (checkbox) boxes.push(checkbox);
      return messageRow(vhost, m, { index, checkbox, open: shown === 1, source: held ? undefined : { queue, selection }, fetchFull: () => fetchFull(where, { ...query, cursor }, index, m) });
    }));
    fill(said, shown === 0 && !b.more ? "No matching messages." : `${num(shown)} shown, ${num(looked)} scanned${b.more ? "; more available" : ""}.`);
    fill(more, b.more && button("More", () => page(query, b.cursor).catch((e) => fill(said, e.message))));
    tools.hidden = !ACTIONABLE.includes(query.state) || shown === 0;
    count();
  };
  const browse = async (v) => {
    if (v.reason === "max_length" && !v.use_regex) v = { ...v, reason: "maxlen" }; // the trash's spelling
    out.replaceChildren(messageTable(stream));
    fill(gaps);
    fill(more);
    shown = looked = 0;
    boxes = [];
    filter = filterOf(v);
    last = v;
    await page({ ...without(v), state: apiState(v.state), header: [v.header, v.header2], header2: undefined, offset: startOf(v.offset?.trim()), use_regex: v.use_regex ? "true" : undefined, truncate: SHOWN });
  };
  const search = async (v) => {
    const state = formState();
    browsedState = undefined;
    count();
    await browse(v);
    browsedState = state;
    count();
  };
  const el = form([
    ...(stream ? [START_FIELD, KEY_FIELD] : [{ name: "state", label: "Message state", type: "select", options: states, value: initial }]),
    { name: "body", label: "Body contains" },
    { name: "routing_key", label: "Routing key" },
    { name: "header", label: "Header", hint: "name, or name=value" },
  ], [{ text: "Browse", run: search }], {
    label: "Browse messages", more: {
      title: "More filters", fields: [
        { name: "count", label: "Messages per page", type: "number", value: 20, min: 1, max: 1000, required: true },
        { name: "exchange", label: "Exchange", hint: "amq.default for the default exchange" },
        { name: "source_queue", label: "Source queue", hint: "of a dead letter" },
        { name: "reason", label: "Reason", hint: "rejected, expired, maxlen or delivery_limit" },
        { name: "header2", label: "Second header", hint: "Both conditions must match" },
        { name: "property", label: "Property", hint: "name, or name=value" },
        { name: "older_than", label: "Min age (s)", type: "number", min: 0, step: 0.001 },
        { name: "newer_than", label: "Max age (s)", type: "number", min: 0, step: 0.001 },
        { name: "use_regex", label: "Regular expressions", type: "checkbox", hint: "for body, routing key, source queue, reason and values" },
      ],
    },
  });
  browsedState = formState();
  el.addEventListener("input", count);
  browse({ count: 20, state: stream ? "stored" : initial }).catch((e) => fill(said, e.message));
  const about = stream ? "Browsing does not affect consumers or stored offsets."
    : "Browsing does not change message order, delivery counts or redelivered flags. You can move, copy or delete messages that are ready or scheduled.";
  return [!stream && !held && card("Dead letters", causes.content), card("Browse and search", note(about), el, said, gaps, !stream && tools, out, more)];
}

export const exchangeLink = (vhost, name) => anchor(name === "" ? "(default)" : name, "exchanges", vhost, exchangeName(name));

// end names what a binding leads to.
const end = (b) => anchor(b.destination, `${b.destination_type}s`, b.vhost, exchangeName(b.destination));

// bindingList lists bindings, with the end that the page is not about.
export function bindingList(ctx, where, other, empty) {
  const unbind = (b) => previewDialog({
    title: "Unbind", verb: "Unbind", text: `Messages from ${b.source} with the key "${b.routing_key}" will no longer reach ${b.destination}.`,
    request: () => ({ method: "DELETE", where: `/bindings${path(b.vhost, "e", b.source, b.destination_type[0], exchangeName(b.destination), b.properties_key)}` }),
    done: () => "Unbound.",
  });
  const columns = [
    other === "source" ? { title: "From exchange", cell: (b) => exchangeLink(b.vhost, b.source) } : { title: "To", cell: (b) => [end(b), " ", badge(b.destination_type, "")] },
    { title: "Routing key", cell: (b) => h("code", {}, b.routing_key) },
    { title: "Arguments", cell: (b) => objectFacts(b.arguments, "") },
    actionColumn((b) => button("Unbind", () => unbind(b), "small")),
  ];
  const what = other === "source" ? "incoming bindings" : "outgoing bindings";
  // A page can have two such lists, so their state stays out of the URL.
  return pagedList({ ...ctx, query: new URLSearchParams("size=25"), remember() {} },
    { title: what, what, by: `key or ${other}`, where: () => where, query: { paginate: true }, columns, empty });
}

// binder is a form that binds; from and to are given, or asked for.
export function binder(vhost, { from, to }) {
  const list = [
    from === undefined && { name: "source", label: "From exchange", required: true },
    to === undefined && { name: "kind", label: "To", type: "select", options: [["q", "queue"], ["e", "exchange"]] },
    to === undefined && { name: "destination", label: "Destination name", required: true },
    { name: "routing_key", label: "Routing key" },
    { name: "arguments", label: "Arguments", type: "json", hint: 'For a headers exchange, such as {"x-match": "any", "kind": "order"}' },
  ].filter(Boolean);
  return form(list, [{
    text: "Bind", run: async (v, el) => {
      await post(`/bindings${path(vhost, "e", from ?? v.source, to?.kind ?? v.kind, to?.name ?? v.destination)}`, { routing_key: v.routing_key, arguments: v.arguments });
      el.reset();
      return "Bound.";
    },
  }], { label: "Bind" });
}

// tabs is a row of panels, one shown; which one is in the address. A tab's load makes its content when it is first shown.
export function tabs(ctx, list) {
  const shown = list.find((t) => t.id === ctx.query.get("tab")) ?? list[0];
  const panels = list.map((t) => h("div", { role: "tabpanel", id: `panel-${t.id}`, "aria-labelledby": `tab-${t.id}`, hidden: t !== shown }, t.content));
  const load = (i) => {
    list[i].load?.().then((content) => fill(panels[i], content));
    list[i].load = null;
  };
  load(list.indexOf(shown));
  const pick = (i, focus) => {
    load(i);
    buttons.forEach((b, j) => {
      b.setAttribute("aria-selected", i === j);
      b.tabIndex = i === j ? 0 : -1;
      panels[j].hidden = i !== j;
    });
    if (focus) buttons[i].focus();
    ctx.query.set("tab", list[i].id);
    ctx.remember(ctx.query);
  };
  const buttons = list.map((t, i) => h("button", {
    type: "button", role: "tab", id: `tab-${t.id}`, "aria-controls": `panel-${t.id}`, "aria-selected": String(t === shown), tabindex: t === shown ? 0 : -1,
    onclick: () => pick(i),
    onkeydown: (e) => {
      const step = { ArrowRight: 1, ArrowLeft: -1 }[e.key];
      if (step) pick((i + step + list.length) % list.length, true);
    },
  }, t.title));
  return [h("div", { class: "tabs", role: "tablist" }, buttons), panels];
}
