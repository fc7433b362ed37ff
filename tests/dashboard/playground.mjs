#!/usr/bin/env node
// Tests the playground in a real browser, on README's cluster: its controls, and each step of each
// scene. Names of scenes as arguments choose only those.
//
// It needs what run.mjs needs, and the ports of `starling up` from 7601 and 7701 (or from PORT).

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";

import { open, start } from "./browser.mjs";
import { all, click, count, enter, has, isAccessible, picture, shows, visit } from "./checks.mjs";

const starling = resolve(process.env.STARLING ?? "target/release/starling");
const port = process.env.PORT ?? "7601";
const folder = mkdtempSync(join(tmpdir(), "starling-playground-"));
const [WEST, EAST] = ["#consoles > :first-child", "#consoles > :last-child"];
const SCENES_COUNT = 9;
const STEP_MS = 90000;

const cli = (...words) => execFileSync("redis-cli", ["-p", port, ...words], { encoding: "utf8" });
const choose = (page, selector) =>
  page.run(`${all(selector)}[0].dispatchEvent(new MouseEvent("click", { cancelable: true }))`);
const chooseNode = async (page, node) => {
  await choose(page, `.node[data-node="${node}"]`);
  await shows(page, "#chosen", new RegExp(`^Node ${node}`));
};
const counted = async (page, layer) =>
  Number(new RegExp(`^${layer}\\n.*\\s+([\\d,]+)`, "m").exec(await page.text("#layers tbody"))[1]
    .replaceAll(",", ""));
const moves = async (page, layer, cause) => {
  const before = await counted(page, layer);
  await cause();
  await page.until(`${layer} delivers`, async () => await counted(page, layer) > before);
};
const agree = (page) => shows(page, "#replicas .aside", /the replicas agree/);

