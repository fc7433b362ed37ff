// Finds keys by pattern or by prefix, and shows one: its value, and its versions at each owner.

import { ask, forget, request } from "./api.js";
import { DOCUMENT, ELEMENTS_COUNT, tree } from "./documents.js";
import { h, redraw } from "./dom.js";
import { buttons, creations, elementEdits, form, keyEdits } from "./editor.js";
import { age, date, decode, encode, plural, size, visible } from "./format.js";
import { KEYSPACES, badge, card, empty, facts, failure, keyLink, keyPath, loaded, nodeIn, note,
  patternOf, queryOf, search, table, value } from "./parts.js";

/// How many more keys one step scans for, and in how many pages at most.
const [STEP_COUNT, PAGES_COUNT_MAX] = [2000, 100];
/// How many more rows of a folder one step shows.
const ROWS_COUNT = 50;
const ORDER = new Intl.Collator("en", { numeric: true });
const UNITS = { hash: "field", set: "member", zset: "member", text: "character" };
const TITLES = { hash: ["Field", "Value"], zset: ["Member", "Score"], stream: ["Id", "Entry"] };
const STATES = {
  live: ["good", "has it"], gone: ["plain", "superseded"], missing: ["critical", "lacks it"],
  silent: ["warning", "no answer"],
};

/// The scan whose keys are shown.
let scan = null;

export function keys(_, { parts: [named, encodedKey], query }) {
  const keyspace = KEYSPACES.includes(named) ? named : KEYSPACES[0];
  const text = query.get("match") ?? "";
  if (scan?.keyspace !== keyspace || scan.text !== text) {
    begin(keyspace, text, new Map());
  }
  const key = encodedKey ? decode(encodedKey) : null;
  // First, so that its requests do not queue behind those of the list.
  const chosen = key !== null && detail(keyspace, key);
  return h("div.keys", { "data-chosen": key !== null },
    card({ id: "found", title: "Keys" },
      search("keys", KEYSPACES, scan, () => { scan = null; }),
      // One element, or the form below would be made anew whenever their number changes.
      h("div.stack", {}, results(scan, key)), creation(scan)),
    key === null ? h("div.card.placeholder", {},
      empty("Choose a key to see its value, its versions, and which replicas have them."))
      : h("div.stack", { id: "key", key: encodedKey }, chosen));
}

// A scan is not kept for another visit, which may be another user's.
addEventListener("hashchange", () => { scan = location.hash.startsWith("#/keys") ? scan : null; });

// `rowsCounts` has how many rows of a folder are shown, by its prefix; 0 if it is closed.
function begin(keyspace, text, rowsCounts) {
  scan = { keyspace, text, rowsCounts, found: [], tree: folder([], ""), cursor: "", isBusy: false };
  step(scan);
}

async function step(own) {
  const { keyspace, text, found } = own;
  const path = `/v1/keyspaces/${keyspace}/keys` +
    `${text ? `${queryOf(patternOf(text))}&` : "?"}limit=${STEP_COUNT}`;
  const wanted = found.length + STEP_COUNT;
  Object.assign(own, { isBusy: true, error: null });
  redraw();
  try {
    for (let pages = 0; pages < PAGES_COUNT_MAX && own === scan && own.cursor !== null &&
      found.length < wanted; pages += 1) {
      const page = await request(own.cursor ? `${path}&cursor=${own.cursor}` : path);
      found.push(...page.keys.map((row) => ({ ...row, name: visible(row.key) })));
      own.cursor = page.next;
    }
  } catch (error) {
    own.error = error;
  }
  found.sort((a, b) => ORDER.compare(a.name, b.name));
  Object.assign(own, { isBusy: false, tree: folder(found, "") });
  redraw();
}

