// The map: each datacenter is a disc of nodes, and one trunk stands for all links between two.

import { h, redraw } from "./dom.js";
import { plural, rate, short, span, sum } from "./format.js";
import { link, pairs, role } from "./model.js";

/// Up to this many nodes stand in a ring, with all their links and with captions.
const RING_COUNT_MAX = 6;
/// The room for a datacenter's name, and the smallest disc, in pixels.
const [NAME_HEIGHT, RADIUS_MIN] = [44, 36];
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));

/// The box that the style sheet gives the map.
let box = { width: 0, height: 0 };
const observer = new ResizeObserver(([{ contentRect }]) => {
  // A map that has left the page has no size.
  box = contentRect.width > 2 * RADIUS_MIN ? contentRect : box;
  redraw();
});
let observed = null;

/// With `pick`, nodes and links can be chosen: it gets `{ node }`, or the two `sides` of a link.
export function map(cluster, pick = null) {
  queueMicrotask(observe);
  const discs = box.width > 0 ? layOut(cluster.datacenters) : new Map();
  const isBusy = cluster.nodes.some((node) => node.live?.load?.requests_per_s > 0);
  return h("div.map", { "data-count": Math.min(cluster.datacenters.length, 3) },
    discs.size > 0 && h("svg", { role: "group", "aria-label": "Datacenters, nodes and links" },
      cluster.trunks.map((one) => choosable(pick, [one.a.name, one.b.name],
        cable(one, discs, isBusy))),
      cluster.datacenters.map((one) => datacenter(one, discs.get(one), cluster, pick)),
      cluster.trunks.map((one) => label(one, discs))));
}

// A link, with a wide area around its line that can be clicked.
function choosable(pick, sides, line) {
  const { d } = (line.children[0] ?? line).attributes;
  return !pick ? line
    : h("a.choice", { ...picking(pick, { sides }), "data-sides": sides.join(" ") },
    h("title", {}, `The link between ${sides.join(" and ")}`), line, h("path.reach", { d }));
}

function picking(pick, chosen) {
  const onclick = (event) => {
    event.preventDefault();
    pick(chosen);
  };
  return { href: location.hash || "#/", onclick };
}

export function legend() {
  const entry = (kind, text) => h("li", {}, h("i", { "data-kind": kind }), text);
  return h("ul.legend", {}, entry("primary", "primary"), entry("replica", "replica"),
    entry("silent", "no answer"), entry("down", "no link"));
}

function observe() {
  const element = document.querySelector(".map");
  if (element && element !== observed) {
    observer.disconnect();
    observer.observe(observed = element);
  }
}

// The largest discs, around an ellipse, that leave room for the trunks between them.
function layOut(datacenters) {
  const { width, height } = box;
  const count = datacenters.length;
  const first = count === 2 ? (width > height ? Math.PI : -Math.PI / 2)
    : -Math.PI / 2 - Math.PI / count;
  const angles = datacenters.map((_, index) => first + 2 * Math.PI * index / count);
  const [xs, ys] = [Math.cos, Math.sin].map((of) => stretch(angles.map(of)));
  const isOneRow = ys.every((y) => y === 0.5);
  const room = Math.min(width, height - NAME_HEIGHT * (isOneRow ? 1 : 2));
  const trunkLength = Math.min(width / 4, [170, 120, 70][count - 2] ?? 40);
  for (let radius = room / 2 - 2; ; radius -= 4) {
    const [left, top] = [radius + 2, radius + NAME_HEIGHT];
    const discs = datacenters.map((_, index) => ({
      x: left + xs[index] * (width - 2 * left),
      y: isOneRow ? (height + NAME_HEIGHT) / 2 : top + ys[index] * (height - 2 * top),
      isNamedBelow: ys[index] > 0.5,
      radius,
    }));
    const least = 2 * radius + trunkLength;
    const isClear = ([a, b]) => Math.hypot(a.x - b.x, a.y - b.y) >= least &&
      discs.every((other) => other === a || other === b || offset(other, a, b) > radius + 8);
    if (radius <= RADIUS_MIN || pairs(discs).every(isClear)) {
      return new Map(datacenters.map((one, index) => [one, discs[index]]));
    }
  }
}

// Scales numbers to fill the range from 0 to 1.
function stretch(numbers) {
  const [least, most] = [Math.min(...numbers), Math.max(...numbers)];
  return numbers.map((one) => most - least < 1e-6 ? 0.5 : (one - least) / (most - least));
}

// How far a point is from the line through two others.
function offset(point, a, b) {
  const [dx, dy] = [b.x - a.x, b.y - a.y];
  return Math.abs(dx * (point.y - a.y) - dy * (point.x - a.x)) / Math.hypot(dx, dy);
}

// The point of a trunk at a part of its length, from the rim of one disc to that of the other.
function along({ a, b }, discs, part) {
  const [from, to] = [discs.get(a), discs.get(b)];
  const rim = from.radius / Math.hypot(to.x - from.x, to.y - from.y);
  return ["x", "y"].map((axis) =>
    from[axis] + (to[axis] - from[axis]) * (rim + part * (1 - 2 * rim)));
}

