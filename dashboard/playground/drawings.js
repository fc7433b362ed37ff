// The pictures of single scenes. Each is drawn from what its scene has read from the nodes.

import { h } from "./dom.js";
import { span } from "./format.js";
import { badge, bar, empty, note, table } from "./parts.js";

const DIGITS = [..."0123456789abcdef"];
const later = () => empty("A later step fills this in.");

/// The versions of a key, in columns by how many came before; each has its version vector.
export function history({ versions = [] }) {
  const vector = ({ seen }) => Object.entries(seen).map((pair) => pair.join(":")).join(", ");
  const columns = [...Map.groupBy(versions, (one) => one.depth).values()];
  return columns.length === 0 ? later() : [
    h("ol.history", {}, columns.map((column) => h("li", {}, column.map((one) =>
      h("p", {}, h("b", {}, one.value), h("small", {}, `{${vector(one)}}`)))))),
    note("A vector has a counter for each node that has written. One version replaces another " +
      "if none of its counters is lower."),
  ];
}

/// When each node learnt a piece of news, and from whom.
export function rumour({ news, learnt = [] }) {
  const latestMs = Math.max(...learnt.map((one) => one.afterMs));
  return !news ? later() : table(learnt, [
    ["Node", (one) => `Node ${one.node}`],
    [`Knew that ${news}`, (one) => bar(one.afterMs / latestMs, "delay"), "share"],
    ["After", (one) => span(one.afterMs), "number"],
    ["How", (one) => one.isTold ? badge("accent", "by a rumour") : badge("plain", "first-hand")],
  ], "No node knows yet.");
}

/// The hints that each node holds.
export function hints({ owners = [] }, local) {
  return table([...local.reports.values()], [
    ["Node", ({ node }) => `Node ${node}`],
    ["For this key", ({ node }) => owners.includes(node) ? "replica" : "stand-in"],
    ["Hints held", ({ handoff }) => handoff.hints > 0 ? badge("warning", handoff.hints) : 0,
      "number"],
    ["Got by a hint", ({ delivered }) => delivered.hint, "number"],
  ]);
}

/// A hash tree, opened along the ways to the `leaves` that differed.
export function tree({ descent }) {
  if (!descent) {
    return later();
  }
  const { leaves } = descent;
  const [WIDTH, ROW] = [720, 84];
  const opened = (level) => [...new Set(leaves.map((leaf) => leaf.slice(0, level)))];
  const differs = (path) => leaves.some((leaf) => leaf.startsWith(path));
  const place = (path) => {
    if (path === "") {
      return [WIDTH / 2, 18];
    }
    const parents = opened(path.length - 1);
    const slot = 18 * parents.indexOf(path.slice(0, -1)) + 1.5 + DIGITS.indexOf(path.at(-1));
    return [WIDTH * slot / (18 * parents.length), 18 + ROW * path.length];
  };
  const depth = leaves[0].length;
  const paths = Array.from({ length: depth }, (_, level) => opened(level)).flat()
    .flatMap((parent) => DIGITS.map((digit) => parent + digit));
  const state = (path) => differs(path) ? "down" : "equal";
  const radius = (path) => Math.min(14, WIDTH / 40 / opened(Math.max(0, path.length - 1)).length);
  return [
    h("svg.hashes", { viewBox: `0 0 ${WIDTH} ${36 + ROW * depth}`, role: "img",
      "aria-label": `A hash tree in which the leaves ${leaves.join(", ")} differ` },
    paths.map((path) =>
      h("path", { "data-state": state(path), d: `M${place(path.slice(0, -1))}L${place(path)}` })),
    ["", ...paths].map((path) => h("g", { "data-state": state(path),
      transform: `translate(${place(path)})` }, h("circle", { r: radius(path) }),
    path.length === 1 && h("text", {}, path)))),
    note(`Red hashes differed, and were opened; green ones were equal. ` +
      `${paths.length + 1} hashes were compared, and only the keys of ${leaves.length} of the ` +
      `${16 ** depth} leaves were listed.`),
  ];
}

/// What each read of the timeline has returned.
export function timelines({ reads = [] }) {
  return reads.length === 0 ? later()
    : h("ul.replicas", {}, reads.map(({ title, posts, isStale }) =>
    h("li", {}, h("h3", {}, title), h("ul", {}, posts.map((post) => h("li", {}, post))),
      badge(...isStale ? ["critical", "her post is missing"] : ["good", "complete"]))));
}

/// Which replicas each write and read has reached.
export function quorums({ requests = [] }) {
  const column = (node) =>
    [`Node ${node}`, (one) => one.nodes.includes(node) && badge("accent", "\u25cf")];
  return requests.length === 0 ? later() : table(requests, [
    ["Request", (one) => one.what], ...[1, 2, 3].map(column),
    ["Result", (one) => badge(one.tone, one.result)],
  ]);
}
