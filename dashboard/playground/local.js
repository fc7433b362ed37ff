// A cluster on this machine: its supervisor's view of the processes, and each node's own of itself.
//
// The other views show a cluster as one node sees it. This sees both sides of a cut.

import { request } from "./api.js";
import { encode, sum } from "./format.js";
import { arrange } from "./model.js";
import { keyPath } from "./parts.js";

/// How long the nodes take to read a change of their faults.
const SETTLING_MS = 450;

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

export class Local {
  /// The supervisor's status, and the report of each node that answers, by its id.
  status = null;
  reports = new Map();
  error = null;
  /// The key whose versions are followed, `{ keyspace, key }`, and those at each replica.
  watched = null;
  replicas = null;

  constructor(id) {
    this.path = `/playground/${id}`;
  }

  get running() {
    return this.status.nodes.filter((one) => one.state === "running").map((one) => one.node);
  }

  base(node) {
    return `${this.path}/nodes/${node}`;
  }

  process(node) {
    return this.status.nodes.find((one) => one.node === node);
  }

  /// The nodes of a datacenter, or one node.
  side(name) {
    return this.status.nodes.filter((one) => one.node === name || one.datacenter === name);
  }

  /// Makes a request to the supervisor, and returns when the nodes have followed it.
  async order(text) {
    await request(this.path, { method: "POST", body: text });
    await sleep(SETTLING_MS);
    await this.refresh();
  }

  lose(node, keyspace, keys) {
    return this.order(`lose ${node} ${keyspace} ${keys.map(encode).join(" ")}`);
  }

  async refresh() {
    try {
      this.status = await request(this.path);
      this.error = null;
    } catch (error) {
      this.error = error;
      return;
    }
    const ask = (node) =>
      request(`${this.base(node)}/v1/node`).then((it) => [[node, it]], () => []);
    this.reports = new Map((await Promise.all(this.running.map(ask))).flat());
    const { watched } = this;
    const replicas = watched && await this.trace(watched);
    this.replicas = watched === this.watched ? replicas : null;
  }

  /// Returns the replicas of a key, each with its live `versions`, or null if it does not answer.
  async trace({ keyspace, key }) {
    const replicas = new Map();
    // One node asks all that it reaches, so each side of a cut needs one request.
    for (const node of this.reports.keys()) {
      if (replicas.size > 0 && replicas.get(node)?.versions !== null) {
        continue;
      }
      const path = `${this.base(node)}${keyPath(keyspace, key)}/trace`;
      const { owners = [], versions } = await request(path).catch(() => ({}));
      for (const owner of owners.filter((one) => one.answered || !replicas.has(one.node))) {
        const isLive = ({ at }) => at.some((it) => it.node === owner.node && it.state === "live");
        const live = owner.answered ? versions.filter(isLive) : null;
        replicas.set(owner.node, { ...owner, versions: live });
      }
    }
    return [...replicas.values()].sort((a, b) => a.node - b.node);
  }

  /// A figure of the nodes' reports, added up.
  count(figure) {
    return sum([...this.reports.values()].map(figure));
  }

  /// The latency and bandwidth between two sides, if they have been set.
  speed([a, b]) {
    const ends = [a, b].map((name) => this.side(name)[0].node);
    return this.status.faults.speeds.find(({ link }) => `${link}` === `${ends}`);
  }

  isCut([a, b]) {
    const [from, to] = [a, b].map((name) => this.side(name).map((one) => one.node));
    return this.status.faults.cuts.some(([one, other]) => from.includes(one) && to.includes(other));
  }

  /// The cluster in the form that the map draws.
  arranged() {
    const nodes = this.status.nodes.map(({ node, datacenter, state }) => {
      const own = this.reports.get(node);
      const report = own && { ...own, peers: own.peers.map((peer) =>
        [peer.node, peer.link, 0, 0, 0, peer.liveness, peer.writes_behind, peer.behind_ms]) };
      return { node, datacenter, state: "active", report, age_ms: own ? 0 : null,
        silence: { stopped: "killed", paused: "paused" }[state] };
    });
    const [first] = this.reports.values();
    const cluster = arrange({ nodes, problems: [], shard_count: +first?.settings.shard_count });
    for (const trunk of cluster.trunks) {
      const latencyMs = this.speed([trunk.a.name, trunk.b.name])?.latency_ms;
      trunk.tripMs = 2 * (latencyMs ?? this.status.dc_latency_ms) || null;
    }
    return cluster;
  }
}
