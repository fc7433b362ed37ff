// Changes a key. Each change is one Redis command, so the user's permissions apply to it.
//
// An edit is `{ title, fields, command }`: `fields` has the first value of each input by its label,
// and `command` makes the words from the values that were entered.

import { DOCUMENT } from "./documents.js";
import { h, redraw } from "./dom.js";
import { visible } from "./format.js";
import { failure } from "./parts.js";
import { run, selecting } from "./resp.js";

/// The inputs that take several lines.
const LONG = ["Value", "Text", "JSON"];
/// A list has no command that removes by position, and another client may have shifted it.
const AT_INDEX = `if redis.call("LINDEX", KEYS[1], ARGV[1]) ~= ARGV[2] then
  return redis.error_reply("the list has changed; refresh it") end
redis.call("LSET", KEYS[1], ARGV[1], ARGV[3])
if ARGV[4] then redis.call("LREM", KEYS[1], 1, ARGV[3]) end`;

/// The edit that is open: `{ edit, keyspace, onsaved, isBusy, error }`.
let draft = null;

addEventListener("hashchange", () => { draft = null; });

const edit = (title, fields, command) => ({ title, fields, command });

/// For each type, the edit that adds to a key, and creates it if need be.
const ADD = {
  string: (key) => edit("Create", { Value: "" }, (value) => ["SET", key, value, "NX"]),
  hash: (key) => edit("Add a field", { Field: "", Value: "" }, (...all) => ["HSET", key, ...all]),
  list: (key) => edit("Append", { Value: "" }, (value) => ["RPUSH", key, value]),
  set: (key) => edit("Add a member", { Member: "" }, (member) => ["SADD", key, member]),
  zset: (key) =>
    edit("Add a member", { Score: "0", Member: "" }, (...all) => ["ZADD", key, ...all]),
  stream: (key) =>
    edit("Add an entry", { Field: "", Value: "" }, (...all) => ["XADD", key, "*", ...all]),
  [DOCUMENT]: (key) =>
    edit("Set a path", { Path: "$", JSON: "{}" }, (...all) => ["JSON.SET", key, ...all]),
  text: (key) => edit("Edit", { Index: "0", "Characters to delete": "0", Text: "" },
    (...all) => ["TEXT.EDIT", key, ...all]),
  bounded: (key) => edit("Add units", { Units: "1" }, (count) => ["BOUNDED.ADD", key, count]),
};

/// The edits that create a key, each named by its type.
export function creations(key) {
  return Object.entries(ADD).map(([type, add]) =>
    ({ ...add(key), title: type === DOCUMENT ? "JSON" : type }));
}

/// The edits of a key as a whole.
export function keyEdits(key, { type, elements: [first] }) {
  const set = (value) => ["SET", key, value, "KEEPTTL"];
  return [
    type !== "string" ? ADD[type]?.(key)
      : isText(first) ? edit("Edit", { Value: first.value }, set)
      : edit("Replace", { Value: "" }, set),
    type === "bounded" && edit("Take units", { Units: "1" }, (n) => ["BOUNDED.TAKE", key, n]),
    type === DOCUMENT && edit("Remove a path", { Path: "$." }, (path) => ["JSON.DEL", key, path]),
    edit("Expiry", { "Seconds, or nothing for no expiry": "" },
      (seconds) => seconds.trim() === "" ? ["PERSIST", key] : ["EXPIRE", key, seconds.trim()]),
    edit("Delete", {}, () => ["DEL", key]),
  ].filter(Boolean);
}

/// The edits of one element. What is cut off cannot be named, and a field takes only text.
export function elementEdits(key, type, element, index) {
  const { name, value } = element;
  const atIndex = (...more) => ["EVAL", AT_INDEX, "1", key, `${index}`, value, ...more];
  const [change, removal] = {
    hash: [(text) => ["HSET", key, name, text], ["HDEL", key, name]],
    zset: [(score) => ["ZADD", key, score, name], ["ZREM", key, name]],
    set: [null, ["SREM", key, value]],
    stream: [null, ["XDEL", key, name]],
    list: [atIndex, atIndex(`removed ${Math.random()}`, "remove")],
  }[type] ?? [];
  const about = visible(name ?? value).slice(0, 40);
  return element.is_cut_off || !removal ? [] : [
    change && isText(element) &&
      { ...edit("Edit", { [type === "zset" ? "Score" : "Value"]: value }, change), about },
    { ...edit("Remove", {}, () => removal), about },
  ].filter(Boolean);
}

// A text area would turn each carriage return into a line feed.
function isText(element) {
  return typeof element?.value === "string" && !element.is_cut_off && !element.value.includes("\r");
}

/// A button for each edit.
export function buttons(edits, keyspace, onsaved) {
  const open = (edit) => () => {
    draft = { edit, keyspace, onsaved, isBusy: false, error: null, id: Math.random() };
    redraw();
  };
  return h("span.edits", {}, edits.map((one) =>
    h("button", { type: "button", onclick: open(one) }, one.title)));
}

/// The form of the edit that is open.
export function form() {
  if (!draft) {
    return null;
  }
  const own = draft;
  const { title, about, fields, command } = own.edit;
  const submit = async (event) => {
    event.preventDefault();
    const inputs = [...event.currentTarget.querySelectorAll("input, textarea")];
    Object.assign(own, { isBusy: true, error: null });
    redraw();
    own.error = await save(command(...inputs.map((one) => one.value)), own.keyspace);
    own.isBusy = false;
    if (!own.error) {
      draft = draft === own ? null : draft;
      own.onsaved();
    }
    redraw();
  };
  const input = ([label, value]) => h("label", {}, label, h(LONG.includes(label) ? "textarea"
    : "input", { value, autocomplete: "off", autocapitalize: "off", spellcheck: "false" }));
  const hasFields = Object.keys(fields).length > 0;
  return h("form.editor", { id: "editor", key: own.id, onsubmit: submit },
    h("h3", {}, title, about !== undefined && [" ", h("code", {}, about)], !hasFields && "?"),
    Object.entries(fields).map(input), own.error && failure(own.error),
    h("p.confirm", {},
      h("button.main", { type: "submit", disabled: own.isBusy }, hasFields ? "Save" : "Confirm"),
      h("button", { type: "button", onclick: () => { draft = null; redraw(); } }, "Cancel")));
}

// Returns why the command has failed, if it has.
async function save(words, keyspace) {
  try {
    const [reply] = await run([words], { settings: selecting(keyspace) });
    const why = reply === undefined ? "The connection was closed. The change may have been made."
      : words[0] === "SET" && reply === null ? "The key exists by now."
      : words[0] === "BOUNDED.TAKE" && reply.integer === "0" ? "There are not so many units."
      : reply?.error;
    return why ? new Error(why) : null;
  } catch (error) {
    return error;
  }
}
