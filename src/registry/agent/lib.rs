//! A local DNS server that turns TSIG-signed dynamic updates into operations signed with an owner's key.
//!
//! ```text
//! client ── UPDATE, AXFR, queries (TSIG) ──▶ agent ── operations signed with the owner's key ──▶ replicas
//! ```
//!
//! Most RFC 2136 clients authenticate with a shared secret (TSIG, RFC 8945). Replicas do not accept such updates,
//! because any replica that knew the secret could forge them. The agent terminates TSIG on the owner's machine. It
//! checks updates against the records that f + 1 replicas report identically, merges concurrent ones into one operation,
//! signs it and submits it. NOERROR means that the operation was committed.
//!
//! - [`handler`] implements `hickory-server`'s `RequestHandler`, and [`serve`] has the listeners that call it.
//! - [`response`] encodes responses with Hickory before they are signed.
//! - [`torrens_zone::update`] parses an update, and [`torrens_registry::directory::update`] checks its prerequisites and applies
//!   it. Replicas use the same functions.
//! - [`replay_cache`] detects retransmitted and replayed updates.
//! - [`owner`] passes an update to its title's [`queue`] and decides when to respond.
//! - [`writer`] reads the affected names and submits operations, which [`batch`] computes and [`signers`] signs.
//! - [`view`] and [`excerpt`] fetch the records for queries and zone transfers. [`reader`] caches the zones' SOA and NS.
//! - [`registrar`] decides which free names an update registers, and [`managed`] protects the agent's own records.
//! - [`tools`] writes configuration files for common clients.
//!
//! An update's zone is either a zone of the cluster or a title, for clients that expect to manage a whole zone.
//!
//! Deviations and choices:
//! - Updates and transfers require TSIG, because other users of the machine can reach the port.
//! - An update may change only one title, because an operation covers one title and updates are atomic (RFC 2136 §3.7).
//! - The agent does not recurse, and its answers have no DNSSEC signatures.
//! - A client with the TSIG secret may change everything that the agent's keys may change (RFC 2136 §3.3).
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod acme;
mod batch;
mod excerpt;
mod handler;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod limits;
mod managed;
mod owner;
mod queue;
mod reader;
mod registrar;
mod replay_cache;
mod response;
pub mod serve;
mod signers;
mod title_zone;
mod titles;
pub mod tools;
mod tsig_failure;
mod view;
mod writer;

#[cfg(test)]
mod tests;
#[cfg(test)]
mod wire_tests;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use hickory_proto::ProtoError;

use crate::limits::MAX_REMEMBERED_UPDATES;
use crate::managed::Managed;
use crate::queue::Queues;
use crate::reader::Apexes;
use crate::replay_cache::{Lookup, ReplayCache};
use crate::signers::Keys;
use crate::view::ReadPermits;
use crate::writer::Writer;
use torrens_client::Client;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::OwnerKey;
use torrens_dns::query::{self, Query};
use torrens_dns::response::{refuse, room};
use torrens_dns::transfer::Transfer;
use torrens_dns::tsig::{self, Session};
use torrens_dns::update::reply;
use torrens_dns::{Rcode, Replied, Requestor, Settings, Transport, answer, respond, seconds_now};
use torrens_zone::access::{Access, Subnet, TsigKey};
use torrens_zone::name::Name;
use torrens_zone::name_ref::NameBuffer;
use torrens_zone::rrset::Rtype;
use torrens_zone::update::{self, Refusal, UPDATE};
use torrens_zone::view::View;
use torrens_zone::wire::{HEADER, Reader};

/// Answers DNS requests on behalf of an owner.
pub struct Agent {
    client: Arc<Client>,
    keys: Arc<Keys>,
    /// Titles included in a transfer of one of the cluster's zones.
    names: Vec<Name>,
    /// Includes the TSIG keys.
    settings: Settings,
    recent: ReplayCache,
    queues: Arc<Queues>,
    apexes: Arc<Apexes>,
    reads: ReadPermits,
    managed: Arc<Managed>,
}

impl Agent {
    pub fn new(client: Client, keys: Vec<SecretKey>, names: Vec<Name>, secrets: Vec<Arc<TsigKey>>) -> Self {
        Self::with_any_keys(client, keys.into_iter().map(OwnerKey::Ed25519).collect(), names, secrets)
    }

