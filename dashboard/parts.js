// What the views are built from. A tone is "good", "warning", "critical", "accent" or "plain".

import { h, redraw } from "./dom.js";
import { encode, visible } from "./format.js";

/// Of a long value, so many characters are shown.
const VALUE_SIZE_MAX = 4096;
export const KEYSPACES = Array.from({ length: 16 }, (_, number) => `db${number}`);

/// A titled box; `aside` stands beside the title.
export function card({ id, title, aside, key }, ...content) {
  return h("section.card", { id, key },
    h("header", {}, h("h2", {}, title), aside && h("div.aside", {}, aside)), content);
}

/// A table of `items`. A column is its title, what to show of an item, and perhaps a class.
export function table(items, columns, emptyText = "Nothing.") {
  if (items.length === 0) {
    return empty(emptyText);
  }
  return h("div.scroll", { tabindex: 0 }, h("table", {},
    h("thead", {}, h("tr", {}, columns.map(([title, , kind]) =>
      h("th", { scope: "col", class: kind }, title)))),
    h("tbody", {}, items.map((item) => h("tr", {}, columns.map(([, show, kind]) =>
      h("td", { class: kind }, show(item))))))));
}

/// Names with their values.
export function facts(rows) {
  return h("dl.facts", {}, rows.filter(Boolean).map(([name, value]) =>
    h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

export const badge = (tone, text) => h("span.badge", { "data-tone": tone }, text);
export const empty = (...text) => h("p.empty", {}, text);
export const note = (...text) => h("p.note", {}, text);
export const nodeLink = (id) => h("a.chip", { href: `#/nodes/${id}` }, `node ${id}`);
export const keyPath = (keyspace, key) => `/v1/keyspaces/${keyspace}/keys/${encode(key)}`;

/// A node with its datacenter, if that is among `nodes`.
export function nodeIn(id, nodes = []) {
  const datacenter = nodes.find((one) => one.node === id)?.datacenter;
  return datacenter ? `${datacenter}, node ${id}` : `node ${id}`;
}

export function keyLink(keyspace, key, query = "") {
  const [href, text] = [`#/keys/${keyspace}/${encode(key)}${query}`, visible(key)];
  return h("a.key", { href, title: text }, text);
}

/// A stored value.
export function value(bytes, isCutOff = false) {
  const text = visible(bytes, "\n\t");
  const goesOn = isCutOff || text.length > VALUE_SIZE_MAX;
  return h("code.value", {}, text.slice(0, VALUE_SIZE_MAX),
    text === "" && h("i", {}, "empty"), goesOn && h("i", {}, " \u2026 and more"));
}

/// A part of a whole, from 0 to 1.
export function bar(part, label) {
  const percent = Math.round(100 * Math.min(1, part || 0));
  return h("span.bar", { role: "meter", "aria-label": label, "aria-valuenow": percent },
    h("span", { style: { width: `${percent}%` } }));
}

/// A sentence in which backticks mark code.
export function prose(text) {
  return text.split("`").map((part, index) => index % 2 ? h("code", {}, part) : part);
}

/// What `show` makes of a document that was asked for; or that it is on its way, or why not.
export function loaded({ data, error }, show) {
  return data ? show(data) : error ? failure(error) : empty("Loading\u2026");
}

export function failure(error) {
  return h("p.failure", { role: "alert" }, error.message,
    [401, 403].includes(error.status) && [" ", h("a", { href: "#/login" }, "Log in")]);
}

/// The address of another node's page.
export function pageOf(node) {
  return `${location.protocol}//${node.http}/`;
}

/// A text that is no pattern finds the names that contain it.
export const patternOf = (text) => text === "" || /[*?[\\]/.test(text) ? text : `*${text}*`;
export const queryOf = (text) => text === "" ? "" : `?match=${encode(text)}`;

/// A form that leads to a view's address for a keyspace and a pattern, after calling `restart`.
export function search(view, keyspaces, { keyspace, text }, restart) {
  const find = (event) => {
    event.preventDefault();
    const fields = event.currentTarget.elements;
    restart();
    location.hash = `#/${view}/${fields.keyspace.value}${queryOf(fields.match.value)}`;
    redraw();
  };
  return h("form.find", { role: "search", onsubmit: find },
    h("select", { name: "keyspace", "aria-label": "Keyspace",
      onchange: (event) => event.target.form.requestSubmit() },
    keyspaces.map((name) => h("option", { selected: name === keyspace }, name))),
    h("input", { name: "match", type: "search", value: text, "aria-label": "Pattern",
      placeholder: "Part of a name, or cart:*", autocomplete: "off", autocapitalize: "off",
      spellcheck: "false" }),
    h("button.main", { type: "submit" }, "Find"));
}
