// Lists that the broker filters, sorts and cuts into pages, so that ten thousand rows cost as much as fifty.
import { get } from "./api.js";
import { columnChooser } from "./columns.js";
import { buttonRow, fill, h, heading, num } from "./dom.js";

const SIZES = ["25", "50", "100", "500"];

// listPage makes a page of a list. o: title, what ("queues"), where() (the path), fields (those that no column sorts by), columns
// { title, sort, cell, num }, actions (buttons), sort and desc (the first order). Its state is in the address, so that a link shows the same.
export function listPage(ctx, o) {
  const { refresh, content } = pagedList(ctx, o, columnChooser(o.what, o.columns, ctx.refresh));
  return {
    title: o.title, vhosts: o.vhosts, every: 5000, refresh,
    content: [heading(h("h1", {}, o.title), buttonRow(o.actions)), content],
  };
}

const cellClass = (c) => `${c.num ? "num" : c.class ?? ""}${c.optional ? " optional" : ""}${c.optional && c.minWidth ? ` from-${c.minWidth}` : ""}`;

// pagedList is the filter, table and pager. o.query adds parameters; o.by names the searched fields, and
// o.hides the rows that only a filter finds. o.fetchPage replaces get for a list that the API cannot page.
export function pagedList(ctx, o, chooser) {
  const q = ctx.query;
  const fields = o.fields && [o.fields, ...o.columns.flatMap((c) => c.sort ?? [])].join();
  const body = h("div", {});
  const foot = h("nav", { class: "pager", "aria-label": `Pages of ${o.what}` });
  const problem = h("p", { class: "problem", role: "alert" });
  const state = () => ({ page: Number(q.get("page") ?? 1), size: q.get("size") ?? "50", sort: q.get("sort") ?? o.sort, desc: q.get("desc") === "1" || (!q.has("sort") && o.desc), name: q.get("name") ?? "", regex: q.get("regex") === "1" });

  const set = (changes) => {
    for (const [k, v] of Object.entries({ page: null, ...changes })) v === null || v === "" || v === false ? q.delete(k) : q.set(k, v === true ? "1" : v);
    ctx.remember(q);
    ctx.refresh();
  };

  let typing;
  const filter = h("input", {
    type: "search", placeholder: `Filter by ${o.by ?? "name"}`, "aria-label": `Filter ${o.what} by ${o.by ?? "name"}`, value: state().name, spellcheck: "false",
    oninput: () => (clearTimeout(typing), typing = setTimeout(() => set({ name: filter.value }), 250)),
  });
  const flag = (name, label) => h("label", { class: "inline" }, h("input", { type: "checkbox", checked: q.get(name) === "1", onchange: (e) => set({ [name]: e.target.checked }) }), label);
  const size = h("select", { "aria-label": "Rows per page", onchange: () => set({ size: size.value }) },
    SIZES.map((s) => h("option", { value: s, selected: s === state().size }, `${s} rows`)));

  const head = (c) => {
    const s = state();
    if (!c.sort) return h("th", { scope: "col", class: cellClass(c) }, c.title);
    const sorted = s.sort === c.sort;
    return h("th", { scope: "col", class: cellClass(c), "aria-sort": sorted ? (s.desc ? "descending" : "ascending") : "none" },
      h("button", { type: "button", class: "sort", title: c.hint, onclick: () => set({ sort: c.sort, desc: sorted ? !s.desc : c.num === true }) }, c.title, h("span", { class: "arrow", "aria-hidden": "true" }, sorted ? (s.desc ? "▼" : "▲") : "")));
  };

  const refresh = async (signal) => {
    const s = state();
    let answer;
    try {
      answer = await (o.fetchPage ?? get)(o.where(), { ...o.query, ...(o.hides && { [`hide_${o.hides}`]: !q.has("all") && !s.name }), page: s.page, page_size: s.size, sort: s.sort, sort_reverse: s.desc, search: s.name, use_regex: s.regex ? "true" : undefined, columns: fields }, signal);
    } catch (e) {
      if (e.error === "page_out_of_range") return set({ page: null });
      if (e.status !== 400) throw e;
      return fill(problem, s.regex ? `The filter is not a regular expression: ${e.message}` : e.message);
    }
    fill(problem);
    const rows = answer.items, columns = chooser?.visible() ?? o.columns;
    if (rows.length === 0 && s.page > 1) return set({ page: s.page - 1 });
    fill(body, rows.length === 0
      ? h("p", { class: "empty" }, answer.total_count > 0 && s.name ? (answer.total_count > 1 ? `None of ${num(answer.total_count)} ${o.what} matches the filter.` : "Nothing matches the filter.") : o.empty)
      : h("div", { class: "scroll", tabindex: "0", role: "region", "aria-label": o.title },
        h("table", { class: chooser && "list" }, h("thead", {}, h("tr", {}, columns.map(head))),
          h("tbody", {}, rows.map((r) => h("tr", {}, columns.map((c) => h("td", { class: cellClass(c) }, c.cell(r)))))))));
    const to = (page, text, label, off) => h("button", { type: "button", disabled: off, "aria-label": label, onclick: () => set({ page }) }, text);
    const from = (answer.page - 1) * answer.page_size;
    fill(foot, h("span", { class: "quiet" }, rows.length ? `${num(from + 1)}–${num(from + rows.length)} of ${num(answer.filtered_count)}` : ""),
      answer.page_count > 1 && [
        to(1, "«", "First page", s.page <= 1), to(s.page - 1, "‹", "Previous page", s.page <= 1),
        h("span", {}, `Page ${num(s.page)} of ${num(answer.page_count)}`),
        to(s.page + 1, "›", "Next page", s.page >= answer.page_count), to(answer.page_count, "»", "Last page", s.page >= answer.page_count),
      ]);
  };

  return {
    refresh, filter,
    content: [
      h("div", { class: "filter" }, filter, flag("regex", "Regular expression"), o.hides && flag("all", `Show ${o.hides}`), size, chooser?.button),
      problem, h("section", { class: "card flush" }, body), foot,
    ],
  };
}
