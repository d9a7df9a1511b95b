// What the user's keys can do with a title, and the alerts that need an answer.
import { accessChanges, party } from "./changes.js";
import { query } from "./client.js";
import { actions, button } from "./controls.js";
import { announceChange } from "./dialog.js";
import { isOwn, someone } from "./keys.js";
import { el, say } from "./page/dom.js";
import { nameLink, plain, time } from "./page/words.js";
import * as tasks from "./tasks.js";

/** Strongest first. */
const ROLES = ["owner", "lock", "recovery", "delegate", "pending-owner", "offered"];
const LABELS = { cancel: "Cancel request", renew: "Renew", accept: "Accept", complete: "Complete" };

export const hasRights = (roles) => roles.some((role) => !["offered", "pending-owner"].includes(role));

/** Adds to an alert of `title list` the facts of its title that the page needs to word it. */
function expand(alert, { name, key, roles, owner, offered_to: offeredTo, protection }) {
  const isTransfer = alert.kind === "pending-transfer" || alert.action === "accept";
  const request = protection?.waiting?.find(({ by, owners }) => by === alert.requested_by && isTransfer === !owners);
  const recipients = isTransfer ? [offeredTo] : (request?.owners.keys ?? []);
  const newcomers = recipients.filter((id) => !(protection?.owners.keys ?? [owner]).includes(id));
  // Older clusters cannot cancel by party, so it is named only if it must be.
  const party = protection?.waiting?.length > 1 ? alert.requested_by : null;
  return { ...alert, name, key, roles, party, newcomers, staysOwner: recipients.some(isOwn), isDue: !(alert.deadline > Date.now()) };
}

/** Merges a title's entries from `title list`. Each has the index of its `key`. The strongest key signs by default. */
export function merge(entries) {
  const rank = ({ roles }) => ROLES.findIndex((role) => roles.includes(role));
  const ranked = entries.toSorted((a, b) => rank(a) - rank(b));
  const alerts = ranked.flatMap((entry) => entry.alerts.filter(({ kind }) => kind === "offer" || hasRights(entry.roles)).map((alert) => expand(alert, entry)));
  return {
    ...ranked[0],
    roles: ROLES.filter((role) => entries.some(({ roles }) => roles.includes(role))),
    alerts: alerts.filter((alert) => alert === alerts.find(({ kind, message }) => kind === alert.kind && message === alert.message)),
  };
}

/** Anyone can make offers, so they must not push other alerts out of sight. */
export const byUrgency = (a, b) => (a.kind === "offer") - (b.kind === "offer") || a.deadline - b.deadline;

const when = (alert) => (alert.isDue ? "at any moment" : ["on ", time(alert.deadline)]);
const isRequester = ({ roles, requested_by: by }) => roles.includes(by === "owners" ? "owner" : by);

/** The buttons that the user's roles allow. */
function responses(alert) {
  const { kind, action, roles, staysOwner } = alert;
  if (kind === "offer") return [action];
  const isAllowed = roles.some((role) => ["owner", "lock"].includes(role)) || (action === "renew" ? roles.includes("recovery") : isRequester(alert));
  const canComplete = kind === "pending-change" && alert.isDue && isRequester(alert) && staysOwner;
  return [isAllowed && action, canComplete && "complete"].filter(Boolean);
}

function pending(alert) {
  const { kind, roles, requested_by: by, newcomers, staysOwner } = alert;
  const unless = responses(alert).length > 0 ? " unless you cancel." : ". Only its owner or lock can cancel that.";
  const isLoss = roles.includes("owner") && !staysOwner;
  const what = isLoss ? "You will lose this name" : kind === "pending-release" ? "This name will be released" : newcomers.length > 0 ? "This name will get a new owner" : "The keys or protection of this name will change";
  const verb = { "pending-recovery": "this", "pending-transfer": "a transfer", "pending-release": "its release" }[kind] ?? "a change";
  const owners = kind !== "pending-release" && newcomers.length > 0 && [" It gives the name to ", newcomers.map((id, at) => [at > 0 && " and ", someone(id)]), "."];
  return [[alert.isDue ? what.replace("will", "can") : what, " ", when(alert), unless], [`The ${party(by ?? "owners")} was used to request ${verb}.`, owners]];
}

/** The headline and the explanation. */
function wording(alert) {
  const { kind, deadline, action } = alert;
  switch (kind) {
    case "expiring": return [["This name expires on ", time(deadline), " unless it is renewed."], []];
    case "expired": return [["This name will stop working on ", time(deadline), " unless it is renewed."], ["Its registration has expired."]];
    case "unpublished": return [["Anyone can register this name from ", time(deadline), " unless it is renewed."], ["It has expired, and its records are no longer published."]];
    case "offer": return [[action === "accept" ? "This name is offered to you." : "A pending request makes you an owner of this name."], [`You can ${action} it `, alert.isDue ? "now" : ["from ", time(deadline)], "."]];
    default: return pending(alert);
  }
}

export function notice(kind, name, [headline, detail], more, ...buttons) {
  const text = el("div", null, name && el("p", null, nameLink(name)), el("h2.headline", null, headline), el("p", null, detail), more);
  return el("li", { class: kind }, text, actions(...buttons));
}

/** With `changes`, the effect of each party's pending request, the alerts are those of the name on display. */
export const alertItems = (alerts, changes) => alerts.map((alert) => {
  const { name, kind, key, party, requested_by: by, action } = alert;
  const respond = (it) => button(LABELS[it], () => tasks[it](alert), { "aria-label": `${LABELS[it]}: ${plain(name)}`, "data-task": [key, party] });
  const change = kind !== "pending-transfer" && action !== "accept" && changes?.[by];
  return notice(kind, !changes && name, wording(alert), change && accessChanges(change), responses(alert).map(respond));
});

export function lossItem({ name, owner }) {
  const error = el("p.error", { role: "alert" });
  const dismiss = () => query({ kind: "dismiss", name }).then(announceChange, ({ message }) => say(error, message));
  const detail = owner ? ["It now belongs to ", someone(owner), ". If you did not intend this, your key or your recovery key may be stolen. Its history shows what happened."] : ["It has expired or was released, and anyone may be able to register it."];
  return notice("lost", null, [["You no longer own ", nameLink(name), "."], detail], error, button("Dismiss", dismiss, { "aria-label": `Dismiss: ${plain(name)}` }));
}

export const alertList = (items, label = "Alerts") => el("ul.alerts", { "aria-label": label }, items);
