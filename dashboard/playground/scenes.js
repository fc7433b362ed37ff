// The guided scenes. Each shows one mechanism, and fails unless that mechanism's counter has moved.
//
// `stage` is the cluster that a scene gets, and `key` the key that is shown at every replica.
// A step has what it `say`s, and `run`s with the `Play` of player.js.

import { request, requestBytes } from "./api.js";
import * as drawings from "./drawings.js";
import { sum } from "./format.js";
import { LAYERS, dotOf } from "./panels.js";

const TWO_DATACENTERS = { nodes: 6, dcs: 2 };
const TWO_NODES = { nodes: 2, dcs: 2 };
const NEAR = "starling order near";

const profile = {
  title: "A profile, edited on both sides",
  about: "Two datacenters change one JSON document while they cannot reach each other.",
  stage: TWO_DATACENTERS, key: "user:1", counter: LAYERS.backlog,
  steps: [{
    say: "Ann's profile is a JSON document. She saves it in dc1, and a moment later all six " +
      "replicas have it.",
    async run(play) {
      await play.redis(1, `json.set user:1 $ '{"name":"Ann","city":"Oslo"}'`);
      await play.converged();
    },
  }, {
    say: "The network between the datacenters fails. Each still has a majority of its own nodes, " +
      "so both take writes: dc1 changes her name, and dc2 her city. The replicas now differ.",
    async run(play) {
      await play.up("cut dc1 dc2");
      await play.redis(1, `json.set user:1 $.name '"Anna"'`);
      await play.redis(4, `json.set user:1 $.city '"Bergen"'`);
    },
  }, {
    say: "The network heals, and each datacenter replays its backlog to the other. The document " +
      "is a CRDT, so the two changes merge and neither is lost.",
    async run(play) {
      await play.up("heal");
      await play.converged();
      await play.redis(1, "json.get user:1", /Anna.*Bergen|Bergen.*Anna/);
      await play.redis(4, "json.get user:1", /Anna.*Bergen|Bergen.*Anna/);
    },
  }],
};

// Writes the key, and notes the new version with all that its writer had seen.
async function writeDrink(play, node, value) {
  const versions = play.facts.versions ??= [];
  const live = () => play.local.replicas.find((one) => one.node === node).versions;
  const replaced = versions.filter((one) => live().some(({ dot }) => dot === one.dot));
  await play.redis(node, `set drink ${value}`);
  await play.until("the write is seen", () => live().some((one) => one.value === value));
  const written = live().find((one) => one.value === value);
  const seen = {};
  for (const [writer, counter] of replaced.flatMap((one) => Object.entries(one.seen))) {
    seen[writer] = Math.max(seen[writer] ?? 0, counter);
  }
  seen[dotOf(written).writer] = dotOf(written).counter;
  versions.push({ ...written, seen, depth: Math.max(0, ...replaced.map((one) => one.depth + 1)) });
}

const siblings = {
  title: "Siblings and version vectors",
  about: "Two writes that did not see each other are both kept.",
  stage: TWO_NODES, key: "drink",
  counter: { title: "Conflicts, at both replicas",
    figure: (report) => report.convergence.conflicts },
  drawing: { title: "Versions and their vectors", draw: drawings.history },
  steps: [{
    say: "Each write gets a dot: the node that made it, and that node's counter. A version " +
      "vector sums up all the dots that a write has seen.",
    async run(play) {
      await writeDrink(play, 1, "water");
      await play.converged();
    },
  }, {
    say: "During a partition, both datacenters replace the water. Each new vector has a counter " +
      "that the other lacks, so the two writes are concurrent.",
    async run(play) {
      await play.up("cut dc1 dc2");
      await writeDrink(play, 1, "tea");
      await writeDrink(play, 2, "coffee");
    },
  }, {
    say: "After the heal, every replica keeps both versions as siblings. `GET` returns the one " +
      "that was written later, and `STARLING SIBLINGS` returns both.",
    async run(play) {
      await play.up("heal");
      await play.converged();
      await play.redis(1, "get drink", /coffee/);
      await play.redis(1, "starling siblings drink", /coffee[^]*tea|tea[^]*coffee/);
    },
  }, {
    say: "The next write has seen both siblings, so its vector covers theirs. It replaces both.",
    async run(play) {
      await writeDrink(play, 1, "juice");
      await play.converged();
    },
  }],
};