async function isClear(page, name) {
  assert.doesNotMatch(await page.text("body"), /undefined|NaN|Infinity|\[object/, name);
  assert.ok(await page.run("document.documentElement.scrollWidth <= innerWidth"), name);
  await isAccessible(page, name);
  await picture(page, name);
}

async function mergesAfterACut(page) {
  await has(page, ".map .node", 6);
  await click(page, "Cut", "#chosen");
  await has(page, ".trunk[data-state=down]");
  await enter(page, "incrby visits 5", /\(integer\) 5$/, WEST);
  await enter(page, "incrby visits 10", /\(integer\) 10$/, EAST);
  await shows(page, "#replicas .aside", /the replicas differ/);
  await isClear(page, "playground-cut");
  await moves(page, "Backlog", () => click(page, "Heal", "#chosen"));
  await agree(page);
  await enter(page, "get visits", /"15"$/, EAST);
}

async function slowsALink(page) {
  const roundTripMs = () => {
    const began = performance.now();
    execFileSync("redis-cli", ["-p", port], { input: "starling level write all\nset slow 1\n" });
    return performance.now() - began;
  };
  await page.run(`Object.assign(${all("#chosen select")}[0], { value: "300" })
    .dispatchEvent(new Event("change"))`);
  await shows(page, ".shell", /starling up link dc1 dc2 --latency 300ms/);
  await page.until("a write at ALL takes the round trip", () => roundTripMs() >= 600);
  await click(page, "Put everything back");
  await page.until("the link is fast again", () => roundTripMs() < 600);
  await choose(page, '[data-sides="1 3"]');
  await shows(page, "#chosen", /^Link of nodes 1/);
  await click(page, "Cut", "#chosen");
  await has(page, ".wire[data-state=down]");
  await click(page, "Heal", "#chosen");
  await has(page, ".wire[data-state=down]", 0);
}

async function fallsThroughTheLayers(page) {
  await moves(page, "Live", () => click(page, "Start sample traffic"));
  await moves(page, "Anti-entropy", () => click(page, "Pause", "#layers tr", "Live"));
  await isClear(page, "playground-paused");
  await click(page, "Stop sample traffic");
  await click(page, "Resume", "#layers tr", "Live");
  assert.equal(cli("dbsize").trim(), "2", "sample traffic has a keyspace of its own");
  await click(page, "Pause", "#layers tr", "Merkle");
  await shows(page, "#layers tbody tr:last-child", /paused/);
  await chooseNode(page, 5);
  await click(page, "Lose the rows of visits");
  await shows(page, '#replicas [data-node="5"]', /no value/);
  await moves(page, "Merkle trees", () => click(page, "Resume", "#layers tr", "Merkle"));
  await agree(page);
  await click(page, "Compare");
  await shows(page, ".shell", /starling repair/);
}

async function outlivesItsNodes(page) {
  await chooseNode(page, 1);
  await click(page, "Kill", "#chosen");
  await chooseNode(page, 4);
  await click(page, "Pause", "#chosen");
  await has(page, ".map .node[data-kind=silent]", 2);
  await shows(page, `${WEST} .aside`, /node 2/);
  await visit(page, "overview");
  await shows(page, "#verdict", /as node 2 sees them/);
  await visit(page, "playground");
  await click(page, "Put everything back");
  await has(page, ".map .node", 6);
  await has(page, ".map .node[data-kind=silent]", 0);
  await agree(page);
}

/// Waits until a step has ended, and returns the state of its scene.
function stepEnded(page, step) {
  return page.until(`step ${step} ends`, () =>
    page.run(`${all(`#scene[data-step="${step}"]:not([data-play=busy])`)}[0]?.dataset.play`),
      STEP_MS);
}

async function play(page, name, suffix = "") {
  await visit(page, "playground");
  await has(page, "#scene", 0);
  await visit(page, `playground/${name}`);
  for (let step = 1, state; state !== "done"; step += 1) {
    state = await stepEnded(page, step);
    await isClear(page, `scene-${name}-${step}${suffix}`);
    assert.notEqual(state, "failed", `${name}: ${await page.text("#scene")}`);
    assert.ok(await count(page, ".steps [aria-current] pre") > 0, "a step shows its commands");
    if (state === "waiting") {
      await click(page, "Next step");
    }
  }
  await shows(page, "#counter", /: [1-9]/);
  console.log(`ok: ${name}, ${await page.text("#counter")}`);
}

async function playsEveryScene(page) {
  const names = await page.run(`${all(".scenes a")}.map((one) => one.hash.split("/").at(-1))`);
  assert.equal(names.length, SCENES_COUNT);
  const before = cli("keys", "*");
  for (const name of names) {
    await play(page, name);
  }
  assert.equal(cli("keys", "*"), before, "scenes leave the user's data alone");
}

async function saysWhenAScenesClusterBreaks(page) {
  const scene = join(folder, "data/scene");
  const isRemoved = () => page.until("the scene's cluster is removed", () => !existsSync(scene));
  await visit(page, "playground/siblings");
  await stepEnded(page, 1);
  execFileSync(starling, ["up", "kill", "2", "--data", scene]);
  await click(page, "Next step");
  await shows(page, "#scene .failure", /ended early\. Node 2 of its cluster is stopped/);
  await isClear(page, "scene-broken");
  await isRemoved();
  await click(page, "Start again");
  assert.equal(await stepEnded(page, 1), "waiting");
  await page.go("about:blank");
  await isRemoved();
}

async function fitsAPhone() {
  const phone = await open(browser, { width: 390, height: 844, scheme: "dark" });
  await phone.go(ready.playground);
  await agree(phone);
  await isClear(phone, "playground-phone");
  await play(phone, "merkle", "-phone");
}

const browser = await start(process.env.CHROMIUM ?? "chromium");
const child = spawn(starling, ["up", "--dcs", "2", "--port", port, "--json"],
  { cwd: folder, stdio: ["ignore", "pipe", "inherit"] });
const ready = JSON.parse(await once(createInterface(child.stdout), "line"));
try {
  const page = await open(browser, { width: 1440, height: 900, scheme: "light" });
  await page.go(ready.playground);
  await has(page, "#scenes");
  const chosen = process.argv.slice(2).map((name) => (page) => play(page, name));
  for (const step of chosen.length > 0 ? chosen : [mergesAfterACut, slowsALink,
    fallsThroughTheLayers, outlivesItsNodes, playsEveryScene, saysWhenAScenesClusterBreaks,
    fitsAPhone]) {
    await step(page);
    // The browser logs each request to a node that has just been killed, or to a removed scene.
    assert.deepEqual(page.complaints.filter((one) => !/status of (503|404).*\/(playground|v1)\//
      .test(one)), []);
    console.log(`ok: ${step.name}`);
  }
} finally {
  await browser.close();
  child.kill("SIGINT");
  await once(child, "exit");
  rmSync(folder, { recursive: true, force: true });
}
