// Arranges a report for drawing: nodes, datacenters, and the links between them.
//
// It judges nothing: what is wrong is the node's list of problems, and only that.

import { sum } from "./format.js";

/// A node whose report is older than this does not answer.
const FRESH_MS = 3500;

/// Returns the report with its nodes sorted and completed, and with `datacenters` and `trunks`.
/// `last` is what this has returned for the report before.
export function arrange(report, last) {
  const earlier = new Map(last?.nodes.map((node) => [node.node, node]));
  const nodes = report.nodes.map((node) => {
    const answers = node.age_ms !== null && node.age_ms <= FRESH_MS;
    return {
      ...node,
      answers,
      // An old report says nothing about the present.
      live: answers ? node.report : null,
      rates: answers ? ratesOf(node.report, earlier.get(node.node)) : {},
      peers: new Map((answers ? node.report.peers : []).map((row) => [row[0], row])),
      problems: report.problems.filter((problem) => problem.nodes.includes(node.node)),
    };
  });
  nodes.sort((a, b) => a.datacenter.localeCompare(b.datacenter) || a.node - b.node);
  const datacenters = [...Map.groupBy(nodes, (node) => node.datacenter)]
    .map(([name, nodes]) => ({ name, nodes }));
  const me = nodes.find((node) => node.node === report.node);
  const trips = new Map((me?.report?.trips ?? []).map(([node, ...times]) => [node, times]));
  const trunks = pairs(datacenters).map(([a, b]) => trunk(a, b, me, trips));
  // How long the oldest write has waited that some owner still lacks.
  const waitedMs = Math.max(0, ...nodes.map((from) =>
    Math.max(...nodes.map((to) => view(from, to).lackingMs ?? 0))));
  return { ...report, nodes, datacenters, trunks, me, trips, waitedMs };
}

// What a node has done in each second since its last report. Nothing is known across a restart.
function ratesOf(report, earlier) {
  const seconds = (report.uptime_ms - earlier?.live?.uptime_ms) / 1000;
  if (!(seconds > 0)) {
    return seconds === 0 ? earlier.rates : {};
  }
  const growth = (of) => of(report) === null || of(report) < of(earlier.live) ? null
    : (of(report) - of(earlier.live)) / seconds;
  const reads = growth(({ work }) => work.hits + work.misses);
  return {
    reads,
    writes: growth(({ minted }) => minted),
    cores: growth(({ work }) => work.cpu_ms && work.cpu_ms / 1000),
    hitRate: reads > 0 ? growth(({ work }) => work.hits) / reads : null,
  };
}

/// Every two of a list, once.
export function pairs(list) {
  return list.flatMap((a, index) => list.slice(index + 1).map((b) => [a, b]));
}

/// How one node sees another; `state` is "equal", "behind", "down" or "unknown".
export function view(from, to) {
  const row = from.peers.get(to.node);
  if (!row) {
    return { state: "unknown", differing: 0, lacking: 0 };
  }
  const [, link, silenceMs, differing, dropped, , lacking, lackingMs] = row;
  const state = link !== "up" ? "down" : differing > 0 ? "behind" : "equal";
  return { state, silenceMs, differing, dropped, lacking, lackingMs };
}

/// The link between two nodes as both see it: "up", "down" or "unknown".
export function link(a, b) {
  const told = [a.peers.get(b.node)?.[1], b.peers.get(a.node)?.[1]].filter(Boolean);
  return told.length === 0 ? "unknown" : told.every((one) => one === "up") ? "up" : "down";
}

/// What a node is primary of, in a few words; null if of nothing.
export function role(node, cluster) {
  const count = node.live?.primary_shards;
  return !count ? null : count === cluster.shard_count ? "primary" : `primary of ${count}`;
}

// All links between two datacenters.
function trunk(a, b, me, trips) {
  const links = a.nodes.flatMap((one) => b.nodes.map((other) => link(one, other)));
  // A silent node explains its own links; they say nothing about the network between the two.
  const [near, away] = [a, b].map(({ nodes }) => nodes.filter((node) => node.answers));
  const down = sum(near.map((one) => away.filter((other) => link(one, other) === "down").length));
  // The writes of one side that have reached no node of the other.
  const pending = (from, to) => sum(from.map((node) =>
    Math.min(...to.nodes.map((other) => view(node, other).lacking))));
  const far = a.nodes.includes(me) ? b : b.nodes.includes(me) ? a : null;
  const times = (far?.nodes ?? []).flatMap((node) => trips.get(node.node)?.[0] ?? []);
  return {
    a, b, down,
    state: links.includes("up") ? (down > 0 ? "partial" : "up")
      : links.includes("down") ? "down" : "unknown",
    pending: pending(near, b) + pending(away, a),
    tripMs: times.length > 0 ? Math.min(...times) : null,
  };
}
