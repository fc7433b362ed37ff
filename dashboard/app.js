// The frame around every view, and which view the address names.
//
// An address is "#/VIEW/PART/PART?QUERY". A view is a function of the cluster and of that route.

import { feed, logOut, session, sweep, watch } from "./api.js";
import { backups } from "./backups.js";
import { conflicts } from "./conflicts.js";
import { consoleView } from "./console.js";
import { h, mount, redraw } from "./dom.js";
import { events } from "./events.js";
import { age, plural } from "./format.js";
import { keys } from "./keys.js";
import { keyspaces } from "./keyspaces.js";
import { login } from "./login.js";
import { members } from "./members.js";
import { arrange } from "./model.js";
import { nodes } from "./nodes.js";
import { overview } from "./overview.js";
import { pageOf, prose } from "./parts.js";
import { replication } from "./replication.js";
import { requests } from "./requests.js";

let views = { overview, events, nodes, requests, replication, keys, console: consoleView, conflicts,
  keyspaces, members, backups };
/// The views that work for a user who may not see the cluster's status.
const WITHOUT_REPORT = [keys, consoleView, conflicts, members];
/// Reports come every second; after this long the page says that they are late.
const LATE_MS = 3500;
const THEMES = ["system", "light", "dark"];
const BIRD = "M1 13 9 10 15 1l1 9 7-2-8 10-5 5-1-7z";
const SIGNS = { good: "m7 12.5 3.5 3.5L17 9", warning: "M12 7v6m0 4v0",
  critical: "M12 7v6m0 4v0", plain: "M7 12v0m5 0v0m5 0v0" };
const COLOURS = { good: "#16a34a", warning: "#d97706", critical: "#dc2626", plain: "#888" };
const OTHERS_COUNT_MAX = 6;

let cluster = null;
let theme = THEMES.find((one) => one === localStorage.getItem("theme")) ?? THEMES[0];

function page() {
  document.documentElement.dataset.theme = theme;
  cluster = feed.report && cluster;
  const route = readRoute();
  const view = views[route.name];
  const content = feed.state === "unauthorized" || route.isLogin ? h("main", {}, login())
    : view.standsAlone ? h("main", { key: route.name, "data-view": route.name },
      h("div.stack", { id: "view", tabindex: -1 }, view(cluster, route)))
    : h("main", { key: route.name, "data-view": route.name, "data-feed": feed.state },
      verdict(route),
      h("div.stack", { id: "view", tabindex: -1 },
        (cluster || feed.state === "forbidden" && WITHOUT_REPORT.includes(view)) &&
          view(cluster, route)));
  sweep();
  announce();
  return [top(route), content];
}

function readRoute() {
  const [, path, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash);
  const [name, ...parts] = path.split("/");
  return { name: Object.hasOwn(views, name) ? name : Object.keys(views)[0],
    isLogin: name === "login", parts, query: new URLSearchParams(query) };
}

function top(route) {
  const tab = (name) => h("a", { href: `#/${name}`, "aria-current": name === route.name && "page" },
    name[0].toUpperCase() + name.slice(1));
  const skip = () => document.getElementById("view")?.focus();
  const nextTheme = () => {
    theme = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length];
    localStorage.setItem("theme", theme);
    redraw();
  };
  const isOut = feed.state === "unauthorized";
  return h("header.frame", {},
    h("button.skip", { type: "button", onclick: skip }, "Skip to the content"),
    h("a.brand", { href: "#/" }, icon(BIRD), "Starling"),
    h("nav", { "aria-label": "Views" }, !isOut && Object.keys(views).map(tab)),
    h("div.tools", {}, connection(),
      h("button", { id: "theme", type: "button", onclick: nextTheme }, `Theme: ${theme}`),
      session.user !== null && !isOut &&
        h("button", { id: "logout", type: "button", onclick: logOut }, `Log out ${session.user}`)));
}

function connection() {
  const isLate = Date.now() - feed.heardAt > LATE_MS;
  const [tone, text] = feed.state === "lost" ? ["critical", "disconnected"]
    : feed.state !== "live" ? [] : isLate ? ["warning", "reports are late"] : ["good", "live"];
  return h("span.connection", { id: "connection", "data-tone": tone }, text);
}

// The node's headline; or, without one that is current, why there is none.
function status() {
  if (feed.state === "live") {
    const count = plural(cluster.nodes.length, "node");
    return { tone: cluster.health === "healthy" ? "good" : cluster.health,
      headline: cluster.headline,
      detail: `${count} in ${plural(cluster.datacenters.length, "datacenter")}, ` +
        `as node ${cluster.node} sees them` };
  }
  if (feed.state === "lost") {
    const others = cluster?.nodes.filter((node) => node.http && node !== cluster.me) ?? [];
    return { tone: "warning", headline: "This node is unreachable", detail: !cluster
      ? feed.reason || "No data yet. Is the node running? The page keeps trying."
      : [`What you see is ${age(Date.now() - feed.heardAt)} old. The page keeps trying.`,
        others.length > 0 && " Or try ", others.slice(0, OTHERS_COUNT_MAX).map((node) =>
          [h("a.chip", { href: pageOf(node) }, `node ${node.node}`), " "])] };
  }
  if (feed.state === "forbidden") {
    return { tone: "plain", headline: "You may not see the cluster's status",
      detail: [feed.reason, " ", h("a", { href: "#/login" }, "Log in as another user")] };
  }
  return { tone: "plain", headline: feed.state === "connecting" ? "Connecting" : "Log in" };
}

function verdict(route) {
  const { tone, headline, detail } = status();
  const count = feed.state === "live" && route.name !== "overview" && cluster.problems.length;
  return h("section.verdict", { id: "verdict", "data-tone": tone }, icon(SIGNS[tone]),
    h("h1", { "aria-live": "polite" }, prose(headline)), h("p", {}, detail),
    count > 0 && h("a.button", { href: "#/overview" }, `See ${plural(count, "problem")}`));
}

function icon(path) {
  return h("svg", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d: path }));
}

// The tab tells the state too, also while it is hidden.
function announce() {
  const { tone, headline } = status();
  const title = `${headline} - Starling`;
  const picture = "data:image/svg+xml," + encodeURIComponent("<svg viewBox='0 0 24 24' " +
    `xmlns='http://www.w3.org/2000/svg'><path d='${BIRD}' fill='${COLOURS[tone]}'/></svg>`);
  const link = document.querySelector("link[rel=icon]");
  if (document.title !== title || link.href !== picture) {
    [document.title, link.href] = [title, picture];
  }
}

addEventListener("report", () => {
  cluster = arrange(feed.report, cluster);
  redraw();
});
addEventListener("hashchange", () => {
  scrollTo(0, 0);
  redraw();
});
// Without reports, ages must still grow.
setInterval(() => {
  announce();
  if (Date.now() - feed.heardAt > 1500) {
    redraw();
  }
}, 1000);

/// Shows the page, with `further` views before the usual ones. One that `standsAlone` is shown
/// whatever the node says.
export function start(further) {
  views = { ...further, ...views };
  mount(document.getElementById("page"), page);
  watch();
}
