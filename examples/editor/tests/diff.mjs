#!/usr/bin/env node
// The laws of page/diff.mjs, on generated texts with many repeats and emoji that share a half.

import assert from "node:assert/strict";

import { moved, shared, splice } from "../page/diff.mjs";

const ALPHABET = ["a", "b", "\n", "\u{1f600}", "\u{1f603}", "\u{1f200}"];
const SEED_COUNT = 20000;

assert.deepEqual(splice("helo", "hello", 3), { index: 2, delete: 0, insert: "l" });
assert.deepEqual(splice("helo", "hello", 4), { index: 3, delete: 0, insert: "l" });
assert.deepEqual(splice("aaa", "aa", 1), { index: 1, delete: 1, insert: "" });
assert.equal(moved(7, shared("one two three", "zero one two, or three four", 1)), 12);
assert.equal(moved(6, shared("one two three", "one three", 1)), 5);

for (let seed = 1; seed <= SEED_COUNT; seed += 1) {
  let state = seed;
  const below = (count) => (state = state * 48271 % 0x7fffffff) % count;
  const text = () => Array.from({ length: below(12) }, () => ALPHABET[below(ALPHABET.length)]);
  const [before, after] = [text().join(""), text().join("")];

  // After an undo or a drop, the caret may be anywhere.
  const edit = splice(before, after, below(after.length + 1));
  const edited = [...before].toSpliced(edit.index, edit.delete, edit.insert).join("");
  assert.equal(edited, after, `seed ${seed}`);

  let [fromEnd, toEnd] = [0, 0];
  for (const { from, to, size } of shared(before, after, 1)) {
    const passage = before.slice(from, from + size);
    assert.ok(from >= fromEnd && to >= toEnd && passage.isWellFormed(), `seed ${seed}`);
    assert.equal(after.slice(to, to + size), passage, `seed ${seed}`);
    [fromEnd, toEnd] = [from + size, to + size];
  }
}
console.log("ok: diff");
