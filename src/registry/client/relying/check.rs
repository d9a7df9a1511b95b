//! Checks that every server of a zone serves authentic, current data. No server is trusted.
//!
//! The client queries each server over DNS for the SOA record and the heartbeat ([`torrens_registry::signing::heartbeat`]), and
//! validates both against the zone's DNSSEC key. From each replica it also fetches, over HTTP, the latest signed state
//! root ([`crate::connecting::head`]) and the self-reported height. The newest validly signed serial and state root are the
//! reference for all servers, because no single server can forge them. Versions that a forced recovery gave up are
//! excluded. A server that is not healthy gets one verdict:
//!
//! * **divergent**: its signed state root conflicts with another replica's, so the cluster signed two histories;
//! * **forging**: it serves data without a valid signature, or denies records that other servers prove to exist;
//! * **withholding**: it reports newer data than it serves, or responds but does not serve the zone;
//! * **lagging**: its data is authentic, but another server has a newer serial or state root, the heartbeat is overdue,
//!   a signature is outside its validity period according to the local clock, or a forced recovery gave that data up;
//! * **silent**: it does not respond, or the local network is suspect: no server responds over DNS, or the proxy forbids
//!   the server's DNS port.
//!
//! Replicas receive updates at slightly different times, so a server that is behind is queried again after a short
//! delay before it gets a verdict. A replica that responds but has no signed state root also counts as behind.

mod denials;
mod lost;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use axum::http::StatusCode;

use self::lost::History;
use super::dns_query::{Proven, Reply, ask};
use crate::connecting::cluster::Zone;
use crate::connecting::head::{self, HeadReply};
use crate::connecting::proxy::Proxy;
use crate::connecting::transport::Transport;
use crate::limits::{CHECK_AGAIN_MS, HEARTBEAT_GRACE, MAX_ANSWER, MAX_ZONES_LOOKED_AT, REQUEST_TIMEOUT_MS};
use crate::operating::health::{dnssec, invalid_at};
use crate::report::{Answer, StatusReport};
use crate::{Client, Cluster};
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_registry::protocol::head::{Head, SignedHead};
use torrens_registry::signing::heartbeat::{self, Heartbeat};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

const FORCE_TRANSFER: &str = "force a full zone transfer on this server";

/// Who is asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Server {
    /// As people know it: `replica-0`, or its address.
    pub label: String,
    pub dns: SocketAddr,
    /// Host and port of the API, of a replica.
    pub api: Option<String>,
}

/// What one server said.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Observation {
    pub soa: Reply,
    pub heartbeat: Reply,
    /// Over HTTP, if it answered.
    pub word: Option<Word>,
    /// Over HTTP.
    pub head: HeadReply,
}

/// What a replica says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Word {
    pub height: u64,
    pub agreed_time: Timestamp,
    /// Serial of the version that it says it serves.
    pub serial: Option<u32>,
}

/// What a server proved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shown {
    pub serial: u32,
    pub heartbeat: Option<Heartbeat>,
    /// When the first of the signatures seen expires, in seconds modulo 2³².
    pub expiration: u32,
}

/// From sound to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Verdict {
    Healthy,
    Silent,
    Lagging,
    Withholding,
    Forging,
    Divergent,
}

impl Verdict {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Silent => "silent",
            Self::Lagging => "lagging",
            Self::Withholding => "withholding",
            Self::Forging => "forging",
            Self::Divergent => "divergent",
        }
    }
}

/// What is found of one server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    pub server: Server,
    pub verdict: Verdict,
    /// Why it is not healthy; nothing if it is.
    pub why: String,
    pub shown: Option<Shown>,
    pub word: Option<Word>,
    /// Its newest signed head, if it proved one.
    pub head: Option<SignedHead>,
}

/// The replicas of a cluster, as servers of its zones.
pub fn replicas(cluster: &Cluster) -> Vec<Server> {
    let server = |replica: &crate::connecting::cluster::Replica| Server {
        label: replica.id.to_string(),
        dns: replica.dns,
        api: Some(replica.api.clone()),
    };
    cluster.replicas.iter().map(server).collect()
}

