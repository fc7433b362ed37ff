// The tables: members, replication paths, background tasks and the cost of each level.

import { span } from "./model.js";

const NUMBER = new Intl.NumberFormat("en");

/// The number of background tasks shown; more are at /v1/tasks.
const TASKS_SHOWN = 12;

/// A table from titles and rows of cells; a cell is a text, a number or an element.
export function table(caption, titles, rows) {
  const made = document.createElement("table");
  made.createCaption().textContent = caption;
  const head = made.createTHead().insertRow();
  const isNumber = titles.map((_, column) => rows.length > 0 && rows.every((row) =>
    typeof row[column] === "number" || row[column] === null));
  titles.forEach((title, column) => {
    const cell = document.createElement("th");
    cell.scope = "col";
    cell.textContent = title;
    cell.className = isNumber[column] ? "number" : "";
    head.append(cell);
  });
  const body = made.createTBody();
  for (const row of rows) {
    const line = body.insertRow();
    row.forEach((value, column) => {
      const cell = line.insertCell();
      cell.className = isNumber[column] ? "number" : "";
      if (value instanceof Node) {
        cell.append(value);
      } else if (typeof value === "number") {
        cell.textContent = NUMBER.format(value);
      } else {
        cell.textContent = value === null || value === undefined ? "-" : value;
      }
    });
  }
  return made;
}

/// A label coloured by state.
export function mark(state, text) {
  const made = document.createElement("span");
  made.className = "mark";
  made.dataset.state = state;
  made.textContent = text;
  return made;
}

/// Patches DOM children. Only what differs is changed: that saves most of the layout, and keeps
/// the reader's focus and selection.
export function put(box, ...nodes) {
  const shown = [...box.childNodes];
  shown.slice(nodes.length).forEach((node) => node.remove());
  nodes.forEach((node, index) => {
    const old = shown[index];
    if (!old) {
      box.append(node);
    } else if (old.isEqualNode(node)) {
      return;
    } else if (old.cloneNode().isEqualNode(node.cloneNode())) {
      put(old, ...node.childNodes);
    } else {
      old.replaceWith(node);
    }
  });
}

/// The table of members.
export function nodesTable(facts) {
  const rows = facts.nodes.map((node) => {
    const state = node.state === "up" ? mark("equal", "answers")
      : node.state === "never" ? mark("down", "does not answer")
      : mark("down", `silent for ${span(node.age_ms)}`);
    const held = node.report || {};
    return [node.datacenter, node.rack, node.node, state, held.shards ?? null,
      held.elements ?? null, held.clients ?? null, node.redis];
  });
  return table("Every member, as seen by this node", ["datacenter", "rack", "node", "state",
    "shards", "live versions", "clients", "clients connect to"], rows);
}

/// The paths by which remote writes reached each node.
export function pathsTable(facts) {
  const rows = facts.nodes.filter((node) => node.report).map((node) => {
    const { delivered, waiting } = node.report;
    const { hints, hint_bytes: bytes } = node.report.handoff;
    return [node.node, delivered.write, delivered.hint, delivered.exchange, delivered.snapshot_sync,
      hints, Math.round(bytes / 1024), waiting];
  });
  return table("Operations of other nodes, by the path they came since each node started. " +
    "Exchange delivers writes that replication missed.", ["node", "with the write",
    "by hint", "by exchange", "snapshot syncs", "hints kept for others", "KiB of hints",
    "calls waiting"], rows);
}

const LEVELS = [
  ["ONE, LOCAL_ONE", () => 1, "local"],
  ["LOCAL_QUORUM", (count) => Math.floor(count / 2) + 1, "local"],
  ["QUORUM", (count) => Math.floor(count / 2) + 1, "all"],
  ["EACH_QUORUM", (count) => Math.floor(count / 2) + 1, "each"],
  ["ALL", (count) => count, "all"],
];

