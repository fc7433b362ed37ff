// All nodes in a table, and one node in full.

import { ask } from "./api.js";
import { charts } from "./chart.js";
import { h } from "./dom.js";
import { age, date, percent, rate, size, span, sum, whole, words } from "./format.js";
import { role, view } from "./model.js";
import { badge, bar, card, empty, facts, loaded, nodeLink, note, pageOf, table, value }
  from "./parts.js";
import { problemList } from "./problems.js";

const memoryOf = (report) => report?.memory && sum(Object.values(report.memory));

export function nodes(cluster, { parts: [id] }) {
  if (id === undefined) {
    return [all(cluster), charts(cluster, "cpu", "memory")];
  }
  const node = cluster.nodes.find((one) => String(one.node) === id);
  return node ? one(node, cluster) : card({ title: "No such node" },
    empty("It is not a member. ", h("a", { href: "#/nodes" }, "See all nodes")));
}

function all(cluster) {
  return card({ id: "nodes", title: "Nodes" }, table(cluster.nodes, [
    ["Node", (node) => nodeLink(node.node)],
    ["State", (node) => state(node, cluster)],
    ["Datacenter", (node) => node.datacenter],
    ["Requests", ({ live }) => rate(live?.load?.requests_per_s), "number"],
    ["Executed", ({ rates }) => rate(rates.reads + rates.writes || rates.reads), "number"],
    ["Errors", ({ live }) => rate(live?.load?.errors_per_s), "number"],
    ["p99", ({ live }) => span(live?.load?.p99_ms), "number"],
    ["Clients", ({ live }) => whole(live?.clients), "number"],
    ["Keys", ({ live }) => whole(live?.keys), "number"],
    ["Hit rate", ({ rates }) => percent(rates.hitRate), "number"],
    ["CPU", ({ rates }) => percent(rates.cores), "number"],
    ["Memory", ({ live }) => size(memoryOf(live)), "number"],
    ["Disk used", ({ live }) => size(live?.disk.used_bytes), "number"],
    ["Disk free", ({ live }) => size(live?.disk.free_bytes), "number"],
    ["Up for", ({ live }) => age(live?.uptime_ms), "number"],
    ["Version", ({ report }) => report?.version],
  ]));
}

function state(node, cluster) {
  const silence = node.age_ms === null ? "no answer" : `no answer for ${age(node.age_ms)}`;
  const [primary, [problem]] = [role(node, cluster), node.problems];
  return h("span.badges", {},
    node.answers ? badge("good", "up") : badge("critical", silence),
    node.state !== "active" && badge("accent", node.state),
    primary && badge("accent", primary),
    node.answers && problem && badge(problem.severity, words(problem.kind.replaceAll("-", " "))));
}

function one(node, cluster) {
  const { report, live, rates } = node;
  return [
    h("div.heading", {}, h("h2", {}, `Node ${node.node}`), state(node, cluster),
      h("span.note", {}, `${node.datacenter}, rack ${node.rack}`),
      node.http && node !== cluster.me &&
        h("a.button", { href: pageOf(node) }, "See the cluster from there")),
    node.problems.length > 0 && card({ title: "What is wrong" }, problemList(node.problems)),
    report && !live && note(`What follows is from its last report, ${age(node.age_ms)} ago.`),
    node === cluster.me && charts(cluster, "cpu", "memory"),
    !report ? empty("No report has been received from it yet.") : [
      h("div.columns", {},
        card({ title: "Serving" }, facts([
          ["Client requests", rate(report.load?.requests_per_s)],
          ["Reads and writes executed here", `${rate(rates.reads)}, ${rate(rates.writes)}`],
          ["Hit rate", percent(rates.hitRate)],
          ["CPU, of one core", percent(rates.cores)],
          ["Errors", rate(report.load?.errors_per_s)],
          ["Latency, p50 and p99", `${span(report.load?.p50_ms)}, ${span(report.load?.p99_ms)}`],
          ["Clients", whole(report.clients)],
          ["Requests waiting", waitingText(report.waiting)],
          ["Address", h("code", {}, node.redis)],
          ["Version", report.version],
          ["Up for", age(report.uptime_ms)],
        ])),
        card({ id: "memory", title: "Memory", aside: size(memoryOf(report)) }, uses(report.memory)),
        card({ id: "disk", title: "Disk", aside: disk(report.disk) }, uses(report.disk.by_use))),
      h("div.columns.wide-last", {},
        card({ title: "Data" }, data(report)),
        card({ id: "peers", title: "Peers, as this node sees them" }, peers(node, cluster))),
      live && clients(node),
    ],
  ];
}