impl Client {
    /// Asks all servers about a zone, and says what is found of each, in their order. `now` is the local clock.
    pub async fn check(&self, zone: &Zone, servers: Vec<Server>, now: impl Fn() -> Timestamp) -> Vec<Finding> {
        self.across_epochs(|transport| self.check_with(transport, zone, servers.clone(), &now)).await
    }

    async fn check_with(
        &self,
        transport: Transport,
        zone: &Zone,
        servers: Vec<Server>,
        now: &impl Fn() -> Timestamp,
    ) -> Vec<Finding> {
        // The configuration may change during the check, so replicas are identified by their addresses only once.
        let replica = |server: &Server| {
            let api = server.api.as_ref()?;
            transport
                .members()
                .replicas
                .iter()
                .find(|replica| replica.api.eq_ignore_ascii_case(api))
                .map(|replica| replica.id)
        };
        let targets: Vec<Target> =
            servers.iter().map(|server| (self.cluster.dns_route(server.dns), replica(server))).collect();
        let first = Self::observe_all(&transport, zone, &targets).await;
        let (newest, mut observations) = (Newest::of(&first), first.clone());
        // The order of serials from several histories is not transitive (RFC 1982 §3.2).
        let is_other = |shown: Shown| Some(shown.serial) != newest.serial;
        let behind = |seen: &Observation| shown(seen).is_some_and(is_other) || newest.has_head_above(seen);
        if observations.iter().any(behind) {
            tokio::time::sleep(Duration::from_millis(CHECK_AGAIN_MS)).await;
            let (outdated, again): (Vec<&mut Observation>, Vec<Target>) =
                observations.iter_mut().zip(targets.iter().copied()).filter(|(seen, _)| behind(seen)).unzip();
            for (seen, fresh) in outdated.into_iter().zip(Self::observe_all(&transport, zone, &again).await) {
                *seen = fresh;
            }
        }
        let seats: Vec<_> = targets.iter().map(|(_, seat)| *seat).collect();
        let history =
            History::new([&first, &observations], &seats, transport.committee(), self.cluster.recovery_epoch() > 0);
        let mut findings = judge(&history, &observations, servers, now());
        explain_silence(&transport, &targets, &observations, &mut findings).await;
        // Resolvers also need the DNSKEY RRset, which is re-signed less often than the SOA record.
        let mut queries = tokio::task::JoinSet::new();
        for (index, finding) in findings.iter().enumerate().filter(|(_, it)| it.verdict == Verdict::Healthy) {
            let (server, apex, keys) =
                (self.cluster.dns_route(finding.server.dns), zone.name.clone(), self.dnskeys(zone));
            let (is_secondary, now) = (finding.server.api.is_none(), now());
            queries.spawn(async move {
                let mut verdict = dnskey_verdict(&ask(server, &apex, &keys, &apex, Rtype::DNSKEY).await, now);
                if is_secondary && verdict.0 == Verdict::Healthy {
                    verdict = denials::check(server, &apex, &keys, now).await.err().unwrap_or(verdict);
                }
                (index, verdict)
            });
        }
        for (index, verdict) in queries.join_all().await {
            (findings[index].verdict, findings[index].why) = verdict;
        }
        findings
    }

    /// Replicas that forge, and how: what each of `among` says of the zones' SOA records, verified. A quick look beside
    /// [`Self::check`], which finds more.
    pub async fn forging(&self, among: impl IntoIterator<Item = ReplicaId>) -> BTreeMap<ReplicaId, String> {
        let mut asked = tokio::task::JoinSet::new();
        let replicas = &self.cluster.replicas;
        for (id, server) in
            among.into_iter().filter_map(|id| Some((id, self.cluster.dns_route(replicas.get(id.index())?.dns))))
        {
            for zone in self.cluster.zones.iter().take(MAX_ZONES_LOOKED_AT).cloned() {
                let keys = self.dnskeys(&zone);
                asked.spawn(async move {
                    let reply = ask(server, &zone.name, &keys, &zone.name, Rtype::SOA).await;
                    (id, zone.name, reply)
                });
            }
        }
        let forged = asked.join_all().await.into_iter().filter_map(|(id, zone, reply)| match reply {
            Reply::Forged(why) => Some((id, format!("{zone}: {why}"))),
            Reply::Nothing(what) => Some((id, format!("{zone}: {what} in reply to an SOA query"))),
            Reply::Proven(_) | Reply::NotServed(_) | Reply::Silent => None,
        });
        forged.collect()
    }

