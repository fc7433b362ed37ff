// Charts of the node's history. All of them show the moment under the pointer.

import { ask, feed } from "./api.js";
import { h, redraw } from "./dom.js";
import { eventsSince, toneOf } from "./events.js";
import { age, clock, percent, rate, short, size, span } from "./format.js";

const MINUTE_MS = 60 * 1000;
const RANGES = [
  { name: "15 min", rows: "seconds", spanMs: 15 * MINUTE_MS, gapMs: 5000 },
  { name: "24 h", rows: "minutes", spanMs: 24 * 60 * MINUTE_MS, gapMs: 3 * MINUTE_MS },
];
/// Convergence counts only writes that have arrived. Beyond this wait, the oldest of the others
/// is shown instead.
const WAITED_MS_MIN = 3000;
/// The drawing's own units; it is stretched to its box.
const [WIDTH, HEIGHT] = [1000, 100];
/// Events that are close together share a mark. The pointer reads one within this part of a chart.
const [MARKS_COUNT_MAX, MARK_REACH] = [50, 0.02];

/// Each line is a series and its label. The first is the large number, or else `idle` is said.
const CHARTS = {
  requests: { title: "Requests", format: rate, lines: [["requests_per_s", "requests"]] },
  errors: { title: "Errors", format: rate, lines: [["errors_per_s", "errors"]], tone: "critical" },
  latency: { title: "Latency", format: span, idle: "no requests",
    lines: [["request_p99_ms", "p99"], ["request_p50_ms", "p50"]] },
  convergence: { title: "Convergence", about: "time to reach all replicas", format: span,
    idle: "no writes", lines: [["convergence_p99_ms", "p99"], ["convergence_p50_ms", "p50"]] },
  behind: { title: "Backlog", about: "oldest write that a replica lacks", format: span,
    lines: [["behind_ms", "oldest"]] },
  divergence: { title: "Divergence", about: "as this node sees it", format: short,
    idle: "not known while a link is down",
    lines: [["shards_differing", "shards"], ["links_down", "links down"]] },
  writes: { title: "Writes", about: "at this node", format: rate,
    lines: [["minted_per_s", "made here"], ["delivered_per_s", "replicated"]] },
  cpu: { title: "CPU", about: "of this node; 100 % is one core", format: percent,
    lines: [["cpu_cores", "used"]] },
  memory: { title: "Memory", about: "resident, of this node", format: size,
    lines: [["resident_bytes", "resident"]] },
};

let range = RANGES[0];
/// How far along a chart the pointer is, from 0 to 1.
let pointed = null;

/// A row of charts, with the choice of their range.
export function charts(cluster, ...names) {
  const choice = (one) => h("button", {
    type: "button", "aria-pressed": String(one === range),
    onclick: () => { range = one; redraw(); },
  }, one.name);
  const shown = { ...visibleRows(), waitedMs: cluster.waitedMs };
  return h("section.charts", { "aria-label": "Charts" }, names.map((name) => chart(name, shown)),
    h("div.range", { role: "group", "aria-label": "Range" }, RANGES.map(choice)));
}

function visibleRows() {
  let all = feed.history[range.rows];
  // The stream brings the minutes only once.
  if (range.rows === "minutes" && feed.report.now_ms - (all.at(-1)?.[0] ?? 0) > 2 * MINUTE_MS) {
    all = ask("/v1/convergence", { everyMs: MINUTE_MS }).data?.history.minutes ?? all;
  }
  const end = all.at(-1)?.[0] ?? feed.report.now_ms;
  const rows = all.filter((row) => row[0] >= end - range.spanMs);
  // A short history fills the chart.
  const start = Math.min(rows[0]?.[0] ?? end, end - range.spanMs / 30);
  const part = (ms) => (ms - start) / (end - start);
  const distance = (row) => Math.abs(part(row[0]) - pointed);
  const nearest = pointed !== null && rows.length > 0 &&
    rows.reduce((best, row) => distance(row) < distance(best) ? row : best);
  const slotOf = (ms) => Math.round(Math.min(1, part(ms)) * MARKS_COUNT_MAX);
  const slots = Map.groupBy(eventsSince(start), (one) => slotOf(one.at_ms));
  const marks = [...slots.values()].map((all) =>
    all.find((one) => one.kind === "critical") ?? all[0]);
  const marked = nearest && marks.find((one) => Math.abs(part(one.at_ms) - pointed) < MARK_REACH);
  return { rows, start, end, part, nearest, marks, marked };
}

