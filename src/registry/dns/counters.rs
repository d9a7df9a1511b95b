//! Counts this process's responses to queries, by transport and response code.

use std::sync::atomic::{AtomicU64, Ordering};

use torrens_zone::rrset::Rtype;
use torrens_zone::wire::{HEADER, Rcode, Reader};

/// The highest code that the server sends is BADCOOKIE.
const RCODES: usize = Rcode::BADCOOKIE.0 as usize + 1;
/// These are exported even while they are zero, so that a rate sees their first occurrence.
const USUAL: [Rcode; 6] =
    [Rcode::NOERROR, Rcode::FORMERR, Rcode::SERVFAIL, Rcode::NXDOMAIN, Rcode::NOTIMP, Rcode::REFUSED];

static TOTALS: [[AtomicU64; RCODES]; Protocol::ALL.len()] =
    [const { [const { AtomicU64::new(0) }; RCODES] }; Protocol::ALL.len()];

#[derive(Clone, Copy)]
pub(crate) enum Protocol {
    Udp,
    Tcp,
    Tls,
    Https,
    Quic,
}

impl Protocol {
    const ALL: [(Self, &str); 5] =
        [(Self::Udp, "udp"), (Self::Tcp, "tcp"), (Self::Tls, "tls"), (Self::Https, "https"), (Self::Quic, "quic")];

    /// Counts a batch of responses. Threads share the totals, so a run of equal codes is written once.
    pub(crate) fn count<'a>(self, responses: impl IntoIterator<Item = &'a [u8]>) {
        let mut rcodes = responses.into_iter().filter_map(rcode_of).peekable();
        while let Some(rcode) = rcodes.next() {
            let run = 1 + std::iter::from_fn(|| rcodes.next_if_eq(&rcode)).count();
            if let Some(total) = TOTALS[self as usize].get(usize::from(rcode.0)) {
                total.fetch_add(run as u64, Ordering::Relaxed);
            }
        }
    }
}

fn rcode_of(response: &[u8]) -> Option<Rcode> {
    let (header, body) = response.split_first_chunk::<HEADER>()?;
    let low = u16::from(header[3] & 0xf);
    // A response with an extended code (RFC 6891 §6.1.3) has no record before its OPT record.
    if header[6..10] != [0; 4] {
        return Some(Rcode(low));
    }
    let mut rest = Reader(body);
    if header[4..6] != [0; 2] {
        rest.question().ok()?;
    }
    let high = rest.record().ok().filter(|record| record.rtype == Rtype::OPT).map_or(0, |opt| opt.ttl[0]);
    Some(Rcode(u16::from(high) << 4 | low))
}

/// Unstable: the totals, with the name of their transport.
#[doc(hidden)]
pub fn responses() -> impl Iterator<Item = (&'static str, Rcode, u64)> {
    Protocol::ALL.into_iter().flat_map(|(protocol, name)| {
        let totals = (0..).map(Rcode).zip(&TOTALS[protocol as usize]);
        let totals = totals.map(move |(rcode, total)| (name, rcode, total.load(Ordering::Relaxed)));
        totals.filter(|(_, rcode, total)| *total > 0 || USUAL.contains(rcode))
    })
}
