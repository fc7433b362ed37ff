// The node's problems.

import { now } from "./api.js";
import { h } from "./dom.js";
import { age, clock } from "./format.js";
import { badge, nodeLink, prose } from "./parts.js";

/// So many problems are unfolded, and so many of a problem's nodes are named.
const [OPEN_COUNT, NODES_COUNT_MAX] = [innerWidth > 900 ? 2 : 1, 6];

const identity = (problem) => `${problem.kind} ${problem.subject}`;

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
