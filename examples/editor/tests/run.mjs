#!/usr/bin/env node
// Tests the example in a real browser against its real cluster: typing on both sides of a cut, the
// caret, emoji, and answers that are slow, lost or refusals.
//
// Needs target/release/editor (or the program that EDITOR_EXAMPLE names) and chromium.
// PICTURES=FOLDER saves screenshots.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";

import { open, start } from "../../../tests/dashboard/browser.mjs";

const program = process.env.EDITOR_EXAMPLE ?? "target/release/editor";
const pictures = process.env.PICTURES;
const [BIRD, TEA, GRIN, SMILE] = ["\u{1f426}", "\u{1f375}", "\u{1f600}", "\u{1f603}"];
const SIDES = ["dc1", "dc2"];

const example = spawn(program, ["0"], { stdio: ["ignore", "pipe", "inherit"] });
const ended = once(example, "exit");
let browser;
let page;
let site;

const area = (side) => `document.querySelector("#${side} textarea")`;
const shown = (side) => page.run(`${area(side)}.value`);
const stored = async (side) => (await (await fetch(`${site}${side}/text`)).json()).text;
const selection = (side) => page.run(`[${area(side)}.selectionStart, ${area(side)}.selectionEnd]`);
const select = (side, from, to = from) =>
  page.run(`${area(side)}.focus(); ${area(side)}.setSelectionRange(${from}, ${to})`);

async function placeAfter(side, passage) {
  const text = await shown(side);
  assert.ok(text.includes(passage), `${passage} is not in ${text}`);
  await select(side, text.indexOf(passage) + passage.length);
}

/// One input for each character, without waiting for saves.
async function type(text) {
  for (const character of text) {
    await page.type(character);
  }
}

async function backspace() {
  const key = { key: "Backspace", windowsVirtualKeyCode: 8 };
  await page.send("Input.dispatchKeyEvent", { type: "keyDown", ...key });
  await page.send("Input.dispatchKeyEvent", { type: "keyUp", ...key });
}

const says = (side, part, text) => page.until(`${side} says "${text}"`,
  async () => (await page.text(`#${side} ${part}`)).includes(text));

async function flip(action) {
  await page.until(action, async () => await page.text("#action") === action);
  await page.run("document.querySelector('#link').click()");
  await page.until("the switch moves", async () => await page.text("#action") !== action);
}

/// Waits until both editors and both datacenters have one text, and returns it.
async function converged() {
  await page.until("convergence", async () => {
    const states = await Promise.all(SIDES.map((side) => page.text(`#${side} .state`)));
    const texts = await Promise.all([...SIDES.map(shown), ...SIDES.map(stored)]);
    return states.every((state) => state === "converged") && new Set(texts).size === 1;
  });
  return shown("dc1");
}

async function reset(text) {
  await select("dc1", 0, (await shown("dc1")).length);
  await page.type(text);
  assert.equal(await converged(), text);
}

async function picture(name) {
  if (pictures) {
    await page.picture(join(pictures, `${name}.png`));
  }
}

/// Holds back the answer to dc1's next request with `method`, which the node has then executed.
/// `provoke` runs first. Returns a function that ends the request with a command of `Fetch`.
async function hold(method, provoke = async () => {}) {
  let held = null;
  let isActive = false;
  browser.listen(({ method: event, params }) => {
    if (event === "Fetch.requestPaused" && held === null) {
      isActive = true;
      if (params.request.method === method) {
        held = params;
      } else {
        page.send("Fetch.continueRequest", { requestId: params.requestId });
      }
    }
  });
  const patterns = [{ urlPattern: "*/dc1/text", requestStage: "Response" }];
  await page.send("Fetch.enable", { patterns });
  await page.until("interception begins", () => isActive);
  await provoke();
  await page.until(`a ${method}`, () => held);
  assert.equal(held.responseStatusCode, 200);
  return async (command, details = {}) => {
    await page.send(`Fetch.${command}`, { requestId: held.requestId, ...details });
    await page.send("Fetch.disable");
  };
}