    /// All at once; in their order.
    async fn observe_all(transport: &Transport, zone: &Zone, targets: &[Target]) -> Vec<Observation> {
        let mut tasks = tokio::task::JoinSet::new();
        for (at, &target) in targets.iter().enumerate() {
            let (transport, zone) = (transport.clone(), zone.clone());
            tasks.spawn(async move { (at, observe(&transport, &zone, target).await) });
        }
        tasks.join_all().await.into_iter().collect::<BTreeMap<_, _>>().into_values().collect()
    }
}

/// A server's DNS address, and its id if it is a replica.
type Target = (SocketAddr, Option<ReplicaId>);

/// Adds the connection errors of servers that gave no DNS answer. A server is not withholding if the proxy blocks the query.
async fn explain_silence(transport: &Transport, targets: &[Target], seen: &[Observation], findings: &mut [Finding]) {
    let mut probes = tokio::task::JoinSet::new();
    for (index, (&(dns, replica), finding)) in targets.iter().zip(findings.iter_mut()).enumerate() {
        if seen[index].soa != Reply::Silent || finding.verdict > Verdict::Withholding {
            continue;
        }
        match replica.filter(|_| finding.word.is_none()).and_then(|id| transport.connection_error(id)) {
            Some(error) => finding.why += &format!(" ({error})"),
            None => _ = probes.spawn(async move { Some((index, Proxy::refusal(dns).await?)) }),
        }
    }
    for (index, refusal) in probes.join_all().await.into_iter().flatten() {
        findings[index].verdict = Verdict::Silent;
        findings[index].why += &format!(" ({refusal})");
    }
}

async fn observe(transport: &Transport, zone: &Zone, (dns, replica): Target) -> Observation {
    // The API comes first, so that a replica's claims are not newer than its DNS answers.
    let (word, head) = match replica {
        Some(id) => (fetch_status(transport, id, &zone.name).await, head::ask_replica(transport, id).await),
        None => (None, HeadReply::Silent),
    };
    let keys = transport.cluster().dnskeys(zone);
    let soa = ask(dns, &zone.name, &keys, &zone.name, Rtype::SOA).await;
    let heartbeat = match heartbeat::name(&zone.name) {
        Some(name) if soa != Reply::Silent => ask(dns, &zone.name, &keys, &name, Rtype::TXT).await,
        _ => Reply::Silent,
    };
    Observation { soa, heartbeat, word, head }
}

async fn fetch_status(transport: &Transport, id: ReplicaId, zone: &Name) -> Option<Word> {
    let within = Duration::from_millis(REQUEST_TIMEOUT_MS);
    let (status, body) = transport.get(id, "/v1/status", MAX_ANSWER, within).await?;
    let answer: Answer<StatusReport> = serde_json::from_slice(&body).ok().filter(|_| status == StatusCode::OK)?;
    let serial = answer.body.cluster.zones.iter().find(|it| it.zone == *zone).map(|it| it.serial);
    Some(Word { height: answer.height, agreed_time: answer.agreed_time, serial })
}

/// What a server proved, if it proved its SOA record.
fn shown(seen: &Observation) -> Option<Shown> {
    let Reply::Proven(soa) = &seen.soa else { return None };
    let numbers = soa.rrset.rdatas().first()?.last_chunk::<20>()?;
    let serial = u32::from_be_bytes(*numbers.first_chunk()?);
    let beat = proven_heartbeat(&seen.heartbeat);
    let expirations =
        [Some(soa), beat.map(|(proven, _)| proven)].into_iter().flatten().map(|it| it.validity.expiration);
    let expiration = expirations.reduce(|a, b| if is_older(a, b) { a } else { b })?;
    Some(Shown { serial, heartbeat: beat.map(|(_, heartbeat)| heartbeat), expiration })
}

pub(crate) fn proven_heartbeat(reply: &Reply) -> Option<(&Proven, Heartbeat)> {
    let Reply::Proven(proven) = reply else { return None };
    Some((proven, Heartbeat::read(proven.rrset.rdatas().first()?)?))
}