// The keys with a prefix, grouped by what follows it up to the next colon. Folders come first.
function folder(keys, prefix) {
  const next = ({ name }) => name.slice(0, name.indexOf(":", prefix.length) + 1);
  const groups = [...Map.groupBy(keys, next)];
  const isFolder = ([longer, some]) => longer !== "" && some.length > 1;
  const folders = groups.filter(isFolder).map(([longer, some]) => folder(some, longer));
  const single = new Set(groups.filter((one) => !isFolder(one)).flatMap(([, some]) => some));
  return { prefix, count: keys.length, rows: [...folders, ...keys.filter((it) => single.has(it))] };
}

// The rows of a folder that can be seen, each with its depth. A folder that is alone is open.
function visibleRows(own, { prefix, rows }, depth) {
  const shownCount = own.rowsCounts.get(prefix) ?? ROWS_COUNT;
  const shown = rows.slice(0, shownCount).flatMap((row) => {
    const isOpen = row.rows && (own.rowsCounts.get(row.prefix) ?? Number(rows.length === 1)) > 0;
    return [{ ...row, depth, isOpen }, ...isOpen ? visibleRows(own, row, depth + 1) : []];
  });
  return rows.length > shownCount ? [...shown, { prefix, depth, shownCount }] : shown;
}

function results(own, chosen) {
  const { keyspace, text, found, tree, cursor, isBusy, error } = own;
  const summary = (row) => ask(`${keyPath(keyspace, row.key)}/summary`);
  const isChosen = (row) => chosen !== null && encode(row.key) === encode(chosen);
  const showRows = (row, count) => () => {
    own.rowsCounts.set(row.prefix, count);
    redraw();
  };
  const name = (row) => row.type
    ? h("span", { "aria-current": isChosen(row) }, keyLink(keyspace, row.key, queryOf(text)))
    : row.rows ? h("button.folder.key", { type: "button", "aria-expanded": String(row.isOpen),
      onclick: showRows(row, row.isOpen ? 0 : ROWS_COUNT) }, row.prefix)
    : h("button", { type: "button", onclick: showRows(row, row.shownCount + ROWS_COUNT) },
      "Show more");
  return [
    tree.count > 0 && table(visibleRows(own, tree, 0), [
      ["Key", (row) => h("div", { style: { paddingLeft: `${16 * row.depth}px` } }, name(row)),
        "grow"],
      ["Type", (row) => row.type && badge("plain", row.type)],
      ["Size", (row) => row.rows ? plural(row.count, "key")
        : row.type && summary(row).data && length(summary(row).data), "number"],
      ["Time left", (row) => row.type && timeLeft(summary(row)), "number"],
    ]),
    error && failure(error),
    h("p.more", { role: "status" },
      isBusy ? "Scanning\u2026" : cursor !== null ? [`${plural(tree.count, "key")} so far`,
        h("button", { type: "button", onclick: () => step(own) }, "Scan further")]
        : tree.count > 0 ? plural(tree.count, "key")
        : text ? "No key matches." : `${keyspace} has no keys.`),
    // A key that only other owners have is found by no scan here.
    patternOf(text) !== text && !isBusy && !found.some((row) => row.key === text) &&
      note("Ask every replica for the exact key ", keyLink(keyspace, text, queryOf(text))),
  ];
}

// A key that does not exist offers the types that it can get.
function creation({ keyspace, text }) {
  const submit = (event) => {
    event.preventDefault();
    const { value } = event.currentTarget.elements.created;
    location.hash = `#/keys/${keyspace}/${encode(value)}${queryOf(text)}`;
  };
  return h("form.find", { onsubmit: submit },
    h("input", { name: "created", required: true, "aria-label": "Name of a new key",
      placeholder: "Name of a new key", autocomplete: "off", autocapitalize: "off" }),
    h("button", { type: "submit" }, "New key"));
}

function length({ type, length }) {
  return length === null ? null : type === "string" ? size(length)
    : plural(length, UNITS[type] ?? "element");
}

function timeLeft({ data, error, at }) {
  if (!data) {
    return error?.status === 404 ? "gone" : error && "not known";
  }
  const left = data.ttl_ms - (Date.now() - at);
  return data.ttl_ms === null ? h("span.note", {}, "no expiry") : left > 0 ? age(left) : "expired";
}

