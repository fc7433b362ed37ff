// The page: two editors that know nothing of each other, the switch, and how the two compare.

import { shared } from "./diff.mjs";
import { Editor } from "./editor.mjs";

const LINK_POLL_MS = 1000;
// Shorter matches between two different sentences are chance.
const PASSAGE_SIZE_MIN = 6;

const toggle = document.querySelector("#link");
let isCut = false;
let switchCount = 0;
let compared = [];

const sides = ["dc1", "dc2"].map((name) => {
  const find = (selector) => document.querySelector(`#${name} ${selector}`);
  const [area, marks] = [find("textarea"), find(".marks")];
  area.addEventListener("scroll", () => { marks.scrollTop = area.scrollTop; });
  return { find, area, marks, editor: new Editor(area, `/${name}`, render) };
});

function stateOf(editor, isSame) {
  if (editor.trouble) {
    return ["bad", "retrying"];
  } else if (!editor.isLoaded) {
    return ["none", "loading"];
  } else if (isCut) {
    return isSame ? ["warn", "cut off"] : ["bad", "cut off, differs"];
  }
  return isSame && editor.isSaved ? ["good", "converged"] : ["warn", "differs"];
}

function verdict(isSame) {
  if (isCut) {
    return isSame ? "The link is cut. Type on both sides, even at the same place."
      : "Both datacenters accept edits. What only one of them has is marked.";
  }
  return isSame ? "Both datacenters have the same text. Cut the link, and type on both sides."
    : "Edits are on their way to the other datacenter.";
}

/// Draws marks behind the text that lies between `passages`.
function mark({ area, marks, editor: { text } }, passages) {
  marks.replaceChildren();
  let end = 0;
  for (const [start, size] of [...passages, [text.length, 0]]) {
    const own = document.createElement("mark");
    own.textContent = text.slice(end, start);
    end = start + size;
    marks.append(own, text.slice(start, end));
  }
  // A textarea shows an empty last line, other elements do not.
  marks.append("\n");
  marks.scrollTop = area.scrollTop;
}

// A live region is read out whenever it is written to.
function write(element, text) {
  if (element.textContent !== text) {
    element.textContent = text;
  }
}

function render() {
  const texts = sides.map(({ editor }) => editor.text);
  const isSame = texts[0] === texts[1];
  document.body.classList.toggle("cut", isCut);
  toggle.setAttribute("aria-checked", !isCut);
  write(document.querySelector("#action"), isCut ? "Heal the link" : "Cut the link");
  write(document.querySelector("#verdict"), verdict(isSame));
  for (const { find, editor } of sides) {
    const [tone, state] = stateOf(editor, isSame);
    find(".state").dataset.tone = tone;
    write(find(".state"), state);
    write(find(".saved"), `${[...editor.text].length} characters, ` +
      (editor.isSynced ? "synced" : editor.isSaved ? "saved here" : "saving"));
    write(find(".problem"), editor.refusal ?? editor.trouble ?? "");
  }
  if (texts.some((text, side) => text !== compared[side])) {
    compared = texts;
    const passages = shared(...texts, PASSAGE_SIZE_MIN);
    mark(sides[0], passages.map(({ from, size }) => [from, size]));
    mark(sides[1], passages.map(({ to, size }) => [to, size]));
  }
}

async function askLink(path, method) {
  const count = switchCount;
  // The editors report a server that is gone.
  const state = await fetch(path, { method }).then((answer) => answer.text()).catch(() => null);
  if (state !== null && count === switchCount) {
    isCut = state === "cut";
    render();
  }
}

toggle.addEventListener("click", () => {
  switchCount += 1;
  askLink(isCut ? "/link/heal" : "/link/cut", "POST");
});
addEventListener("beforeunload", (event) => {
  if (sides.some(({ editor }) => !editor.isSaved)) {
    event.preventDefault();
  }
});
sides.forEach(({ editor }) => editor.run());
// Another tab may use the switch.
for (;;) {
  await askLink("/link", "GET");
  await new Promise((resolve) => setTimeout(resolve, LINK_POLL_MS));
}