    /// Unstable: like [`Self::new`], also with post-quantum keys.
    #[doc(hidden)]
    pub fn with_any_keys(client: Client, keys: Vec<OwnerKey>, names: Vec<Name>, secrets: Vec<Arc<TsigKey>>) -> Self {
        // The cookie secret protects nothing here: access does not depend on the client's address.
        let mut settings = Settings::new("torrens agent", [0; 16]);
        let everywhere: Subnet = "0.0.0.0/0".parse().expect("all networks");
        let access = |key: &Arc<TsigKey>| Access { subnet: everywhere, key: Some(key.name.clone()) };
        settings.transfers = secrets.iter().map(access).collect();
        settings.keys = secrets;
        let (client, keys) = (Arc::new(client.long_running()), Arc::new(Keys::new(keys)));
        let apexes = Arc::new(Apexes::new(Arc::clone(&client)));
        let managed = Arc::<Managed>::default();
        let writer = Writer {
            client: Arc::clone(&client),
            keys: Arc::clone(&keys),
            apexes: Arc::clone(&apexes),
            managed: Arc::clone(&managed),
            titles: titles::TitleFinder::new(Arc::clone(&client)),
            registers_hosts: false.into(),
        };
        let queues = Arc::new(Queues::new(writer));
        Self {
            client,
            keys,
            names,
            settings,
            recent: ReplayCache::default(),
            queues,
            apexes,
            reads: ReadPermits::default(),
            managed,
        }
    }

    /// Whether the agent, if it has the registry key, registers any free name that an update adds records to. By
    /// default it registers only addresses in reverse zones. It never registers a reserved name.
    #[must_use]
    pub fn registering_hosts(self, enabled: bool) -> Self {
        self.queues.writer.registers_hosts.store(enabled, std::sync::atomic::Ordering::Relaxed);
        self
    }

    /// Returns the response to arbitrary bytes: no message, one message, or the messages of a zone transfer.
    pub async fn answer(&self, message: &[u8], transport: Transport) -> Vec<Vec<u8>> {
        // QR is the bit before the opcode.
        if message.get(2).is_some_and(|flags| flags >> 3 == UPDATE) && message.len() >= HEADER {
            return self.answer_update(message).await.into_iter().collect();
        }
        self.answer_query(message, transport).await
    }

    async fn answer_query(&self, message: &[u8], transport: Transport) -> Vec<Vec<u8>> {
        let mut name = NameBuffer::default();
        let nothing = View::default();
        let Ok(query) = query::parse(message, &mut name) else { return self.respond(&nothing, message, transport) };
        let session = match query.tsig.map(|at| self.verify(message, at)).transpose() {
            Ok(session) if session.is_some() || !query.asks_for_transfer() => session,
            // Invalid TSIG, or an unsigned transfer. The response has no records, so Hickory encodes it unchanged.
            refused => {
                let unsigned = "the transfer is not signed: configure the client with the agent's TSIG key";
                let why = refused.err().map_or_else(|| unsigned.into(), |(_, why)| why);
                tracing::warn!("query for {} {} rejected: {why}", query.name.to_name(), query.rtype);
                return self.respond(&nothing, message, transport);
            }
        };
        let messages = match self.view(&query).await {
            Ok(view) => self.encode_answer(&view, &query, session.as_ref(), transport),
            Err(Refusal { rcode, why }) => {
                tracing::warn!("query for {} {} failed ({rcode}): {why}", query.name.to_name(), query.rtype);
                Ok(vec![error_response(message, rcode)])
            }
        };
        let mut messages = messages.unwrap_or_else(|error| {
            tracing::warn!("cannot encode the response for {} {}: {error}", query.name.to_name(), query.rtype);
            vec![error_response(message, Rcode::SERVFAIL)]
        });
        if let Some(mut session) = session {
            messages.iter_mut().for_each(|message| session.sign(message, 0, seconds_now()));
        }
        messages
    }

    /// The unsigned messages that answer `query` from `view`, as Hickory encodes them and with space left for TSIG.
    fn encode_answer(
        &self,
        view: &View,
        query: &Query<'_>,
        session: Option<&Session>,
        transport: Transport,
    ) -> Result<Vec<Vec<u8>>, ProtoError> {
        let mut message = Vec::new();
        // Over UDP, the response to a transfer request is at most the SOA record (RFC 1995 §2).
        if query.asks_for_transfer()
            && transport == Transport::Stream
            && let Some(zone) = view.zones.get(&query.name.to_name())
            && let Some(mut transfer) = Transfer::new(Arc::clone(zone), None, query)
        {
            let mut messages = Vec::new();
            while transfer.next_message(&mut message, seconds_now()) {
                messages.extend(response::split(&message)?);
                message.clear();
            }
            return Ok(messages);
        }
        let requestor = Requestor { key: session.map(|session| &session.key().name), ..self.requestor(transport) };
        answer(view, query, &requestor, &mut message);
        let limit = room(query, transport).saturating_sub(session.map_or(0, Session::record_length));
        Ok(vec![response::fit(&message, limit)?])
    }