/// Whether `a` comes before `b` in the circle of 32-bit numbers (RFC 1982 §3.2).
fn is_older(a: u32, b: u32) -> bool {
    a != b && b.wrapping_sub(a) < 1 << 31
}

/// The newest that anybody proved.
#[derive(Clone, Copy)]
struct Newest {
    serial: Option<u32>,
    /// Height of a signed head.
    height: Option<u64>,
}

impl Newest {
    fn of(observations: &[Observation]) -> Self {
        let serials = observations.iter().filter_map(|seen| Some(shown(seen)?.serial));
        let heights = observations.iter().filter_map(|seen| Some(seen.head.proven()?.head.height));
        Self { serial: serials.reduce(|a, b| if is_older(a, b) { b } else { a }), height: heights.max() }
    }

    /// Of a replica that answers.
    fn has_head_above(&self, seen: &Observation) -> bool {
        let answers = seen.word.is_some() && seen.head != HeadReply::Forged;
        answers && seen.head.proven().map(|signed| signed.head.height) < self.height
    }
}

fn judge(history: &History, observations: &[Observation], servers: Vec<Server>, now: Timestamp) -> Vec<Finding> {
    let beats = observations.iter().any(|seen| !history.has_lost(seen) && proven_heartbeat(&seen.heartbeat).is_some());
    let is_dns_blocked = observations.len() > 1 && observations.iter().all(|seen| seen.soa == Reply::Silent);
    let finding = |(seen, server): (&Observation, Server)| {
        let shown = shown(seen);
        let signed = seen.head.proven();
        let (verdict, why) = match signed.and_then(|signed| divergence(&signed.head, observations)) {
            Some(why) => (Verdict::Divergent, why),
            None if is_dns_blocked && seen.word.is_some() && seen.head != HeadReply::Forged => {
                (Verdict::Silent, "answers over HTTP, but no server answers over DNS".into())
            }
            None => verdict(history, beats, &server, seen, now),
        };
        Finding { server, verdict, why, shown, word: seen.word, head: signed.copied() }
    };
    observations.iter().zip(servers).map(finding).collect()
}

/// How a signed head contradicts another that somebody showed.
fn divergence(head: &Head, observations: &[Observation]) -> Option<String> {
    let others = observations.iter().filter_map(|other| Some(&other.head.proven()?.head));
    let other = others.into_iter().find(|other| head::contradict(head, other))?;
    let of = |head: &Head| format!("height {} with root {}", head.height, head.root);
    Some(format!("the cluster signed conflicting states: {} and {}", of(head), of(other)))
}

