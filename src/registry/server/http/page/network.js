// The network: who answers, what the zones are, what happened last.
import { get, onChange } from "./api.js";
import { authorities } from "./authorities.js";
import { health } from "./commands.js";
import { el, redraw, renew, say, section, table } from "./dom.js";
import { keySummary } from "./keys.js";
import { List, local } from "./list.js";
import { proposals } from "./proposals.js";
import { bars, reach, strip, trace } from "./strip.js";
import { ago, count, digits, event, nameLink, place, span, time, upper } from "./words.js";

/** Commits that a replica may be behind by what links and samples take. */
const IN_STEP = 20;
/** Keys and CAs change rarely. */
const KEYS_PAUSE_MS = 3000;

export class Network {
  constructor() {
    this.headline = el("h1", { id: "state", "aria-live": "polite" }, "Connecting to this replica…");
    this.promise = el("p.promise");
    this.teller = el("p.teller");
    this.replicas = new Map();
    this.lanes = el("ul.lanes", { "aria-label": "Replicas" });
    this.numbers = {
      updates: new Measure("Updates", "per second"),
      queries: new Measure("Queries", "per second"),
      answer: new Measure("Time to signed answer", "ms"),
    };
    const head = el("div.head", { "aria-hidden": "true" }, el("span", null, "Replica"), el("span", null, "Activity per second"), el("span", null, "Commit height"));
    this.axis = el("ol");
    const axis = el("div.axis", { "aria-hidden": "true" }, this.axis, el("span", null, "now"));
    this.events = el("ol.events");
    this.zones = new List("zones", local(() => this.zoneRows, ({ zone, keys }) => `${zone} ${keys}`), zonesTable);
    this.proposals = proposals();
    this.evidence = el("div");
    this.ca = el("div.ca");
    this.checks = el("div");
    this.loadKeys = onChange(async () => {
      const [rings, cas] = await Promise.all([get("/v1/keys"), get("/v1/authorities")]);
      this.keys = new Map(rings.map((ring) => [ring.zone, keySummary(ring)]));
      renew(this.ca, authorities(cas));
      return KEYS_PAUSE_MS;
    });
    this.element = el("div.network", null,
      el("section.state", { "aria-labelledby": "state" }, this.headline, this.promise, this.teller),
      el("section.recorder", { "aria-label": "Recent activity" }, head, this.lanes, el("ul.numbers", { "aria-label": "Metrics over time" }, ...Object.values(this.numbers).map((measure) => measure.element)), axis),
      el("div.columns", null,
        section("Zones", this.zones.element),
        el("div", null, section("Recent events", this.events), section("Proposals", this.proposals.element)),
        el("div", null, section("Certificate authority", this.ca), section("Protocol violations", this.evidence)),
        section("Verify independently", this.checks)));
  }

  /** Fetches the parts that are not in the live state, which the operator may have restricted. */
  async refresh(state) {
    renew(this.checks, health(state?.body));
    this.proposals.refresh(state?.height);
    await this.loadKeys(state?.height);
    const zones = state?.body.zones ?? [...(this.keys?.keys() ?? [])].map((zone) => ({ zone }));
    this.zoneRows = zones.map((row) => ({ ...row, keys: this.keys?.get(row.zone), left: row.signed_until && span(row.signed_until - Date.now()) }));
    if (zones.length) this.zones.refresh(JSON.stringify(this.zoneRows));
  }

