// Plays a scene, step by step, on a cluster of its own.
//
// A step acts only through `Play`, which records each action as the shell command for the same.

import { request } from "./api.js";
import { exchange } from "./console.js";
import { h, redraw } from "./dom.js";
import { whole } from "./format.js";
import { Local, sleep } from "./local.js";
import { map } from "./map.js";
import { agreement, areEqual, replicas } from "./panels.js";
import { badge, card, empty, failure, prose } from "./parts.js";
import { run, show, split } from "./resp.js";
import { SCENES } from "./scenes.js";

/// How long a step waits for the cluster to do what the scene says it does.
const TIMEOUT_MS = 25000;
const STARTUP_MS = 45000;

/// The scene that is shown.
let play = null;

class Play {
  local = null;
  /// For each step that has begun, its commands with their output.
  transcripts = [];
  /// "busy", "waiting", "done" or "failed".
  state = "busy";
  error = null;
  /// What the steps remember for later steps and for the drawing.
  facts = {};
  /// The nodes that the scene itself has paused.
  paused = new Set();
  counted = null;
  isOver = false;

  constructor(name) {
    this.name = name;
    this.scene = SCENES[name];
    this.advance(async () => {
      const { id } = await request("/playground", { method: "POST",
        body: JSON.stringify(this.scene.stage), signal: AbortSignal.timeout(STARTUP_MS) });
      this.local = new Local(id);
      this.local.watched = this.scene.key && { keyspace: "db0", key: this.scene.key };
      await this.until("the cluster is ready", () =>
        this.local.reports.size === this.scene.stage.nodes);
      this.record(this.startCommand());
      this.counted = { before: await this.count() };
    });
  }

  /// Runs the next step, after `prepare`.
  async advance(prepare = async () => {}) {
    const { steps, counter } = this.scene;
    this.state = "busy";
    this.transcripts.push([]);
    redraw();
    try {
      await prepare();
      await this.check();
      await steps[this.transcripts.length - 1].run(this);
      if (this.transcripts.length === steps.length) {
        await this.until(`the counter "${counter.title}" moves`, async () =>
          await this.count() > this.counted.before);
      }
      await this.check();
      this.counted.now = await this.count();
      this.state = this.transcripts.length === steps.length ? "done" : "waiting";
    } catch (error) {
      // What is wrong with the cluster explains more than the request that has met it.
      this.error = await this.check().then(() => error, (cause) => cause);
      this.state = "failed";
    }
    if (this.isOver || this.state === "failed") {
      this.end();
    }
    redraw();
  }

  /// Removes the cluster. The supervisor also does that by itself, if the page has gone silent.
  end() {
    if (this.local && !this.isRemoved) {
      this.isRemoved = true;
      request(this.local.path, { method: "DELETE", keepalive: true }).catch(() => {});
    }
    this.isOver = true;
  }

  /// Fails if the cluster is not as the scene has left it.
  async check() {
    const { local } = this;
    await local?.refresh();
    if (local?.error) {
      throw new Error(local.error.status === 404
        ? "Its cluster was removed, because another scene has begun or this one was left alone."
        : "`starling up` does not answer.");
    }
    const broken = local?.status.nodes.find(({ node, state }) =>
      state !== (this.paused.has(node) ? "paused" : "running"));
    if (broken) {
      throw new Error(`Node ${broken.node} of its cluster is ${broken.state}, ` +
        "which the scene has not asked for.");
    }
  }

  count() {
    const { figure, read = (play) => play.local.count(figure) } = this.scene.counter;
    return read(this);
  }

  record(command, text = "", isError = false) {
    this.transcripts.at(-1).push({ command, text, isError });
    redraw();
  }

  port(node, offset = 0) {
    return Number(this.local.process(node).redis.split(":")[1]) + offset;
  }

  startCommand() {
    const { nodes, dcs, shards, sloppy } = this.scene.stage;
    return [sloppy && "STARLING_QUORUM=sloppy", shards && `STARLING_SHARD_COUNT=${shards}`,
      `starling up --nodes ${nodes} --dcs ${dcs} --port ${this.port(1)}`,
      `--data ${quote(this.local.status.data)} &`].filter(Boolean).join(" ");
  }

  /// Runs a subcommand of `starling up`.
  async up(order, act = () => this.local.order(order)) {
    const [verb, node] = order.split(" ");
    this.record(`starling up ${order} --data ${quote(this.local.status.data)}`);
    this.paused[{ pause: "add", resume: "delete" }[verb] ?? "has"](Number(node));
    await act();
    const { cuts } = this.local.status.faults;
    const isCut = (node, peer) => cuts.some((link) => `${link}` === `${node},${peer.node}`);
    if (["cut", "partition", "heal"].includes(verb)) {
      await this.until("the nodes notice", () =>
        [...this.local.reports].every(([node, { peers }]) =>
        peers.every((peer) => isCut(node, peer) !== (peer.link === "up"))));
    }
  }

