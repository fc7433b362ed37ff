#!/usr/bin/env node
// Tests the dashboard in a real browser against a real cluster: every view, wide and on a phone; a
// cut and its healing; keys and conflicts; the keyboard; a login; sixty nodes with a day of
// history; no console errors and no external requests.
//
// Run `npm install --prefix tests/dashboard` first, for the accessibility checks.
// Needs target/release/starling (or the program that STARLING names) and chromium; uses four ports
// each from 7501 (or PORT), and from 1000, 2000 and 3000 above. PICTURES=FOLDER saves screenshots.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";

import { open, start } from "./browser.mjs";
import { all, click, count, enter, fill, has, isAccessible, picture, shows, visit }
  from "./checks.mjs";
import { serve } from "./large.mjs";

const starling = process.env.STARLING ?? "target/release/starling";
const port = Number(process.env.PORT ?? 7501);
const origin = `http://127.0.0.1:${port + 1000}/`;
const folder = mkdtempSync(join(tmpdir(), "starling-dashboard-"));
const data = join(folder, "data");
const LARGE_SECONDS = 4;
// The time limit for an update, as a multiple of `yardstick()`.
const LARGE_UPDATE_MAX = 1.25;
const MARKUP = "<img src=x onerror=console.error(1)>";
/// Each view, a part of it, and what that says once it is loaded.
const VIEWS = [
  ["events", "#events", /healed[^]*dc2 does not answer[^]*is elected primary/],
  ["nodes", "#nodes", /node 4\s+up/],
  ["nodes/2", "#peers", /node 4\s+dc2\s+up/],
  ["requests", "#families", /Family|No requests/],
  ["replication", "#tasks", /Task\s|Nothing to fetch/],
  ["keys/db0/cart", "#versions", /field item/],
  ["console", "#console", /Tab completes/],
  ["conflicts", "#view", /left:\d[^]*dc2, node [^]*Keep this/],
  ["keyspaces", "#keyspaces", /db15\s+LOCAL_ONE\s+LOCAL_QUORUM/],
  ["members", "#change", /No change is under way/],
  ["backups", "#backups", /Restorable up to/],
  ["overview", "#problems", /4 of 4/],
];

function order(...words) {
  execFileSync(starling, ["up", ...words, "--data", data]);
}

async function cluster() {
  const flags = ["--nodes", "4", "--dcs", "2", "--port", `${port}`, "--data", data];
  const child = spawn(starling, ["up", ...flags, "--archive", join(folder, "archive")],
    { stdio: ["ignore", "pipe", "inherit"] });
  await new Promise((resolve, reject) => {
    child.stdout.on("data", (text) => text.includes("ready") && resolve());
    child.on("exit", () => reject(new Error("the cluster did not start")));
  });
  return child;
}

/// Sends inline commands to a node, and returns the raw replies.
async function call(node, lines) {
  return text(connect(port + node - 1, "127.0.0.1").end(`${lines}\r\n`));
}

async function write(node, ...lines) {
  for (const line of lines) {
    assert.doesNotMatch(await call(node, line), /^-/, line);
  }
}

function quiet(page) {
  assert.deepEqual(page.complaints, []);
  const foreign = page.requests.filter((url) => !url.startsWith(origin) && !/^data:/.test(url));
  assert.deepEqual(foreign, [], "the page makes no external requests");
}

const isWell = (page) => has(page, "#verdict[data-tone=good]");

async function fitsTheScreen(page) {
  const fits = "document.documentElement.scrollHeight <= innerHeight";
  assert.ok(await page.run(fits), "the first screen needs no scrolling");
}

async function loads(page) {
  await page.go(origin);
  await isWell(page);
  const paint = await page.run("performance.getEntriesByType('paint').at(-1).startTime");
  const sizes = await page.run("performance.getEntriesByType('resource')" +
    ".filter((one) => one.initiatorType !== 'fetch').reduce((sum, one) => sum + " +
    "one.transferSize, performance.getEntriesByType('navigation')[0].transferSize)");
  console.log(`first paint after ${Math.round(paint)} ms, ${Math.round(sizes / 1024)} KiB`);
  assert.ok(paint < 1000 && sizes < 150 * 1024);
  await has(page, ".map .node", 4);
  await has(page, ".map .node[data-kind=primary]", 2);
  await fitsTheScreen(page);
}

