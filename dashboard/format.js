// Numbers, times and bytes as text.

const NONE = "\u2013";
const WHOLE = new Intl.NumberFormat("en");
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
/// Characters that are invisible, or that would reorder the text around them.
const HIDDEN = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}\u200b\ufeff]/gu;

/// Makes a formatter show a dash for what is not known.
const known = (format) => (value) => value === null || value === undefined ? NONE : format(value);

export const whole = known((value) => WHOLE.format(Math.round(value)));
export const short = known((value) => SHORT.format(Math.round(value * 10) / 10));
export const rate = known((value) => `${short(value)}/s`);
export const percent = known((part) => `${Math.round(100 * part)} %`);
export const words = known((name) => name.replaceAll("_", " "));
export const level = known((name) => name.toUpperCase());
export const clock = (ms) => new Date(ms).toLocaleTimeString("en-GB");
export const date = (ms) => `${new Date(ms).toLocaleDateString("sv")} ${clock(ms)}`;
export const plural = (count, noun) => `${whole(count)} ${noun}${count === 1 ? "" : "s"}`;
export const sum = (numbers) => numbers.reduce((all, one) => all + (one ?? 0), 0);

export const span = known((ms) => {
  if (ms < 999.5) {
    return `${Number(Math.max(0, ms).toFixed(ms < 1 ? 2 : ms < 10 ? 1 : 0))} ms`;
  }
  const seconds = Math.round(ms / 1000);
  if (seconds < 60) {
    return `${ms < 10000 ? Number((ms / 1000).toFixed(1)) : seconds} s`;
  }
  const [size, unit, part, lesser] = seconds < 3600 ? [60, "min", 1, "s"]
    : seconds < 86400 ? [3600, "h", 60, "min"] : [86400, "d", 3600, "h"];
  const rest = Math.floor(seconds % size / part);
  return `${Math.floor(seconds / size)} ${unit}${rest > 0 ? ` ${rest} ${lesser}` : ""}`;
});

/// A span that is watched while it grows or shrinks: in whole seconds.
export const age = known((ms) => span(Math.max(1, Math.round(ms / 1000)) * 1000));

export const size = known((bytes) => {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const value = bytes / 1024 ** power;
  const unit = ["B", "KiB", "MiB", "GiB", "TiB"][power];
  return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${unit}`;
});

/// The bytes of what the node sends as a string, or as `{ base64 }`.
export function bytesOf(value) {
  return typeof value === "string" ? new TextEncoder().encode(value)
    : Uint8Array.from(atob(value.base64), (one) => one.charCodeAt(0));
}

/// Such a value as text in which every byte can be seen; the characters of `kept` stay as they are.
export function visible(value, kept = "") {
  const escape = (bytes) => [...bytes].map((byte) =>
    byte >= 32 && byte < 127 ? String.fromCharCode(byte) : `\\x${hex(byte)}`).join("");
  return typeof value === "string"
    ? value.replace(HIDDEN, (one) => kept.includes(one) ? one : escape(bytesOf(one)))
    : escape(bytesOf(value));
}

/// Such a value as a part of a URL.
export function encode(value) {
  return [...bytesOf(value)].map((byte) => {
    const character = String.fromCharCode(byte);
    return /[\w.:~-]/.test(character) ? character : `%${hex(byte)}`;
  }).join("");
}

/// The reverse of `encode`, for any text.
export function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    const bytes = String.fromCharCode(...bytesOf(text));
    const byte = (_, digits) => String.fromCharCode(parseInt(digits, 16));
    return { base64: btoa(bytes.replace(/%([0-9a-f]{2})/gi, byte)) };
  }
}

function hex(byte) {
  return byte.toString(16).padStart(2, "0");
}
