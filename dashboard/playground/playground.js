// The playground: break the cluster that `starling up` runs, write to it, and watch it converge.

import { request } from "./api.js";
import { Console } from "./console.js";
import { h, redraw } from "./dom.js";
import { size, span, visible } from "./format.js";
import { Local, sleep } from "./local.js";
import { legend, map } from "./map.js";
import { agreement, layers, replicas } from "./panels.js";
import { KEYSPACES, badge, card, empty, failure, note } from "./parts.js";
import { player, refreshScene } from "./player.js";
import { run, selecting } from "./resp.js";
import { SCENES } from "./scenes.js";

const REFRESH_MS = 500;
const LATENCIES_MS = [0, 20, 80, 300, 1000];
const BANDWIDTHS = [0, 1 << 20, 100 << 10, 10 << 10];
/// Sample traffic writes keys with this prefix to this keyspace. They expire.
const SAMPLE = { keyspace: "db15", prefix: "sample:", keysCount: 200, seconds: "600" };
const SAMPLE_EVERY_MS = 250;
const LOST_COUNT = 20;

const local = new Local("main");
local.watched = { keyspace: "db0", key: "visits" };
/// By datacenter, or by node if there is only one.
const consoles = new Map();
/// What has been clicked on the map: `{ node }` or `{ sides }`.
let chosen = null;
/// The last order: `{ command, error }`.
let last = null;
let hasTraffic = false;
let drawnAt = 0;

export function playground(_, { parts: [name] }) {
  drawnAt = Date.now();
  if (Object.hasOwn(SCENES, name ?? "")) {
    return player(name);
  }
  if (!local.status || local.error) {
    return local.error ? failure(new Error("`starling up` does not answer. Is it still running?"))
      : empty("Loading\u2026");
  }
  return [
    h("div.heading", {}, h("h1", {}, "Playground"),
      note("Click a link or a node to break it, write on both sides, and watch them converge."),
      h("a.button", { href: `#/playground/${Object.keys(SCENES)[0]}` }, "Start the guided scenes")),
    h("div.columns", {},
      card({ id: "stage", title: "Cluster", aside: legend() },
        map(local.arranged(), (one) => { chosen = one; redraw(); }), controls()),
      card({ id: "layers", title: "How writes reached the replicas",
        aside: "since each node started" },
        layers(local, layerControl))),
    h("div.columns", { id: "consoles" }, consoleNodes().map(consoleCard)),
    card({ id: "replicas", title: "One key at every replica", aside: agreement(local) },
      keyForm(), replicas(local)),
    card({ id: "scenes", title: "Guided scenes", aside: "a minute each, on nodes of their own" },
      h("ul.scenes", {}, Object.entries(SCENES).map(([name, { title, about }]) =>
        h("li", {}, h("a", { href: `#/playground/${name}` }, h("b", {}, title), note(about)))))),
  ];
}
playground.standsAlone = true;

// Does something, and shows the shell command for the same.
async function perform(command, act) {
  const own = { command };
  last = own;
  redraw();
  own.error = await act().then(() => null, (error) => error);
  redraw();
}

function action(label, command, act) {
  return h("button", { type: "button", onclick: () => perform(command, act) }, label);
}

const up = (label, order) => action(label, `starling up ${order}`, () => local.order(order));

function controls() {
  const toggle = () => {
    hasTraffic = !hasTraffic;
    redraw();
  };
  const trunk = local.side("dc2").length > 0 ? ["dc1", "dc2"] : [1, 2];
  const shown = chosen ?? (local.status.nodes.length > 1 ? { sides: trunk } : { node: 1 });
  return [
    h("div.controls", { id: "chosen" },
      shown.node ? nodeControls(shown.node) : linkControls(shown.sides)),
    h("div.controls", {},
      h("button", { type: "button", "aria-pressed": String(hasTraffic), onclick: toggle,
        title: `Writes keys named ${SAMPLE.prefix}* to ${SAMPLE.keyspace}` },
      hasTraffic ? "Stop sample traffic" : "Start sample traffic"),
      action("Put everything back", null, restore)),
    last?.error ? failure(last.error)
      : h("p.note.shell", { role: "status" }, last?.command && h("code", {}, `$ ${last.command}`)),
  ];
}

function nodeControls(node) {
  const { state } = local.process(node);
  const sample = Array.from({ length: LOST_COUNT }, (_, at) => `${SAMPLE.prefix}${at}`);
  const { keyspace, key } = local.watched;
  const lose = (label, keyspace, keys, shown) =>
    action(label, `starling up lose ${node} ${shown} --keyspace ${keyspace}`,
      () => local.lose(node, keyspace, keys));
  return [
    h("b", {}, `Node ${node}`),
    state === "stopped" ? up("Start", `start ${node}`) : up("Kill", `kill ${node}`),
    state === "paused" && up("Resume", `resume ${node}`),
    state === "running" && [
      up("Pause", `pause ${node}`),
      action("Restart", `starling up kill ${node}; starling up start ${node}`,
        () => local.order(`kill ${node}`).then(() => local.order(`start ${node}`))),
      lose(`Lose the rows of ${visible(key)}`, keyspace, [key], visible(key)),
      hasTraffic && lose("Lose sample rows", SAMPLE.keyspace, sample,
        `${SAMPLE.prefix}{0..${LOST_COUNT - 1}}`),
    ],
  ];
}