/// Judges one server. `beats` is whether any server proved a heartbeat.
fn verdict(history: &History, beats: bool, server: &Server, seen: &Observation, now: Timestamp) -> (Verdict, String) {
    let (newest, shown, is_secondary) = (history.newest, shown(seen), server.api.is_none());
    let forged = [&seen.soa, &seen.heartbeat].into_iter().find_map(|reply| match reply {
        Reply::Forged(why) => Some(why.clone()),
        _ => None,
    });
    if let Some(why) = forged {
        return (Verdict::Forging, why);
    }
    if seen.head == HeadReply::Forged {
        return (Verdict::Forging, "invalid signature on the state root".into());
    }
    if let Some(Shown { serial, .. }) = shown.filter(|_| history.has_lost(seen)) {
        let remedy = if is_secondary { FORCE_TRANSFER } else { "run `torrens operator recover` on its host" };
        let why =
            format!("serial {serial} is not from the cluster's current history; after a forced recovery, {remedy}");
        return (Verdict::Lagging, why);
    }
    match (&seen.soa, &seen.heartbeat) {
        (Reply::Nothing(what), _) => return (Verdict::Forging, format!("denies that the SOA record exists: {what}")),
        (_, Reply::Nothing(what)) if beats => {
            return (Verdict::Forging, format!("denies the heartbeat that other servers return: {what}"));
        }
        (Reply::NotServed(what), _) => return (Verdict::Withholding, format!("does not serve the zone: {what}")),
        (Reply::Silent, _) if seen.word.is_some() => {
            return (Verdict::Withholding, "answers over HTTP, not over DNS".into());
        }
        (Reply::Silent, _) => return (Verdict::Silent, "no answer".into()),
        (_, Reply::NotServed(_) | Reply::Silent) if beats => {
            return (Verdict::Withholding, "serves the SOA record but not the heartbeat".into());
        }
        _ => {}
    }
    let Some(shown) = shown else { return (Verdict::Forging, "malformed SOA record".into()) };
    if let Some(newest) = newest.serial.filter(|newest| is_older(shown.serial, *newest)) {
        let knows = seen.word.and_then(|word| word.serial).is_some_and(|said| !is_older(said, newest));
        let behind = format!("serial {}, while {newest} is published", shown.serial);
        return match knows {
            true => (Verdict::Withholding, format!("{behind} and the replica reports having it")),
            false if is_secondary && history.has_decision => {
                (Verdict::Lagging, format!("{behind}; if it has not followed the forced recovery, {FORCE_TRANSFER}"))
            }
            false => (Verdict::Lagging, behind),
        };
    }
    if newest.has_head_above(seen) {
        let has = seen
            .head
            .proven()
            .map_or("no signed state root".into(), |head| format!("signed state root at height {}", head.head.height));
        let height = newest.height.expect("it is above another");
        return (Verdict::Lagging, format!("{has}, while height {height} is signed"));
    }
    if let Some(why) = [&seen.soa, &seen.heartbeat].into_iter().find_map(|reply| outside_validity(reply, now)) {
        return (Verdict::Lagging, why);
    }
    match shown.heartbeat.and_then(|heartbeat| overdue(heartbeat, now)) {
        Some(late) => (Verdict::Lagging, format!("the heartbeat is {late} s overdue")),
        None => (Verdict::Healthy, String::new()),
    }
}

fn dnskey_verdict(reply: &Reply, now: Timestamp) -> (Verdict, String) {
    match reply {
        Reply::Proven(_) => {
            outside_validity(reply, now).map_or((Verdict::Healthy, String::new()), |why| (Verdict::Lagging, why))
        }
        Reply::Forged(why) => (Verdict::Forging, why.clone()),
        Reply::Nothing(what) => (Verdict::Forging, format!("denies that the DNSKEY record exists: {what}")),
        Reply::NotServed(_) | Reply::Silent => (Verdict::Withholding, "does not serve the DNSKEY record".into()),
    }
}

/// Why a resolver would reject an authentic RRSIG at `now`, if it would (RFC 4035 §5.3.1).
fn outside_validity(reply: &Reply, now: Timestamp) -> Option<String> {
    let Reply::Proven(proven) = reply else { return None };
    invalid_at(dnssec::lifetime(proven, now), now).map(|why| format!("the {} RRSIG {why}", proven.rrset.rtype))
}

