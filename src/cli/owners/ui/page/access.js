// The access list, and the tasks that change it. The program decides what is on the list.
import { session } from "./client.js";
import { actions, button, checkbox, field, markErrors, onSubmit, optional, options, submit } from "./controls.js";
import { Dialog, announceChange, openTask } from "./dialog.js";
import { isOwn, setLabel, withNames } from "./keys.js";
import { el } from "./page/dom.js";
import { grant, role } from "./page/title.js";
import { plain, span, time } from "./page/words.js";
import { ownerField } from "./record.js";

const PURPOSES = ["ssh-user", "ssh-host", "signing", "tls"];

const labelField = (hint, value) => field("input", "label", "Label", `${hint} It stays on this machine.`, { maxlength: 60, value });
const keyField = () => field("input", "key", "Public key", "The output of the second command. An SSH public key also works.", { required: true });
const howToGenerate = (where, file) => el("p.steps", null, `${where}, create a key and show its public half:`, el("code", null, `torrens key generate --post-quantum --out ${file}\ntorrens key show --checksum ${file}`));

/** It has buttons to remove entries if `target` names a key. */
export function accessList(target, entries) {
  return el("ul.access", null, entries.map((entry) => {
    const { kind, id, who, isLastOwner } = entry;
    const rowButton = (verb, action) => button(verb, action, { "aria-label": `${verb} ${role(kind)} ${who ?? id}` });
    // An offer is cancelled from its alert.
    const canRemove = target.key !== undefined && !isLastOwner && kind !== "offer";
    const note = PURPOSES.includes(kind) && (entry.isSigned ? "Signed by the owners" : "Not signed by the owners, so signed pins leave it out");
    return grant({ ...entry, note }, actions(!isOwn(id) && rowButton("Label", () => relabel(entry)), canRemove && rowButton("Remove", () => remove(target, entry))));
  }));
}

/** Says whether curve keys alone can change the name. `exposed` lists those that can. */
export function postQuantumNote(exposed) {
  if (exposed.length === 0) return el("p", null, "This name is post-quantum: curve keys alone cannot change its keys or records. Unless the cluster is post-quantum too, an attacker who breaks the curves can still impersonate the replicas.");
  const item = ({ key, role: kind, requested_by: by }) => el("li", null, `${role(kind)} `, withNames(key), by && ", in a pending request");
  return el("div", null, el("p", null, "This name is not post-quantum. An attacker who breaks elliptic curves can sign with these keys:"), el("ul", null, exposed.map(item)));
}

function relabel({ kind, id }) {
  const dialog = new Dialog(`Label: ${role(kind)}`);
  const input = labelField("Leave it empty to remove the label.", Object.hasOwn(session.labels, id) && session.labels[id]);
  const form = el("form", null, el("code.whole", null, id), input, actions(submit("Save"), dialog.closer()));
  const saved = () => {
    dialog.element.close();
    announceChange();
  };
  dialog.show("", onSubmit(form, (data) => setLabel(id, data.get("label")).then(saved, ({ message }) => markErrors(form, { label: message }).focus())));
  form.elements.label.focus();
}

/** Why a name needs a recovery key. `singleKey` has the zone's `delay` for one key, and the time `from` which it applies. */
export function recoveryAdvice(singleKey) {
  const why = "A recovery key lets you regain the name if your key is lost.";
  if (!singleKey) return [why, " It does not stop a thief who has your key: in this zone, only a lock key does."];
  if (singleKey.from <= Date.now()) return [why, " Together with your key, it can also remove a thief."];
  const later = singleKey.delay ? `waits ${span(singleKey.delay * 1000)}` : "waits much longer";
  return [why, " Until ", time(singleKey.from), `, adding one takes effect at once. After that, it ${later}. From then on, both keys together can also remove a thief.`];
}

export function addRecovery(target) {
  const delay = field("select", "delay", "Waiting period", "If the recovery key asks for the name, you have this long to cancel.", {}, options({ "3d": "3 days", "7d": "7 days", "14d": "14 days", "30d": "30 days" }, "7d"));
  openTask("Add a recovery key to", target, {
    fields: [howToGenerate("On another device, which you keep safe", "recovery.key"), keyField(), labelField("Such as “USB stick in the safe”."), !target.hasSecondKey && delay],
    build: (data) => ({ kind: "add-recovery", key: data.get("key"), delay: optional(data, "delay") }),
    intent: ({ name }) => `The holder of this key will be able to take over ${plain(name)}, unless you cancel their request in time.`,
    outcome: (_, { name }) => ({ text: `${plain(name)} has a new recovery key. Keep it apart from your everyday key.` }),
  });
}