/// What each level needs and, where round trips are measured, waits for at the asked node.
export function levelsTable(facts, replication) {
  const mine = facts.nodes.find((node) => node.node === facts.me);
  const trips = new Map((mine?.report?.trips || []).map((row) => [row[0], row]));
  const owners = facts.datacenters.map((name) => {
    const members = facts.nodes.filter((node) => node.datacenter === name);
    return { name, count: Math.min(replication, members.length), members };
  });
  const local = owners.filter((one) => one.name === mine?.datacenter);
  const rows = LEVELS.map(([name, needs, where]) => {
    const groups = where === "local" ? [local] : where === "all" ? [owners]
      : owners.map((one) => [one]);
    const parts = groups.map((group) => need(group, needs, mine, trips));
    const needed = parts.reduce((sum, part) => sum + part.needed, 0);
    const spare = Math.min(...parts.map((part) => part.count - part.needed));
    const { shards = 0, unavailable = {} } = mine?.report?.coverage || {};
    const missed = unavailable[where === "local" && needed === 1 ? "local_one"
      : name.toLowerCase()] ?? 0;
    const waits = (column) => {
      const all = parts.map((part) => part.waits[column]);
      return all.some((wait) => wait === null) ? null : Math.max(...all);
    };
    return [name, needed, spare, mark(missed === 0 ? "equal" : "down",
      missed === 0 ? "yes" : `not for ${missed} of ${shards} shards`),
      milliseconds(waits(0)), milliseconds(waits(1))];
  });
  return table(`For a key that node ${facts.me} owns, from the round trips to the other owners ` +
    "in the last minute", ["level", "owners needed", "may be lost", "met now", "waits, p50",
    "waits, p99"], rows);
}

// How many owners of a group are needed, and how long the last of them takes.
function need(group, needs, mine, trips) {
  const count = group.reduce((sum, one) => sum + one.count, 0);
  const members = group.flatMap((one) => one.members);
  const needed = needs(count);
  const waits = [1, 2].map((column) => {
    const times = members.map((node) => node === mine ? 0 : trips.get(node.node)?.[column]);
    const known = times.filter((time) => time !== undefined).sort((a, b) => a - b);
    return known.length >= needed ? known[needed - 1] : null;
  });
  return { count, needed, waits };
}

function milliseconds(value) {
  return value === null ? "-" : `${value < 10 ? value.toFixed(1) : Math.round(value)} ms`;
}

/// Predicted and measured read freshness.
export function predictedTable({ rows, measured }) {
  if (rows.length === 0) {
    const hint = document.createElement("p");
    hint.className = "hint";
    hint.textContent = "How fresh reads would be is predicted once writes have been made.";
    return hint;
  }
  const found = measured.reads_compared === 0 ? "no read was sampled yet"
    : `${measured.reads_stale} of ${measured.reads_compared} sampled reads were stale`;
  const spread = milliseconds(measured.everywhere_p99_ms);
  return table("How fresh a read is, predicted from the round trips of " +
    `${measured.writes} writes; found: ${found}, and 99 of 100 writes were everywhere after ` +
    `${spread}`,
  ["reader in", "order", "read", "write", "sees the last write at once", "99.9 % after"],
  rows.map((row) => [row.reader, row.order, row.read.toUpperCase(), row.write.toUpperCase(),
    `${(row.fresh_at_once * 100).toFixed(2)} %`, milliseconds(row.wait_ms_for_99_9_percent)]));
}

const TASKS = { fetching: "shards fetched", exchange: "shards that differ from node",
  hints: "operations kept for node" };

/// A node's running and recent background tasks, latest first.
export function tasksTable({ node, tasks, fetching }) {
  if (tasks.length === 0) {
    const hint = document.createElement("p");
    hint.className = "hint";
    hint.textContent = `Node ${node} has nothing to fetch, to exchange or to hand over, and had ` +
      "nothing lately that took longer than a moment.";
    return hint;
  }
  const rows = tasks.toReversed().slice(0, TASKS_SHOWN).map((task) => {
    const state = task.state === "done" ? mark("equal", "done") : mark("behind", "under way");
    const what = task.peer === null ? TASKS[task.kind] : `${TASKS[task.kind]} ${task.peer}`;
    const until = task.ended_ms ?? Date.now();
    const ends = task.state === "done" ? "-" : task.kind === "fetching" && fetching ? "see above"
      : task.ends_in_ms === null ? "not known"
      : `in ${span(task.ends_in_ms)}`;
    return [what, state, new Date(task.began_ms).toLocaleTimeString(),
      span(Math.max(0, until - task.began_ms)), task.done, task.left, ends];
  });
  const caption = fetching ? `Node ${node} has ${fetching}`
    : `Running and recent tasks of node ${node}`;
  return table(caption, ["what", "state", "began", "took", "done", "left", "ends"], rows);
}