  show({ height, body, series, fault_margin: margin }) {
    const { replicas } = body;
    this.element.classList.remove("old");
    const answering = replicas.filter((replica) => replica.answers).length;
    say(this.headline, headline(answering, replicas.length, body.quorum));
    renew(this.promise, body.quorum && tolerance(margin), `${upper(body.may_fail)} can fail or be compromised, and changing a name still requires its owner’s key.`);
    redraw(this.teller, [replicas.map(({ id, operator, page, answers }) => [id, operator, page, answers]), body.me], () => told(replicas, body.me));
    for (const [id, lane] of this.replicas) {
      if (id < replicas.length) continue;
      lane.element.remove();
      this.replicas.delete(id);
    }
    replicas.forEach((replica, at) => this.lane(replica).show(replica, series.heard[at], { height, me: body.me }));
    redraw(this.axis, reach(series.updates), (seconds) => [5, 4, 3, 2, 1].map((fifth) => el("li", null, since((seconds * fifth) / 5, seconds))));
    this.numbers.updates.show(series.updates, 5, rate);
    this.numbers.queries.show(series.queries, 20, rate);
    this.numbers.answer.show(series.answer_ms, 100, median);
    redraw(this.events, body.events, (events) => happened(events, replicas));
    // Only the text: what has the keyboard's focus stays.
    for (const at of this.events.querySelectorAll("time")) say(at, ago(Date.now() - Date.parse(at.dateTime)));
    redraw(this.evidence, body.evidence, (evidence) => proofs(evidence, replicas));
  }

  /** The replica has fallen silent, or refuses to tell: what is shown is old. */
  lost(since, refusal) {
    this.element.classList.add("old");
    say(this.headline, refusal ? "This replica does not provide the cluster status." : "This replica has stopped responding.");
    const age = since && ["The data below is from ", time(since), ". Try another replica."];
    this.promise.replaceChildren(...(refusal ? [upper(refusal), "."] : (age ?? [])));
  }

  lane(replica) {
    if (!this.replicas.has(replica.id)) {
      const lane = new Lane();
      this.replicas.set(replica.id, lane);
      this.lanes.append(lane.element);
    }
    return this.replicas.get(replica.id);
  }
}

const named = ({ id, operator }) => operator || `Replica ${id}`;

/** Whose word all this is, and whom else to ask. */
function told(replicas, me) {
  const links = replicas.filter(({ id, page, answers }) => id !== me && answers && isAddress(page)).map((other) => el("a", { href: other.page }, named(other)));
  const others = links.flatMap((link, at) => [at === 0 ? " Compare with other replicas: " : at === links.length - 1 ? " and " : ", ", link]);
  const own = replicas.find(({ id }) => id === me);
  const source = own ? ["one replica, ", el("b", null, named(own)), ", which"] : ["a replica that is not a member and"];
  return el("span", null, "This page is an unverified report from ", ...source, " could be compromised.", ...others, links.length > 0 && ".");
}

/** In minutes, if all marks of the axis are whole ones. */
const since = (seconds, reach) => (reach % 300 ? `−${seconds} s` : `−${seconds / 60} min`);

function headline(answering, all, quorum) {
  if (answering === all) return `All ${count(all)} replicas are online.`;
  const some = `${upper(count(answering))} of ${count(all)} replicas are online.`;
  return quorum ? `${some} The cluster is operating normally.` : `${some} Names still resolve, but updates are paused until a quorum is online.`;
}

function tolerance(margin) {
  return margin ? el("b", null, `The cluster can take ${count(margin)} more failure${margin > 1 ? "s" : ""}. `) : el("b.wrong", null, "One more failure can pause updates. ");
}

/** One replica: its name, its trace, how far it is. */
class Lane {
  constructor() {
    this.name = el("span.operator");
    this.about = el("span.about");
    this.height = el("span.figure");
    this.state = el("span.about");
    this.strip = strip("trace");
    this.element = el("li.lane", null, el("div.who", null, this.name, this.about), this.strip.element, el("div.value", null, el("span.unseen", null, "Height "), this.height, this.state));
  }

