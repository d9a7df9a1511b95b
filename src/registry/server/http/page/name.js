// The page of one name: a zone, a title, a host within a title, or a name that is not registered.
import { get, onChange, segment } from "./api.js";
import { checks, registration } from "./commands.js";
import { el, facts, renew, section, table } from "./dom.js";
import { keyDetails } from "./keys.js";
import { List } from "./list.js";
import { proposals } from "./proposals.js";
import { grants, historyPage, holder, timeline } from "./title.js";
import { broken, date, digits, event, nameLink, place, plain, span, time } from "./words.js";

/** Reading history counts against the client's rate limit for submissions. */
const HISTORY_REQUESTS = 10;
const NAMES_SHOWN = 4;

/** Parts that have not changed are left alone, so that focus and selections survive an update. */
export class Card {
  constructor(name) {
    this.name = name;
    this.path = `/v1/lookup/${segment(name)}`;
    this.news = el("p.unseen", { role: "status" });
    const listed = (what, draw) => new List(what, (from, filter) => get(`${this.path}/${what}`, { from, filter }), draw);
    this.records = listed("records", (lines) => records(this.lookup.name, lines));
    this.access = listed("access", grants);
    this.certificates = listed("certificates", issued);
    this.history = new List("history", (from, filter) => this.entries(from, filter), (entries) => timeline(this.lookup.name, entries), { requests: HISTORY_REQUESTS });
    // An approved change of keys is only a proposal until its notice ends.
    this.proposals = proposals(({ due, summary }) => due !== null && summary.split(/[,:;]? /).includes(this.lookup.zone));
    this.parts = {
      source: el("p.teller"),
      pending: el("ul.alerts", { "aria-label": "Pending requests" }),
      lead: el("p.lead"),
      facts: el("div"),
      keys: section("DNSSEC keys"),
      proposals: section("Pending proposals", this.proposals.element),
      records: section("Records", this.records.element),
      access: section("Access", this.access.element),
      certificates: section("Certificates", this.certificates.element),
      history: section("History", this.history.element),
      claim: section("Register this name"),
      checks: section("Verify independently"),
    };
    this.element = el("article.card", null, el("p.back", null, el("a", { href: "#" }, "Cluster overview")), el("h1.name", { tabindex: "-1" }, broken(name)), this.news, Object.values(this.parts));
    this.load = onChange(() => this.fetch(), (message) => (this.error = message));
    this.draw();
  }

  async fetch() {
    const lookup = await get(this.path);
    const title = lookup?.title && (await get(`/v1/titles/${segment(lookup.title)}`, { owner: "" }));
    const [zone, rings] = lookup && !lookup.title ? await Promise.all([get(`/v1/zones/${segment(lookup.zone)}`), get("/v1/keys")]) : [];
    Object.assign(this, { lookup, title, zone, ring: rings?.find((ring) => ring.zone === lookup.zone), error: null });
  }

  /** `state` is the latest from `/v1/network`, if there is one. */
  async refresh(state) {
    this.cluster = state?.body;
    if (this.isRefreshing) return;
    this.isRefreshing = true;
    await this.load(state?.height);
    const { lookup, title } = this;
    await Promise.all([
      lookup && this.records.refresh(title?.head ?? state?.height),
      title && this.access.refresh(state?.height),
      lookup && this.certificates.refresh(state?.height),
      title && title.name === lookup.name && this.history.refresh(title.head),
      this.zone && this.proposals.refresh(state?.height),
    ]);
    this.isRefreshing = false;
    this.draw();
  }

  /** A page of the history, newest first. Also announces a new entry to screen readers. */
  async entries(before, filter) {
    const { name } = this.lookup;
    const history = await get(`/v1/titles/${segment(name)}/history`, { before });
    const newest = history.entries.at(-1);
    if (!before) {
      if (newest.sequence > this.sequence) this.news.replaceChildren(...event(newest.event, name));
      this.sequence = newest.sequence;
    }
    return historyPage(history, filter);
  }