function cable(trunk, discs, isBusy) {
  const d = `M${along(trunk, discs, 0)}L${along(trunk, discs, 1)}`;
  return h("g.trunk", { "data-state": trunk.state }, h("path.cable", { d }),
    isBusy && ["up", "partial"].includes(trunk.state) && h("path.flow", { d }));
}

function label(trunk, discs) {
  const { a, b, state, down, pending, tripMs } = trunk;
  const text = {
    up: tripMs === null ? "linked" : span(tripMs), down: "no link", unknown: "not known",
    partial: `${down} down`,
  }[state];
  const isCrowded = discs.size > 3;
  // Off the middle, where the trunks of four datacenters cross.
  const [x, y] = along(trunk, discs, isCrowded ? 0.35 : 0.5);
  const half = text.length * 3.6 + 12;
  const backlog = `${short(pending)} ${pending === 1 ? "write waits" : "writes wait"}`;
  return h("g.label", { "data-state": state },
    (!isCrowded || state === "down" || state === "partial") && [
      h("title", {}, `Links between ${a.name} and ${b.name}: ${text}; ${backlog}`),
      h("rect", { x: x - half, y: y - 12, width: 2 * half, height: 24, rx: 12 }),
      h("text", { x, y }, text),
      state === "down" && pending > 0 && h("text.backlog", { x, y: y + 26 }, backlog),
    ]);
}

function datacenter({ name, nodes }, disc, cluster, pick) {
  const { x, y, radius, isNamedBelow } = disc;
  const answering = nodes.filter((node) => node.answers);
  const load = rate(sum(answering.map((node) => node.live.load?.requests_per_s)));
  const about = answering.length === nodes.length ? `${plural(nodes.length, "node")} \u00b7 ${load}`
    : `${answering.length} of ${nodes.length} answer`;
  const spots = new Map(nodes.map((node, index) => [node, spot(index, nodes.length, disc)]));
  const wire = ([a, b]) => {
    const [from, to, state] = [spots.get(a), spots.get(b), link(a, b)];
    // In a crowd, only the links that a silent node does not explain.
    const isShown = nodes.length <= RING_COUNT_MAX || state === "down" && a.answers && b.answers;
    return isShown && choosable(pick, [a.node, b.node],
      h("path.wire", { "data-state": state, d: `M${from.at}L${to.at}` }));
  };
  const nameY = isNamedBelow ? y + radius + 16 : y - radius - 32;
  return h("g.datacenter", { "data-silent": answering.length === 0 },
    h("circle.disc", { cx: x, cy: y, r: radius }),
    h("text.name", { x, y: nameY }, name), h("text.about", { x, y: nameY + 18 }, about),
    h("g", {}, pairs(nodes).map(wire)),
    nodes.map((one) => node(one, spots.get(one), cluster, pick)));
}

// Where a node stands in its disc: in a ring, or like the seeds of a sunflower.
function spot(index, count, { x, y, radius }) {
  const isRing = count <= RING_COUNT_MAX;
  const angle = isRing ? 2 * Math.PI * index / count - Math.PI / (count === 2 ? 1 : 2)
    : index * GOLDEN_ANGLE;
  const size = isRing ? Math.min(28, radius * (count > 4 ? 0.17 : 0.21))
    : Math.min(24, 0.57 * radius / Math.sqrt(count));
  const distance = count === 1 ? 0 : isRing ? radius * 0.54
    : (radius - size - 5) * Math.sqrt((index + 0.5) / count);
  const at = [x + distance * Math.cos(angle), y + distance * Math.sin(angle)];
  const captionY = (Math.sin(angle) < -0.2 && count > 1 ? -1 : 1) * (size + 14);
  const hasRoom = isRing && radius >= (count > 3 ? 140 : 100);
  return { at, size, captionY: hasRoom ? captionY : null };
}

function node(one, { at, size, captionY }, cluster, pick) {
  const primary = role(one, cluster);
  const caption = !one.answers ? one.silence ?? "no answer"
    : one.state !== "active" ? one.state : primary;
  const [problem] = one.problems;
  const name = [`Node ${one.node}`, caption, problem?.what].filter(Boolean).join(": ");
  const corner = size * 0.74;
  return h("a.node", {
    href: `#/nodes/${one.node}`, transform: `translate(${at})`,
    ...pick && picking(pick, { node: one.node }),
    "data-node": one.node, "data-kind": !one.answers ? "silent" : primary ? "primary" : "replica",
  },
  h("title", {}, name), h("circle", { r: size }),
  size >= 7 && h("text", { "font-size": Math.max(9, size * 0.68) }, one.node),
  captionY !== null && h("text.caption", { y: captionY }, caption),
  problem && h("g.flag", { "data-tone": problem.severity,
    transform: `translate(${corner} ${-corner})` },
  h("circle", { r: size > 16 ? 9 : 4 }), size > 16 && h("text", {}, "!")));
}
