// A fake large cluster: a real node's report, scaled to sixty nodes in three datacenters and a day
// of history, while a node joins.

import { createServer } from "node:http";

const NODES = 60;
const DATACENTERS = 3;
const SECONDS = 900;
const MINUTES = 24 * 60;

/// Serves the page of the node at `origin` over such a cluster; returns its address and a stop
/// function.
export async function serve(origin) {
  const real = await (await fetch(`${origin}v1/convergence`)).json();
  const server = createServer(async (request, response) => {
    if (request.url === "/v1/convergence" && request.headers.accept === "text/event-stream") {
      stream(real, response);
      return;
    }
    const answer = await fetch(new URL(request.url, origin));
    const change = { members: joining, trace: lacking }[request.url.split("/").at(-1)];
    if (change) {
      response.end(JSON.stringify(change(await answer.json())));
      return;
    }
    const headers = ["content-type", "content-security-policy"].map((name) =>
      [name, answer.headers.get(name)]).filter(([, value]) => value !== null);
    response.writeHead(answer.status, Object.fromEntries(headers));
    response.end(Buffer.from(await answer.arrayBuffer()));
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const end = () => { server.closeAllConnections(); server.close(); };
  return { url: `http://127.0.0.1:${server.address().port}/`, end };
}

function stream(real, response) {
  response.writeHead(200, { "content-type": "text/event-stream" });
  const say = (event, data) =>
    response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
  const now = Date.now();
  const rows = (count, step) =>
    Array.from({ length: count }, (_, at) => row(real, now - (count - at) * step));
  say("history", { series: real.history.series, seconds: rows(SECONDS, 1000),
    minutes: rows(MINUTES, 60_000) });
  const timer = setInterval(() => say("cluster", cluster(real)), 1000);
  say("cluster", cluster(real));
  response.on("close", () => clearInterval(timer));
}

/// One history sample; every series varies.
function row(real, at) {
  return [at, ...real.history.series.map((_, index) =>
    Math.round(100 * (1 + Math.sin(at / 50_000 + index)) * (index + 1)) / 10)];
}

/// Copies of the first real node, some with replication lag.
function cluster(real) {
  const [model] = real.nodes;
  const nodes = Array.from({ length: NODES }, (_, at) => {
    const node = at + 1;
    const peers = Array.from({ length: NODES }, (_, other) => other + 1)
      .filter((other) => other !== node)
      .map((other) => [other, ...model.report.peers[0].slice(1)]);
    peers[at % peers.length][3] = 1 + at % 7;
    const datacenter = `dc${1 + Math.floor(at * DATACENTERS / NODES)}`;
    const primary = at % (NODES / DATACENTERS) === 0 ? real.shard_count : 0;
    const report = { ...model.report, peers, primary_shards: primary };
    return { ...model, node, datacenter, report };
  });
  const now = Date.now();
  return { ...real, history: undefined, now_ms: now, nodes, last: row(real, now) };
}

/// The real members, of which the last has fetched a quarter of its shards.
function joining(real) {
  const last = real.members.pop();
  const progress = { ...last.progress, shards_total: 64, shards_done: 16,
    summary: "fetched 16 of 64 shards" };
  const members = [...real.members, { ...last, state: "joining", progress }];
  return { ...real, at_rest: false, members };
}

/// A real trace, with a version that has not reached node 4.
function lacking(real) {
  real.versions[0].at.find(({ node }) => node === 4).state = "missing";
  return real;
}
