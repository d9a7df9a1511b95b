// Elements. Whatever comes from a replica is a text node or an attribute, never markup.

/**
 * `el("a.key", { href }, "text", child)`; children that are null or false are left out.
 * @type {(selector: string, attributes?: object | null, ...children: unknown[]) => HTMLElement}
 */
export function el(selector, attributes, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  return fill(element, classes, attributes, children);
}

export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), [], attributes, children);
}

function fill(element, classes, attributes, children) {
  if (classes.length) element.classList.add(...classes);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === true) element.setAttribute(name, "");
    else if (value !== null && value !== undefined && value !== false) element.setAttribute(name, value);
  }
  element.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

/** Sets text only where it differs: screen readers hear what is new, and selections last. */
export function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Makes the children anew only if what they are made of has changed. */
export function redraw(element, value, draw) {
  const drawn = JSON.stringify(value);
  if (element.drawn === drawn) return;
  element.drawn = drawn;
  renew(element, draw(value));
}

/**
 * Puts children in the place of those that differ. The keyboard's focus goes to what stands for the one that had it: an element of the
 * same kind and attributes.
 */
export function renew(element, ...children) {
  const focus = element.contains(document.activeElement) ? document.activeElement : null;
  const alike = () => [...element.querySelectorAll(focus.localName)].filter((other) => other.cloneNode().isEqualNode(focus.cloneNode()));
  const at = focus ? alike().indexOf(focus) : -1;
  const old = [...element.childNodes];
  const fresh = [...el("div", null, ...children).childNodes];
  fresh.forEach((child, at) => {
    if (!old[at]) element.append(child);
    else if (!old[at].isEqualNode(child)) old[at].replaceWith(child);
  });
  old.slice(fresh.length).forEach((child) => child.remove());
  if (focus && !focus.isConnected) alike()[at]?.focus({ preventScroll: true });
}

/** @type {(heading: string, content?: Node) => HTMLElement} */
export function section(heading, content = el("div.content")) {
  const id = heading.toLowerCase().replace(/\W+/g, "-");
  return el("section", { "aria-labelledby": id }, el("h2", { id }, heading), content);
}

/**
 * The first cell of each row is its header.
 * @type {(label: string, head: string[], rows: unknown[][]) => HTMLElement}
 */
export function table(label, head, rows) {
  const row = ([first, ...cells]) => el("tr", null, el("th", { scope: "row" }, first), cells.map((cell) => el("td", null, cell ?? "–")));
  const parts = [el("thead", null, el("tr", null, head.map((text) => el("th", { scope: "col" }, text)))), el("tbody", null, rows.map(row))];
  return el("div.wide", { tabindex: "0", role: "group", "aria-label": label }, el("table", null, parts));
}

/**
 * Pairs of a term and its value. Those without a value are left out.
 * @type {(rows: unknown[][]) => HTMLElement}
 */
export const facts = (rows) => el("dl.facts", null, rows.filter(([, value]) => value).map(([term, value]) => el("div", null, el("dt", null, term), el("dd", null, value))));