async function chartsRequests(page) {
  await page.until("requests are counted", async () => {
    await write(1, "INCR visits");
    return /^[1-9]/.test(await page.text("#chart-requests .now"));
  });
  const plot = `${all("#chart-requests .plot")}[0]`;
  const { x, y } = await page.run(`${plot}.getBoundingClientRect().toJSON()`);
  await page.send("Input.dispatchMouseEvent", { type: "mouseMoved", x: x + 20, y: y + 20 });
  await shows(page, "#chart-requests .tip", /^\d\d:\d\d:\d\d\s+requests [\d.]+\/s$/m);
  await has(page, ".chart .cursor", 4);
  await page.send("Input.dispatchMouseEvent", { type: "mouseMoved", x: 0, y: 0 });
  await has(page, ".chart .cursor", 0);
}

async function showsWhatANodeDoes(page) {
  await write(2, "CONFIG SET slowlog-log-slower-than 0", "STRLEN visits",
    "CONFIG SET slowlog-log-slower-than 10000");
  const client = connect(port + 1, "127.0.0.1", () => client.write("CLIENT SETNAME shop\r\n"));
  await visit(page, "nodes/2");
  await shows(page, "#slow", /STRLEN visits/);
  await shows(page, "#clients", /shop\s+default/);
  client.destroy();
  await visit(page, "nodes");
  await page.until("a node's hits and processor time are shown", async () => {
    await write(2, "GET visits");
    return /\s1\s+100 %\s+\d+ %/.test(await page.text("#nodes"));
  });
  await shows(page, "#chart-cpu .now", /^\d+ %$/);
  await shows(page, "#chart-memory .now", /^[\d.]+ MiB$/);
}

async function findsKeys(page) {
  const many = Array.from({ length: 60 }, (_, at) => `many:${at} v`).join(" ");
  await write(2, "SET greeting hello EX 7300", `MSET ${many}`, `SET "${MARKUP}" "${MARKUP}"`,
    'HSET "bytes\\xff/?" "\\x00" "\\xfe"');
  const find = async (text) => {
    await fill(page, "match", text);
    await page.press("Enter", "\r");
  };
  const choose = () => page.run(`${all("#found tbody a")}[0].click()`);
  await visit(page, "keys");
  await shows(page, "#found .more", /^64 keys$/);
  await shows(page, "#found tbody", /^many:\s+60 keys/);
  await has(page, "#found tbody a", 4);
  await click(page, "many:");
  await has(page, "#found tbody a", 54);
  await click(page, "Show more");
  await has(page, "#found tbody a", 64);
  await find("many:?");
  await has(page, "#found tbody a", 10);
  await find("greet");
  await shows(page, "#found tbody", /^greeting\s+string\s+5 B\s+2 h( 1 min)?$/);
  await choose();
  await shows(page, "#value .content", /^hello$/);
  await shows(page, "#versions tbody", /(has it\s*){4}/);
  await find("bytes*");
  await shows(page, "#found tbody", /^bytes\\xff\/\?\s+hash\s+1 field/);
  await choose();
  await shows(page, "#value tbody", /^\\x00\s+\\xfe\s+Remove$/);
  await find("<img");
  await shows(page, "#found tbody", /^<img/);
  await choose();
  await page.until("markup is text", async () => await page.text("#value .content") === MARKUP);
  assert.equal(await count(page, "img"), 0);
  quiet(page);
  await visit(page, "keys/db0/nothing");
  await shows(page, "#key", /has no such key[^]*No replica that answered has a live version/);
  assert.match(page.complaints.splice(0).join("\n"), /^.*404.*nothing\/summary.*$/);
}

