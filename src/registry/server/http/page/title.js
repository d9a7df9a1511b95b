// The parts of a title's view that the owners' local page shares.
import { el, facts } from "./dom.js";
import { PAGE, matches } from "./list.js";
import { event, place, shortKey, time } from "./words.js";

/** `decisions` are the sentences of `torrens title access`. */
export function holder({ since, expiry, hardware }, decisions) {
  return facts([
    ["Registered", time(since)],
    ...term(expiry),
    ["P-256 keys", hardware?.length],
    ["Key changes and transfers", el("div", null, decisions.map((rule) => el("div", null, rule)))],
  ]);
}

const KINDS = {
  owner: "Owner’s key", lock: "Lock key", recovery: "Recovery key", offer: "Offered to", delegate: "Delegated key",
  "acme-account": "ACME account", "acme-challenge": "ACME challenge", "challenge-alias": "ACME alias", certificate: "Certificate",
  "ssh-user": "SSH login key", "ssh-host": "SSH host key", signing: "Signing key", tls: "TLS key", referral: "Referral",
};

export const role = (kind) => KINDS[kind] ?? kind;

/** An entry of the access list. `who` is what the reader calls its holder. */
export const grant = ({ kind, id, can, who, added, note }, ...more) => el("li", null,
  el("b", null, role(kind)),
  el("div", null, who && el("b", null, who), el("div", null, `Can ${can.replace(/\.(?=[ ;,]|$)/g, "")}`), el("code.whole.about", null, id), added && addedBy(added), note && el("div.about", null, note)),
  ...more);

const keyList = (keys) => keys.flatMap((key, index) => (index ? [", ", shortKey(key)] : [shortKey(key)]));
const addedBy = (added) => el("div.about", null, "Added ", time(added.time), " by ", keyList(added.by));

export const grants = (entries) => el("ul.access", null, entries.map((entry) => grant(entry)));

/** When the name is somebody else's to take, if its owner does nothing. */
function term(told) {
  if (!told) return [];
  if (told.published_until) return [["Expires", el("span", null, time(told.ends), told.ends < Date.now() && ", and can still be renewed")]];
  return [["Expired", el("span", null, time(told.ends), ". Its records are no longer published; it can be renewed until ", time(told.renewable_until))]];
}

/** A reply from the history, as a page of a list with the newest entry first. */
export function historyPage({ entries, omitted }, filter) {
  const found = entries.filter((entry) => matches(entry.event, filter)).reverse();
  const next = found.length > PAGE ? found[PAGE - 1].sequence : omitted;
  return { items: found.slice(0, PAGE), next: next ? String(next) : undefined };
}

/** Events that nobody signed, such as expiry, have the zero key. */
const signedBy = ({ signer, signers }) => !/:A{43}=$/.test(signer) && el("div.about", null, "signed by ", keyList(signers ?? [signer]));

export const timeline = (name, entries) => el("ol.timeline", null, entries.map((entry) =>
  el("li", null, place(entry.position), el("div", null, el("span.what", null, event(entry.event, name)), signedBy(entry)), el("span.when", null, time(entry.time)))));
