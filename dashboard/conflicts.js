// Values that were written concurrently, and the choice of the one to keep.

import { ask, forget, now, request } from "./api.js";
import { DOCUMENT, pathsInConflict } from "./documents.js";
import { h, redraw } from "./dom.js";
import { bytesOf, date, encode, visible, whole } from "./format.js";
import { badge, card, empty, failure, keyLink, keyPath, loaded, nodeLink, note, value }
  from "./parts.js";

const STEP_COUNT = 20;

let shownCount = STEP_COUNT;
/// The choice that waits for its confirmation or its answer: `{ path, read, kept, isBusy, error }`.
let choice = null;

addEventListener("hashchange", () => { choice = null; });

export function conflicts() {
  return loaded(ask("/v1/conflicts", { everyMs: 3000 }), ({ node, met, last }) => {
    const latest = [...Map.groupBy(last, versionsPath).values()].map(([first]) => first);
    const more = () => { shownCount += STEP_COUNT; redraw(); };
    return [
      card({ title: "Conflicts", aside: `${whole(met)} at node ${node} since it started` },
        note("When a value is written in two places at once, clients read the later write. The " +
          "other stays beside it until the next write, so nothing needs to be done; here you can " +
          `choose instead. These are the latest of the shards that node ${node} owns.`),
        latest.length === 0 && empty("No writes have met.")),
      latest.slice(0, shownCount).flatMap(places).map(conflict),
      latest.length > shownCount && h("p.more", {},
        h("button", { type: "button", onclick: more }, "Show more")),
    ];
  });
}

function versionsPath({ keyspace, key, element }) {
  const query = element === null ? "" : `?element=${encode(element)}`;
  return `${keyPath(keyspace, key)}/versions${query}`;
}

const dotsOf = (one) => one.versions.map(({ dot }) => dot).join();

/// A node lists the cell of a conflict. Where that is in a document, only the document tells.
function places(one) {
  if (one.type !== DOCUMENT) {
    return [one];
  }
  const { data: paths, error } = pathsInConflict(one, dotsOf(one));
  return (error || paths?.length === 0 ? ["$"] : paths ?? [])
    .map((path) => ({ ...one, element: path, place: path, error }));
}

function conflict(one) {
  const path = versionsPath(one);
  // Without its summary, a document whose root has one value may still have conflicts inside.
  const answer = one.error ? { error: one.error } : ask(path, { version: dotsOf(one) });
  const isGone = [404, 409].includes(answer.error?.status);
  const count = answer.data?.versions.length;
  const state = isGone ? badge("plain", "removed since") : answer.data &&
    (count > 1 ? badge("warning", `${count} values`) : badge("good", "resolved"));
  return h("section.card.conflict", { key: path },
    h("header", {}, h("h2", {}, keyLink(one.keyspace, one.key)),
      h("span.note", {}, `${one.keyspace}, ${visible(one.place)}`), h("div.aside", {}, state)),
    !isGone &&
      loaded(answer, (read) => count > 1 ? candidates(one, path, read) : value(read.value)),
    choice?.path === path && confirmation(one));
}

function candidates(one, path, read) {
  // What clients read has the increments too; a version has only what was written.
  const hasIncrements = encode(read.value) !== encode(read.versions[0].value);
  const all = hasIncrements ? [{ value: read.value }, ...read.versions] : read.versions;
  const choose = (kept) => () => { choice = { path, read, kept }; redraw(); };
  return h("ul.candidates", {}, all.map((version, index) =>
    h("li", { "aria-current": choice?.path === path && choice.kept.dot === version.dot },
      value(version.value),
      h("p.links", {},
        version.dot ? [nodeLink(parseInt(version.dot, 10)), date(version.time_ms)]
          : "with increments",
        index === 0 && badge("accent", "clients read this"),
        h("button", { type: "button", onclick: choose(version) }, "Keep this")))));
}

function confirmation(one) {
  const own = choice;
  const confirm = async () => {
    own.isBusy = true;
    redraw();
    own.error = await keep(one, own).then(() => null, (error) => error);
    choice = own.error || choice !== own ? choice : null;
    forget(own.path);
  };
  const cancel = () => { choice = null; redraw(); };
  const expiry = own.read.expires_ms === null ? ""
    : one.type === "hash" ? " The field loses its expiry." : " The key keeps its expiry.";
  return own.error ? failure(own.error) : h("p.confirm", { role: "alert" },
    h("span", {}, `The other values are discarded in every datacenter.${expiry}`),
    h("button.main", { type: "button", disabled: own.isBusy, onclick: confirm }, "Resolve"),
    h("button", { type: "button", disabled: own.isBusy, onclick: cancel }, "Cancel"));
}

async function keep({ keyspace, key, type, element }, { path, read, kept }) {
  // A write that came after the page had read must not be replaced by an older value.
  const state = ({ value, versions }) => JSON.stringify([value, versions.map(({ dot }) => dot)]);
  if (state(await request(path)) !== state(read)) {
    throw new Error("The key has been written meanwhile, so nothing was changed.");
  }
  const post = (resource, body) => request(`${keyPath(keyspace, key)}/${resource}`,
    { method: "POST", body: JSON.stringify(body) });
  if (type === DOCUMENT) {
    return request(`${keyPath(keyspace, key)}/json?path=${encode(element)}`,
      { method: "PUT", body: kept.value });
  }
  if (type === "hash") {
    return post("map", { set: [{ field: element, value: kept.value }] });
  }
  if (type === "zset") {
    const score = kept.value.endsWith("inf") ? kept.value : Number(kept.value);
    return post("zset", { add: [{ member: element, score }] });
  }
  const ttl = read.expires_ms === null ? "" : `?ttl=${Math.max(1, read.expires_ms - now())}ms`;
  return request(keyPath(keyspace, key) + ttl,
    { method: "PUT", headers: { "Starling-Context": read.context }, body: bytesOf(kept.value) });
}
