// The resources and memory breakdown of a node.
import { get, path } from "./api.js";
import { bytes, card, facts, fill, h, link, table, twoColumns } from "./dom.js";
import { findingsFor } from "./health.js";
import { node as resources } from "./overview.js";

/** @import { Column, Context, Row } from "./types.js" */

// The API reports memory under RabbitMQ's category names.
/** @type {Record<string, string>} */
const MEMORY = {
  binary: "Messages",
  msg_index: "Queue indexes",
  queue_procs: "Queues",
  mnesia: "Exchanges and bindings",
  other_ets: "Journal buffers",
  connection_readers: "Receive buffers",
  connection_writers: "Send buffers",
  connection_channels: "Channels",
  connection_other: "Connections",
  code: "Program code",
  other_proc: "Goroutine stacks",
  other_system: "Go runtime",
  allocated_unused: "Free heap and garbage",
  reserved_unallocated: "Mapped files and other",
};

/** @param {Context} ctx */
export function nodes(ctx) {
  const name = ctx.rest[0] ?? ctx.node;
  const tabs = h("nav", { class: "tabs", "aria-label": "Nodes" }),
    usage = h("div", {}),
    memory = h("div", {});
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const [all, n] = await Promise.all([
      get("/nodes", { columns: "name" }, signal),
      get(path("nodes", name), { memory: true }, signal),
    ]);
    fill(
      tabs,
      all.map((/** @type {Row} */ m) =>
        h("a", { href: link("nodes", m.name), "aria-current": m.name === name && "page" }, m.name),
      ),
    );
    fill(
      usage,
      n.running
        ? [
            resources(n),
            facts([
              ["Version", n.applications[0].version],
              ["Process ID", n.os_pid],
            ]),
          ]
        : "The node is unreachable.",
    );
    fill(
      memory,
      table(
        "Memory by category",
        /** @satisfies {Column<string>[]} */ ([
          { title: "Category", cell: (key) => MEMORY[key] },
          { title: "Size", num: true, cell: (key) => bytes(n.memory[key]) },
        ]),
        Object.keys(MEMORY)
          .filter((key) => n.memory?.[key] > 0)
          .sort((a, b) => n.memory[b] - n.memory[a]),
        "Open this node's own UI for a breakdown.",
      ),
    );
  };
  return {
    title: name,
    every: 5000,
    refresh,
    missing: `There is no node ${name}.`,
    back: ["nodes", "All nodes"],
    content: [
      tabs,
      h("h1", {}, name),
      findingsFor(ctx, "node", name),
      twoColumns(card("Resources", usage), card("Memory by category", memory)),
    ],
  };
}