const RUMOURS = "starling_gossip_rumours_total";

async function rumoursAt(play, node) {
  const metrics = new TextDecoder().decode(await requestBytes(`${play.local.base(node)}/metrics`));
  return Number(new RegExp(`^${RUMOURS} (\\d+)`, "m").exec(metrics)[1]);
}

const WITNESSES = [1, 2, 3, 4, 5, 6, 7];

// Gives an order about node 8, and notes when each other node sees its liveness as `isKnown` says.
async function spread(play, order, news, isKnown) {
  const counts = await Promise.all(WITNESSES.map((node) => rumoursAt(play, node)));
  const learnt = [];
  Object.assign(play.facts, { news, learnt });
  await play.up(order, () => request(play.local.path, { method: "POST", body: order }));
  const began = Date.now();
  await play.until(`all nodes know that ${news}`, async () => {
    const afterMs = Date.now() - began;
    for (const node of WITNESSES.filter((node) => !learnt.some((one) => one.node === node))) {
      const peer = play.local.reports.get(node)?.peers.find((one) => one.node === 8);
      if (peer && isKnown(peer.liveness)) {
        learnt.push({ node, afterMs, isTold: await rumoursAt(play, node) > counts[node - 1] });
      }
    }
    return learnt.length === WITNESSES.length;
  });
}

const gossip = {
  title: "A rumour spreads by gossip",
  about: "Nobody keeps a list of live nodes, and yet all learn that one has stopped.",
  stage: { nodes: 8, dcs: 1, shards: 8 },
  counter: { title: "Rumours heard",
    read: async (play) => sum(await Promise.all(WITNESSES.map((node) => rumoursAt(play, node)))) },
  drawing: { title: "Who knew when", draw: drawings.rumour },
  steps: [{
    say: "In each round, every node probes one other node, as in SWIM. It also tells a few nodes " +
      "what it has heard lately. Each node counts the news that it has only heard as a rumour.",
    run: async (play) =>
      play.record(`curl -s 127.0.0.1:${play.port(1, 1000)}/metrics | grep ^${RUMOURS}`,
      `${RUMOURS} ${await rumoursAt(play, 1)}`),
  }, {
    say: "Node 8 freezes, and its connections stay open. The first node whose probe goes " +
      "unanswered suspects it. The others hear that as a rumour, mostly without a probe " +
      "of their own.",
    run: (play) => spread(play, "pause 8", "node 8 is suspect", (state) => state !== "up"),
  }, {
    say: "Node 8 wakes up, hears what is said of it, and denies it with a higher version number. " +
      "The denial overrides the old rumour, whether a node hears it first-hand or from another.",
    run: (play) => spread(play, "resume 8", "node 8 is up", (state) => state === "up"),
  }],
};

const hints = {
  title: "A sloppy quorum and hinted handoff",
  about: "Stand-ins take a write for replicas that they cannot reach, and hand it over later.",
  stage: { nodes: 5, dcs: 1, shards: 8, sloppy: true }, key: "cart", counter: LAYERS.hints,
  drawing: { title: "Hints", draw: drawings.hints },
  steps: [{
    say: "Three of these five nodes are the replicas of the key `cart`. With sloppy quorums, the " +
      "other two may stand in for them.",
    async run(play) {
      await play.redis(1, "sadd cart milk");
      await play.converged();
      play.facts.owners = play.local.replicas.map((one) => one.node);
      play.facts.others = play.local.running.filter((node) => !play.facts.owners.includes(node));
    },
  }, {
    say: "A partition leaves a client with the two stand-ins, and no replica. A strict quorum " +
      "would refuse its write. Here the stand-ins count, and keep the write as hints.",
    async run(play) {
      const { others } = play.facts;
      await play.up(`partition ${others}`);
      await play.redis(others[0], [NEAR, "sadd cart bread", "starling last"], /sloppy[^]*1/);
      await play.until("hints are stored", () => play.local.count((it) => it.handoff.hints) > 0);
    },
  }, {
    say: "The partition heals. The stand-ins hand their hints to the replicas, and then drop " +
      "them. Until now, a read at the replicas would have missed the bread.",
    async run(play) {
      await play.up("heal");
      await play.until("no hints are left", () => play.local.count((it) => it.handoff.hints) === 0);
      await play.converged();
      await play.redis(play.facts.owners[0], "smembers cart", /bread/);
    },
  }],
};

