// The node's problems, and those that have ended while the page was open.

import { now } from "./api.js";
import { h } from "./dom.js";
import { age, clock } from "./format.js";
import { badge, nodeLink, prose } from "./parts.js";

/// So many problems are unfolded, and so many of a problem's nodes are named.
const [OPEN_COUNT, NODES_COUNT_MAX] = [innerWidth > 900 ? 2 : 1, 6];
const ENDED_COUNT_MAX = 5;

let [last, ended] = [[], []];

const identity = (problem) => `${problem.kind} ${problem.subject}`;

/// Notes which problems a new report no longer has.
export function remember(report) {
  const present = new Set(report.problems.map(identity));
  const over = last.map((problem) => ({ ...problem, ended_ms: report.now_ms }));
  ended = [...over, ...ended].filter((one) => !present.has(identity(one)))
    .slice(0, ENDED_COUNT_MAX);
  last = report.problems;
}

export function problemList(problems) {
  return h("div.problems", {}, problems.map((problem, index) =>
    h("details", { key: identity(problem), open: index < OPEN_COUNT && "",
      "data-tone": problem.severity },
    h("summary", {}, badge(problem.severity, problem.severity),
      h("time", { title: `since ${clock(problem.since_ms)}` },
        `for ${age(now() - problem.since_ms)}`),
      h("strong", {}, prose(problem.what))),
    h("dl", {}, h("dt", {}, "Clients"), h("dd", {}, prose(problem.effect)),
      h("dt", {}, "To do"), h("dd", {}, prose(problem.action))),
    h("p.links", {},
      h("a.button", { href: problem.runbook, target: "_blank" }, "Runbook"),
      problem.nodes.slice(0, NODES_COUNT_MAX).map(nodeLink),
      problem.nodes.length > NODES_COUNT_MAX &&
        `and ${problem.nodes.length - NODES_COUNT_MAX} more`))));
}

export function endedList() {
  return ended.length > 0 && h("div.ended", {}, h("h3", {}, "Ended while you were watching"),
    h("ul", {}, ended.map((one) => h("li", {}, h("time", {}, clock(one.ended_ms)),
      h("span", {}, prose(one.what)), h("time", {}, age(one.ended_ms - one.since_ms))))));
}