function linkControls(sides) {
  const named = sides.join(" ");
  const isFar = typeof sides[0] === "string";
  const { latency_ms: latencyMs = isFar ? local.status.dc_latency_ms : 0,
    bytes_per_second: rate = 0 } = local.speed(sides) ?? {};
  const select = (label, current, usual, format, orderOf) => h("label", {}, label, h("select", {
    onchange: ({ currentTarget: { value } }) => {
      const [latency, bandwidth] = orderOf(value);
      const command = `starling up link ${named} --latency ${latency}ms --bandwidth ${bandwidth}`;
      perform(command, () => local.order(`link ${named} ${latency} ${bandwidth}`));
    },
  }, [...new Set([...usual, current])].map((one) =>
    h("option", { value: `${one}`, selected: one === current }, format(one)))));
  return [
    h("b", {}, `${isFar ? "Link" : "Link of nodes"} ${sides.join(" \u2013 ")}`),
    local.isCut(sides) ? up("Heal", `heal ${named}`) : up("Cut", `cut ${named}`),
    select("Latency", latencyMs, LATENCIES_MS, span, (ms) => [ms, rate]),
    select("Bandwidth", rate, BANDWIDTHS, (one) => one ? `${size(one)}/s` : "unlimited",
      (bytes) => [latencyMs, bytes]),
  ];
}

function layerControl({ pause }) {
  const isPaused = local.status.faults.paused.includes(pause);
  const compare = () => Promise.all(local.running.map((node) =>
    request(`${local.base(node)}/v1/repairs`, { method: "POST" })));
  return h("span.edits", {},
    isPaused ? badge("warning", "paused")
      : pause === "merkle" && action("Compare", "starling repair", compare),
    isPaused ? up("Resume", `resume ${pause}`) : up("Pause", `pause ${pause}`));
}

async function restore() {
  const { nodes, faults } = local.status;
  const verbs = { stopped: "start", paused: "resume" };
  await Promise.all([
    "heal",
    ...faults.speeds.filter(({ link: [a, b] }) => a < b).map(({ link }) =>
      `link ${link.join(" ")}`),
    ...faults.paused.map((layer) => `resume ${layer}`),
    ...nodes.filter(({ state }) => verbs[state]).map(({ node, state }) =>
      `${verbs[state]} ${node}`),
  ].map((order) => request(local.path, { method: "POST", body: order })));
}

// The first running node of each of two datacenters; of one datacenter, its first and last node.
function consoleNodes() {
  const { nodes } = local.status;
  const sides = local.side("dc2").length > 0 ? ["dc1", "dc2"] : [1, nodes.at(-1).node];
  return [...new Set(sides)].map((name) => {
    const all = local.side(name);
    return { name, ...all.find((one) => one.state === "running") ?? all[0] };
  });
}

function consoleCard({ name, node, datacenter, redis }, index) {
  const own = consoles.get(name) ?? new Console();
  consoles.set(name, Object.assign(own, { base: local.base(node) }));
  const examples = [["incrby visits 5", "set drink tea", "sadd cart milk", "get visits"],
    ["incrby visits 10", "set drink coffee", "sadd cart bread", "get visits"]][index];
  // The view below follows the key of the last command.
  const onrun = async (words) => {
    const [keys] = await run([["COMMAND", "GETKEYS", ...words ?? []]], { base: own.base })
      .catch(() => []);
    if (keys?.[0]?.bulk) {
      watch(own.keyspace, keys[0].bulk);
    }
  };
  return card({ key: name, title: `Console in ${datacenter}`, aside: `node ${node}, ${redis}` },
    own.draw(`node ${node}`, { examples, onrun }));
}

function watch(keyspace, key) {
  if (keyspace !== local.watched.keyspace || visible(key) !== visible(local.watched.key)) {
    Object.assign(local, { watched: { keyspace, key }, replicas: null });
  }
  local.refresh().then(redraw);
}

function keyForm() {
  const { keyspace, key } = local.watched;
  const submit = (event) => {
    event.preventDefault();
    const fields = event.currentTarget.elements;
    watch(fields.keyspace.value, fields.watched.value);
  };
  return h("form.find", { onsubmit: submit },
    h("select", { name: "keyspace", "aria-label": "Keyspace" },
      KEYSPACES.map((name) => h("option", { selected: name === keyspace }, name))),
    h("input", { name: "watched", value: visible(key), required: true, "aria-label": "Key",
      autocomplete: "off", autocapitalize: "off", spellcheck: "false" }),
    h("button", { type: "submit" }, "Watch"));
}

// Writes and reads at each console's node. A node that is down refuses, which its charts show.
async function sendSamples() {
  const key = () => `${SAMPLE.prefix}${Math.floor(Math.random() * SAMPLE.keysCount)}`;
  const commands = () => Array.from({ length: 5 }, () =>
    [["SET", key(), `${Date.now()}`, "EX", SAMPLE.seconds], ["GET", key()], ["GET", key()]]).flat();
  const running = consoleNodes().filter(({ state }) => state === "running");
  await Promise.allSettled(running.map(({ node }) =>
    run(commands(), { base: local.base(node), settings: selecting(SAMPLE.keyspace) })));
}

async function repeat(everyMs, work) {
  for (;;) {
    await work();
    await sleep(everyMs);
  }
}

repeat(SAMPLE_EVERY_MS, () => hasTraffic && sendSamples());
repeat(REFRESH_MS, async () => {
  // Nothing is drawn while the page is hidden, or shows another view.
  const isShown = Date.now() - drawnAt < 10 * REFRESH_MS;
  if (!await refreshScene() && (isShown || !local.status)) {
    await local.refresh();
  }
  if (isShown) {
    redraw();
  }
});