// Leaves node 3 with an old price: it is cut off from the primary, and nothing repairs it.
async function makeStale(play) {
  await play.up("pause exchange");
  await play.up("cut 1 3");
  await play.redis(1, "set price 12");
}

async function setPrice(play) {
  await play.redis(1, "starling failover");
  await play.redis(1, "set price 10");
  await play.converged();
}

const readRepair = {
  title: "Read repair",
  about: "A read that asks two replicas notices a stale one, and repairs it.",
  stage: { nodes: 3, dcs: 1 }, key: "price", counter: LAYERS.readRepair,
  steps: [{
    say: "Node 1 is the primary of three replicas. All of them have the price.",
    run: setPrice,
  }, {
    say: "Node 3 loses its link to the primary, and misses a new price. Anti-entropy would bring " +
      "it from node 2 within a second, so that layer is paused.",
    run: makeStale,
  }, {
    say: "A client at node 3 reads at a quorum, so node 3 also asks node 2. It finds its own " +
      "replica stale, and repairs it before it replies.",
    async run(play) {
      await play.redis(3, [NEAR, "starling level read quorum", "get price"], /"12"/);
      await play.converged();
    },
  }],
};

const antiEntropy = {
  title: "Anti-entropy after a cut",
  about: "Replicas compare what they have, and fetch exactly the writes that they lack.",
  stage: TWO_DATACENTERS, key: "visits", counter: LAYERS.exchange,
  steps: [{
    say: "Both datacenters count visits. Every write has an id, and each replica knows exactly " +
      "which ids it has applied.",
    async run(play) {
      await play.redis(1, "incrby visits 1");
      await play.converged();
    },
  }, {
    say: "The datacenters are cut apart, and both go on counting. The stream would replay its " +
      "backlog after the heal, so it is paused to let the next layer work.",
    async run(play) {
      await play.up("pause stream");
      await play.up("cut dc1 dc2");
      await play.redis(1, "incrby visits 5");
      await play.redis(4, "incrby visits 10");
    },
  }, {
    say: "Twice a second, two nodes compare one hash of all their ids. After the heal the hashes " +
      "differ, and each side fetches the one write that it lacks. Every visit counts once.",
    async run(play) {
      await play.up("heal");
      await play.converged();
      await play.redis(1, "get visits", /"16"/);
      await play.redis(4, "get visits", /"16"/);
    },
  }],
};

const LOST = ["item:7", "item:1500", "item:2999"];

const merkle = {
  title: "Merkle trees find lost rows",
  about: "A comparison descends through the hashes that differ, down to three rows of 3,000.",
  stage: { nodes: 3, dcs: 1, shards: 1 }, key: LOST[0], counter: LAYERS.merkle,
  drawing: { title: "The comparison of two hash trees", draw: drawings.tree },
  steps: [{
    say: "Three replicas store 3,000 keys. Each keeps a tree of hashes over its rows: a leaf " +
      "sums up a range of keys, and every other node its 16 children.",
    async run(play) {
      await play.redis(1, `eval "for i = 1, 3000 do redis.call('set', 'item:' .. i, i) end" 0`);
      await play.converged();
    },
  }, {
    say: "The disk of node 3 loses three rows. The node knows that something is gone, but not " +
      "what: it still has the ids of all writes. Its comparison is paused, so that you can look.",
    async run(play) {
      await play.up("pause merkle");
      await play.up(`lose 3 ${LOST.join(" ")}`, () => play.local.lose(3, "db0", LOST));
      await play.until("the rows are gone", () => play.local.replicas[2].versions?.length === 0);
    },
  }, {
    say: "Node 3 compares its tree with another replica's. The roots " +
      "differ, so it descends, but only where the hashes differ. Then it fetches the lost rows.",
    async run(play) {
      const path = `${play.local.base(3)}/v1/repairs`;
      await play.up("resume merkle");
      await play.until("the trees are compared", async () =>
        play.facts.descent = (await request(path)).last_descent);
      await play.converged();
    },
  }],
};

