// Draws what a request changes: records, access, and the fields that are signed.
import { named, withNames } from "./keys.js";
import { el, table } from "./page/dom.js";
import { List, local } from "./page/list.js";
import { grant } from "./page/title.js";
import { broken, digits, keyNames, span, time } from "./page/words.js";
import { parts, shortened } from "./record.js";

export function paged(label, items, text, draw) {
  const list = new List(label, local(() => items, text), draw);
  list.load();
  return list.element;
}

export const recordCount = ({ removed, added }) => `${digits(removed.length)} removed, ${digits(added.length)} added`;

export function recordChanges(change) {
  const rows = [...change.removed.map((line) => ["Remove", line]), ...change.added.map((line) => ["Add", line])];
  const row = ([verb, line]) => {
    const { owner, type, ttl, data } = parts(line);
    return [el(verb === "Add" ? "b.gains" : "b.loses", null, verb), broken(owner), type, ttl, data];
  };
  const draw = (page) => el("div.diff", null, table("Changes", ["Change", "Name", "Type", "TTL", "Data"], page.map(row)));
  return el("div", null, el("h3", null, `Records: ${recordCount(change)}`), paged("changes", rows, (it) => it.join(" "), draw));
}

const SETTINGS = {
  "lock-records": (isSet) => (isSet ? "Records and certificates will need a second party." : "Records and certificates will no longer need a second party."),
  delay: (seconds) => (seconds === null ? "A lock or recovery key will never be able to act alone." : `A request by a lock or recovery key alone will wait ${span(seconds * 1000)}.`),
};

/** `extra` gives the controls for an entry that loses access. */
export function accessChanges({ added, removed, surviving, written, history_has_gaps: hasGaps, needs_upgrade: needsUpgrade, settings, ended_requests: ended }, names = keyNames, extra = () => null) {
  const part = (heading, tag, entries, more = () => null) => {
    const draw = (page) => el("ul.access", null, page.map((entry) => grant(entry, more(entry))));
    return entries.length > 0 && [el(tag, null, heading), paged(heading.toLowerCase(), named(entries, names), ({ who, id, can }) => `${who ?? ""} ${id} ${can}`, draw)];
  };
  return el("div", null,
    part("Loses access", "h3.loses", removed, extra),
    part("Gains access", "h3.gains", added),
    settings.map(({ setting, value }) => el("p", null, SETTINGS[setting](value))),
    ended.map(({ by }) => el("p", null, `The pending request by the ${party(by)} ends.`)),
    part("Keeps access", "h3", surviving),
    needsUpgrade && el("p", null, "With a post-quantum key, everyone who signs for this name, watches it, or checks its signed pins or its deed must first upgrade torrens to a release after 0.1.2."),
    hasGaps && el("p", null, "The history does not list every change, so removed keys may have deleted records."),
    written.length > 0 && [el("h3", null, "Records to check"), paged("records to check", written, ({ name, rtype, data }) => `${name} ${rtype} ${data}`, writtenTable)]);
}

const writtenTable = (page) => table("Records to check", ["Name", "Type", "Data", "Changed by a removed key"], page.map((rrset) =>
  [broken(rrset.name), rrset.rtype, shortened(rrset.data.join(", ") || "deleted"), rrset.time ? time(rrset.time) : "possibly"]));

export const party = (by) => (by === "owners" ? "owner’s key" : `${by} key`);

export function timing({ effect, seconds }) {
  if (effect === "delayed") return `The change waits ${span(seconds * 1000)}, and can be cancelled until then.`;
  return effect === "never" ? el("b.wrong", null, "The selected keys are not enough for this change.") : "The change takes effect at once.";
}

export function signedFields({ summary, fields }, names, isOpen) {
  const [name, request] = summary.split(/: (.*)/);
  const rows = [["Name", name], ["Request", request], ...fields].flatMap(([label, value]) => [label && el("dt", null, label), el("dd", null, withNames(value, names))]);
  return el("details.signed", isOpen ? { open: "" } : null, el("summary", null, "What you sign"), el("dl", null, rows.filter(Boolean)));
}
