// The timeline: as a view, as a short list on the first screen, and as marks on the charts.

import { ask, feed, now } from "./api.js";
import { h } from "./dom.js";
import { clock, date } from "./format.js";
import { badge, card, loaded, prose, table } from "./parts.js";

const TONES = { critical: "critical", warning: "warning", recovered: "good", healed: "good",
  election: "accent" };
const RECENT_COUNT = 3;
const DAY_MS = 24 * 3600 * 1000;

export const toneOf = (event) => TONES[event.kind] ?? "plain";
const timeline = () => ask("/v1/events", { version: feed.report.events_count });

/// The events after a time, the latest first.
export const eventsSince = (ms) => timeline().data?.events.filter((one) => one.at_ms >= ms) ?? [];

export function events(cluster) {
  return card({ id: "events", title: "Events", aside: `as node ${cluster.node} has recorded them` },
    loaded(timeline(), ({ events }) => table(events, [
      ["When", (one) => h("time", {}, date(one.at_ms))],
      ["Kind", (one) => badge(toneOf(one), one.kind)],
      ["What happened", sentence, "sentence"],
    ])));
}

export function recentEvents() {
  const recent = eventsSince(now() - DAY_MS).slice(0, RECENT_COUNT);
  return recent.length > 0 && h("div.recent", {},
    h("h3", {}, h("a", { href: "#/events" }, "Recent events")),
    h("ul", {}, recent.map((one) =>
      h("li", {}, h("time", {}, clock(one.at_ms)), h("span", {}, sentence(one))))));
}

function sentence({ what, partition }) {
  return [prose(what), partition && partition.conflicting_keys !== 0 &&
    [" ", h("a.chip", { href: "#/conflicts" }, "see the conflicts")]];
}
