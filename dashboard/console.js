// A console for Redis commands, with completion.
//
// Each command has a connection of its own. So the console keeps what a connection would: it sends
// SELECT and the like again before each command, and collects a transaction until its EXEC.

import { h, redraw } from "./dom.js";
import { card, note } from "./parts.js";
import { run, show, split } from "./resp.js";

const LINES_COUNT_MAX = 200;
const REPLY_SIZE_MAX = 20000;
const SUGGESTIONS_COUNT_MAX = 8;
/// The commands that set something for their connection. What is matched names the setting.
const SETTING = /^(select|read(?=only$|write$)|starling (level \w+|order|staleness|streams)(?= ))/;
/// The commands that mean nothing, or something wrong, on a connection that ends with them.
const LASTING = new RegExp("^(watch|[ps]?subscribe|monitor|wait|waitaof|auth|hello|reset|quit|" +
  "client (reply|tracking|setname)|starling (token|last))( |$)");

/// The names of all commands, and the syntax of those that have been typed.
let names = null;
const syntaxes = new Map();

export class Console {
  lines = [];
  history = [];
  settings = new Map();
  /// The commands since MULTI.
  queued = null;
  input = "";
  /// How far back the arrow keys have gone.
  back = 0;
  isBusy = false;

  /// `base` is the path below which its node is.
  constructor(base = "") {
    this.base = base;
  }

  get keyspace() {
    return `db${Number(this.settings.get("select")?.[1] ?? 0)}`;
  }

  /// Runs a line, and returns its words.
  async enter(line) {
    const entry = { prompt: this.prompt(), line, text: "\u2026" };
    const words = split(line);
    this.lines = [...this.lines.slice(1 - LINES_COUNT_MAX), entry];
    this.history.push(line);
    Object.assign(this, { input: "", back: 0, isBusy: true });
    redraw();
    const reply = !words ? { error: "a quote is not closed" }
      : await this.answer(words).catch((error) => ({ error: error.message }));
    const text = reply === undefined ? "The node has closed the connection." : show(reply);
    entry.text = text.length > REPLY_SIZE_MAX ? `${text.slice(0, REPLY_SIZE_MAX)}\n\u2026` : text;
    entry.isError = Boolean(reply?.error);
    this.isBusy = false;
    redraw();
    return words;
  }

  async answer(words) {
    const lower = words.join(" ").toLowerCase();
    const where = { base: this.base, settings: [...this.settings.values()] };
    if (LASTING.test(lower) || this.queued && SETTING.test(lower)) {
      return { error: "this command needs a connection that lasts: use redis-cli" };
    }
    if (this.queued ? lower === "discard" : lower === "multi") {
      this.queued = this.queued ? null : [];
      return { status: "OK" };
    }
    if (this.queued && lower !== "exec") {
      this.queued.push(words);
      return { status: "QUEUED" };
    }
    if (this.queued) {
      const commands = [["MULTI"], ...this.queued, words];
      this.queued = null;
      // Without MULTI the commands would run one by one.
      const [begun] = await run([["MULTI"]], where);
      const replies = begun.error ? [begun] : await run(commands, where);
      return replies.find((reply) => reply?.error) ?? replies.at(-1);
    }
    const [setting] = SETTING.exec(lower) ?? [];
    const [reply] = await run([words], setting ? { base: this.base } : where);
    if (setting && reply?.status === "OK") {
      this.settings.delete(setting);
      this.settings.set(setting, words);
    }
    return reply;
  }

  prompt() {
    return `${this.keyspace}${this.queued ? "(TX)" : ""}>`;
  }