  /// Runs lines on one connection to a node, until the last reply matches `expected`; returns the
  /// replies. Only a reply that says to try again is waited out.
  async redis(node, lines, expected = /^(?!\(error\))/) {
    const all = [lines].flat();
    const ask = () => run(all.map(split), { base: this.local.base(node) });
    const isEarly = (reply) => /^(TRYAGAIN|LOADING)/.test(reply?.error);
    let replies;
    await this.until(`node ${node} takes commands`, async () =>
      !(replies = await ask()).some(isEarly));
    const cli = `redis-cli -p ${this.port(node)}`;
    this.record(all.length === 1 ? `${cli} ${split(all[0]).map(quote).join(" ")}`
      : `printf '%s\\n' ${all.map(quote).join(" ")} | ${cli}`,
    replies.map(show).join("\n"), replies.some((reply) => reply?.error));
    if (!expected.test(show(replies.at(-1) ?? null))) {
      throw new Error(`Node ${node} has not answered "${all.at(-1)}" as the scene expects.`);
    }
    return replies;
  }

  async until(what, condition) {
    const end = Date.now() + TIMEOUT_MS;
    while (!this.isOver && Date.now() < end) {
      await this.check();
      redraw();
      if (await condition()) {
        return;
      }
      await sleep(100);
    }
    throw new Error(`It has waited in vain until ${what}.`);
  }

  /// Waits until all replicas have the same versions of the scene's key.
  converged() {
    return this.until("the replicas agree", () => {
      const all = this.local.replicas ?? [];
      return all.every((one) => one.versions?.length > 0) && areEqual(all);
    });
  }
}

function quote(word) {
  return /^[\w./:=,-]+$/.test(word) ? word : word.includes("'")
    ? `"${word.replace(/["$`\\]/g, "\\$&")}"` : `'${word}'`;
}

function leave() {
  play?.end();
  play = null;
}

addEventListener("hashchange", leave);
addEventListener("pagehide", leave);

/// Keeps the scene's cluster, and its picture current. Returns whether a scene is shown.
export async function refreshScene() {
  if (play?.state !== "busy" && !play?.isOver) {
    await play?.local.refresh();
  }
  return play !== null;
}

export function player(name) {
  play = play?.name === name ? play : new Play(name);
  const { scene, local, state, transcripts, counted } = play;
  const step = (transcript, index) => h("li", { "aria-current": index === transcripts.length - 1 },
    h("p", {}, prose(scene.steps[index].say)),
    transcript.length > 0 && h("div.output", {}, h("div", {}, transcript.map((one) =>
      exchange(`$ ${one.command}`, one.text, one.isError)))));
  const count = counted && badge(counted.now > counted.before ? "good" : "plain",
    `${scene.counter.title}: ${whole((counted.now ?? counted.before) - counted.before)}`);
  return [
    h("div.heading", {}, h("h1", {}, scene.title),
      h("a.button", { href: "#/playground" }, "Leave the scene")),
    h("div.columns.scene", { id: "scene", "data-play": state, "data-step": transcripts.length },
      card({ title: `Step ${transcripts.length} of ${scene.steps.length}`,
        aside: h("span", { id: "counter" }, count) },
      h("ol.steps", {}, transcripts.map(step)), footer(play)),
      h("div.stack", {}, !local?.status ? card({ title: "Cluster" },
        empty(state === "failed" ? "There is none." : "Starting the scene's own nodes\u2026")) : [
        card({ title: "The scene's cluster" }, map(local.arranged())),
        scene.drawing && card({ id: "drawing", title: scene.drawing.title },
          scene.drawing.draw(play.facts, local)),
        scene.key && card({ id: "replicas", aside: agreement(local),
          title: [h("code", {}, scene.key), " at every replica"] }, replicas(local)),
      ])),
  ];
}

function footer(own) {
  const names = Object.keys(SCENES);
  const next = names[names.indexOf(own.name) + 1];
  const again = () => {
    leave();
    redraw();
  };
  return [
    own.state === "failed" && failure(new Error(`The scene has ended early. ${own.error.message} ` +
      "Your own cluster was not touched.")),
    h("p.confirm", {},
      own.state === "failed" ? h("button.main", { type: "button", onclick: again }, "Start again")
        : own.state === "done" ? h("a.button", { href: `#/playground/${next ?? ""}` },
          next ? `Next scene: ${SCENES[next].title}` : "Back to the playground")
        // Not `disabled`, which would take the focus away.
        : h("button.main", { type: "button", "aria-disabled": String(own.state === "busy"),
          onclick: () => own.state === "waiting" && own.advance() },
        own.state === "busy" ? "Running\u2026" : "Next step")),
  ];
}
