// The view of one title, with the tasks that the user's keys can do.
import { accessList, addDelegate, addRecovery, postQuantumNote, publishKey, recoveryAdvice } from "./access.js";
import { alertItems, alertList, byUrgency, hasRights, lossItem, merge, notice } from "./alerts.js";
import { query, session } from "./client.js";
import { actions, button, primary, problem } from "./controls.js";
import { named } from "./keys.js";
import { el, redraw, renew, say, section } from "./page/dom.js";
import { List, local } from "./page/list.js";
import { historyPage, holder, timeline } from "./page/title.js";
import { broken, plain } from "./page/words.js";
import { addRecord, exportZone, importZone, pasteRecords, undo } from "./records.js";
import { certificates, records } from "./tables.js";
import * as tasks from "./tasks.js";

/** Published SSH and signing keys are listed under Access. */
const KEY_RECORD = /^_(ssh-user|ssh-host|signing)\.\S* \d+ IN TXT /;

export class NameView {
  /** It has a `key` only if the user can change the title. */
  target = {};
  lines = [];
  grants = [];
  issued = [];
  problem = problem();
  summary = el("div", null, el("p.lead", null, "Loading…"));
  details = el("div");

  constructor(name) {
    this.target.name = name;
    this.heading = el("h1.name", { tabindex: "-1" }, broken(name));
    this.element = el("article.card", null, el("p.back", null, el("a", { href: "#" }, "My names")), this.heading, this.problem, this.summary, this.details);
  }

  async update() {
    const { target } = this;
    const found = await query({ kind: "title", name: target.name });
    const { name, title, entries, lost } = found;
    const { key, roles, alerts } = merge(entries.map((entry, key) => ({ ...entry, key })).filter(({ roles }) => roles.length));
    const canSign = hasRights(roles);
    const isSameSigner = target.key === (canSign ? key : undefined);
    Object.assign(target, { name, key: canSign ? key : undefined, hasSecondKey: Boolean(title?.protection?.recovery ?? title?.protection?.lock) });
    renew(this.heading, broken(name));
    this.details.hidden = !title;
    if (!title) {
      return redraw(this.summary, found, () => [el("div", null, lost && alertList([lossItem(lost)])), el("p.lead", null, "This name is not registered."), actions(primary("Register it", () => tasks.register(plain(name))))]);
    }

    const needsSecondKey = roles.includes("owner") && !target.hasSecondKey && alerts.length === 0;
    redraw(this.summary, [found, alerts, session.labels, found.single_key?.from < Date.now()], () => {
      const advice = needsSecondKey && notice("advice", null, [["This name has no recovery key."], recoveryAdvice(found.single_key)], null, this.button("Add a recovery key", addRecovery));
      const items = [lost && lossItem(lost), ...alertItems(alerts.sort(byUrgency), found.pending ?? {}), advice].filter(Boolean);
      return [
        el("div", null, items.length > 0 && alertList(items)),
        holder(title, found.decisions),
        canSign && actions(Boolean(title.expiry) && this.button("Renew", tasks.renew), this.button("Transfer", tasks.transfer)),
      ];
    });
    if (!this.records || !isSameSigner) this.drawDetails(canSign);
    await Promise.all([this.head !== title.head && this.loadRecords(title.head), this.loadCertificates().then(() => this.loadAccess(title.head))]);
    await this.history.refresh(JSON.stringify([title.head, session.labels]));
  }

  button = (text, task) => button(text, () => task(this.target));

  drawDetails(canSign) {
    const { target } = this;
    const history = async (before, filter) => {
      const page = historyPage(await query({ kind: "history", name: target.name, before: before && Number(before) }), filter);
      // The list redraws only items that differ.
      return { ...page, items: page.items.map((entry) => ({ ...entry, labels: session.labels })) };
    };
    this.head = this.accessVersion = null;
    this.access = new List("access", local(() => named(this.grants), ({ kind, id, can, who }) => `${kind} ${id} ${can} ${who ?? ""}`), (entries) => accessList(target, entries));
    this.records = new List("records", local(() => this.lines, String), (lines) => records(target, lines));
    this.certificates = new List("certificates", local(() => this.issued, ({ names, serial }) => `${names} ${serial}`), (items) => certificates(target, items));
    this.history = new List("history", history, (entries) => timeline(target.name, entries), { requests: 1 });
    const part = (heading, list, ...buttons) => section(heading, el("div", null, actions(buttons), list.element));
    const ifSigner = (...buttons) => (canSign ? buttons : []);
    const parts = {
      Records: part("Records", this.records, ...ifSigner(primary("Add a record", () => addRecord(target)), this.button("Paste records", pasteRecords), this.button("Import", importZone), this.button("Undo", undo)), this.button("Export", exportZone)),
      Access: part("Access", this.access, ...ifSigner(this.button("Add a recovery key", addRecovery), this.button("Delegate to a key", addDelegate), this.button("Publish a key", publishKey))),
      Certificates: part("Certificates", this.certificates, ...ifSigner(this.button("Get a certificate", tasks.issue))),
      History: section("History", this.history.element),
    };
    this.postQuantum = parts.Access.appendChild(el("div"));
    // The fragment selects the name, so these cannot be links.
    const jumps = Object.entries(parts).map(([name, element]) => button(name, () => element.scrollIntoView(), { "aria-label": `Go to ${name}` }));
    this.details.replaceChildren(el("nav", { "aria-label": "Sections" }, actions(jumps)), ...Object.values(parts));
  }

  /** A title can be large, so this runs only after it has changed. */
  async loadRecords(head) {
    say(this.records.note, "Loading…");
    this.lines = (await query({ kind: "records", name: this.target.name })).title.records.filter((line) => !KEY_RECORD.test(line));
    await this.records.load();
    this.head = head;
  }

  /** This also reads all records. Certificates from ACME change the list, but not the title's head. */
  async loadAccess(head) {
    const version = JSON.stringify([head, this.issued]);
    if (version !== this.accessVersion) {
      const { grants, signed, exposed_keys: exposed } = await query({ kind: "access", name: this.target.name });
      this.postQuantum.replaceChildren(postQuantumNote(exposed));
      const owners = grants.filter(({ kind }) => kind === "owner");
      const signedKeys = new Set(signed);
      const isSigned = ({ name, rtype, id }) => signedKeys.has(`${rtype === "SSHFP" ? "_ssh-host." : ""}${name} ${id}`);
      this.grants = grants.map((entry) => ({ ...entry, isSigned: isSigned(entry), isLastOwner: owners.length === 1 && entry === owners[0] }));
      this.accessVersion = version;
    }
    await this.access.load();
  }

  async loadCertificates() {
    this.issued = (await query({ kind: "certificates", name: this.target.name })).certificates.reverse();
    await this.certificates.load();
  }
}
