// Binds a <textarea> to a text in Starling. The database merges; this only keeps one invariant:
//
//     the text that `context` describes + the edits in `unsaved` = the text on the screen
//
// One request is in flight at a time. Typing appends to `unsaved`, a save moves edits from there
// into the context, and a read replaces both sides, but only while nothing is unsaved.

import { moved, shared, splice } from "./diff.mjs";

const POLL_MS = 150;
const RETRY_MS = 500;
const TIMEOUT_MS = 10000;
const EDIT_COUNT_MAX = 100;

class Refusal extends Error {}

export class Editor {
  /// Why the last request is being repeated, or null.
  trouble = null;
  /// What the database has refused since the last input, or null.
  refusal = null;

  #area;
  #url;
  #changed;
  #context = null;
  #unsaved = [];
  /// The session token of the last save, until every datacenter has that.
  #unsynced = null;
  #shown = "";
  #isComposing = false;
  #wake = () => {};

  /// Calls `changed` whenever the text or the state may have changed.
  constructor(area, url, changed) {
    [this.#area, this.#url, this.#changed] = [area, url, changed];
    area.addEventListener("input", () => this.#typed());
    area.addEventListener("compositionstart", () => { this.#isComposing = true; });
    area.addEventListener("compositionend", () => { this.#isComposing = false; });
  }

  get text() {
    return this.#shown;
  }

  get isLoaded() {
    return this.#context !== null;
  }

  get isSaved() {
    return this.#unsaved.length === 0;
  }

  get isSynced() {
    return this.isSaved && this.#unsynced === null;
  }

  /// Saves and reads for as long as the page is open.
  async run() {
    for (;;) {
      try {
        await (this.isSaved ? this.#read() : this.#save());
      } catch (error) {
        if (!(error instanceof Refusal)) {
          throw error;
        }
        this.#abandon(error.message);
        await this.#pause(RETRY_MS);
      }
      this.#changed();
    }
  }

  #typed() {
    const edit = splice(this.#shown, this.#area.value, this.#area.selectionEnd);
    this.#shown = this.#area.value;
    if (edit.delete > 0 || edit.insert !== "") {
      this.#unsaved.push(edit);
      this.refusal = null;
      this.#wake();
    }
    this.#changed();
  }

  async #save() {
    const edits = this.#unsaved.slice(0, EDIT_COUNT_MAX);
    // Every try has the same key and body, so the edits are made once even if an answer is lost.
    const { context, token } = await this.#request({
      method: "POST",
      headers: { "Content-Type": "application/json", "Idempotency-Key": crypto.randomUUID(),
        "Starling-Session": this.#unsynced ?? "new" },
      body: JSON.stringify({ context: this.#context, edits }),
    });
    this.#context = context;
    this.#unsynced = token;
    this.#unsaved.splice(0, edits.length);
  }

  async #read() {
    const { text, context } = await this.#request({ cache: "no-store" });
    // The indexes of what was typed meanwhile mean the old context. The next read has it all.
    if (this.isSaved && !this.#isComposing) {
      this.#context = context;
      // A textarea would drop the CR of another client's CR LF, and shift all indexes after it.
      this.#show(text.replaceAll("\r", "\u240d"));
      this.#changed();
    }
    if (this.isSaved && !this.isSynced) {
      const headers = { "Starling-Session": this.#unsynced };
      const { body } = await attempt(`${this.#url}/session`, { headers, cache: "no-store" });
      this.#unsynced = body.pending?.length === 0 ? null : this.#unsynced;
    }
    if (this.isSaved) {
      await this.#pause(POLL_MS);
    }
  }

  #show(text) {
    const area = this.#area;
    area.readOnly = false;
    if (text !== this.#shown) {
      const { selectionStart, selectionEnd, selectionDirection, scrollTop } = area;
      const passages = shared(this.#shown, text, 1);
      const end = moved(selectionEnd, passages);
      // A selection begins at its first character, so that it does not take in what comes before.
      const start = Math.max(moved(selectionStart, passages),
        Math.min(moved(selectionStart + 1, passages) - 1, end));
      area.value = this.#shown = text;
      area.setSelectionRange(selectionStart === selectionEnd ? end : start, end, selectionDirection);
      area.scrollTop = scrollTop;
    }
  }

  /// Gives up edits that no repeat would save, with those made on top of them, and shows them.
  #abandon(reason) {
    const typed = this.#unsaved.map(({ insert }) => insert).join("");
    this.refusal = typed === "" ? reason : `${reason}. Not saved: ${typed}`;
    this.#unsaved = [];
    // Until the next read, the screen has text that no context describes.
    this.#area.readOnly = true;
  }

  /// Repeats a request until it is answered or refused for good.
  async #request(options) {
    for (;;) {
      const { status, body } = await attempt(`${this.#url}/text`, options);
      const isFinal = status < 500 && status !== 408;
      this.trouble = isFinal ? null : body.detail;
      if (status === 200) {
        return body;
      }
      if (isFinal) {
        throw new Refusal(body.detail);
      }
      this.#changed();
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  /// Waits, but no longer than until the next input.
  #pause(ms) {
    return new Promise((resolve) => {
      this.#wake = resolve;
      setTimeout(resolve, ms);
    });
  }
}

/// One try. Without an answer the outcome is unknown, as after a 504.
async function attempt(url, options) {
  try {
    const response = await fetch(url, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) });
    const token = response.headers.get("Starling-Session");
    return { status: response.status, body: { ...await response.json(), token } };
  } catch {
    return { status: 504, body: { detail: "the datacenter does not answer" } };
  }
}
