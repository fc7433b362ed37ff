// Values that were written concurrently, and the choice of the one to keep.

import { ask, feed, forget, request } from "./api.js";
import { h, redraw } from "./dom.js";
import { date, encode, visible } from "./format.js";
import { KEYSPACES, badge, card, empty, failure, keyLink, keyPath, loaded, nodeIn, note,
  patternOf, search, value } from "./parts.js";

const PAGE_COUNT = 20;
const ALL = "all";

/// The choice that waits for its confirmation or its answer: `{ path, isBusy, error }`, with
/// either `read` and `kept`, or `type`.
let choice = null;
/// The types that were chosen on this page, by the path of their key.
const keptTypes = new Map();

addEventListener("hashchange", () => { choice = null; keptTypes.clear(); });

export function conflicts(_, { parts: [named], query }) {
  const keyspace = KEYSPACES.includes(named) ? named : ALL;
  const text = query.get("match") ?? "";
  const cursor = query.get("cursor");
  const pathAt = (from) => `/v1/conflicts?limit=${PAGE_COUNT}` +
    (keyspace === ALL ? "" : `&keyspace=${keyspace}`) +
    (text && `&match=${encode(patternOf(text))}`) + (from ? `&cursor=${encode(from)}` : "");
  // A page is read once, so that what is resolved keeps its place. It may be empty before the end.
  let answer = ask(pathAt(cursor));
  while (answer.data?.conflicts.length === 0 && answer.data.next !== null) {
    answer = ask(pathAt(answer.data.next));
  }
  const first = `#/conflicts/${keyspace}?match=${encode(text)}`;
  const next = answer.data?.next;
  return [
    card({ title: "Conflicts" },
      search("conflicts", [ALL, ...KEYSPACES], { keyspace, text }, () => forget(pathAt(null))),
      note("When a value is written in two places at once, clients read the later write. The " +
        "other is kept until the next write, so no action is needed, but here you can " +
        "choose which to keep. Writes from across a partition appear once it has healed."),
      loaded(answer, (page) => page.conflicts.length === 0 &&
        empty(cursor ? "No more conflicts." : "No conflicts were found."))),
    answer.data?.conflicts.map((one) => one.hidden_types.length > 0 ? ofTypes(one) : ofValues(one)),
    (cursor || next) && h("p.more", {}, cursor && h("a.button", { href: first }, "First page"),
      next && h("a.button", { href: `${first}&cursor=${next}` }, "Next page")),
  ];
}

function frame({ keyspace, key, type, element }, identity, state, ...content) {
  return h("section.card.conflict", { key: identity },
    h("header", {}, h("h2", {}, keyLink(keyspace, key)),
      h("span.note", {}, `${keyspace}, ${type}`, element !== null && `, ${visible(element)}`),
      h("div.aside", {}, state)), content);
}

function ofTypes(one) {
  const path = `${keyPath(one.keyspace, one.key)}/types`;
  const types = [one.type, ...one.hidden_types];
  if (keptTypes.has(path)) {
    return frame(one, path, badge("good", "resolved"), note(`It is a ${keptTypes.get(path)}.`));
  }
  const choose = (type) => () => { choice = { path, type }; redraw(); };
  return frame(one, path, badge("warning", `${types.length} types`),
    h("ul.candidates", {}, types.map((type, index) =>
      h("li", { "aria-current": choice?.path === path && choice.type === type },
        h("p", {}, `Written as a ${type}`),
        h("p.links", {}, index === 0 && badge("accent", "clients read this"),
          h("button", { type: "button", onclick: choose(type) }, "Keep this"))))),
    choice?.path === path && confirmation(keepType));
}

async function keepType({ path, type }) {
  await post(`${path}/${type}`);
  keptTypes.set(path, type);
}

function versionsPath({ keyspace, key, element }, tag = null, ...more) {
  const query = [element !== null && `element=${encode(element)}`, ...more].filter(Boolean);
  return `${keyPath(keyspace, key)}/versions${tag ? `/${tag}` : ""}` +
    (query.length > 0 ? `?${query.join("&")}` : "");
}

function ofValues(one) {
  const path = versionsPath(one);
  const answer = ask(path);
  const isGone = [404, 409].includes(answer.error?.status);
  const count = answer.data?.versions.length;
  const state = isGone ? badge("plain", "removed since") : answer.data &&
    (count > 1 ? badge("warning", `${count} values`) : badge("good", "resolved"));
  return frame(one, path, state,
    !isGone && loaded(answer, (read) => count > 1 ? candidates(path, read) : value(read.value)),
    choice?.path === path && confirmation((own) => keepValue(one, own)));
}

function candidates(path, read) {
  // What clients read has the increments too; a version has only what was written.
  const hasIncrements = encode(read.value) !== encode(read.versions[0].value);
  const all = hasIncrements ? [{ value: read.value }, ...read.versions] : read.versions;
  const choose = (kept) => () => { choice = { path, read, kept }; redraw(); };
  return h("ul.candidates", {}, all.map((version, index) =>
    h("li", { "aria-current": choice?.path === path && choice.kept.dot === version.dot },
      value(version.value),
      h("p.links", {},
        version.dot ? [writer(parseInt(version.dot, 10)), date(version.time_ms)]
          : "with increments",
        index === 0 && badge("accent", "clients read this"),
        h("button", { type: "button", onclick: choose(version) }, "Keep this")))));
}

function writer(node) {
  return h("a.chip", { href: `#/nodes/${node}` }, nodeIn(node, feed.report?.nodes));
}

function confirmation(keep) {
  const own = choice;
  const confirm = async () => {
    own.isBusy = true;
    redraw();
    own.error = await keep(own).then(() => null, (error) => error);
    choice = own.error || choice !== own ? choice : null;
    forget(own.path);
  };
  const cancel = () => { choice = null; redraw(); };
  const expiry = own.read?.expires_ms ? " The expiry is kept." : "";
  return own.error ? failure(own.error) : h("p.confirm", { role: "alert" },
    h("span", {}, `The other values are discarded in every datacenter.${expiry}`),
    h("button.main", { type: "button", disabled: own.isBusy, onclick: confirm }, "Resolve"),
    h("button", { type: "button", disabled: own.isBusy, onclick: cancel }, "Cancel"));
}

function keepValue(one, { read, kept }) {
  const index = read.versions.indexOf(kept);
  return post(versionsPath(one, read.tag, index >= 0 && `keep=${index}`));
}

function post(path) {
  return request(path, { method: "POST" }).catch((error) => {
    throw error.status !== 412 ? error
      : new Error("The key has been written meanwhile, so nothing was changed.");
  });
}
