// The cluster as the connected node sees it. This page works without a leader.
import { del, get, hasStatus, path, put } from "./api.js";
import {
  badge,
  button,
  bytes,
  card,
  duration,
  facts,
  fill,
  h,
  heading,
  num,
  rowButton,
  tile,
} from "./dom.js";
import { ask, formDialog } from "./form.js";

/** @import { Context, Values } from "./types.js" */

/**
 * @typedef {{ name: string, address: string, role: string, reachable: boolean, lag: number,
 *   error?: string, damaged_files: number, version: string, uptime: number, mem_used: number,
 *   mem_alarm: boolean, disk_free: number, disk_free_alarm: boolean, drained: boolean,
 *   commit_delay: number, throttling: boolean, recovering: boolean, disk_full: boolean,
 *   diverged: boolean, claimed_by?: string, clock_offset: number, lag_bytes?: number,
 *   copy?: { bytes: number, total_bytes: number },
 *   disk_slow?: boolean, disk_unstable?: boolean, forwarding_fails?: boolean }} Member
 */

function addNode() {
  formDialog(
    "Add node",
    [
      { name: "name", label: "Name", required: true, hint: "The new node's --node-name." },
      { name: "address", label: "Peer address", required: true, placeholder: "host:25672" },
    ],
    "Add",
    async (/** @type {Values} */ { name, address }) => {
      await put(path("cluster", "nodes", name), { address });
      return `Node ${name} added. Start it with an empty data directory.`;
    },
  );
}

/** @param {Member} node */
function removeNode({ name, role }) {
  const handover =
    role === "leader" ? " It first transfers leadership, which disconnects all clients." : "";
  ask(
    `Remove node ${name}`,
    `The node can rejoin only with an empty data directory.${handover}`,
    "Remove",
    async () => {
      for (let retries = 3; ; retries--) {
        try {
          await del(path("cluster", "nodes", name));
          return `Node ${name} removed.`;
        } catch (e) {
          if (!hasStatus(e, 503) || retries === 0) throw e;
          await new Promise((resolve) => setTimeout(resolve, 1000));
        }
      }
    },
    name,
  );
}

const WARNINGS = {
  drained: ["drained", "The node accepts no clients, and leads only if no other node can"],
  recovering: [
    "recovering",
    "The node's Raft log was damaged. It does not vote until it has caught up",
  ],
  disk_full: ["disk full", "The node cannot store log entries"],
  disk_slow: ["disk slow", "The disk is much slower than those of the other nodes"],
  disk_unstable: [
    "disk unstable",
    "The disk stalls repeatedly, which disconnects the node's clients",
  ],
  forwarding_fails: ["not forwarding", "The node cannot forward its clients to the leader"],
  throttling: ["throttling", "Publishers are throttled until the node has caught up"],
  mem_alarm: ["memory alarm", "The node is at its memory limit"],
  disk_free_alarm: ["disk alarm", "The node is low on disk space or inodes"],
};

/** @param {Member} n @param {boolean} connected @param {false | (() => void)} remove */
const member = (n, connected, remove) =>
  card(
    n.name,
    h(
      "p",
      { class: "badges" },
      badge(n.role, "Role", n.role === "leader" ? "good" : ""),
      connected && badge("this node", "Your browser is connected to this node"),
      !n.reachable && !n.diverged && badge("unreachable", "The node does not respond", "warn"),
      n.diverged &&
        badge(
          "diverged",
          "The node's Raft log contradicts the leader's, so it is no copy of the data",
          "warn",
        ),
      n.reachable &&
        Boolean(n.claimed_by) &&
        badge("claimed", `The node accepts no clients, because ${n.claimed_by} claims it`, "warn"),
      n.reachable &&
        Math.abs(n.clock_offset) > 2000 &&
        badge(
          "wrong clock",
          `The node's clock differs by ${duration(Math.abs(n.clock_offset))}`,
          "warn",
        ),
      n.commit_delay >= 1000 && badge("delaying commits", "Confirms wait for this node", "warn"),
      n.reachable &&
        Object.entries(WARNINGS).map(
          ([field, [text, title]]) =>
            n[/** @type {keyof Member} */ (field)] && badge(text, title, "warn"),
        ),
    ),
    facts([
      ["Peer address", n.address],
      ["Version", n.version],
      ["Error", n.error],
      ...(n.reachable
        ? [
            ["Lag (log entries)", num(n.lag)],
            ["Lag (estimated size)", bytes(n.lag_bytes)],
            ["Copied", n.copy && `${bytes(n.copy.bytes)} of ${bytes(n.copy.total_bytes)}`],
            ["Uptime", duration(n.uptime)],
            ["Memory", bytes(n.mem_used)],
            ["Disk free", n.disk_free > 0 ? bytes(n.disk_free) : null],
            ["Corrupt files", n.damaged_files || null],
          ]
        : []),
    ]),
    remove && rowButton("Remove", n.name, remove),
  );

/** @param {Context} ctx */
export function cluster(ctx) {
  const actions = h("div", {});
  const notice = h("p", { role: "status" });
  const tiles = h("div", { class: "tiles" });
  const members = h("div", { class: "grid members" });
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    const c = await get("/cluster", {}, signal);
    /** @type {Member[]} */
    const nodes = c.nodes;
    const standalone = c.cluster_id === "" && nodes.length === 1;
    const voters = nodes.filter((n) => n.role === "leader" || n.role === "follower");
    const online = voters.filter((n) => n.reachable).length;
    const healthy = voters.filter((n) => n.reachable && !n.recovering && !n.disk_full).length;
    const majority = Math.floor(voters.length / 2) + 1;
    const editable = ctx.user.admin && !standalone && c.serving;
    let text = `The cluster can lose ${healthy - majority} of its nodes and stay available.`;
    if (standalone)
      text = "This broker is standalone. To replicate its data, see firemq cluster init --help.";
    else if (!c.serving)
      text = "No leader accepts clients. Start the unreachable nodes and check the network.";
    else if (healthy <= majority) text = "The cluster cannot survive the loss of another node.";
    notice.className = standalone || (c.serving && healthy > majority) ? "quiet" : "problem";
    fill(notice, text);
    fill(actions, editable && button("Add node", addNode, "primary"));
    tiles.hidden = standalone;
    fill(
      tiles,
      tile("Leader", c.leader || "none", `term ${num(c.term)}`),
      tile("Reachable voters", `${online} of ${voters.length}`, `${majority} needed`),
      tile("Leader changes", num(c.leader_changes), "since this node started"),
      tile("Forwarded", num(c.forwarded_connections), "connections to the leader"),
    );
    fill(
      members,
      nodes.map((n) => member(n, n.name === c.node, editable && (() => removeNode(n)))),
    );
  };
  return {
    title: "Cluster",
    every: 2000,
    refresh,
    content: [heading(h("h1", {}, "Cluster"), actions), notice, tiles, members],
  };
}