const PRESETS = { address: "Update a host’s address", certificates: "Get certificates for a host", custom: "Change records that I choose" };

/** The owner name and record types that a preset stands for. */
function delegation(data) {
  const owner = data.get("owner").trim();
  switch (data.get("preset")) {
    case "address": return { owner, types: "A AAAA" };
    case "certificates": return { owner: ["", "@", "*"].includes(owner) ? "_acme-challenge" : `_acme-challenge.${owner.replace(/^\*\./, "")}`, types: "TXT" };
    default: return { owner, types: data.get("types") };
  }
}

export function addDelegate(target) {
  const preset = field("select", "preset", "The key may", "Addresses and chosen records include every name below the host.", {}, options(PRESETS));
  const types = field("input", "types", "Record types", "Such as A, AAAA. Leave it empty to allow all, including login keys.");
  types.hidden = true;
  preset.addEventListener("change", ({ target: select }) => (types.hidden = select.value !== "custom"));
  openTask("Delegate part of", target, {
    fields: [howToGenerate("A delegated key changes only the records that you allow. On the server", "server.key"), keyField(), labelField("Such as “web server”."), preset, el("div.row", null, ownerField(target.name, "Host"), types)],
    build: (data) => ({ kind: "delegate", key: data.get("key"), ...delegation(data) }),
    intent: () => "The holder of this key will be able to change these records without you.",
    outcome: () => ({ text: "The key is delegated. You can remove it from the access list." }),
  });
}

export function publishKey(target) {
  const purposes = Object.fromEntries(PURPOSES.map((kind) => [kind, role(kind)]));
  const purpose = field("select", "purpose", "Purpose", "", {}, options(purposes));
  const port = field("input", "port", "Port", "", { type: "number", min: 1, max: 65535, value: 443 });
  port.hidden = true;
  purpose.addEventListener("change", ({ target: select }) => (port.hidden = select.value !== "tls"));
  const key = field("textarea", "key", "Public key", "The contents of a .pub file, or for TLS a certificate in PEM. Never a private key.", { required: true, rows: 4 });
  openTask("Publish a key under", target, {
    fields: [el("div.row", null, purpose, ownerField(target.name, "Host"), port), key, labelField("Such as “laptop”.")],
    build: (data) => ({ kind: "publish", key: data.get("key"), owner: data.get("owner"), purpose: data.get("purpose"), port: port.hidden ? undefined : optional(data, "port") }),
    intent: () => "Those who look up this name’s keys will trust this one.",
    outcome: () => ({ text: "The key is published. You can remove it from the access list." }),
  });
}

/** Only these kinds of entry can have granted other access. */
const GRANTORS = ["owner", "delegate", "acme-account"];

function removalIntent({ kind, id }, removed) {
  const granted = GRANTORS.includes(kind) ? ", with anything that it may have granted and that you do not keep" : "";
  const canKeepSshKey = removed.some((entry) => entry.id !== id && ["ssh-user", "ssh-host", "signing"].includes(entry.kind));
  return [
    isOwn(id) ? "You will lose this access." : `Its holder will lose this access${granted}.`,
    canKeepSshKey && [" To recognize your own SSH key below, print its fingerprint with ", el("code", null, "ssh-keygen -lf KEY.pub"), "."],
  ];
}

function remove(target, { kind, id }) {
  const keep = [];
  const keeper = (entry, restart) => entry.id !== id && actions(button("Keep", () => {
    keep.push(entry.id);
    restart();
  }, { "aria-label": `Keep ${role(entry.kind)} ${entry.who ?? entry.id}` }));
  openTask("Remove access to", target, {
    fields: ["owner", "delegate"].includes(kind) ? [checkbox("own", "Keep the access that only the remaining owners have granted", { checked: true })] : [],
    build: (data) => ({ kind: "remove-access", id, keep, keep_own: data.has("own") }),
    intent: (_, access) => removalIntent({ kind, id }, access?.removed ?? []),
    extra: keeper,
    outcome: ({ access: { removed } }) => ({ text: removed.length > 1 ? `${removed.length} entries were removed from the access list.` : "The entry was removed from the access list." }),
  });
}
