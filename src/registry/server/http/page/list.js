// @ts-check
// A list that shows one page at a time, and has a filter once it is long.
import { onChange } from "./api.js";
import { el, redraw, say } from "./dom.js";

export const PAGE = 25;
/** Shorter lists have no filter. */
const FILTER_FROM = 8;
const TYPING_MS = 200;

/**
 * A source searches only so far per request, so it may return no items and still a `next`.
 * @template T
 * @typedef {(from: string | undefined, filter: string) => Promise<{items: T[], next?: string}>} Source
 */

/**
 * Whether `text` has every word of the filter, as in the replica's filters.
 * @param {string} text
 * @param {string} filter
 */
export const matches = (text, filter) => filter.toLowerCase().split(/\s+/).every((word) => text.toLowerCase().includes(word));

/**
 * A source for items that the page already has.
 * @template T
 * @param {() => T[]} all
 * @param {(item: T) => string} text
 * @returns {Source<T>}
 */
export const local = (all, text) => async (from, filter) => {
  const found = all().filter((item) => matches(text(item), filter));
  const end = Number(from ?? 0) + PAGE;
  return { items: found.slice(end - PAGE, end), next: end < found.length ? String(end) : undefined };
};

/** @template T */
export class List {
  /**
   * Where each page up to the current one starts, except the first.
   * @type {string[]}
   */
  cursors = [];
  /** @type {T[]} */
  items = [];
  loads = 0;

  /**
   * @param {string} label
   * @param {Source<T>} source
   * @param {(items: T[]) => Node} draw
   * @param {{empty?: string, requests?: number}} options `requests` limits the search for one page.
   */
  constructor(label, source, draw, { empty = "None.", requests = 100 } = {}) {
    this.options = { source, draw, empty, requests };
    const hint = `Filter ${label}`;
    this.filter = /** @type {HTMLInputElement} */ (el("input.filter", { type: "search", placeholder: hint, "aria-label": hint, maxlength: 255, hidden: true }));
    this.content = el("div");
    this.note = el("span.none", { "aria-live": "polite" });
    /** Reloads the current page if the version has changed. */
    this.refresh = onChange(() => this.load(), (message) => say(this.note, message));
    /** @type {(text: string, cursors: () => string[]) => HTMLElement} */
    const button = (text, cursors) => {
      const element = el("button", { type: "button", "aria-label": `${text} ${label}`, hidden: true }, text);
      element.addEventListener("click", async () => {
        if (element.ariaDisabled === "true") return;
        await this.go(cursors());
        this.element.scrollIntoView({ block: "nearest" });
      });
      return element;
    };
    this.back = button("Previous", () => this.cursors.slice(0, -1));
    this.forward = button("Next", () => this.cursors.concat(this.next ?? []));
    this.element = el("div.list", null, this.filter, this.content, el("div.pager", null, this.back, this.forward, this.note));
    let typing = 0;
    this.filter.addEventListener("input", () => {
      clearTimeout(typing);
      typing = setTimeout(() => this.go([]), TYPING_MS);
    });
  }

  /** @param {string[]} cursors */
  go(cursors) {
    this.cursors = cursors;
    /** @type {string | undefined} */
    this.next = undefined;
    say(this.note, "Loading…");
    return this.load().catch((error) => say(this.note, error.message));
  }

  /**
   * Returns the pause before the next refresh, so that a long search does not use up the client's rate limit.
   * @returns {Promise<number>}
   */
  async load() {
    const { source, draw, empty, requests } = this.options;
    const [load, filter, items] = [++this.loads, this.filter.value.trim(), /** @type {T[]} */ ([])];
    let [next, sent] = [this.cursors.at(-1), 0];
    do {
      const page = await source(next, filter);
      // The reader has moved on.
      if (load !== this.loads) return 0;
      items.push(...page.items);
      next = page.next;
    } while (next && items.length < PAGE && ++sent < requests);
    Object.assign(this, { items, next });
    const earlier = this.cursors.length;
    const isPaged = Boolean(next || earlier);
    redraw(this.content, items, () => items.length > 0 && draw(items));
    if (isPaged || items.length >= FILTER_FROM) this.filter.hidden = false;
    // A button that was hidden or disabled would lose the keyboard focus.
    Object.assign(this.back, { hidden: !isPaged, ariaDisabled: !earlier });
    Object.assign(this.forward, { hidden: !isPaged, ariaDisabled: !next });
    const none = next ? "No matches so far. Next continues the search." : earlier ? "No more." : filter ? "No matches." : empty;
    say(this.note, !items.length ? none : isPaged ? `Page ${earlier + 1}` : "");
    return sent * 1000;
  }
}