/// Seconds by which the next heartbeat is late, if that exceeds the grace period.
pub(crate) fn overdue(heartbeat: Heartbeat, now: Timestamp) -> Option<u64> {
    let due = heartbeat.time.later_by(heartbeat.interval.into());
    now.seconds().checked_sub(due.seconds()).filter(|late| *late > HEARTBEAT_GRACE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::head::tests::{head, signed};
    use torrens_core::committee::Committee;
    use torrens_core::crypto::digest::Digest;
    use torrens_registry::signing::rrsig::Validity;
    use torrens_zone::rrset::Rrset;

    const NOW: u64 = 1_800_000_000;

    fn soa(serial: u32, expires_in: i64) -> Reply {
        let mut rdata = vec![0, 0];
        for number in [serial, 1, 1, 1, 1] {
            rdata.extend(u32::to_be_bytes(number));
        }
        proven(Rrset::new(Rtype::SOA, 60, vec![rdata]), expires_in)
    }

    fn beat(age: u64) -> Reply {
        let beat = Heartbeat { height: 9, time: Timestamp((NOW - age) * 1000), interval: 600 };
        proven(beat.rrset(), 86_400)
    }

    fn proven(rrset: Rrset, expires_in: i64) -> Reply {
        let expiration = NOW.saturating_add_signed(expires_in) as u32;
        Reply::Proven(Proven { rrset, validity: Validity { inception: 0, expiration } })
    }

    fn word(serial: u32) -> Option<Word> {
        Some(Word { height: 10, agreed_time: Timestamp(NOW * 1000), serial: Some(serial) })
    }

    /// The first `replicas` servers are replicas.
    fn findings(rounds: [&[Observation]; 2], replicas: usize, has_decision: bool) -> Vec<Finding> {
        let seats: Vec<_> = (0..rounds[0].len()).map(|at| (at < replicas).then_some(ReplicaId(at as u8))).collect();
        let server = |seat: &Option<ReplicaId>| Server {
            label: "x".into(),
            dns: ([127, 0, 0, 1], 53).into(),
            api: seat.map(|seat| seat.to_string()),
        };
        let history = History::new(rounds, &seats, &Committee::new(4).unwrap(), has_decision);
        judge(&history, rounds[1], seats.iter().map(server).collect(), Timestamp(NOW * 1000))
    }

    fn found(observations: &[Observation]) -> Vec<Verdict> {
        let findings = findings([observations; 2], observations.len(), false);
        assert!(findings.iter().all(|it| it.why.is_empty() == (it.verdict == Verdict::Healthy)), "{findings:?}");
        findings.into_iter().map(|finding| finding.verdict).collect()
    }

    #[test]
    fn each_kind_of_misbehaviour_has_its_own_verdict() {
        let signed = |height| HeadReply::Proven(signed(head(height)).into());
        let sound = Observation { soa: soa(7, 86_400), heartbeat: beat(5), word: word(7), head: signed(7) };
        let nothing = |what: &str| Reply::Nothing(what.into());
        let cases = [
            (Observation { word: None, ..sound.clone() }, Verdict::Healthy),
            (Observation { soa: Reply::Forged("x".into()), ..sound.clone() }, Verdict::Forging),
            (Observation { heartbeat: Reply::Forged("x".into()), ..sound.clone() }, Verdict::Forging),
            (Observation { heartbeat: nothing("no such name"), ..sound.clone() }, Verdict::Forging),
            (Observation { soa: nothing("no such name"), ..sound.clone() }, Verdict::Forging),
            (Observation { soa: Reply::NotServed("SERVFAIL".into()), ..sound.clone() }, Verdict::Withholding),
            (Observation { soa: Reply::Silent, heartbeat: Reply::Silent, ..sound.clone() }, Verdict::Withholding),
            (Observation { heartbeat: Reply::Silent, ..sound.clone() }, Verdict::Withholding),
            (Observation { soa: soa(6, 86_400), ..sound.clone() }, Verdict::Withholding),
            (Observation { soa: soa(6, 86_400), word: word(6), ..sound.clone() }, Verdict::Lagging),
            (Observation { soa: soa(6, 86_400), word: None, ..sound.clone() }, Verdict::Lagging),
            (Observation { soa: soa(7, -1), ..sound.clone() }, Verdict::Lagging),
            (Observation { heartbeat: beat(600 + HEARTBEAT_GRACE + 1), ..sound.clone() }, Verdict::Lagging),
            (Observation { heartbeat: beat(600 + HEARTBEAT_GRACE), ..sound.clone() }, Verdict::Healthy),
            (Observation { head: HeadReply::Forged, ..sound.clone() }, Verdict::Forging),
            (Observation { head: signed(6), ..sound.clone() }, Verdict::Lagging),
            (Observation { head: HeadReply::Nothing, ..sound.clone() }, Verdict::Lagging),
            (Observation { head: HeadReply::Silent, ..sound.clone() }, Verdict::Lagging),
            (Observation { head: HeadReply::Silent, word: None, ..sound.clone() }, Verdict::Healthy),
            (
                Observation { soa: Reply::Silent, heartbeat: Reply::Silent, word: None, head: HeadReply::Silent },
                Verdict::Silent,
            ),
        ];
        for (case, expected) in cases {
            assert_eq!(found(&[sound.clone(), case.clone()]), [Verdict::Healthy, expected], "{case:?}");
        }
    }

    #[test]
    fn a_lost_history_is_never_the_reference() {
        use Verdict::{Healthy, Lagging, Withholding};
        let secondary = |soa| Observation { soa, heartbeat: beat(5), word: None, head: HeadReply::Silent };
        let replica = |serial| Observation {
            word: word(serial),
            head: HeadReply::Proven(signed(head(7)).into()),
            ..secondary(soa(serial, 86_400))
        };
        // The number of correct replicas that answer, whether another replays the lost history, and whether there is a decision.
        let clusters = [(4, false, false), (3, true, false), (4, false, true), (2, true, true), (1, false, true)];
        for (correct, is_replayed, has_decision) in clusters {
            for (current, serial) in [(1, 7), (7, 7), (u32::MAX, 3), (1, 1 << 31), (1, 1 + (1 << 31)), (9, 7)] {
                let lost = soa(serial, 80_000);
                let mut seen = vec![replica(current); correct];
                seen.extend(is_replayed.then(|| Observation { soa: lost.clone(), ..replica(serial) }));
                let replicas = seen.len();
                seen.extend([secondary(lost.clone()), secondary(soa(current, 86_400))]);
                let findings = findings([&seen, &seen], replicas, has_decision);
                for (finding, seen) in findings.iter().zip(&seen) {
                    assert_eq!(finding.verdict, if seen.soa == lost { Lagging } else { Healthy }, "{findings:#?}");
                }
                assert_eq!(findings[replicas].why.contains(FORCE_TRANSFER), has_decision || current != 9);
            }
        }

        let withholding = Observation { word: word(7), ..replica(6) };
        for (why, first, last, replicas, has_decision, expected) in [
            ("they are cut off", replica(6), replica(6), 2, false, Lagging),
            ("they catch up", replica(6), replica(8), 4, true, Healthy),
            ("they report the version", withholding.clone(), withholding, 4, true, Withholding),
        ] {
            let [first, last] = [first, last].map(|it| [vec![it; replicas], vec![secondary(soa(7, 86_400))]].concat());
            let findings = findings([&first, &last], replicas, has_decision);
            assert_eq!([findings[0].verdict, findings[replicas].verdict], [expected, Healthy], "{why}");
        }
    }

    #[test]
    fn signatures_must_be_valid_by_the_local_clock() {
        let starting = |inception: u64| {
            let Reply::Proven(mut proven) = soa(7, 86_400) else { unreachable!() };
            proven.validity.inception = inception as u32;
            Reply::Proven(proven)
        };
        for (reply, expected) in
            [(starting(NOW), Verdict::Healthy), (starting(NOW + 1), Verdict::Lagging), (soa(7, -1), Verdict::Lagging)]
        {
            assert_eq!(dnskey_verdict(&reply, Timestamp(NOW * 1000)).0, expected);
            assert_eq!(
                found(&[Observation { soa: reply, heartbeat: beat(5), word: None, head: HeadReply::Silent }]),
                [expected]
            );
        }
    }

    #[test]
    fn conflicting_signed_roots_are_reported_for_every_server_that_shows_them() {
        let of = |head| Observation {
            soa: soa(7, 86_400),
            heartbeat: beat(5),
            word: word(7),
            head: HeadReply::Proven(signed(head).into()),
        };
        let other = || of(Head { root: Digest([8; 32]), ..head(7) });
        assert_eq!(found(&[of(head(7)), of(head(7))]), [Verdict::Healthy; 2]);
        assert_eq!(found(&[of(head(7)), other(), of(head(7))]), [Verdict::Divergent; 3]);
        assert_eq!(found(&[of(head(9)), other(), of(head(7))])[0], Verdict::Healthy);
        let forging = Observation { soa: Reply::Forged("x".into()), ..other() };
        assert_eq!(found(&[of(head(7)), forging]), [Verdict::Divergent; 2], "the worst is told");
    }

    #[test]
    fn a_zone_whose_policy_has_no_heartbeat_is_judged_by_serials() {
        let nothing = || Reply::Nothing("no such name".into());
        let newer = Observation { soa: soa(0, 86_400), heartbeat: nothing(), word: None, head: HeadReply::Silent };
        let older = Observation { soa: soa(u32::MAX, 86_400), ..newer.clone() };
        assert_eq!(found(&[newer, older]), [Verdict::Healthy, Verdict::Lagging], "serials wrap");
    }
}
