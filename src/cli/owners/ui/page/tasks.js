// The tasks for a whole title and for its certificates. A `target` has a title's `name`, and the index of the `key` that signs by default.
import { addRecovery, recoveryAdvice } from "./access.js";
import { query, session } from "./client.js";
import { checkbox, field, optional, options } from "./controls.js";
import { TaskDialog, openTask } from "./dialog.js";
import { someone } from "./keys.js";
import { el } from "./page/dom.js";
import { date, plain } from "./page/words.js";

/** The task has succeeded, so a failed read only shortens its result. */
const readTitle = (name) => query({ kind: "title", name }).catch(() => ({ name }));

/** The result of a task that makes the user the owner. It leads on to the second key. */
async function acquired(_, request) {
  const { name, title, entries, single_key: singleKey } = await readTitle(request.name);
  const key = entries?.findIndex(({ roles }) => roles.includes("owner"));
  location.hash = `#/${encodeURIComponent(plain(name))}`;
  return {
    text: [`${plain(name)} is yours`, title?.expiry && [" until ", date(title.expiry.ends)], "."],
    next: { why: recoveryAdvice(singleKey), label: "Add a recovery key", action: () => addRecovery({ name, key }) },
  };
}

export function register(name = "") {
  const zones = session.zones.map(plain);
  new TaskDialog({
    heading: "Register a name",
    fields: [
      field("input", "name", "Name", "The full name, or an address prefix. The request stays encrypted until it is ordered.", { required: true, value: name, placeholder: `alice.${zones.find((zone) => !zone.endsWith(".arpa")) ?? "example"}` }),
      field("input", "invitation", "Invitation code", "Only if the zone requires one. A zone can also require proof of work, which takes a while."),
    ],
    build: (data) => ({ kind: "register", name: data.get("name").trim(), invitation: optional(data, "invitation") }),
    intent: (request) => `You will own ${plain(request.name)}, if it is still free.`,
    outcome: acquired,
  });
}

export const renew = (target) => openTask("Renew", target, {
  build: () => ({ kind: "renew" }),
  intent: () => "The registration will last one more term.",
  outcome: async (_, { name }) => {
    const expiry = (await readTitle(name)).title?.expiry;
    return { text: [`${plain(name)} is renewed`, expiry && [" until ", date(expiry.ends)], "."] };
  },
});

export const transfer = (target) => openTask("Transfer", target, {
  fields: [field("input", "to", "Recipient", "A public key, or a name that the recipient owns. You remain the owner until they accept.", { required: true })],
  build: (data) => ({ kind: "transfer", to: data.get("to").trim() }),
  intent: () => "You will lose this name when the recipient accepts your offer.",
  outcome: ({ offered_to: to }) => ({ text: ["The name is offered to ", someone(to), ". You can cancel until it is accepted."] }),
});

export const accept = (target) => openTask("Accept", target, {
  fields: [
    checkbox("keep", "Keep its certificates. Anyone who has their keys can impersonate the name until they expire."),
    checkbox("clear", "Withdraw any SSH, signing and TLS keys that the previous owner published. You review this in a second step.", { checked: true }),
  ],
  build: (data) => ({ kind: "accept", keep_certificates: data.has("keep"), clear_keys: data.has("clear") }),
  intent: () => "You will become the only owner.",
  outcome: acquired,
});

export const cancel = (target) => openTask("Cancel a request for", target, {
  build: () => ({ kind: "cancel", requested_by: target.party }),
  intent: () => "The name will keep its current keys.",
  outcome: () => ({ text: "The request is cancelled. If you did not expect it, the key that made it may be stolen: replace that key." }),
});

export const complete = (target) => openTask("Complete a request for", target, {
  build: () => ({ kind: "complete" }),
  intent: () => "The pending request will be applied.",
  outcome: () => ({ text: "The request has taken effect. Check the name’s access list and records." }),
});

export const issue = (target) => openTask("Get a certificate under", target, {
  fields: [
    field("input", "hosts", "Host names", "Full names or addresses, separated by spaces. The certificate covers only these.", { required: true, value: plain(target.name) }),
    field("input", "days", "Days", "Up to 47. This page does not renew certificates.", { type: "number", min: 1, placeholder: 7 }),
    field("textarea", "csr", "Certificate signing request", `Optional, in PEM. Without one, a new key is generated. The files are saved under ${session.certificates}.`, { rows: 3 }),
  ],
  build: (data) => {
    const [name, ...san] = data.get("hosts").match(/[^\s,]+/g) ?? [""];
    return { kind: "issue", name, san, days: optional(data, "days"), csr: optional(data, "csr") };
  },
  intent: ({ name, san }) => `You will get a certificate for ${[name, ...san].join(", ")}.`,
  outcome: ({ chain, key }) => ({ text: ["Your certificate is in ", el("code", null, chain), key && [", and its private key in ", el("code", null, key)], "."] }),
});

const REASONS = { unspecified: "Unspecified", keyCompromise: "Key compromise", superseded: "Superseded", affiliationChanged: "Affiliation changed", cessationOfOperation: "No longer in use" };

export const revoke = (target, { serial, names }) => openTask("Revoke a certificate of", target, {
  fields: [el("p", null, `It covers ${names.join(", ")}.`), field("select", "reason", "Reason", "Revocation cannot be undone.", {}, options(REASONS))],
  build: (data) => ({ kind: "revoke", serial, reason: data.get("reason") }),
  intent: ({ reason }) => `Servers that use this certificate${reason === "keyCompromise" ? ", or another one for its key," : ""} will need a new one.`,
  outcome: ({ access, compromised }) => ({
    text: [
      access?.removed.length > 1 ? `${access.removed.length} certificates for this key are revoked.` : "The certificate is revoked.",
      " The CRL is updated within a minute.",
      compromised && " Check the access list for other uses of its key.",
    ],
  }),
});
