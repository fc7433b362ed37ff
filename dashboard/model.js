// Derives members, diverged pairs and alerts from a cluster report.
// No DOM access and no state: the same report gives the same facts.

// A report older than this is stale.
const FRESH_MS = 3500;
// Replication lag above this raises an alert.
const LATE_MS = 5000;
const DAY_MS = 24 * 3600 * 1000;

/// Builds the facts from a report and the history's rows.
export function understand(report, history) {
  const nodes = report.nodes.map((node) => ({ ...node, state: stateOf(node) }));
  nodes.sort((a, b) => a.datacenter.localeCompare(b.datacenter) || a.node - b.node);
  const pairs = new Map();
  for (const from of nodes) {
    const peers = from.report ? from.report.peers : [];
    const rows = new Map(peers.map((row) => [row[0], row]));
    for (const to of nodes) {
      if (from !== to) {
        pairs.set(key(from, to), pairOf(from, to, rows.get(to.node)));
      }
    }
  }
  const facts = { me: report.node, now: report.now_ms, nodes, pairs, history };
  facts.datacenters = [...new Set(nodes.map((node) => node.datacenter))];
  facts.between = between(facts);
  facts.totals = totals(facts);
  facts.alerts = alerts(facts);
  facts.verdict = verdict(facts);
  return facts;
}

/// Names a pair of nodes.
export function key(from, to) {
  return `${from.node}>${to.node}`;
}

function stateOf(node) {
  if (node.age_ms === null) {
    return "never";
  }
  return node.age_ms <= FRESH_MS ? "up" : "silent";
}

function pairOf(from, to, row) {
  if (!row || from.state !== "up") {
    return { from, to, state: "unknown", differing: 0, silence: null, dropped: 0 };
  }
  const [, link, silence, differing, dropped, liveness, lacking, lackingMs] = row;
  const state = link !== "up" ? "down" : differing > 0 ? "behind" : "equal";
  return { from, to, state, link, silence, differing, dropped, liveness, lacking, lackingMs };
}

// The state of the links between each pair of datacenters.
function between(facts) {
  const found = [];
  facts.datacenters.forEach((a, index) => {
    for (const b of facts.datacenters.slice(index + 1)) {
      const across = [...facts.pairs.values()].filter((pair) => {
        const ends = [pair.from.datacenter, pair.to.datacenter];
        return ends.includes(a) && ends.includes(b) && pair.state !== "unknown";
      });
      const down = across.filter((pair) => pair.state === "down").length;
      const differing = across.reduce((sum, pair) => sum + pair.differing, 0);
      let state = "equal";
      if (across.length === 0) {
        state = "unknown";
      } else if (down > 0) {
        state = "down";
      } else if (differing > 0) {
        state = "behind";
      }
      const isCut = across.length > 0 && down === across.length;
      found.push({ a, b, state, down, count: across.length, differing, isCut });
    }
  });
  return found;
}

function totals(facts) {
  const pairs = [...facts.pairs.values()];
  const known = pairs.filter((pair) => pair.state !== "unknown");
  const sum = (number) => facts.nodes.reduce((all, node) =>
    all + (node.report ? number(node.report) : 0), 0);
  return {
    answering: facts.nodes.filter((node) => node.state === "up").length,
    links: known.length,
    down: known.filter((pair) => pair.state === "down").length,
    behind: known.filter((pair) =>
      pair.state === "behind" || pair.state === "down" && pair.lacking > 0).length,
    differing: Math.max(0, ...known.map((pair) => pair.differing)),
    clients: sum((report) => report.clients),
    conflicts: sum((report) => report.conflicts),
    stale: sum((report) => report.reads_stale),
    compared: sum((report) => report.reads_compared),
    dropped: known.reduce((all, pair) => all + (pair.dropped || 0), 0),
  };
}

/// The time since which a series has been non-zero; null when it is zero now.
export function since(history, series) {
  const index = history.series.indexOf(series);
  const rows = history.seconds;
  if (index < 0 || rows.length === 0 || rows[rows.length - 1][index + 1] === 0) {
    return null;
  }
  let first = rows.length - 1;
  while (first > 0 && rows[first - 1][index + 1] !== 0) {
    first -= 1;
  }
  return rows[first][0];
}

