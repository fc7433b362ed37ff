// What both the playground and its scenes show: a key at every replica, and the layers of repair.

import { h } from "./dom.js";
import { visible, whole } from "./format.js";
import { badge, empty, nodeIn, table, value } from "./parts.js";

/// Of a key with many elements, so many versions are shown at each replica.
const VERSIONS_COUNT_MAX = 6;

/// The parts of a key that hold no value of the user's.
const BOOKKEEPING = ["contents", "document"];
const ADDITION = /^(-?[\d.]+) added since \S+$/;

const delivered = (path) => (report) => report.delivered[path];

/// The ways in which a write reaches a replica, from the first to the last. `pause` is the name
/// that `starling up pause` takes.
export const LAYERS = {
  live: { title: "Live", figure: delivered("live"), pause: "stream",
    about: "Sent as it is written. A pause stops it between datacenters, with the backlog." },
  backlog: { title: "Backlog", figure: delivered("backlog"), pause: "stream",
    about: "Kept in the log while a replica or a link was away, and replayed." },
  hints: { title: "Hinted handoff", figure: delivered("hint"), pause: "hints",
    about: "Kept by a stand-in for a replica that a sloppy quorum could not reach." },
  readRepair: { title: "Read repair", figure: delivered("read_repair"), pause: "read-repair",
    about: "Found missing by a read. During a pause, a read repairs only the replica serving it." },
  exchange: { title: "Anti-entropy", figure: delivered("exchange"), pause: "exchange",
    about: "Found missing by the exchange, which compares clocks twice a second." },
  merkle: { title: "Merkle trees", figure: delivered("verification"), pause: "merkle",
    about: "Lost by a disk. Hash trees are compared after a loss, hourly, or on demand." },
};

/// The writer and the counter of a dot.
export function dotOf({ dot }) {
  return { writer: parseInt(dot, 10), counter: Number(dot.split(":")[1]) };
}

/// Each replica of the watched key, with its live versions.
export function replicas(local) {
  const all = local.replicas ?? [];
  if (all.length === 0) {
    return empty(local.replicas ? "No replica answers." : "Loading\u2026");
  }
  const version = (one) => h("li", {},
    one.place !== "string" && h("small", {}, visible(one.place).replace(/^item .*/, "element")),
    one.value !== "" &&
      value(ADDITION.test(one.value) ? one.value.replace(ADDITION, "$1 added") : one.value),
    h("small", { title: one.dot }, `dot ${dotOf(one).writer}:${dotOf(one).counter}, from ` +
      nodeIn(one.node, local.status.nodes).split(",")[0]));
  const replica = ({ node, datacenter, versions }) => h("li", { "data-node": node },
    h("h3", {}, `Node ${node} `, h("small", {}, datacenter)),
    !versions ? badge("warning", "no answer") : versions.length === 0 ? badge("plain", "no value")
      : h("ul", {}, versions.slice(0, VERSIONS_COUNT_MAX).map(version),
        versions.length > VERSIONS_COUNT_MAX && h("li", {}, h("small", {}, "and more"))));
  return h("ul.replicas", { "data-count": all.length },
    all.map((one) => replica({ ...one, versions: one.versions?.filter(isOfInterest) })));
}

// A counter or a collection also has a version which only says that it does not expire.
function isOfInterest({ place, value }, _, all) {
  const isCounter = all.some((one) => one.place === place && ADDITION.test(one.value));
  return !BOOKKEEPING.includes(place) && !(value === "none" && (place === "expiry" || isCounter));
}

/// Whether the replicas that answer have the same versions.
export function areEqual(all) {
  const names = ({ versions }) => `${versions.map(({ place, dot }) => place + dot).sort()}`;
  return new Set(all.filter((one) => one.versions).map(names)).size === 1;
}

export function agreement({ replicas: all }) {
  const isWhole = all?.every((one) => one.versions);
  return all?.length > 0 && (!areEqual(all) ? badge("warning", "the replicas differ")
    : isWhole ? badge("good", "the replicas agree") : badge("plain", "those that answer agree"));
}

/// The counter of each layer; `control` gives what stands beside it.
export function layers(local, control) {
  return table(Object.values(LAYERS), [
    ["Layer", (layer) => [layer.title, h("small", {}, layer.about)], "about"],
    ["Operations", (layer) => h("b", {}, whole(local.count(layer.figure))), "number"],
    ["State", control, "number"],
  ]);
}