async function editsEachType(page) {
  const save = async (...values) => {
    await has(page, "#editor :is(input, textarea)", values.length);
    await page.run(`${all("#editor :is(input, textarea)")}
      .forEach((one, at) => { one.value = ${JSON.stringify(values)}[at]; })`);
    await click(page, values.length > 0 ? "Save" : "Confirm");
    await has(page, "#editor", 0);
  };
  const holds = async (read, pattern) =>
    assert.match(await call(1, `SELECT 3\r\n${read}`), pattern, read);
  for (const [type, values, read, pattern] of [
    ["string", ["a b\nc"], "GET string", /a b\nc/],
    ["hash", ["f", "v"], "HGET hash f", /\nv\r/],
    ["list", ["first"], "LINDEX list 0", /first/],
    ["set", ["m"], "SMEMBERS set", /\nm\r/],
    ["zset", ["1.5", "m"], "ZSCORE zset m", /1\.5/],
    ["stream", ["f", "v"], "XLEN stream", /:1/],
    ["JSON", ["$", '{"a":1}'], "JSON.GET JSON", /{"a":1}/],
    ["text", ["0", "0", "hello"], "TEXT.GET text", /hello/],
    ["bounded", ["7"], "BOUNDED.GET bounded", /7/],
  ]) {
    await visit(page, "keys/db3");
    await has(page, "#key", 0);
    await fill(page, "created", type);
    await page.press("Enter", "\r");
    await click(page, type, "#value");
    await save(...values);
    await holds(read, pattern);
  }
  const change = async (key, label, scope, text, ...values) => {
    await visit(page, `keys/db3/${key}`);
    await shows(page, "#value h2", new RegExp(`^${key}$`));
    await click(page, label, scope, text);
    await has(page, "#editor");
    await picture(page, `editor-${key}`);
    await save(...values);
  };
  await change("string", "Expiry", "#value", "", "900");
  await change("string", "Edit", "#value", "", "new");
  await holds("TTL string", /:(89\d|88\d|900)/);
  await change("hash", "Edit", "#value tbody tr", "f", "w");
  await holds("HGET hash f", /\nw\r/);
  await change("list", "Append", "#value", "", "second");
  await change("list", "Edit", "#value tbody tr", "second", "last");
  await change("list", "Remove", "#value tbody tr", "first");
  await holds("LRANGE list 0 -1", /\*1\r\n.*\r\nlast/);
  await click(page, "Edit", "#value tbody tr", "last");
  await call(1, "SELECT 3\r\nLPUSH list other");
  await click(page, "Save");
  await shows(page, "#editor", /the list has changed/);
  await isAccessible(page, "an editor");
  await change("stream", "Remove", "#value tbody tr", "");
  await holds("XLEN stream", /:0/);
  await change("set", "Delete", "#value", "");
  await holds("EXISTS set", /:0/);
  assert.deepEqual(page.complaints.splice(0).filter((one) => !/404.*summary/.test(one)), []);
}

async function hasAConsole(page) {
  await visit(page, "console");
  await has(page, ".console");
  await fill(page, "command", "hgeta");
  await shows(page, ".offers", /^hgetall\s*$/);
  await page.press("Tab");
  await shows(page, ".offers", /^hgetall key\s+\w/);
  await enter(page, "select 3", /OK$/);
  await enter(page, "hgetall hash", /db3> hgetall hash\s+1\) "f"\s+2\) "w"$/);
  await enter(page, "multi", /OK$/);
  await enter(page, 'set typed "a\\xff b"', /QUEUED$/);
  await enter(page, "get typed", /QUEUED$/);
  await enter(page, "exec", /1\) OK\s+2\) "a\\xff b"$/);
  await enter(page, "watch typed", /use redis-cli$/);
}

