// What the user calls each key: "you", or a label that is kept on this machine.
import { query, session } from "./client.js";
import { el } from "./page/dom.js";
import { keyNames, shortKey } from "./page/words.js";

export const isOwn = (id) => session.keys.some((key) => key.id === id);

export function nameKeys() {
  keyNames.clear();
  for (const [id, label] of Object.entries(session.labels)) keyNames.set(id, label);
  for (const { id, file } of session.keys) keyNames.set(id, session.keys.length > 1 ? `you (${file})` : "you");
}

export async function setLabel(id, label) {
  session.labels = await query({ kind: "label", id, label });
  nameKeys();
}

/** Adds `who` to entries of the access list. */
export const named = (entries, names = keyNames) => entries.map((entry) => ({ ...entry, who: names.get(entry.id) }));

/** A key in a sentence. */
export const someone = (id) => keyNames.get(id) ?? ["a key that you have not labelled (", shortKey(id), ")"];

/** Puts its name before each key in a text, and keeps the whole key. */
export const withNames = (text, names = keyNames) => text.split(/(ed25519:[A-Za-z0-9+/]{43}=)/)
  .flatMap((part, at) => (at % 2 ? [names.has(part) && el("b", null, `${names.get(part)} `), el("code", null, part)] : part));