function clients({ node }) {
  const answer = ask(`/v1/nodes/${node}/clients`, { everyMs: 5000 });
  const { count, clients: shown } = answer.data ?? {};
  const aside = count > shown?.length && `the ${shown.length} most active of ${whole(count)}`;
  return [
    card({ id: "slow", title: "Slow log" }, loaded(answer, ({ slow_log: all }) => table(all, [
      ["When", (one) => date(one.at_ms)],
      ["Took", (one) => span(one.took_us / 1000), "number"],
      ["Client", (one) => one.client],
      ["Command", (one) => value(one.command), "sentence"],
    ], "No slow commands."))),
    card({ id: "clients", title: "Clients", aside }, loaded(answer, () => table(shown, [
      ["Address", (one) => one.addr],
      ["Name", (one) => one.name],
      ["User", (one) => one.user],
      ["Library", (one) => one["lib-name"]],
      ["Last command", (one) => one.cmd],
      ["Connected for", (one) => age(1000 * one.age), "number"],
      ["Idle for", (one) => `${whole(one.idle)} s`, "number"],
    ], "No clients are connected."))),
  ];
}

function disk({ free_bytes: free, lasts_ms: lasts }) {
  return `${size(free)} free${lasts === null ? "" : `, for ${age(lasts)} at this rate`}`;
}

function uses(bytesByUse = {}) {
  const rows = Object.entries(bytesByUse).sort(([, a], [, b]) => b - a);
  const total = sum(rows.map(([, bytes]) => bytes));
  return h("dl.facts.uses", {}, rows.map(([name, bytes]) => h("div", {},
    h("dt", {}, words(name)), h("dd", {}, bar(bytes / total, words(name)), size(bytes)))));
}

function data(report) {
  const { handoff, verification, clock } = report;
  return facts([
    ["Shards", `${whole(report.shards)}, primary of ${whole(report.primary_shards)}`],
    report.fetching && ["Fetching", report.fetching],
    ["Keys", whole(report.keys)],
    ["Live versions", whole(report.elements)],
    ["Hints kept for others", `${whole(handoff.hints)}, ${size(handoff.hint_bytes)}`],
    ["Damaged shards", whole(verification.shards_damaged)],
    ["Stale reads", `${whole(report.reads_stale)} of ${whole(report.reads_compared)} compared`],
    report.reads_unknown > 0 && ["Reads that could not be compared", whole(report.reads_unknown)],
    report.reads_unknown > 0 && ["Possible age of the last one",
      report.possible_age_ms === null ? "not known" : `up to ${span(report.possible_age_ms)}`],
    ["Causal order", report.causal_order],
    ["Clock", clock.agreement],
  ]);
}

function peers(node, cluster) {
  const rows = cluster.nodes.filter((other) => node.peers.has(other.node))
    .map((other) => ({ other, ...view(node, other) }));
  return table(rows, [
    ["Peer", ({ other }) => nodeLink(other.node)],
    ["Datacenter", ({ other }) => other.datacenter],
    ["Link", ({ state }) => state === "down" ? badge("critical", "down") : badge("good", "up")],
    ["Last heard", (row) => row.silenceMs === null ? "never" : `${span(row.silenceMs)} ago`,
      "number"],
    ["Shards that differ", (row) => whole(row.differing), "number"],
    ["Writes it lacks", (row) => whole(row.lacking), "number"],
    ["Oldest", (row) => span(row.lackingMs), "number"],
    ["Messages dropped", (row) => whole(row.dropped), "number"],
  ], node.answers ? "No peers." : "Not known while it does not answer.");
}

/** What a node's calls wait for, as in "commit 3, disk 1". */
function waitingText(counts) {
  const parts = Object.entries(counts).map(([reason, count]) => `${reason} ${whole(count)}`);
  return parts.join(", ") || "0";
}
