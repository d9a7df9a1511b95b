// Numbers, times, keys and names as people read them.
import { el } from "./dom.js";

const NUMBERS = ["no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve"];
const whole = new Intl.NumberFormat("en");
const moment = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
const day = new Intl.DateTimeFormat(undefined, { dateStyle: "medium" });

export const count = (number) => NUMBERS[number] ?? whole.format(number);
export const digits = (number) => whole.format(number);

/** Capitalises an ordinary first word. A DNS name, path, key or other identifier keeps its case. */
export const upper = (text) => text.replace(/^[a-z](?=[a-z'’-]*[,:;]*(\s|$))/, (first) => first.toUpperCase());

/** Without the root's dot: people write names so. */
export const plain = (name) => (name.length > 1 && name.endsWith(".") ? name.slice(0, -1) : name);

/** As the DNS has it: browsers know the `xn--` form of internationalised names. */
export function ascii(name) {
  const isHost = /[^ -~]/.test(name) && !/[/?#@:\\%]/.test(name);
  return isHost && URL.canParse(`//${name}`, location) ? new URL(`//${name}`, location).hostname : name;
}

/** May break after each dot, and nowhere else if it fits. */
export const broken = (name) => plain(name).split(/(?<=\.)/).flatMap((label) => [label, el("wbr")]);

export const nameLink = (name, text = name) => el("a.name", { href: `#/${encodeURIComponent(plain(name))}` }, ...broken(text));

export const place = (position) => el("span.place", { title: "Position in the operation log" }, position ? digits(position) : "Start");

const UNITS = [["day", 86400], ["hour", 3600], ["minute", 60], ["second", 1]];

/** `3 days`, `40 seconds`: the largest unit that is there twice, so that little is lost. */
export function span(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  const [unit, length] = UNITS.find(([, length]) => seconds >= 2 * length) ?? UNITS[3];
  const many = Math.floor(seconds / length);
  return `${many} ${unit}${many === 1 ? "" : "s"}`;
}

export function ago(ms) {
  return ms < 2000 ? "now" : `${span(ms)} ago`;
}

/** A time, exact to the second in its title. */
export function time(ms, text = moment.format(ms)) {
  const date = new Date(ms);
  return el("time", { datetime: date.toISOString(), title: date.toISOString().replace("T", " ").replace(/\..*/, " UTC") }, text);
}

export const date = (ms) => time(ms, day.format(ms));

/** What the reader calls each key. Only the owners' page has entries. */
export const keyNames = new Map();

/** A key by its name or its first characters, whole in its title. */
export function shortKey(key) {
  return el("span.key", { title: key }, keyNames.get(key) ?? `${key.replace(/^ed25519:/, "").slice(0, 8)}…`);
}

/** What happened to a title: its own name is left out, keys are shortened. */
export function event(text, title) {
  const shorten = (name) => (name === title ? "@" : name.endsWith(`.${title}`) ? name.slice(0, -title.length - 1) : name);
  const own = text.replace(/\S+\.(?=,? |$)/g, shorten).replace(/ @(?= [A-Z])| for @$/g, "");
  return own.split(/(ed25519:[A-Za-z0-9+/]{43}=)/).map((part, at) => (at % 2 ? shortKey(part) : part));
}
