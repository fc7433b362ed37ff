// How writes spread: convergence, each pair of nodes, the paths of writes, and background tasks.

import { ask, now } from "./api.js";
import { charts } from "./chart.js";
import { h } from "./dom.js";
import { age, clock, size, span, whole } from "./format.js";
import { matrix } from "./matrix.js";
import { badge, bar, card, loaded, nodeLink, table } from "./parts.js";

/// The number of background tasks shown; more are at /v1/tasks.
const TASKS_COUNT_MAX = 12;
const TASKS = {
  fetching: () => "Fetch shards",
  exchange: (peer) => `Exchange differing shards with node ${peer}`,
  backlog: (peer) => `Backlog for node ${peer}`,
  hints: (peer) => `Hinted handoff to node ${peer}`,
};

export function replication(cluster) {
  const reporting = cluster.nodes.filter((node) => node.report);
  return [
    charts(cluster, "convergence", "behind", "divergence", "writes"),
    h("div.beside", {},
      card({ id: "matrix", title: "How a node (row) sees another (column)" }, matrix(cluster)),
      card({ id: "handoff", title: "Handoff" }, handoff(reporting))),
    card({ id: "paths", title: "How writes were delivered", aside: "since each node started" },
      paths(reporting)),
    card({ id: "tasks", title: `Background tasks of node ${cluster.node}` },
      loaded(ask("/v1/tasks", { everyMs: 2000 }), tasks)),
  ];
}

function paths(nodes) {
  const by = (path) => ({ report }) => whole(report.delivered[path]);
  return table(nodes, [
    ["Node", (node) => nodeLink(node.node)],
    ["Live", by("live"), "number"],
    ["Backlog", by("backlog"), "number"],
    ["Hinted handoff", by("hint"), "number"],
    ["Read repair", by("read_repair"), "number"],
    ["Exchange", by("exchange"), "number"],
    ["Snapshot", by("snapshot"), "number"],
    ["Merkle trees", by("verification"), "number"],
  ]);
}

/// The backlogs on links to other datacenters, and the hints of fallback nodes.
function handoff(nodes) {
  const rows = nodes.flatMap(({ node, report: { handoff } }) => [
    ...handoff.backlogs.map((it) => ({ node, what: `Backlog for ${it.datacenter}`, ...it })),
    ...handoff.hints > 0
      ? [{ node, what: "Hints", operations: handoff.hints, bytes: handoff.hint_bytes }]
      : [],
  ]);
  return table(rows, [
    ["Node", (row) => nodeLink(row.node)],
    ["Holds", (row) => row.what],
    ["Writes", (row) => whole(row.operations), "number"],
    ["Size", (row) => size(row.bytes), "number"],
    ["Wait", (row) => age(row.wait_ms), "number"],
  ], "No link between datacenters is behind, and no node holds hints.");
}

function tasks({ tasks }) {
  return table(tasks.toReversed().slice(0, TASKS_COUNT_MAX), [
    ["Task", (task) => TASKS[task.kind](task.peer)],
    ["State", ({ state }) => badge(state === "done" ? "good" : "accent", state)],
    ["Progress", (task) => bar(task.done / task.total, "progress"), "share"],
    ["Done", (task) => `${whole(task.done)} of ${whole(task.total)} ${task.unit}`, "number"],
    ["Started", (task) => clock(task.began_ms), "number"],
    ["Took", (task) => span((task.ended_ms ?? now()) - task.began_ms), "number"],
    ["Ends in", (task) => age(task.ends_in_ms), "number"],
  ], "Nothing to fetch, exchange or hand off, and no long tasks recently.");
}
