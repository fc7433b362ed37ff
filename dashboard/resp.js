// Redis commands through the HTTP port: their words, their encoding, and their replies.
//
// A word is a string, or `{ base64 }` as the node sends bytes that are no text. A reply is null, an
// array, or one of `{ status }`, `{ error }`, `{ integer }` and `{ bulk }`.

import { Failure, requestBytes } from "./api.js";
import { bytesOf, visible } from "./format.js";

const ESCAPES = { n: "\n", r: "\r", t: "\t" };
const WORD = /\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s"']\S*))(?=\s|$)/gy;

/// Runs commands on one connection of the node at `base`, and returns their replies. They run only
/// if the `settings`, such as SELECT, are accepted: otherwise they would act on another keyspace.
export async function run(commands, { base = "", settings = [] } = {}) {
  const post = async (all) =>
    parse(await requestBytes(`${base}/v1/commands`, { method: "POST", body: encode(all) }));
  const refusal = settings.length > 0 && (await post(settings)).find((reply) => reply?.error);
  if (refusal) {
    throw new Failure(400, refusal.error);
  }
  return (await post([...settings, ...commands])).slice(settings.length);
}

/// The settings that select a keyspace.
export const selecting = (keyspace) => keyspace === "db0" ? [] : [["SELECT", keyspace.slice(2)]];

/// The words of a line, quoted as for redis-cli; null if a quote is not closed.
export function split(line) {
  const matches = [...line.matchAll(WORD)];
  const isWhole = matches.map(([all]) => all).join("") === line.trimEnd();
  return isWhole ? matches.map(([, double, single, plain]) => single ?? plain ?? unescape(double))
    : null;
}

function unescape(text) {
  const bytes = text.split(/(\\x[0-9a-f]{2}|\\.)/i).flatMap((part, index) =>
    index % 2 === 0 ? [...bytesOf(part)] : part.length === 4 ? [parseInt(part.slice(2), 16)]
      : [...bytesOf(ESCAPES[part[1]] ?? part[1])]);
  return wordOf(Uint8Array.from(bytes));
}

/// A reply as redis-cli prints it.
export function show(reply) {
  if (Array.isArray(reply)) {
    const width = `${reply.length}) `.length;
    return reply.map((one, index) => `${index + 1}) `.padStart(width) +
      show(one).replaceAll("\n", `\n${" ".repeat(width)}`)).join("\n") || "(empty array)";
  }
  return reply === null ? "(nil)" : reply.error ? `(error) ${visible(reply.error)}`
    : reply.integer ? `(integer) ${reply.integer}`
    : "bulk" in reply ? `"${visible(reply.bulk, "\n").replaceAll("\r", "")}"`
    : visible(reply.status);
}

function encode(commands) {
  const word = (bytes) => [`$${bytes.length}\r\n`, bytes, "\r\n"];
  return new Blob(commands.flatMap((words) =>
    [`*${words.length}\r\n`, ...words.map(bytesOf).flatMap(word)]));
}

function parse(bytes) {
  let at = 0;
  const next = () => {
    const end = bytes.indexOf(13, at);
    const kind = String.fromCharCode(bytes[at]);
    const line = new TextDecoder().decode(bytes.subarray(at + 1, end));
    at = end < 0 ? bytes.length : end + 2;
    if (line === "-1" && "$*".includes(kind)) {
      return null;
    }
    if (kind === "$") {
      const start = at;
      at += Number(line) + 2;
      return { bulk: wordOf(bytes.subarray(start, at - 2)) };
    }
    return kind === "*" ? Array.from({ length: Number(line) }, next)
      : { [{ "-": "error", ":": "integer" }[kind] ?? "status"]: line };
  };
  const replies = [];
  while (at < bytes.length) {
    replies.push(next());
  }
  return replies;
}

function wordOf(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return { base64: btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join("")) };
  }
}