async function runsStayWholeAcrossACut() {
  const first = await converged();
  const runs = [`\n- a field guide ${BIRD}\n- warm socks`, `\n- tea for two ${TEA}`];
  await flip("Cut the link");
  await says("dc1", ".state", "cut off");
  for (const side of SIDES) {
    await placeAfter(side, "a map");
  }
  // In turns, so that an order by time would interleave them.
  for (let index = 0; index < runs[0].length; index += 1) {
    for (const [which, side] of SIDES.entries()) {
      await page.run(`${area(side)}.focus()`);
      await type([...runs[which]][index] ?? "");
    }
  }
  await placeAfter("dc2", "dawn");
  await type(", by bike");
  const expected = (run, end) => first.replace("a map", `a map${run}`).replace("dawn", end);
  for (const side of SIDES) {
    await says(side, ".saved", "saved here");
    await says(side, ".state", "cut off, differs");
  }
  assert.equal(await stored("dc1"), expected(runs[0], "dawn"));
  assert.equal(await stored("dc2"), expected(runs[1], "dawn, by bike"));
  await picture("editor-cut");

  await flip("Heal the link");
  const merged = await converged();
  const whole = [runs[0] + runs[1], runs[1] + runs[0]].map((run) => expected(run, "dawn, by bike"));
  assert.ok(whole.includes(merged), `interleaved or lost: ${merged}`);
  const caret = merged.indexOf("socks") + "socks".length;
  assert.deepEqual(await selection("dc1"), [caret, caret], "the caret is behind its own run");
  for (const side of SIDES) {
    await says(side, ".saved", "synced");
  }
  await picture("editor-healed");
}

async function aSelectionStaysBetweenRemoteEdits() {
  await reset("one two three");
  await flip("Cut the link");
  await select("dc1", 4, 7);
  for (const [after, text] of [["three", " four"], ["one ", `${BIRD} and `], ["", "zero "]]) {
    await placeAfter("dc2", after);
    await type(text);
  }
  await flip("Heal the link");
  const merged = await converged();
  assert.equal(merged, `zero one ${BIRD} and two three four`);
  assert.equal(merged.slice(...await selection("dc1")), "two");
}

async function indexesCountScalarValues() {
  await reset(`${BIRD}${GRIN}${TEA}ab`);
  // These two have their first UTF-16 unit in common.
  await select("dc2", 2, 4);
  await type(SMILE);
  await placeAfter("dc2", TEA);
  await backspace();
  await placeAfter("dc2", "a");
  await type("-");
  assert.equal(await converged(), `${BIRD}${SMILE}a-b`);
}

async function typingDuringAReadIsKept() {
  await reset("middle");
  const release = await hold("GET");
  await select("dc2", 0);
  await type("start ");
  await page.until("dc1 has it", async () => await stored("dc1") === "start middle");
  await placeAfter("dc1", "middle");
  await type(" end");
  await release("continueRequest");
  assert.equal(await converged(), "start middle end");
}

async function aRepeatedEditIsMadeOnce() {
  const body = btoa(JSON.stringify({ detail: "a write may still take effect" }));
  const failures = [
    ["failRequest", { errorReason: "ConnectionReset" }],
    ["fulfillRequest", { responseCode: 503, body }],
  ];
  for (const failure of failures) {
    await reset("<>");
    await select("dc1", 1);
    const release = await hold("POST", () => page.type("once"));
    assert.equal(await stored("dc1"), "<once>");
    await type(" and moree");
    await backspace();
    await release(...failure);
    assert.equal(await converged(), "<once and more>");
  }
}

async function aRefusedEditIsReported() {
  await reset("short");
  await page.type("long ".repeat(30000));
  await says("dc1", ".problem", "Not saved: long long");
  assert.equal(await converged(), "short");
  await type("er");
  assert.equal(await converged(), "shorter");
}

async function otherSitesAreRefused() {
  const headers = { Origin: "http://elsewhere.example" };
  assert.equal((await fetch(`${site}link/cut`, { method: "POST", headers })).status, 403);
}

try {
  for await (const line of createInterface(example.stdout)) {
    site = line.match(/^The editors are at (.*)/)?.[1];
    if (site) {
      break;
    }
  }
  assert.ok(site, "the example did not start");
  example.stdout.resume();
  browser = await start("chromium");
  page = await open(browser, { width: 820, height: 450, scheme: "light" });
  await page.go(site);
  await says("dc1", ".saved", "characters");
  for (const test of [runsStayWholeAcrossACut, aSelectionStaysBetweenRemoteEdits,
    indexesCountScalarValues, typingDuringAReadIsKept, aRepeatedEditIsMadeOnce,
    aRefusedEditIsReported, otherSitesAreRefused]) {
    const started = Date.now();
    await test();
    console.log(`ok: ${test.name} (${Date.now() - started} ms)`);
  }
  const unexpected = page.complaints.filter((one) => !one.startsWith("Failed to load resource"));
  assert.deepEqual(unexpected, []);
} finally {
  await browser?.close();
  example.kill("SIGINT");
}
assert.deepEqual(await ended, [0, null]);