  /** Each part is either its new children, or whether to show it. */
  content() {
    const { lookup, title, zone, ring, cluster } = this;
    if (!lookup) return { lead: lookup === null && outside(plain(this.name), cluster) };
    const exists = Boolean(title || zone || this.records.items.length || this.records.filter.value);
    const certificate = this.certificates.items.findLast(({ issued, revoked }) => issued && !revoked);
    return {
      source: ["This is an unverified report from one replica."],
      pending: title?.protection?.waiting?.map(pending),
      lead: [...standing(lookup, title, exists), ...redirection(lookup)],
      facts: title ? [holder(title, lookup.decisions)] : zone && [apex(zone, cluster)],
      keys: ring && keyDetails(ring),
      proposals: Boolean(zone),
      records: exists,
      access: Boolean(title),
      certificates: Boolean(title || certificate || this.certificates.filter.value),
      history: title?.name === lookup.name,
      claim: lookup.open_to && [registration(lookup.title, lookup.open_to, cluster)],
      checks: exists && [checks(lookup, cluster, Boolean(title), certificate?.position)],
    };
  }

  draw() {
    const content = this.content();
    if (this.error) content.lead = [this.error];
    for (const [part, element] of Object.entries(this.parts)) {
      const given = content[part];
      element.hidden = !given || given.length === 0;
      if (Array.isArray(given)) renew(element.querySelector(".content") ?? element, ...given);
    }
  }
}

function outside(name, cluster) {
  const zones = name.includes(".") ? [] : (cluster?.zones.slice(0, NAMES_SHOWN) ?? []);
  return ["This name is outside the cluster’s zones.", zones.length > 0 && [" Did you mean", ...zones.flatMap(({ zone }) => [" ", nameLink(`${name}.${zone}`)]), "?"]];
}

const OPEN_TO = { anyone: "Registration is first come, first served.", invited: "Registration needs an invitation.", registry: "Registration needs the registry’s signature." };

function standing({ name, zone, title, open_to: openTo, reserved_for_host: isReserved }, isRegistered, exists) {
  if (!title) return ["A zone served by this cluster. Each name registered under it has its own page."];
  if (isRegistered) return name === title ? [] : ["Part of ", nameLink(title), "."];
  if (exists) return ["The operators of ", nameLink(zone), " manage this name."];
  const subject = name === title ? "This name" : nameLink(title);
  if (isReserved) return [subject, " is reserved for a member’s host."];
  return [subject, " is not registered. ", OPEN_TO[openTo] ?? "It is not available for registration."];
}

function redirection({ name, source }) {
  if (!source || source.name === name) return [];
  return [` Queries are answered by the ${{ NS: "delegation", DNAME: "DNAME" }[source.type] ?? "wildcard"} at `, nameLink(source.name), "."];
}

function apex(zone, cluster) {
  const seen = cluster?.zones.find((other) => other.zone === zone.name);
  return facts([
    ["Names", seen && digits(seen.names)],
    ["Serial", seen && String(seen.serial ?? "being signed")],
    ["Signatures expire in", seen?.signed_until && time(seen.signed_until, span(seen.signed_until - Date.now()))],
    ["Registry key", el("code.whole", null, zone.owner)],
  ]);
}

function pending({ by, from, owners, protection }) {
  const heading = el("b", null, `A ${by === "recovery" ? by : owners ? "change" : "transfer"} is pending.`);
  return el("li", null, el("p", null, heading, ` The ${by === "owners" ? "owner" : by} key requested it`, protection && `: ${protection}`, ". Unless it is cancelled, it can take effect from ", time(from), "."));
}

function records(name, lines) {
  return table("Records", ["Name", "Type", "TTL", "Data"], lines.map((line) => {
    const [owner, ttl, , type, ...data] = line.split(" ");
    return [owner === name ? "@" : nameLink(owner, owner.slice(0, -name.length)), type, ttl, data.join(" ")];
  }));
}

function issued(certificates) {
  const links = (names) => names.flatMap((name, at) => [at > 0 && ", ", nameLink(name)]);
  return el("ul.certificates", null, certificates.map(({ position, expires, issued, revoked, serial, names = [] }) => {
    const rest = names.slice(NAMES_SHOWN);
    const more = rest.length > 0 && el("details", null, el("summary", null, `${rest.length} more`), links(rest));
    const about = el("div.about", null, `Serial ${serial} · `, issued ? el("a", { href: `/v1/certificates/${position}/pem` }, "PEM") : "being signed");
    return el("li", null, place(position), el("div.what", null, links(names.slice(0, NAMES_SHOWN)), more, about), el("span.when", null, revoked ? el("b.wrong", null, "revoked ") : "valid until ", date(revoked ?? expires)));
  }));
}