async function worksByKeyboard(page) {
  await visit(page, "replication");
  await has(page, ".matrix td", 16);
  await click(page, "Skip to the content");
  for (let steps = 0; !await page.run("document.activeElement.matches('td')"); steps += 1) {
    assert.ok(steps < 10, "the matrix is reached with Tab");
    await page.press("Tab");
  }
  await page.press("ArrowRight");
  await shows(page, "#cell", /^Node 1 \(dc1\) on node 2 \(dc1\): no shard differs/);
  await page.press("ArrowDown");
  await shows(page, "#cell", /^Node 2 itself/);
}

async function showsACut(page) {
  const profile = { name: "Ann", address: { city: "Oslo" }, tags: ["tea", { [MARKUP]: MARKUP }] };
  await write(1, `JSON.SET user $ '${JSON.stringify(profile)}'`);
  await page.until("both sides have it", async () => /Oslo/.test(await call(3, "JSON.GET user")));
  order("cut", "dc1", "dc2");
  await has(page, ".matrix td[data-state=unknown]", 6);
  await has(page, ".matrix td[data-state=down]", 4);
  for (const [node, side] of [[1, "west"], [3, "east"]]) {
    await write(node, `SET title ${side} EX 9000`, `HSET cart item ${side}`, `SET late ${side}`,
      `ZADD board ${node}.5 ann`, `JSON.SET user address.city '"${side}"'`);
    await write(node, node === 1 ? "SADD mixed west" : "SET mixed east");
    const many = Array.from({ length: 25 }, (_, at) => `left:${at} ${side}`);
    await write(node, `MSET ${many.join(" ")}`);
  }
  await visit(page, "keys/db0/title");
  await shows(page, "#versions .aside", /no answer from nodes 3, 4/);
  await visit(page, "overview");
  await shows(page, "#problems", /dc2/);
  await page.until("the page says what the node says", async () => {
    const { headline, health, problems } = await (await fetch(`${origin}v1/problems`)).json();
    return await page.text(`#verdict[data-tone=${health}] h1`) === headline.replaceAll("`", "") &&
      await count(page, "#problems details") === problems.length;
  });
  assert.ok((await fetch(await page.run(`${all("#problems .button")}[0].href`))).ok);
  await has(page, ".trunk[data-state=down]");
  await has(page, ".map .backlog");
  await shows(page, "#chart-convergence .now", /and counting/);
  await has(page, ".map .node[data-kind=silent]", 2);
  await isAccessible(page, "a cut");
  await fitsTheScreen(page);
}

async function heals(page) {
  order("heal");
  await isWell(page);
  await has(page, ".trunk[data-state=up]");
  await shows(page, "#problems .recent", /partitioned[^]*Keys with conflicts: 31\s+see the/);
  await page.send("Page.reload");
  await shows(page, "#problems .recent", /were partitioned/);
  assert.ok(await count(page, "#chart-requests .event[data-tone=critical]") > 0);
  await fitsTheScreen(page);
}

async function showsADocument(page) {
  await visit(page, "keys/db0/user");
  await shows(page, ".tree li li li", /^city\s+"east"\s+concurrent with\s+"west"/);
  await has(page, ".tree .line", 8);
  assert.equal(await count(page, "img"), 0);
}

async function callsNothingResolvedThatItCannotRead(page) {
  await visit(page, "overview");
  await page.run(`void (window.realFetch = fetch, window.fetch = (path, options) =>
    /versions/.test(path) ? Promise.reject(new TypeError()) : realFetch(path, options))`);
  await visit(page, "conflicts/db0?match=user");
  await has(page, ".conflict:has(a[title=user]) .failure");
  assert.doesNotMatch(await page.text(".conflict:has(a[title=user])"), /resolved/);
  await page.run("void (window.fetch = realFetch)");
  await visit(page, "overview");
}

