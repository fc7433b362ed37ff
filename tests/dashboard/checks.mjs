// What the tests do with a page: find, click, type, wait, check accessibility, take a picture.

import assert from "node:assert/strict";
import { join } from "node:path";

import axe from "axe-core";

const pictures = process.env.PICTURES;

export const all = (selector) => `[...document.querySelectorAll(${JSON.stringify(selector)})]`;
export const count = (page, selector) => page.run(`${all(selector)}.length`);
export const visit = (page, view) => page.run(`location.hash = ${JSON.stringify(`#/${view}`)}`);
export const has = (page, selector, wanted = 1) =>
  page.until(`${wanted} of ${selector}`, async () => await count(page, selector) === wanted);
export const shows = (page, selector, pattern) =>
  page.until(`${selector} shows ${pattern}`, async () =>
  pattern.test(await page.text(selector)));

/// Clicks a button, within the first `scope` that has some text.
export function click(page, label, scope = "body", text = "") {
  return page.until(`a button "${label}" at "${text}"`, () => page.run(`(() => {
    const scope = ${all(scope)}.find((one) => one.innerText.includes(${JSON.stringify(text)}));
    const button = [...scope?.querySelectorAll("button") ?? []]
      .find((one) => one.innerText === ${JSON.stringify(label)});
    button?.click();
    return button !== undefined;
  })()`));
}

export async function fill(page, name, text, scope = "body") {
  const fields = all(`${scope} input[name=${name}]`);
  await page.run(`${fields}.forEach((one) => { one.focus(); one.select(); })`);
  await page.type(text);
}

/// Runs a command in the console within `scope`, and waits for its reply.
export async function enter(page, command, pattern, scope = "body") {
  const before = await count(page, `${scope} .output pre`);
  await fill(page, "command", command, scope);
  await page.press("Enter", "\r");
  await has(page, `${scope} .output pre`, before + 1);
  await shows(page, `${scope} .output pre:last-child`, pattern);
}

export async function isAccessible(page, what) {
  if (!await page.run("'axe' in window")) {
    await page.run(`${axe.source};0`);
  }
  const { violations } = await page.run("axe.run({ preload: false, resultTypes: ['violations'] })");
  const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact))
    .flatMap(({ nodes }) => nodes.map((node) => `${node.target}: ${node.failureSummary}`));
  assert.deepEqual(serious, [], what);
}

export async function picture(page, name) {
  if (pictures) {
    await page.picture(join(pictures, `${name.replaceAll("/", "-")}.png`));
  }
}
