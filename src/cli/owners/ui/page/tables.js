// The tables of a title's records and certificates. They have buttons if `target` names a key.
import { button } from "./controls.js";
import { el, table } from "./page/dom.js";
import { date } from "./page/words.js";
import { parts, relative, shortened } from "./record.js";
import { editRecord, removeRecord } from "./records.js";
import * as tasks from "./tasks.js";

/** The label also tells `renew` which rows differ, because it cannot compare event listeners. */
const rowButton = (verb, subject, action) => button(verb, action, { "aria-label": `${verb} ${subject}` });

const withActions = (target, cells, last) => (target.key === undefined ? cells : [...cells, last]);
const actionsHeader = () => el("span.unseen", null, "Actions");

export function records(target, lines) {
  return table("Records", withActions(target, ["Name", "Type", "TTL", "Data"], actionsHeader()), lines.map((line) => {
    const { owner, ttl, type, data } = parts(line);
    const name = relative(owner, target.name);
    const subject = `${name} ${type} ${data}`;
    const buttons = [rowButton("Edit", subject, () => editRecord(target, line)), rowButton("Remove", subject, () => removeRecord(target, line))];
    return withActions(target, [name, type, ttl, shortened(data)], buttons);
  }));
}

export function certificates(target, items) {
  return table("Certificates", withActions(target, ["Names", "Serial", "Ordered by", "Expires"], actionsHeader()), items.map((certificate) => {
    const { names, serial, account, expires, issued, revoked } = certificate;
    const cells = [issued ? names.join(" ") : "being signed", el("span.about", null, serial), el("span", { title: account }, account ? "ACME" : "owner"), revoked ? el("b.wrong", null, "revoked") : date(expires)];
    return withActions(target, cells, !revoked && rowButton("Revoke", serial, () => tasks.revoke(target, certificate)));
  }));
}