async function resolvesConflicts(page) {
  await visit(page, "conflicts");
  await has(page, ".conflict", 20);
  await page.run(`${all(".more a")}.at(-1).click()`);
  await has(page, ".conflict", 11);
  await fill(page, "match", "*[a-z]");
  await page.press("Enter", "\r");
  await has(page, ".candidates li", 12);
  await picture(page, "conflicts-open");
  const card = (key) => `.conflict:has(a[title=${key}])`;
  // Each is the earlier write, which clients do not read.
  for (const [key, kept, read] of [["title", "west", "GET title"],
    ["cart", "west", "HGET cart item"], ["board", "1.5", "ZSCORE board ann"],
    ["user", "west", "JSON.GET user"]]) {
    assert.ok(!(await call(3, read)).includes(kept));
    await click(page, "Keep this", `${card(key)} li`, kept);
    await click(page, "Resolve", card(key));
    await shows(page, card(key), /resolved/);
    await page.until(read, async () => (await call(3, read)).includes(kept));
  }
  assert.match(await call(3, "TTL title"), /^:8\d\d\d\r/);
  await click(page, "Keep this", `${card("mixed")} li`, "a set");
  await click(page, "Resolve", card("mixed"));
  await shows(page, card("mixed"), /resolved/);
  await page.until("the set", async () => (await call(3, "SMEMBERS mixed")).includes("west"));
  await click(page, "Keep this", `${card("late")} li`, "west");
  await write(1, "SET late newer");
  await click(page, "Resolve", card("late"));
  await shows(page, card("late"), /has been written meanwhile/);
  assert.match(await call(1, "GET late"), /newer/);
  assert.match(page.complaints.splice(0).join("\n"), /^.*412.*$/);
}

