// Everything that goes to the node: the stream of reports, documents, and who is logged in.
//
// The login is kept in the tab's session storage: it survives a reload, and ends with the tab.

import { redraw } from "./dom.js";

const TIMEOUT_MS = 15000;
const RETRY_MS = 2000;
/// A stream that is silent for this long is given up, and opened again.
const SILENCE_MS_MAX = 7000;
const SECONDS_KEPT = 900;

/// What the stream has brought. `state` is "connecting", "live", "lost", "unauthorized" or
/// "forbidden"; `reason` says why it is not live.
export const feed = { state: "connecting", reason: "", report: null, history: null, heardAt: 0 };
export const session = { user: sessionStorage.getItem("user") };

let authorization = sessionStorage.getItem("authorization");
let watching = new AbortController();
/// The documents that views have asked for, by path.
const documents = new Map();

/// A request that has failed; `status` is 0 if there was no answer.
export class Failure extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/// Makes a request, and returns its document, if it has one.
export async function request(path, options = {}) {
  const response = await send(path, { signal: AbortSignal.timeout(TIMEOUT_MS), ...options });
  return response.status === 204 ? null : response.json();
}

/// Makes a request, and returns the bytes of the response.
export async function requestBytes(path, options = {}) {
  const response = await send(path, { signal: AbortSignal.timeout(TIMEOUT_MS), ...options });
  return new Uint8Array(await response.arrayBuffer());
}

/// Returns `{ data, error, at }` as last known, and has the document fetched if it is new, older
/// than `everyMs`, or was fetched for another `version`. The page is redrawn when it arrives.
export function ask(path, { everyMs = Infinity, version = null } = {}) {
  const known = documents.get(path) ?? { data: null, error: null, at: null, isAsked: false };
  documents.set(path, known);
  known.isUsed = true;
  const mayPass = known.error !== null && (known.error.status === 0 || known.error.status >= 500);
  const isOld = Date.now() - known.at > (mayPass ? RETRY_MS : everyMs);
  if (!known.isAsked && (known.at === null || known.version !== version || isOld)) {
    Object.assign(known, { isAsked: true, version });
    request(path)
      .then((data) => ({ data, error: null }), (error) => ({ data: null, error }))
      .then((result) => Object.assign(known, result, { at: Date.now(), isAsked: false }))
      .then(redraw);
  }
  return known;
}

/// Has a document fetched again.
export function forget(path) {
  documents.delete(path);
  redraw();
}

/// Drops the documents that were not asked for since the last call.
export function sweep() {
  for (const [path, known] of documents) {
    if (!known.isUsed) {
      documents.delete(path);
    }
    known.isUsed = false;
  }
}

/// The time at the node, which need not be that of the browser.
export function now() {
  return Date.now() + (feed.report ? feed.report.now_ms - feed.heardAt : 0);
}

export function logIn(user, password) {
  const pair = new TextEncoder().encode(`${user}:${password}`);
  authorization = `Basic ${btoa(String.fromCharCode(...pair))}`;
  session.user = user;
  sessionStorage.setItem("user", user);
  sessionStorage.setItem("authorization", authorization);
  feed.reason = "";
  documents.clear();
  watch();
}

export function logOut() {
  sessionStorage.clear();
  // A new page has nothing of what this one has shown.
  location.reload();
}

/// Follows the node's reports until it asks for a login, and reconnects by itself.
export async function watch() {
  watching.abort();
  watching = new AbortController();
  const { signal } = watching;
  while (!signal.aborted) {
    const error = await follow(signal).catch((error) => error);
    if (signal.aborted) {
      return;
    }
    feed.state = { 401: "unauthorized", 403: "forbidden" }[error?.status] ?? "lost";
    feed.reason = error?.status ? error.message : "";
    redraw();
    if (feed.state === "unauthorized") {
      // Each reload would be another wrong guess.
      sessionStorage.clear();
    }
    if (feed.state !== "lost") {
      Object.assign(feed, { report: null, history: null });
      return;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

// An EventSource can neither send a password nor tell why it has failed.
async function follow(ended) {
  const silent = new AbortController();
  const wait = () => setTimeout(() => silent.abort(), SILENCE_MS_MAX);
  let timer = wait();
  const signal = AbortSignal.any([ended, silent.signal]);
  const headers = { Accept: "text/event-stream" };
  const response = await send("/v1/convergence", { headers, signal });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    clearTimeout(timer);
    timer = wait();
    const events = (rest + read.value).split("\n\n");
    rest = events.pop();
    events.forEach(take);
  }
}

function take(event) {
  const [, name, text] = /^event: (\w+)\ndata: (.*)$/s.exec(event) ?? [];
  if (name === "history") {
    feed.history = JSON.parse(text);
  } else if (name === "cluster") {
    Object.assign(feed, { state: "live", report: JSON.parse(text), heardAt: Date.now() });
    const [rows, row] = [feed.history.seconds, feed.report.last];
    if (row && row[0] > (rows.at(-1)?.[0] ?? 0)) {
      rows.push(row);
      rows.splice(0, rows.length - SECONDS_KEPT);
    }
    dispatchEvent(new Event("report"));
  }
}

async function send(path, options) {
  // A browser resolves the segments "." and "..", and would ask about another key.
  if (new URL(path, location.href).pathname !== path.split("?")[0]) {
    throw new Failure(400, "A browser cannot request this key. Use a Redis client.");
  }
  // With X-Requested-With the node does not make the browser open its own login dialog.
  const headers = { "X-Requested-With": "dashboard", ...options.headers };
  if (authorization) {
    headers.Authorization = authorization;
  }
  const response = await fetch(path, { ...options, headers }).catch(() => {
    throw new Failure(0, "The node does not answer.");
  });
  if (response.ok) {
    return response;
  }
  const { title, detail } = await response.json().catch(() => ({}));
  throw new Failure(response.status, title ? `${title}: ${detail}.` : `Error ${response.status}.`);
}
