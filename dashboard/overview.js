// The first screen: what is wrong, where, and what clients feel of it.

import { feed } from "./api.js";
import { charts } from "./chart.js";
import { h } from "./dom.js";
import { recentEvents } from "./events.js";
import { size, sum, whole } from "./format.js";
import { legend, map } from "./map.js";
import { link, pairs } from "./model.js";
import { card, facts } from "./parts.js";
import { problemList } from "./problems.js";

export function overview(cluster) {
  const { problems } = cluster;
  const verb = feed.state === "live" ? "is" : "was";
  return h("div.overview", { "data-well": problems.length === 0 },
    card({ id: "problems", title: `${problems.length === 0 ? "Nothing" : "What"} ${verb} wrong`,
      aside: problems.length > 1 && `${problems.length} problems, the worst first` },
    h("div.scroll", { tabindex: 0 }, problems.length > 0 ? problemList(problems) : vitals(cluster),
      recentEvents())),
    card({ id: "map", title: "Cluster", aside: legend() }, map(cluster)),
    charts(cluster, "requests", "errors", "latency", "convergence"));
}

function vitals({ nodes, replication }) {
  const reports = nodes.flatMap((node) => node.live ?? []);
  const links = pairs(nodes).map(([a, b]) => link(a, b));
  const free = reports.flatMap((report) => report.disk.free_bytes ?? []);
  const to = (view, text) => h("a", { href: `#/${view}` }, text);
  return facts([
    ["Nodes that answer", to("nodes", `${reports.length} of ${nodes.length}`)],
    links.length > 0 && ["Links up", to("replication",
      `${whole(links.filter((one) => one === "up").length)} of ${whole(links.length)}`)],
    ["Copies in each datacenter", to("members", replication)],
    ["Clients", to("requests", whole(sum(reports.map((report) => report.clients))))],
    free.length > 0 && ["Least free disk", to("nodes", size(Math.min(...free)))],
    ["Version", to("nodes", [...new Set(reports.map((report) => report.version))].join(", "))],
  ]);
}
