// The first view: the alerts and the names of the user's keys.
import { alertItems, alertList, byUrgency, lossItem, merge } from "./alerts.js";
import { query, session } from "./client.js";
import { actions, primary, problem } from "./controls.js";
import { el, facts, say, section, table } from "./page/dom.js";
import { List, local } from "./page/list.js";
import { date, nameLink } from "./page/words.js";
import { register } from "./tasks.js";

const row = ({ name, roles, expiry, protection }) => [nameLink(name), roles.join(", "), protection?.recovery ? "yes" : "none", expiry ? date(expiry.ends) : "never"];

export class NamesView {
  titles = [];
  lost = [];
  problem = problem();
  losses = new List("lost names", local(() => this.lost, ({ name }) => name), (lost) => alertList(lost.map(lossItem), "Lost names"), { empty: "" });
  alerts = new List("alerts", local(() => this.titles.flatMap(({ alerts }) => alerts).sort(byUrgency), ({ name, message }) => `${name} ${message}`), (alerts) => alertList(alertItems(alerts)));
  names = new List("names", local(() => this.titles, ({ name, roles }) => `${name} ${roles}`), (titles) => table("Names", ["Name", "Your role", "Recovery key", "Expires"], titles.map(row)));

  constructor() {
    say(this.alerts.note, "Loading…");
    const keys = facts(session.keys.map(({ file, checksummed }) => [file, el("code.whole", null, checksummed)]));
    keys.classList.add("own");
    this.element = el("article.card", null,
      el("h1", { tabindex: "-1" }, "My names"),
      this.losses.element,
      this.problem,
      section("Alerts", this.alerts.element),
      section("Names", el("div", null, this.names.element, actions(primary("Register a name", register)))),
      section("Your public keys", keys));
  }

  async update() {
    const [entries, lost] = [new Map(), new Map()];
    try {
      for (const key of session.keys.keys()) {
        const found = await query({ kind: "names", key });
        for (const title of found.titles) entries.set(title.name, [...(entries.get(title.name) ?? []), { ...title, key }]);
        for (const loss of found.lost) lost.set(loss.name, loss);
      }
    } catch (error) {
      say(this.alerts.note, "Cannot check for new alerts.");
      throw error;
    }
    this.titles = [...entries.keys()].sort().map((name) => merge(entries.get(name)));
    this.lost = [...lost.values()];
    this.alerts.options.empty = lost.size > 0 ? "No other alerts." : "Nothing needs your attention.";
    this.names.options.empty = lost.size > 0 ? "You have no other names." : "You have no names yet.";
    await Promise.all([this.losses.load(), this.alerts.load(), this.names.load()]);
  }
}