  /// `examples` are offered while nothing is typed; `onrun` gets the words of each command.
  draw(label, { examples = [], onrun = () => {} } = {}) {
    const type = (text) => {
      this.input = text;
      redraw();
    };
    const submit = (event) => {
      event.preventDefault();
      const field = event.currentTarget.elements.command;
      if (field.value.trim() !== "" && !this.isBusy) {
        this.enter(field.value).then(onrun);
        field.value = "";
      }
    };
    const offered = this.input === "" ? examples : completions(this.input, this.base);
    const onkeydown = (event) => {
      const by = { ArrowUp: 1, ArrowDown: -1 }[event.key];
      const [first] = completions(event.currentTarget.value, this.base);
      if (by) {
        this.back = Math.max(0, Math.min(this.history.length, this.back + by));
        type(this.history[this.history.length - this.back] ?? "");
      } else if (event.key === "Tab" && !event.shiftKey && first) {
        type(first);
      } else {
        return;
      }
      event.preventDefault();
    };
    const choose = (text) => (event) => {
      type(text);
      event.currentTarget.closest(".console").querySelector("input").focus();
    };
    return h("div.console", {},
      // The box is reversed, which keeps it scrolled to its end.
      h("div.output", { role: "log", tabindex: 0, "aria-label": `Replies of ${label}` },
        h("div", {}, this.lines.map(({ prompt, line, text, isError }) =>
          exchange(`${prompt} ${line}`, text, isError)))),
      h("form", { onsubmit: submit }, h("code", {}, this.prompt()),
        h("input", { name: "command", value: this.input, "aria-label": `Command for ${label}`,
          autocomplete: "off", autocapitalize: "off", spellcheck: "false", onkeydown,
          oninput: (event) => type(event.currentTarget.value) }),
        h("button.main", { type: "submit" }, "Run")),
      h("p.offers", {}, offered.length === 0 ? syntax(this.input, this.base)
        : offered.map((text) => h("button", { type: "button", onclick: choose(text) }, text))));
  }
}

/// A command with what it has printed.
export function exchange(command, text, isError = false) {
  return h("pre", {}, h("b", {}, command),
    text !== "" && h("span", { "data-tone": isError && "critical" }, `\n${text}`));
}

// The commands and subcommands that begin with what has been typed.
function completions(input, base) {
  const typed = input.trimStart().toLowerCase();
  if (names === null && typed !== "") {
    names = [];
    // A user who may not ask gets no completion.
    run([["COMMAND", "LIST"]], { base }).then(([all]) => {
      names = Array.isArray(all) ? all.map(({ bulk }) => bulk.replace("|", " ")).sort() : [];
      redraw();
    }, () => { names = null; });
  }
  const isNext = (name) => name.startsWith(typed) && name.includes(" ") === typed.includes(" ");
  return typed === "" ? []
    : names.filter(isNext).slice(0, SUGGESTIONS_COUNT_MAX).map((name) => `${name} `);
}

function syntax(input, base) {
  const typed = `${input.trim().toLowerCase()} `;
  const name = names?.findLast((one) => typed.startsWith(`${one} `));
  if (name && !syntaxes.has(name)) {
    syntaxes.set(name, null);
    run([["COMMAND", "DOCS", name.replace(" ", "|")]], { base }).then(([docs]) => {
      const { summary, arguments: all = [] } = fields(docs[1] ?? []);
      syntaxes.set(name, [h("code", {}, [name, ...all.map(argument)].join(" ")), summary?.bulk]);
      redraw();
    }, () => {});
  }
  return syntaxes.get(name);
}

function fields(pairs) {
  return Object.fromEntries(pairs.flatMap((one, at) => at % 2 ? [] : [[one.bulk, pairs[at + 1]]]));
}

function argument(pairs) {
  const { name, type, token, flags = [], arguments: parts } = fields(pairs);
  const has = (flag) => flags.some((one) => (one.status ?? one.bulk) === flag);
  const own = parts ? parts.map(argument).join(type.bulk === "oneof" ? " | " : " ")
    : type.bulk !== "pure-token" && name.bulk;
  const text = [token?.bulk, own, has("multiple") && "..."].filter(Boolean).join(" ");
  return has("optional") ? `[${text}]` : text;
}

const own = new Console();

export function consoleView() {
  return card({ id: "console", title: "Console", aside: "with the permissions of your user" },
    own.draw("this node", { examples: ["set greeting hello", "get greeting", "starling help"] }),
    note("Tab completes a command, and the arrow keys bring back earlier ones."));
}
