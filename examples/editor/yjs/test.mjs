#!/usr/bin/env node
// Tests the relay with unchanged y-websocket clients, on both sides of a cut.
//
// Needs target/release/starling (or the program that STARLING names); uses ports 7511 and 7512,
// 8511 and 8512, 9511 and 9512.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";

const starling = process.env.STARLING ?? "target/release/starling";
const relay = fileURLToPath(new URL("relay.mjs", import.meta.url));
const folder = mkdtempSync(join(tmpdir(), "starling-yjs-"));
const PORTS = [7511, 7512];
// More saves than a set may have members.
const SAVE_COUNT = 25;
const children = [];
const providers = [];

const order = (...words) => execFileSync(starling, ["up", ...words, "--data", folder]);

async function launch(program, ...words) {
  const child = spawn(program, words, { stdio: ["ignore", "pipe", "inherit"] });
  children.push([child, once(child, "exit")]);
  const [line] = await once(child.stdout, "data", { signal: AbortSignal.timeout(30000) });
  return line.toString().trim();
}

async function until(what, holds) {
  for (const end = Date.now() + 20000; !await holds(); await sleep(20)) {
    assert.ok(Date.now() < end, `timed out: ${what}`);
  }
}

/// A client of a new relay.
async function client(port) {
  const [url, doc] = [await launch(process.execPath, relay, 0, port), new Y.Doc()];
  // Without `disableBc`, clients in one process would sync directly.
  const options = { disableBc: true };
  providers.push(new WebsocketProvider(url, "note", doc, options));
  return doc.getText();
}

async function members(port) {
  const answer = await fetch(`http://127.0.0.1:${port + 1000}/v1/keyspaces/db0/keys/doc:note/set`);
  return (await answer.json()).members.map((member) => JSON.stringify(member));
}

/// Types a run, and waits for a save after each word.
async function type(text, port, letter) {
  let run = "";
  for (let count = 0; count < SAVE_COUNT; count += 1) {
    const before = await members(port);
    text.insert(1 + run.length, `${letter}${count} `);
    run += `${letter}${count} `;
    await until("a save", async () => (await members(port)).some((one) => !before.includes(one)));
  }
  await until("a compaction", async () => (await members(port)).length <= 20);
  return run;
}

try {
  await launch(starling, "up", "--json", "--nodes", 2, "--dcs", 2, "--port", PORTS[0],
    "--data", folder);
  const texts = await Promise.all(PORTS.map(client));
  texts[0].insert(0, "<>");
  await until("the first text", () => `${texts[1]}` === "<>");
  providers[0].awareness.setLocalState({ cursor: 1 });
  const cursors = () => providers[1].awareness.getStates();
  await until("a cursor", () => cursors().get(providers[0].doc.clientID)?.cursor === 1);

  order("cut", "dc1", "dc2");
  const [a, b] = await Promise.all([type(texts[0], PORTS[0], "a"), type(texts[1], PORTS[1], "b")]);
  assert.deepEqual(texts.map(String), [`<${a}>`, `<${b}>`]);
  order("heal");
  await until("convergence", () => `${texts[0]}` === `${texts[1]}`);
  assert.ok([`<${a}${b}>`, `<${b}${a}>`].includes(`${texts[0]}`), `interleaved: ${texts[0]}`);
  const late = await client(PORTS[1]);
  await until("a new relay has it all", () => `${late}` === `${texts[0]}`);
  console.log("ok: the relay for Yjs");
} finally {
  for (const provider of providers) {
    provider.destroy();
    provider.doc.destroy();
  }
  for (const [child, ended] of children.reverse()) {
    child.kill("SIGINT");
    await ended;
  }
  rmSync(folder, { recursive: true, force: true });
}