function chart(name, { rows, start, end, part, nearest, marks, marked, waitedMs }) {
  const { title, about, format, tone } = CHARTS[name];
  const lines = CHARTS[name].lines.map(([series, label], number) =>
    ({ label, number, column: feed.history.series.indexOf(series) + 1 || NaN }));
  const most = Math.max(0, ...lines.flatMap(({ column }) => rows.map((row) => row[column] ?? 0)));
  const top = ceiling(most);
  const latest = feed.history.seconds.at(-1) ?? [];
  const isQuiet = tone && !latest[lines[0].column];
  const reading = (row) => lines.map(({ label, column }) => `${label} ${format(row[column])}`);
  const point = (row, column) => [part(row[0]) * WIDTH, (1 - row[column] / top) * HEIGHT];
  return h("figure.chart.card", { id: `chart-${name}`, "data-tone": !isQuiet && tone },
    h("figcaption", {}, h("h2", {}, title), about && h("span", { title: about }, about)),
    h("p.now", {}, name === "convergence" && waitedMs > WAITED_MS_MIN
      ? h("span.line0.waiting", {}, h("b", {}, age(waitedMs)), h("small", {}, "and counting"))
      : present(CHARTS[name], lines, latest)),
    h("div.plot", {
      tabindex: 0, role: "img", ...pointing(),
      "aria-label": `${title}: ${reading(nearest || latest).join(", ")}; at most ${format(most)}`,
    },
    h("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none" },
      h("path.grid", { d: `M0 0H${WIDTH}M0 ${HEIGHT / 2}H${WIDTH}M0 ${HEIGHT}H${WIDTH}` }),
      h("g", {}, marks.map((one) => h("path.event",
        { "data-tone": toneOf(one), d: `M${Math.min(1, part(one.at_ms)) * WIDTH} 0V${HEIGHT}` }))),
      lines.map((line) => curve(line, rows, point)).reverse()),
    h("span.top", {}, format(top)),
    nearest && h("div.cursor", { style: { left: `${100 * part(nearest[0])}%` } },
      lines.map(({ number, column }) => Number.isFinite(nearest[column]) &&
        h(`i.line${number}`, { style: { top: `${point(nearest, column)[1]}%` } })),
      h("div.tip", { "data-side": part(nearest[0]) > 0.5 ? "left" : "right" },
        h("time", {}, clock(nearest[0])), reading(nearest).map((text) => h("span", {}, text)),
        marked && h("small", {}, marked.what.replaceAll("`", ""))))),
    h("p.axis", {}, h("time", {}, clock(start)), h("time", {}, clock(end))));
}

function present({ format, idle }, lines, latest) {
  if (idle && !Number.isFinite(latest[lines[0].column])) {
    return h("span.line0.idle", {}, h("b", {}, format(null)), h("small", {}, idle));
  }
  return lines.map(({ label, number, column }) => h(`span.line${number}`, {},
    h("b", {}, format(latest[column])), lines.length > 1 && h("small", {}, label)));
}

// One series; a gap in the samples is a gap in the line.
function curve({ number, column }, rows, point) {
  const runs = [];
  let last = -Infinity;
  for (const row of rows) {
    if (Number.isFinite(row[column])) {
      if (row[0] - last > range.gapMs) {
        runs.push([]);
      }
      runs.at(-1).push(point(row, column).map((one) => Math.round(one * 10) / 10));
    }
    last = Number.isFinite(row[column]) ? row[0] : -Infinity;
  }
  const line = runs.map((run) => `M${run.join("L")}h0`);
  const area = runs.map((run, index) => `${line[index]}V${HEIGHT}H${run[0][0]}Z`);
  return h(`g.line${number}`, {}, number === 0 && h("path.area", { d: area.join("") }),
    h("path.line", { d: line.join("") }));
}

function pointing() {
  const point = (part) => {
    pointed = part === null ? null : Math.max(0, Math.min(1, part));
    redraw();
  };
  const follow = (event) => {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    point((event.clientX - left) / width);
  };
  const step = (event) => {
    const by = { ArrowLeft: -0.02, ArrowRight: 0.02 }[event.key];
    if (by) {
      point((pointed ?? 1) + by);
    }
  };
  return {
    onpointermove: follow, onpointerdown: follow, onkeydown: step, onblur: () => point(null),
    // A finger that is lifted leaves its reading.
    onpointerleave: (event) => { if (event.pointerType === "mouse") { point(null); } },
  };
}

// A round number at or above a value, so that the scale does not jump about.
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return [1, 2, 3, 5, 10].map((step) => step * power).find((step) => step >= value);
}

addEventListener("hashchange", () => { pointed = null; });