  show({ id, operator, page, version, answers, height, behind }, heard, network) {
    const isMe = id === network.me;
    const name = named({ id, operator });
    this.page = !isMe && isAddress(page) ? page : null;
    redraw(this.name, [name, this.page], () => (this.page ? el("a", { href: this.page, title: "This replica’s page" }, name) : name));
    const what = [operator && `replica ${id}`, version, isMe && "serves this page"];
    say(this.about, what.filter(Boolean).join(" · "));
    say(this.height, height === null ? "–" : digits(height));
    say(this.state, !answers ? "offline" : behind > IN_STEP ? `${digits(behind)} behind` : "in sync");
    this.element.className = `lane ${!answers ? "silent" : behind > IN_STEP ? "behind" : "well"}`;
    trace(this.strip, heard);
  }
}

function isAddress(text) {
  return URL.canParse(text ?? "") && ["http:", "https:"].includes(new URL(text).protocol);
}

/** The mean of the last seconds. */
function rate(samples) {
  const lately = samples.slice(-5);
  const mean = lately.reduce((sum, value) => sum + value, 0) / lately.length;
  return mean < 10 ? Math.round(mean * 10) / 10 : Math.round(mean);
}

const median = (samples) => samples.slice(-15).sort((a, b) => a - b)[Math.min(samples.length, 15) >> 1];

/** A number over time. */
class Measure {
  constructor(name, unit) {
    this.now = el("span.figure");
    this.strip = strip("bars");
    this.element = el("li.lane", null, el("div.who", null, el("span.operator", null, name)), this.strip.element, el("div.value", null, this.now, el("span.about", null, unit)));
  }

  /** `now` makes one number of the samples that are known. */
  show(samples, least, now) {
    const known = samples.filter((value) => value !== null && value !== undefined);
    say(this.now, known.length ? digits(now(known)) : "–");
    bars(this.strip, samples, least);
  }
}

const MOST_LINES = 10;

/** The newest first. What is done again and again to one name is one line. */
function happened(events, replicas) {
  if (!events.length) return el("li.none", null, "No events yet. Look up a free name to see how to register it.");
  const isSame = (a, b) => a?.kind === "operation" && a.title === b.title && a.event === b.event;
  const lines = [];
  for (const event of events) {
    if (isSame(lines.at(-1), event)) lines.at(-1).times++;
    else lines.push({ ...event, times: 1 });
  }
  return lines.slice(0, MOST_LINES).map((event) => el("li", null, ...line(event, replicas), el("span.when", null, time(event.at))));
}

function line({ kind, position, title, event: what, times, replica, answers }, replicas) {
  if (kind === "operation") {
    return [place(position), el("span.what", null, nameLink(title), " ", event(what, title), times > 1 && el("span.times", { title: `${times} times` }, ` ×${times}`))];
  }
  const name = named(replicas.find(({ id }) => id === replica) ?? { id: replica });
  return [el(`span.place.${answers ? "well" : "silent"}`, { "aria-hidden": "true" }, answers ? "●" : "○"), el("span.what", null, el("b", null, name), answers ? " is online" : " is offline")];
}

function zonesTable(zones) {
  return table("Served zones", ["Zone", "Serial", "Names", "Signatures expire in", "DNSSEC keys"], zones.map(({ zone, serial, names, signed_until: until, left, keys }) =>
    [nameLink(zone), serial === null ? "being signed" : serial, names && digits(names), until && time(until, left), keys]));
}

const MISBEHAVIOUR = { equivocation: "signed two blocks", "coin-share": "signed an invalid coin share" };

function proofs(evidence, replicas) {
  if (!evidence.length) return el("p.none", null, "None observed by this replica.");
  return el("ul.proofs", null, ...evidence.map(({ culprit, round, what, proven }) => {
    const name = named(replicas.find(({ id }) => id === culprit) ?? { id: culprit });
    const proof = proven && el("a", { href: `/v1/evidence/${culprit}/${round}` }, "evidence");
    return el("li", null, el("b", null, name), ` ${MISBEHAVIOUR[what] ?? what} for round ${digits(round)}`, proof && [": ", proof]);
  }));
}
