// A JSON document as a tree, with the values that were written concurrently.

import { h } from "./dom.js";
import { visible } from "./format.js";
import { badge, note, value } from "./parts.js";

export const DOCUMENT = "ReJSON-RL";
export const ELEMENTS_COUNT = 100;
const STEP = /\[(\d+|"(?:[^"\\]|\\.)*")\]/g;
const BRACKETS = { "{": "{ }", "[": "[ ]" };

/// The places of a summary, each with the value that is shown and then its hidden siblings.
const placesOf = ({ elements }) => [...Map.groupBy(elements, (one) => one.name)];

export function tree(summary) {
  const root = { children: new Map() };
  for (const [path, values] of placesOf(summary)) {
    let place = root;
    // A conflict far down comes without the containers around it.
    for (const [, step] of path.matchAll(STEP)) {
      place.children.set(step, place.children.get(step) ?? { children: new Map() });
      place = place.children.get(step);
    }
    place.values = values;
  }
  return [
    h("ul.content.tree", {}, branch(["$", root])),
    summary.elements.length >= ELEMENTS_COUNT &&
      note(`The first ${ELEMENTS_COUNT} values are shown, and after them only conflicts.`),
  ];
}

function branch([step, { values: [shown, ...hidden] = [], children }]) {
  const line = h("span.line", {},
    h("span.name", {}, visible(step.startsWith('"') ? JSON.parse(step) : step)),
    shown && value(BRACKETS[shown.value] ?? shown.value, shown.is_cut_off),
    hidden.map((one) => [badge("warning", "concurrent with"), value(one.value, one.is_cut_off)]));
  return h("li", { key: step }, children.size === 0 ? line : h("details", { open: true },
    h("summary", {}, line), h("ul", {}, [...children].map(branch))));
}
