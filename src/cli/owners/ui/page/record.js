// The record form. The program checks its fields and builds the record.
import { field, options } from "./controls.js";
import { el } from "./page/dom.js";
import { plain } from "./page/words.js";

const HOST = "A host name, such as mail.example.net.";
const number = (name, label, hint, value) => ({ name, label, hint, value, inputmode: "numeric" });
const target = (label, hint = HOST) => ({ name: "target", label, hint });

/** Each type's purpose, and its fields in the order of its data. */
const TYPES = {
  A: ["IPv4 address", { name: "address", label: "IPv4 address", hint: "Such as 192.0.2.1." }],
  AAAA: ["IPv6 address", { name: "address", label: "IPv6 address", hint: "Such as 2001:db8::1." }],
  CNAME: ["alias", target("Target")],
  MX: ["mail server", number("priority", "Priority", "Lowest first.", "10"), target("Mail server")],
  TXT: ["text", { name: "text", label: "Value", hint: "Taken as typed, at any length. Do not add quotation marks.", tag: "textarea", rows: 4 }],
  CAA: ["allowed CAs", number("flags", "Flags", "Usually 0.", "0"), { name: "tag", label: "Tag", hint: "issue, issuewild or iodef.", value: "issue" }, { name: "text", label: "Value", hint: "Such as ca.example.net." }],
  SRV: ["service", number("priority", "Priority", "Lowest first.", "0"), number("weight", "Weight", "", "0"), number("port", "Port", ""), target("Target")],
  NS: ["delegation", target("Name server", "That server then answers for the name and everything below it.")],
  PTR: ["reverse name", target("Host")],
};
const OTHER_TYPES = ["DNAME", "DS", "HTTPS", "NAPTR", "SSHFP", "SVCB", "TLSA"];
const DATA = { name: "data", label: "Data", hint: "As in a zone file, where a full host name ends with a dot." };
const STRING = /"((?:[^"\\]|\\.)*)"/g;
const MAX_STRING = 255;

const fieldsOf = (type) => TYPES[type]?.slice(1) ?? [DATA];

/** Splits a line of a title's report. */
export function parts(line) {
  const [owner, ttl, , type, ...words] = line.split(" ");
  return { owner, ttl, type, data: words.join(" ") };
}

export const relative = (owner, title) => (owner === title ? "@" : owner.endsWith(`.${title}`) ? owner.slice(0, -title.length - 1) : owner);

/** The text of quoted strings, or null if the form would not write the same strings back. */
function unquote(data, mayBeSplit) {
  const strings = [...data.matchAll(STRING)].map(([, text]) => text.replace(/\\(\d{3}|.)/g, (_, it) => (it.length === 3 ? String.fromCharCode(it) : it)));
  if (strings.length === 0 || strings.slice(0, -1).some((text) => !mayBeSplit || text.length !== MAX_STRING)) return null;
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(Uint8Array.from(strings.join(""), (it) => it.charCodeAt(0)));
  return /[\p{Cc}\ufffd]/u.test(text) ? null : text;
}

/** The form's values for a record, or null if the form cannot represent it. */
export function valuesOf(line, title) {
  const { owner, ttl, type, data } = parts(line);
  const [words, name] = [data.split(" "), relative(owner, title)];
  const value = ({ name }, at) => {
    if (name === "text") return unquote(words.slice(at).join(" "), type === "TXT");
    // Without its dot, a single label would be relative.
    if (name === "target") return /^[\w-]+\.[^.]/.test(words[at]) && !/^[\d.]+$/.test(words[at]) ? plain(words[at]) : words[at];
    return name === "data" ? data : words[at];
  };
  const values = fieldsOf(type).map((it, at) => [it.name, value(it, at)]);
  if (values.some(([, text]) => typeof text !== "string")) return null;
  return { owner: /^[\w*@-]+$|^_|\._/.test(name) ? name : owner, ttl, type, ...Object.fromEntries(values) };
}

export const ownerField = (title, label, value) => field("input", "owner", label, `Such as www or www.${plain(title)}. Leave it empty for ${plain(title)} itself.`, { value });

export function recordFields(title, values = { type: title.endsWith(".arpa.") ? "PTR" : "A" }) {
  const labels = Object.fromEntries([...Object.keys(TYPES), ...OTHER_TYPES, values.type].map((type) => [type, TYPES[type] ? `${type} (${TYPES[type][0]})` : type]));
  const type = field("select", "type", "Type", "", {}, options(labels, values.type));
  const control = ({ tag = "input", name, label, hint, value, ...attributes }, given) => {
    const element = field(tag, name, label, hint, attributes);
    element.querySelector(tag).value = given[name] ?? value ?? "";
    return element;
  };
  const data = el("div.row", null, fieldsOf(values.type).map((it) => control(it, values)));
  type.addEventListener("change", ({ target: select }) => {
    const typed = Object.fromEntries(new FormData(select.form));
    data.replaceChildren(...fieldsOf(select.value).map((it) => control(it, typed)));
  });
  const ttl = field("input", "ttl", "TTL", "Seconds to cache it. Optional.", { value: values.ttl });
  type.classList.add("type");
  return [el("div.row", null, type, ownerField(title, "Name", values.owner), ttl), data];
}

export const recordOf = (data) => Object.fromEntries([...data].filter(([name]) => name !== "keys"));

/** A longer value, such as a DKIM key, shows two lines until it has the focus. */
const SHORT_VALUE = 120;
export const shortened = (value) => (value.length > SHORT_VALUE ? el("span.shortened", { tabindex: "0" }, value) : value);
