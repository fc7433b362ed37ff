#!/usr/bin/env node
// Tests the dashboard in a real browser against a real cluster: live updates, a partition and its
// healing, key traces, keyboard use, sixty nodes with a day of history, no console errors and no
// external requests.
//
// Needs target/release/starling (or the program that STARLING names) and chromium; uses ports 7501
// to 7504, 8501 to 8504 and 9501 to 9504. PICTURES=FOLDER saves screenshots.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { open, start } from "./browser.mjs";
import { serve } from "./large.mjs";

const starling = process.env.STARLING ?? "target/release/starling";
const pictures = process.env.PICTURES;
const page8501 = "http://127.0.0.1:8501/";
const folder = mkdtempSync(join(tmpdir(), "starling-dashboard-"));
const LARGE_SECONDS = 8;
// The time limit for an update, as a multiple of `yardstick()`; two machines measured 0.8 to 1.1.
const LARGE_UPDATE_MAX = 1.25;

function order(...words) {
  execFileSync(starling, ["up", ...words, "--data", folder]);
}

async function cluster() {
  const flags = ["--nodes", "4", "--dcs", "2", "--port", "7501", "--data", folder];
  const child = spawn(starling, ["up", ...flags], { stdio: ["ignore", "pipe", "inherit"] });
  await new Promise((resolve, reject) => {
    child.stdout.on("data", (text) => text.includes("ready") && resolve());
    child.on("exit", () => reject(new Error("the cluster did not start")));
  });
  return child;
}

function write(port, ...words) {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1", () => socket.write(`${words.join(" ")}\r\n`));
    socket.once("data", (reply) => { socket.end(); resolve(reply.toString()); });
    socket.once("error", reject);
  });
}

async function picture(page, name) {
  if (pictures) {
    await page.picture(join(pictures, `${name}.png`));
  }
}

function quiet(page) {
  assert.deepEqual(page.complaints, []);
  const foreign = page.requests.filter((url) => !url.startsWith(page8501) && url !== "data:,");
  assert.deepEqual(foreign, [], "the page makes no external requests");
}

const says = (page, text) => async () => (await page.text("#verdict .headline")).includes(text);

async function loads(page) {
  await page.go(page8501);
  await page.until("the first report", says(page, "Converg"));
  const paint = await page.run("performance.getEntriesByType('paint').at(-1).startTime");
  const sizes = await page.run("performance.getEntriesByType('resource')" +
    ".filter((one) => one.initiatorType !== 'fetch').reduce((sum, one) => sum + " +
    "one.transferSize, performance.getEntriesByType('navigation')[0].transferSize)");
  console.log(`first paint after ${Math.round(paint)} ms, ${Math.round(sizes / 1024)} KiB`);
  assert.ok(paint < 1000 && sizes < 150 * 1024);
  for (const name of ["converging", "wrong", "trace", "holds", "repair", "cost"]) {
    assert.ok((await page.text(`#${name}`)).endsWith("?"), name);
  }
  assert.equal(await page.run("document.querySelectorAll('#nodes tbody tr').length"), 4);
  const wide = await page.run("document.documentElement.scrollWidth <= innerWidth");
  assert.ok(wide, "nothing overflows the page");
}

async function lives(page) {
  const count = () => page.run("document.querySelector('#charts .chart:last-child path').getAttribute('d').length");
  const before = await count();
  await page.until("the chart grows", async () => await count() > before);
}

async function showsACut(page) {
  order("cut", "dc1", "dc2");
  await page.until("the cut is seen", says(page, "Cut: dc1 and dc2"));
  assert.match(await page.text("#datacenters"), /dc1\s+dc2\s+cut/);
  assert.match(await page.text("#alerts"), /dc1 and dc2 cannot reach each other/);
  const states = "[...document.querySelectorAll('#matrix td')].map((cell) => cell.dataset.state)";
  const seen = await page.until("the other side is distinguished from unknown", async () => {
    const seen = await page.run(states);
    return seen.includes("unknown") && seen;
  });
  assert.equal(seen.filter((state) => state === "down").length, 4);
  assert.equal(seen.filter((state) => state === "equal").length, 2);
}