    /// The error includes the cause, for the log.
    fn verify(&self, message: &[u8], at: usize) -> Result<Session, (tsig::Failure, String)> {
        let (keys, now) = (&self.settings.keys, seconds_now());
        tsig::verify(keys, message, at, now).map_err(|failure| {
            let why = tsig_failure::cause(&failure, keys, message, at, now);
            (failure, why)
        })
    }

    /// Access depends on the TSIG key alone, so every client is treated as local.
    fn requestor(&self, transport: Transport) -> Requestor<'_> {
        Requestor::new(transport, IpAddr::V4(Ipv4Addr::LOCALHOST), seconds_now(), &self.settings)
    }

    fn respond(&self, view: &View, message: &[u8], transport: Transport) -> Vec<Vec<u8>> {
        let mut out = Vec::new();
        match respond(view, message, &self.requestor(transport), &mut out) {
            Replied::Not => Vec::new(),
            Replied::Yes { .. } => vec![out],
        }
    }

    async fn answer_update(&self, message: &[u8]) -> Option<Vec<u8>> {
        // The response to a signed update is signed, even if the update is invalid (RFC 8945 §5.3).
        let update = update::read_preserving_case(message);
        let Some(at) = tsig_offset(message) else {
            let why = "the update is not signed: configure the client with the agent's TSIG key";
            return Some(refused(message, &update.err().unwrap_or_else(|| Refusal::new(Rcode::REFUSED, why))));
        };
        let mut session = match self.verify(message, at) {
            Ok(session) => session,
            Err((tsig::Failure::Malformed, why)) => return Some(refused(message, &Refusal::new(Rcode::FORMERR, why))),
            Err((failure, why)) => {
                let mut reply = refused(message, &Refusal::new(Rcode::NOTAUTH, why));
                failure.explain(&mut reply, seconds_now());
                return Some(reply);
            }
        };
        let (valid_until, original_id) = tsig::expiry_and_original_id(message, at)?;
        let finished = |result: Result<(), Refusal>| {
            let rcode = result.inspect_err(log).map_or_else(|refusal| refusal.rcode, |()| Rcode::NOERROR);
            replay_cache::Response { rcode, signed_at: seconds_now() }
        };
        // The MAC identifies the update. It does not cover the message ID, which a forwarder or an attacker may change.
        let response = match self.recent.admit(session.mac(), valid_until, seconds_now()) {
            Lookup::New(entry) => {
                let response = finished(async { self.apply_from_client(update?).await }.await);
                entry.answer(response);
                response
            }
            Lookup::InProgress => return None,
            Lookup::Answered(response) => response,
            Lookup::Full => {
                let why = format!(
                    "the replay cache is at its fixed limit of {MAX_REMEMBERED_UPDATES} updates with a valid signature: \
                     wait, or configure clients with a smaller TSIG fudge"
                );
                finished(Err(Refusal::new(Rcode::SERVFAIL, why)))
            }
        };
        let mut reply = reply(message, response.rcode);
        // The signature covers the ID that the client signed, so that a retransmission gets the same one.
        reply[..2].copy_from_slice(&original_id);
        session.sign(&mut reply, 0, response.signed_at);
        reply[..2].copy_from_slice(&message[..2]);
        Some(reply)
    }
}

/// Where the TSIG record starts, if it is the last of a well-framed message with one question.
fn tsig_offset(message: &[u8]) -> Option<usize> {
    let mut rest = Reader(message.get(4..)?);
    let [Ok(1), Ok(prerequisites), Ok(changes), Ok(additional @ 1..)] = [(); 4].map(|()| rest.number()) else {
        return None;
    };
    rest.question().ok()?;
    for _ in 1..[prerequisites, changes, additional].map(u32::from).iter().sum::<u32>() {
        rest.record().ok().filter(|record| record.rtype != Rtype::TSIG)?;
    }
    let offset = message.len() - rest.0.len();
    (rest.record().ok()?.rtype == Rtype::TSIG && rest.0.is_empty()).then_some(offset)
}

fn error_response(message: &[u8], rcode: Rcode) -> Vec<u8> {
    let mut response = Vec::new();
    refuse(message, rcode, &mut response);
    response
}

/// Builds the response to a rejected update and logs the reason.
fn refused(message: &[u8], refusal: &Refusal) -> Vec<u8> {
    log(refusal);
    reply(message, refusal.rcode)
}

/// Logs why an update was rejected, because clients show only the RCODE.
fn log(Refusal { rcode, why }: &Refusal) {
    match *rcode {
        // Clients routinely probe with prerequisites.
        Rcode::NXDOMAIN | Rcode::YXDOMAIN | Rcode::NXRRSET | Rcode::YXRRSET => {
            tracing::info!("update prerequisite not satisfied ({rcode}): {why}");
        }
        _ => tracing::warn!("update rejected ({rcode}): {why}"),
    }
}