async function showsEveryView(page, suffix = "") {
  for (const [view, part, pattern] of VIEWS) {
    await visit(page, view);
    await shows(page, part, pattern);
    assert.doesNotMatch(await page.text("body"), /undefined|NaN|Infinity|\[object/, view);
    assert.ok(await page.run("document.documentElement.scrollWidth <= innerWidth"), view);
    const unnamed = await page.run(`${all("button, input, select, a, [role=img], [role=meter]")}` +
      ".filter((one) => !(one.textContent || one.labels?.length || one.ariaLabel)).length");
    assert.equal(unnamed, 0, `everything in ${view} has an accessible name`);
    await isAccessible(page, `${view}${suffix}`);
    await picture(page, `${view}${suffix}`);
  }
}

/// Times a fixed workload, in ms, to calibrate for the machine and its load.
async function yardstick(page) {
  const work = `(() => {
    const began = performance.now();
    let sum = 0;
    for (let step = 0; step < 1e7; step += 1) { sum = (sum * 31 + step) % 1000003; }
    return sum < 0 ? 0 : performance.now() - began;
  })()`;
  const spans = [];
  for (let round = 0; round < 5; round += 1) {
    spans.push(await page.run(work));
  }
  return Math.min(...spans);
}

async function measureUpdates(page, what) {
  // CPU time, so background load does not count.
  await page.send("Performance.enable", { timeDomain: "threadTicks" });
  const before = await page.seconds();
  await new Promise((resolve) => setTimeout(resolve, LARGE_SECONDS * 1000));
  const after = await page.seconds();
  const each = (name) => (after[name] - before[name]) * 1000 / LARGE_SECONDS;
  const parts = ["ScriptDuration", "RecalcStyleDuration", "LayoutDuration"].map(each);
  const own = parts.reduce((sum, part) => sum + part, 0);
  const measure = await yardstick(page);
  const told = [own, each("TaskDuration"), measure].map(Math.round);
  console.log(`an update of ${what}: ${told[0]} ms for script, styles and layout, ` +
    `${told[1]} ms with painting, where the yardstick takes ${told[2]} ms`);
  assert.ok(own < LARGE_UPDATE_MAX * measure, "an update blocks the page");
}

/// Sixty nodes, and the charts of a day: an update must not block scrolling.
async function bearsALargeCluster(page) {
  const large = await serve(origin);
  try {
    await page.go(large.url);
    await has(page, ".map .node", 60);
    await click(page, "24 h");
    await fitsTheScreen(page);
    const overlaps = await page.run(`${all(".node > circle")}
      .map((one) => one.getBoundingClientRect()).filter((a, index, boxes) => boxes.slice(0, index)
        .some((b) => Math.hypot(a.x - b.x, a.y - b.y) < a.width)).length`);
    assert.equal(overlaps, 0, "no node covers another");
    await measureUpdates(page, "the map of 60 nodes");
    await picture(page, "large-overview");
    await visit(page, "replication");
    await has(page, ".matrix td", 3600);
    await measureUpdates(page, "their matrix");
    await picture(page, "large-replication");
    await visit(page, "keys/db0/greeting");
    await shows(page, "#versions", /a write is missing at node 4[^]*lacks it/);
    await visit(page, "members");
    await shows(page, "#change", /node 4\s+joining\s+fetched 16 of 64 shards/);
    await has(page, "#change [aria-valuenow='25']");
    await picture(page, "large-members");
    assert.deepEqual(page.complaints, []);
    await page.go("about:blank");
  } finally {
    large.end();
  }
}

async function saysWhenItIsAlone(page) {
  order("kill", "1");
  await shows(page, "#verdict", /This node is unreachable[^]*node 2/);
  assert.equal(await page.text("#connection"), "disconnected");
  await has(page, ".map .node", 4);
  await picture(page, "alone");
  order("start", "1");
  await isWell(page);
  page.complaints.length = 0;
}

async function asksForALogin(page) {
  await write(1, "ACL SETUSER shop on >p\u00e4ss ~greeting +@read", "ACL SETUSER default >secret");
  const logIn = async (user, password) => {
    await has(page, "#login");
    await fill(page, "user", user);
    await fill(page, "password", password);
    await page.press("Enter", "\r");
  };
  await visit(page, "nodes");
  await page.send("Page.reload");
  await logIn("default", "wrong");
  await shows(page, "#login", /The user or the password is wrong/);
  await isAccessible(page, "login");
  await picture(page, "login");
  await logIn("default", "secret");
  await has(page, "#nodes tbody tr", 4);
  await page.send("Page.reload");
  await shows(page, "#logout", /default/);
  await has(page, "#nodes tbody tr", 4);
  await click(page, "Log out default");
  await logIn("shop", "p\u00e4ss");
  await shows(page, "#verdict", /You may not see the cluster's status/);
  await visit(page, "keys");
  await shows(page, "#found", /greeting[^]*\s1 key\s+New key$/);
  await visit(page, "console");
  await has(page, ".console");
  await enter(page, "get greeting", /"hello"$/);
  await enter(page, "del greeting", /NOPERM/);
  assert.deepEqual(page.complaints.splice(0).filter((one) => !/status of 40[13]/.test(one)), []);
}

async function fitsAPhone() {
  const phone = await open(browser, { width: 390, height: 844, scheme: "dark" });
  await phone.go(origin);
  await isWell(phone);
  await showsEveryView(phone, "-phone");
  quiet(phone);
  await phone.go("about:blank");
}

async function fitsSixtyNodes() {
  await bearsALargeCluster(await open(browser, { width: 1440, height: 900, scheme: "dark" }));
}

const browser = await start(process.env.CHROMIUM ?? "chromium");
const child = await cluster();
try {
  const page = await open(browser, { width: 1440, height: 900, scheme: "light" });
  for (const step of [loads, chartsRequests, showsWhatANodeDoes, findsKeys, editsEachType,
    hasAConsole, worksByKeyboard,
    showsACut, heals, showsADocument, callsNothingResolvedThatItCannotRead, resolvesConflicts,
    showsEveryView, fitsAPhone, fitsSixtyNodes,
    saysWhenItIsAlone, asksForALogin]) {
    await step(page);
    await page.send("Page.bringToFront");
    quiet(page);
    await picture(page, step.name);
    console.log(`ok: ${step.name}`);
  }
} finally {
  await browser.close();
  child.kill("SIGINT");
  await new Promise((resolve) => child.on("exit", resolve));
  rmSync(folder, { recursive: true, force: true });
}