async function heals(page) {
  order("heal");
  await page.until("the healing is shown", says(page, "Converged"));
  assert.match(await page.text("#alerts"), /Nothing is wrong/);
}

async function tracesAKey(page) {
  assert.equal(await write(7502, "SET", "greeting", "hello"), "+OK\r\n");
  await page.run("document.querySelector('#trace-key').focus()");
  await page.type("greeting");
  await page.press("Enter", "\r");
  const found = await page.until("the key is found", async () => {
    const text = await page.text("#trace-result");
    return text.includes("hello") && text;
  });
  assert.match(found, /One live version/);
  assert.equal(found.match(/has it/g).length, 4);
  await page.run("document.querySelector('#trace-key').select()");
  await page.type("no such key");
  await page.press("Enter", "\r");
  await page.until("nothing is found", async () =>
    (await page.text("#trace-result")).includes("No owner that answered has a live version"));
}

async function worksByKeyboard(page) {
  await page.run("document.activeElement.blur(); scrollTo(0, 0)");
  await page.run("document.querySelector('.skip').focus()");
  await page.press("Enter", "\r");
  const focused = "document.activeElement";
  for (let steps = 0; steps < 5; steps += 1) {
    await page.press("Tab");
    if (await page.run(`${focused}.closest('#matrix') !== null`)) {
      break;
    }
  }
  await page.press("ArrowRight");
  assert.match(await page.text("#cell"), /^Node 1 \(dc1\) on node 2 \(dc1\): no shard differs/);
  await page.press("ArrowDown");
  assert.match(await page.text("#cell"), /^Node 2 itself/);
  const unnamed = await page.run("[...document.querySelectorAll('button,input,select,a,svg')]" +
    ".filter((one) => !(one.innerText || one.labels?.length || one.ariaLabel)).length");
  assert.equal(unnamed, 0, "everything has an accessible name");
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

/// Sixty nodes, and the charts of a day: an update must not block scrolling.
async function bearsALargeCluster(page) {
  const large = await serve(page8501);
  try {
    await page.go(large.url);
    await page.until("all nodes", async () =>
      await page.run("document.querySelectorAll('#matrix td').length") >= 3600);
    await page.run("document.querySelector('#range input[value=minutes]').click()");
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
    console.log(`an update of 60 nodes: ${told[0]} ms for script, styles and layout, ${told[1]} ms ` +
      `with painting, where the yardstick takes ${told[2]} ms`);
    assert.ok(own < LARGE_UPDATE_MAX * measure, "an update blocks the page");
    await picture(page, "bearsALargeCluster");
  } finally {
    large.end();
  }
  assert.deepEqual(page.complaints, []);
}

async function saysWhenItIsAlone(page) {
  order("kill", "1");
  await page.until("the node is shown as unreachable", says(page, "This node is unreachable"));
  assert.match(await page.text("#link"), /disconnected/);
  assert.equal(await page.run("document.querySelectorAll('#nodes tbody tr').length"), 4);
  page.complaints.length = 0;
  order("start", "1");
  await page.until("the page reconnects", says(page, "Converged"));
}

const browser = await start(process.env.CHROMIUM ?? "chromium");
const child = await cluster();
try {
  const page = await open(browser, { width: 1400, height: 900, scheme: "light" });
  const steps = [loads, lives, tracesAKey, worksByKeyboard, showsACut, heals];
  for (const step of steps) {
    await step(page);
    quiet(page);
    await picture(page, step.name);
    console.log(`ok: ${step.name}`);
  }
  const narrow = await open(browser, { width: 390, height: 844, scheme: "dark" });
  await loads(narrow);
  quiet(narrow);
  await picture(narrow, "narrow");
  console.log("ok: narrow and dark");
  await bearsALargeCluster(await open(browser, { width: 1900, height: 1200, scheme: "dark" }));
  console.log("ok: bearsALargeCluster");
  await page.send("Page.bringToFront");
  await saysWhenItIsAlone(page);
  console.log("ok: saysWhenItIsAlone");
} finally {
  await browser.close();
  child.kill("SIGINT");
  await new Promise((resolve) => child.on("exit", resolve));
  rmSync(folder, { recursive: true, force: true });
}