async function readPosts(play, node, title, ...before) {
  const replies = await play.redis(node, [...before, "lrange posts 0 -1"]);
  const posts = replies.at(-1).map((post) => post.bulk);
  (play.facts.reads ??= []).push({ title, posts, isStale: posts.length < 2 });
  return posts;
}

const session = {
  title: "A stale read, and the session that prevents it",
  about: "Ann posts in one datacenter and reloads in the other. Where is her post?",
  stage: TWO_NODES, key: "posts",
  counter: { ...LAYERS.readRepair, title: "Writes fetched by reads" },
  drawing: { title: "Ann's timeline", draw: drawings.timelines },
  steps: [{
    say: "A timeline is a list of posts. From now on replication is held up, as it would be " +
      "behind a long backlog.",
    async run(play) {
      await play.redis(1, `lpush posts "Bob: Good morning"`);
      await play.converged();
      await play.up("pause stream");
      await play.up("pause exchange");
    },
  }, {
    say: "Ann posts in dc1, and her application keeps the token of that session. Her next " +
      "request lands in dc2. Without the token, it reads a timeline that lacks her own post.",
    async run(play) {
      const [, token] =
        await play.redis(1, [`lpush posts "Ann: I got the job!"`, "starling token"]);
      play.facts.token = token.bulk;
      if ((await readPosts(play, 2, "In dc2, without the token")).length !== 1) {
        throw new Error("The read in dc2 was not stale.");
      }
    },
  }, {
    say: "With the token, dc2 knows that the session has seen more than it has. It fetches the " +
      "post before it replies. This guarantee is called read your writes.",
    async run(play) {
      const resume = `starling token set ${play.facts.token}`;
      if ((await readPosts(play, 2, "In dc2, with the token", resume)).length !== 2) {
        throw new Error("The session has missed its own write.");
      }
    },
  }],
};

function noteRequest(play, what, nodes, tone, result) {
  (play.facts.requests ??= []).push({ what, nodes, tone, result });
}

const quorums = {
  title: "R + W against N",
  about: "A read sees the last write if its replicas overlap with those of the write.",
  stage: { nodes: 3, dcs: 1 }, key: "price",
  counter: { ...LAYERS.readRepair, title: "Writes found by the overlap" },
  drawing: { title: "Who took part", draw: drawings.quorums },
  steps: [{
    say: "A key has N = 3 replicas, and all of them have the price. A write waits for W " +
      "of them, and a read asks R.",
    run: setPrice,
  }, {
    say: "Node 3 is cut off from the primary. A write with W = 2 still succeeds. A write with " +
      "W = 3 is refused, because it needs every replica.",
    async run(play) {
      await makeStale(play);
      noteRequest(play, "Write 12, W = 2", [1, 2], "good", "OK");
      await play.redis(1, ["starling level write all", "set other 1"], /NOREPLICAS/);
      noteRequest(play, "Another write, W = 3", [], "warning", "refused");
    },
  }, {
    say: "With R = 1, R + W is 3, which is not above N. The read can ask the one replica that " +
      "the write has missed, and returns the old price.",
    async run(play) {
      await play.redis(3, [NEAR, "starling level read one", "get price"], /"10"/);
      noteRequest(play, "Read, R = 1", [3], "critical", "10, stale");
    },
  }, {
    say: "With R = 2, R + W is above N. Any two replicas include one that has the write, so the " +
      "read returns the new price.",
    async run(play) {
      await play.redis(3, [NEAR, "starling level read two", "get price"], /"12"/);
      noteRequest(play, "Read, R = 2", [2, 3], "good", "12");
    },
  }],
};

export const SCENES = { profile, siblings, gossip, hints, "read-repair": readRepair,
  "anti-entropy": antiEntropy, merkle, session, quorums };