/// Formats a duration.
export function span(ms) {
  if (ms === null || ms === undefined) {
    return "never";
  }
  if (ms < 1000) {
    return `${Math.round(ms)} ms`;
  }
  const seconds = Math.round(ms / 1000);
  if (seconds < 60) {
    return `${seconds} s`;
  }
  if (seconds < 3600) {
    return `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
  }
  return `${Math.floor(seconds / 3600)} h ${Math.floor(seconds / 60) % 60} min`;
}

// How many writes of one datacenter the other lacks, if some of its nodes report that.
function lackingIn(facts, from, to) {
  const counts = new Map();
  for (const pair of facts.pairs.values()) {
    if (pair.from.datacenter === from && pair.to.datacenter === to && pair.state !== "unknown") {
      counts.set(pair.from, Math.min(pair.lacking ?? 0, counts.get(pair.from) ?? Infinity));
    }
  }
  const count = [...counts.values()].reduce((sum, one) => sum + one, 0);
  return counts.size === 0 ? "" : `${to} lacks ${count} writes of ${from}. `;
}

// The alerts, worst first, each with its evidence and advice.
function alerts(facts) {
  const found = [];
  const cut = facts.between.filter((one) => one.isCut);
  const downSince = since(facts.history, "links_down");
  const lasting = downSince === null ? "" : `, for ${span(facts.now - downSince)}`;
  for (const one of cut) {
    found.push({
      level: "bad",
      what: `${one.a} and ${one.b} cannot reach each other`,
      why: `All ${one.count} links that can be seen from node ${facts.me} are down${lasting}. ` +
        `Both sides accept writes${hasHomes(facts) ? " to keyspaces without a home" : ""} ` +
        "and will converge when the links are back. " +
        lackingIn(facts, one.a, one.b) + lackingIn(facts, one.b, one.a),
      what_to_do: "Look at the network between the datacenters. EACH_QUORUM, ALL and some " +
        "QUORUM requests are refused until then; LOCAL_QUORUM still works.",
    });
  }
  const isExplained = (node) => cut.some((one) => {
    const mine = facts.nodes.find((other) => other.node === facts.me);
    const ends = [one.a, one.b];
    return mine && ends.includes(mine.datacenter) && ends.includes(node.datacenter) &&
      mine.datacenter !== node.datacenter;
  });
  for (const node of facts.nodes) {
    if (node.state !== "up" && !isExplained(node)) {
      const age = node.state === "never" ? "It has not answered since node " +
        `${facts.me} began to ask.` : `It answered last ${span(node.age_ms)} ago.`;
      found.push({
        level: "bad",
        what: `Node ${node.node} in ${node.datacenter} does not answer`,
        why: age,
        what_to_do: "See whether its process runs and its port for peers can be reached. It will " +
          "fetch what it missed by itself.",
      });
    }
  }
  found.push(...lesser(facts, cut));
  return found.sort((a, b) => (b.level === "bad") - (a.level === "bad"));
}

function lesser(facts, cut) {
  const found = [...scarce(facts), ...homes(facts)];
  for (const pair of facts.pairs.values()) {
    if (pair.lackingMs > LATE_MS && pair.to.state === "up") {
      found.push({
        level: "warn",
        what: `Node ${pair.to.node} lacks ${pair.lacking} writes of node ${pair.from.node}`,
        why: `The oldest has been pending for ${span(pair.lackingMs)}.`,
        what_to_do: "Look at its load, its disk and its links. Anti-entropy will deliver them.",
      });
    }
  }
  const isAcrossCut = (pair) => cut.some((one) =>
    [one.a, one.b].includes(pair.from.datacenter) && [one.a, one.b].includes(pair.to.datacenter) &&
    pair.from.datacenter !== pair.to.datacenter);
  const down = [...facts.pairs.values()].filter((pair) =>
    pair.state === "down" && pair.to.state === "up" && !isAcrossCut(pair));
  for (const pair of down) {
    found.push({
      level: "warn",
      what: `Node ${pair.from.node} has no link to node ${pair.to.node}`,
      why: "Both answer, but not to each other.",
      what_to_do: "Writes reach them through other owners. Check the network between them.",
    });
  }
  for (const node of facts.nodes.filter((one) => one.report?.clock?.agreement === "wrong")) {
    const ahead = node.report.clock.ahead_ms;
    found.push({
      level: "warn",
      what: `The clock of node ${node.node} is wrong`,
      why: `It is ${span(Math.abs(ahead))} ${ahead > 0 ? "ahead of" : "behind"} those of most ` +
        "nodes.",
      what_to_do: "Correct it, and check its time service. Data is safe: the node " +
        "uses cluster time.",
    });
  }
  for (const node of facts.nodes.filter((one) => one.report?.causal_order === "suspended")) {
    found.push({
      level: "warn",
      what: `Node ${node.node} may show half a transaction`,
      why: "A repair has suspended causal order there, such as a snapshot sync.",
      what_to_do: "It ends by itself once the node has been compared with every owner. Bring " +
        "back or remove those that are down.",
    });
  }
  if (facts.nodes.some((node) => node.report?.clock?.agreement === "scattered")) {
    found.push({
      level: "warn",
      what: "The clocks of the nodes disagree",
      why: "No majority shows the same time.",
      what_to_do: "Correct them. Until then expired data is not removed.",
    });
  }
  if (facts.totals.dropped > 0) {
    found.push({
      level: "warn",
      what: `${facts.totals.dropped} messages between nodes were dropped`,
      why: "A peer read them too slowly, and its queue was full.",
      what_to_do: "Anti-entropy repairs the gaps. If this persists, the peer or the network is " +
        "too slow for the load.",
    });
  }
  return found;
}

function hasHomes(facts) {
  return facts.nodes.some((node) => node.report?.keyspaces?.some((one) => one.home));
}

// Alerts about keyspaces whose home is away or moving, or that need one; each only once.
function homes(facts) {
  const found = facts.nodes.filter((node) => node.state === "up").flatMap((node) =>
    (node.report?.keyspaces ?? []).flatMap((keyspace) => homeAlert(node, keyspace) ?? []));
  return [...new Map(found.map((alert) => [alert.what, alert])).values()];
}

function homeAlert(node, keyspace) {
  const { name, home, away, state, awaited, taken_twice: count } = keyspace;
  const here = node.datacenter;
  if (state === "moving") {
    return {
      level: "bad",
      what: `Calls on ${name} wait for a change of its home`,
      why: `The change needs node ${awaited.join(", ")}.`,
      what_to_do: "It takes a moment. If a node is down, repeat the command with FORCE.",
    };
  }
  if (state === "away") {
    return {
      level: away === "merge" ? "warn" : "bad",
      what: `${here} does not reach ${home}, the home of ${name}`,
      why: away === "merge" ? `${here} runs its calls itself: ids and jobs may repeat.`
        : `${here} refuses its calls with TRYAGAIN.`,
      what_to_do: `It ends when both have caught up. If ${home} is lost for good: ` +
        `STARLING KEYSPACE ${name} ${keyspace.is_linearizable ? "LINEARIZABLE" : "HOME"} ` +
        `${here} FORCE`,
    };
  }
  return home ? null : {
    level: "warn",
    what: `${name} needs a home`,
    why: `Node ${node.node} popped ${count} or more elements that another datacenter took too.`,
    what_to_do: `Queues, ids and locks need one order: STARLING KEYSPACE ${name} HOME ${here}`,
  };
}

// Alerts about too few reachable owners or copies, and low disk space.
function scarce(facts) {
  const found = [];
  const coverage = facts.nodes.find((node) => node.node === facts.me)?.report?.coverage;
  const missed = coverage?.unavailable.local_quorum ?? 0;
  if (missed > 0) {
    found.push({
      level: "bad",
      what: `${missed} of ${coverage.shards} shards cannot be read or written at LOCAL_QUORUM`,
      why: "Too few of their owners can be reached.",
      what_to_do: "Bring nodes back. Level ONE still works where one owner is left.",
    });
  } else if ((coverage?.under_replicated ?? 0) > 0) {
    found.push({
      level: "warn",
      what: `${coverage.under_replicated} of ${coverage.shards} shards are under-replicated`,
      why: "Some of their owners cannot be reached.",
      what_to_do: "Bring the nodes back, or replace those that are lost.",
    });
  }
  for (const node of facts.nodes.filter((one) => one.report?.disk)) {
    const { is_low: isLow, free_bytes: free, lasts_ms: lasts } = node.report.disk;
    const isSoon = lasts !== null && lasts < DAY_MS;
    if (isLow || isSoon) {
      found.push({
        level: isLow ? "bad" : "warn",
        what: isLow ? `Node ${node.node} refuses writes: its disk is nearly full`
          : `The disk of node ${node.node} will be full in ${span(lasts)}`,
        why: `${Math.round(free / 2 ** 20)} MiB are free.`,
        what_to_do: "Free or add space. Reads and removals still work.",
      });
    }
  }
  return found;
}

function verdict(facts) {
  const { totals, nodes } = facts;
  const cut = facts.between.filter((one) => one.isCut);
  if (cut.length > 0) {
    const names = cut.map((one) => `${one.a} and ${one.b}`).join("; ");
    return { level: "bad", headline: `Cut: ${names} cannot reach each other`,
      detail: facts.alerts[0].why };
  }
  const silent = nodes.length - totals.answering;
  if (silent > 0) {
    return { level: "bad", headline: `${silent} of ${nodes.length} nodes do not answer`,
      detail: "The others keep serving; the missing nodes will catch up when they return." };
  }
  if (totals.down > 0) {
    return { level: "warn", headline: `${totals.down} of ${totals.links} links are down`,
      detail: "Every node answers; writes reach these pairs through other owners." };
  }
  if (totals.behind > 0) {
    return { level: "warn", headline: "Converging",
      detail: `${totals.behind} of ${totals.links} pairs differ, in ${totals.differing} shards ` +
        "at most. Under load that is normal: writes are in flight." };
  }
  return { level: "good", headline: "Converged",
    detail: "Every node answers, every link is up, and at the last comparison no shared shard " +
      "differed." };
}
