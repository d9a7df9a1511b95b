//! The authoritative DNS server. Every transport passes its queries to one function, [`respond`].
//!
//! ```text
//! udp (recvmmsg, a socket per worker) ─┐
//! stream (TCP framing), tls around it ─┤
//! https, quic (an exchange each)       ─┴▶ respond ─▶ query::parse ─▶ answer ─▶ lookup, denial ─▶ response
//! ```
//!
//! A query for an existing name takes one search of its zone, and a query for a missing name takes two. A search compares
//! adjacent integer sort keys, and a node stores its name next to its records ([`torrens_zone::signed`]). Records are
//! copied in wire format; only the header and the owner names are encoded per response.
//!
//! All data comes from an immutable [`View`], which the replica publishes atomically. This crate never signs zone data or
//! waits for consensus to answer a query. An answer allocates only if it follows a CNAME or DNAME: names are on the
//! stack, and the response is written into the transport's buffer.
//!
//! Over UDP, most of a query's time is spent in the kernel, and the largest remaining cost is cache misses.
//! [`lookup::fetch`] therefore prefetches the nodes for a whole batch of queries.
//!
//! `tests/dns/differential` compares the answers with those of NSD and Knot.
//!
//! Each module lists its deviations from the RFCs. In addition, a SIG(0) record on a query is ignored.
#![deny(unsafe_code)]

pub mod answer;
#[cfg(test)]
mod answer_tests;
pub mod catalog;
pub mod certificates;
pub mod connections;
pub mod cookies;
mod counters;
mod denial;
pub mod exchange;
pub mod https;
#[cfg(test)]
mod limit_tests;
#[doc(hidden)]
pub mod limits;
#[doc(hidden)]
pub mod lookup;
#[cfg(debug_assertions)]
pub mod misbehave;
#[doc(hidden)]
pub use torrens_link::net;
pub mod notified;
pub mod notify;
#[cfg(test)]
mod nsec3_tests;
pub mod options;
mod padding;
pub mod primary;
pub mod query;
pub mod quic;
pub mod requestor;
pub mod response;
pub mod rrl;
pub mod stream;
#[cfg(test)]
mod testing;
pub mod tls;
pub mod transfer;
pub mod tsig;
#[cfg(target_os = "linux")]
pub mod udp;
#[cfg(target_os = "linux")]
mod udp_syscalls;
pub mod update;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;

pub use self::answer::{Answered, answer};
#[doc(hidden)]
pub use self::counters::responses;
pub use self::lookup::fetch;
pub use self::query::{Query, Refusal};
pub use self::requestor::Settings;
pub use self::requestor::{NotifyingPrimary, Requestor};
pub use self::response::Transport;
pub use self::rrl::Subject;
use torrens_zone::name_ref::NameBuffer;
use torrens_zone::view::View;
pub use torrens_zone::wire::Rcode;

// Deprecated paths from release e43a5b6.
#[doc(hidden)]
pub use self::requestor::Requestor as Client;

/// Where transports read the newest published view.
pub type ViewHandle = Arc<ArcSwap<View>>;

/// Changes an answer before it is sent: the liar in tests.
pub type Alter = fn(&mut Vec<u8>);

/// What the transports of one server share.
#[derive(Clone)]
pub struct Server {
    pub view: ViewHandle,
    pub settings: Arc<Settings>,
    /// Responses a second over UDP to one network of clients and question ([`rrl`]).
    pub rate_limit: Option<NonZeroU32>,
    pub alter: Option<Alter>,
    /// Streams carry zone transfers: all do but TLS before 1.3 (RFC 9103).
    pub transfers: bool,
}

impl Server {
    /// Without response rate limiting.
    pub fn new(view: ViewHandle, settings: Settings) -> Self {
        Self { view, settings: Arc::new(settings), rate_limit: None, alter: None, transfers: true }
    }

    /// As [`respond`] to a message that was parsed, for one client of this server.
    fn reply(
        &self,
        view: &View,
        message: &[u8],
        parsed: Result<Query<'_>, Refusal>,
        client: &Requestor<'_>,
        out: &mut Vec<u8>,
    ) -> Replied {
        let replied = reply(view, message, parsed, client, out);
        if let Some(alter) = self.alter.filter(|_| replied != Replied::Not) {
            alter(out);
        }
        replied
    }
}

/// Seconds since 1970, modulo 2³²: what cookies and signatures count in.
pub fn seconds_now() -> u32 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_secs() as u32
}

/// Whether there is a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Replied {
    Not,
    Yes {
        /// The client has shown that its address is its own.
        proven: bool,
        subject: Subject,
    },
}

impl Replied {
    /// To one who has shown nothing.
    const fn error() -> Self {
        Self::Yes { proven: false, subject: Subject::Error }
    }
}

impl From<Answered> for Replied {
    fn from(Answered { proven, subject }: Answered) -> Self {
        Self::Yes { proven, subject }
    }
}

/// Answers one message. `out` is cleared and holds the reply, if there may be one.
///
/// Total: any bytes are a message, and the reply is never longer than the transport allows.
pub fn respond(view: &View, message: &[u8], client: &Requestor<'_>, out: &mut Vec<u8>) -> Replied {
    reply(view, message, query::parse(message, &mut NameBuffer::default()), client, out)
}

fn reply(
    view: &View,
    message: &[u8],
    parsed: Result<Query<'_>, Refusal>,
    client: &Requestor<'_>,
    out: &mut Vec<u8>,
) -> Replied {
    match parsed {
        Ok(query) => match query.tsig {
            None => answer(&client.current_view(view, &query), &query, client, out).into(),
            Some(at) => reply_signed(view, message, &query, at, client, out),
        },
        Err(Refusal::Silence) => {
            out.clear();
            Replied::Not
        }
        Err(Refusal::Reply(rcode)) => {
            if rcode != Rcode::NOTIMP || !notified::hear(message, client, out) {
                response::refuse(message, rcode, out);
            }
            Replied::error()
        }
    }
}

/// Answers a query with a TSIG record at `at` (RFC 8945 §5.2, §5.3), if it is believed; the reply is signed.
fn reply_signed(
    view: &View,
    message: &[u8],
    query: &Query<'_>,
    at: usize,
    client: &Requestor<'_>,
    out: &mut Vec<u8>,
) -> Replied {
    match tsig::verify(&client.settings.keys, message, at, client.now) {
        Err(tsig::Failure::Malformed) => response::refuse(message, Rcode::FORMERR, out),
        Err(failure) => {
            answer::not_authenticated(query, client, out);
            failure.explain(out, client.now);
        }
        Ok(mut session) => {
            let key = Arc::clone(session.key());
            let client = Requestor { key: Some(&key.name), ..*client };
            let view = &*client.current_view(view, query);
            let answered = answer(view, query, &client, out);
            if out.len() + session.record_length() > response::room(query, client.transport) {
                answer(view, query, &Requestor { over_limit: true, ..client }, out);
            }
            session.sign(out, 0, client.now);
            return answered.into();
        }
    }
    Replied::error()
}