function detail(keyspace, key) {
  const path = keyPath(keyspace, key);
  const paths = [`${path}/summary?elements=${ELEMENTS_COUNT}`, `${path}/trace`];
  const [summary, trace] = [ask(paths[0]), ask(paths[1], { everyMs: 3000 })];
  const again = h("button", { type: "button", onclick: () => paths.forEach(forget) }, "Refresh");
  const onsaved = () => {
    [...paths, `${path}/summary`].forEach(forget);
    begin(keyspace, scan.text, scan.rowsCounts);
  };
  const offer = (edits) => buttons(edits, keyspace, onsaved);
  return [
    card({ id: "value", title: h("code.value", {}, visible(key)), aside: again },
      summary.error?.status === 404 ? [empty(`${keyspace} has no such key in this datacenter.`),
        h("p.links", {}, "Create it as", offer(creations(key))), form()]
        : loaded(summary, (data) => [h("div.inline", {}, facts([
          ["Type", data.type], data.length !== null && ["Size", length(data)],
          ["Time left", timeLeft(summary)], trace.data && ["Shard", trace.data.shard],
        ])), offer(keyEdits(key, data)), form(), data.type === DOCUMENT ? tree(data)
          : content(data, (one, index) => offer(elementEdits(key, data.type, one, index)))])),
    card({ id: "versions", title: "Versions by replica",
      aside: trace.data && lacking(trace.data) }, loaded(trace, versions)),
  ];
}

function content({ type, length, elements }, editsOf) {
  const show = (one) => value(one.value, one.is_cut_off);
  if (["string", "text", "bounded"].includes(type)) {
    return elements.length > 0 ? h("div.content", {}, elements.map(show))
      : note("This string has no bytes to show; it may be a HyperLogLog.");
  }
  const titles = TITLES[type];
  return [
    table(elements, [
      ...titles ? [[titles[0], (one) => value(one.name)], [titles[1], show]]
        : [[type === "set" ? "Member" : "Element", show]],
      ["Change", (one) => editsOf(one, elements.indexOf(one)), "number"],
    ]),
    length > elements.length && note(`The first ${elements.length} are shown.`),
  ];
}

function lacking({ versions, owners }) {
  // An owner lacks a write too if it still has a version that is superseded at another.
  const isBehind = (owner) => versions.some(({ at }) => {
    const { state } = at.find((one) => one.node === owner.node);
    return state === "missing" || state === "live" && at.some((one) => one.state === "gone");
  });
  const isSilent = (owner) => !owner.answered || versions.some(({ at }) =>
    at.some((one) => one.node === owner.node && one.state === "silent"));
  const [behind, silent] = [owners.filter(isBehind), owners.filter(isSilent)];
  const name = (some) => `node${some.length > 1 ? "s" : ""} ` +
    some.map((one) => one.node).sort((a, b) => a - b).join(", ");
  return h("span.badges", {},
    behind.length > 0 && badge("critical", `a write is missing at ${name(behind)}`),
    silent.length > 0 && badge("warning", `no answer from ${name(silent)}`),
    versions.length > 0 && behind.length + silent.length === 0 &&
      badge("good", "every replica has these"));
}

function versions({ versions, owners, is_cut_off: isCutOff }) {
  const writer = (one) => nodeIn(one.node, owners);
  const column = (owner) => [
    [`node ${owner.node}`, h("small", {}, owner.datacenter, owner.is_primary && ", primary")],
    (version) => badge(...STATES[version.at.find((at) => at.node === owner.node).state]),
  ];
  return [
    table(versions, [
      ["Version", (one) => [h("code.value", {}, visible(one.place)),
        h("small", { title: `dot ${one.dot}` }, `${date(one.time_ms)}, ${writer(one)}`)]],
      ["Value", (one) => one.value !== "" && value(one.value)],
      ...owners.toSorted((a, b) => a.node - b.node).map(column),
    ], "No replica that answered has a live version: the key is absent, removed or expired."),
    isCutOff && note("There are more versions than are shown."),
  ];
}
