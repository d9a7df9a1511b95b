//! Recovers the typed fields of a history entry from its text, for replicas up to release 680fe25b.

use crate::report::events::{EventKind, EventPage, TitleEvent};
use crate::report::{HistoryLine, HistoryReport};
use torrens_zone::name::Name;
use torrens_zone::rdata::rtype_from_text;

/// How the events begin that list no RRsets. The first match counts.
const KINDS: [(&str, EventKind); 15] = [
    ("from the zone's file", EventKind::Imported),
    ("registered", EventKind::Registered),
    ("records set, unchanged", EventKind::RecordsChanged),
    ("offered", EventKind::Offered),
    ("transferred", EventKind::Transferred),
    ("keys and protection set", EventKind::OwnersChanged),
    ("owner keys changed", EventKind::OwnersChanged),
    ("other owners' keys set", EventKind::OwnersChanged),
    ("protection set", EventKind::AccessChanged),
    ("key or protection change requested", EventKind::ChangeRequested),
    ("pending change cancelled", EventKind::Cancelled),
    ("certificate for", EventKind::CertificateRequested),
    ("certificate", EventKind::CertificateRevoked),
    ("witnessed", EventKind::Notarised),
    ("renewed", EventKind::Renewed),
];

impl HistoryLine {
    fn kind(&self) -> EventKind {
        KINDS.iter().find(|(start, _)| self.event.starts_with(start)).map_or(EventKind::Unknown, |(_, kind)| *kind)
    }

    /// Whether a title began with it.
    pub fn is_registration(&self) -> bool {
        matches!(self.kind(), EventKind::Imported | EventKind::Registered)
    }

    pub fn is_transfer(&self) -> bool {
        self.kind() == EventKind::Transferred
    }

    /// Whether other owner keys may have taken over with it.
    pub(crate) fn changes_owner(&self) -> bool {
        self.is_registration() || self.is_transfer() || self.kind() == EventKind::OwnersChanged
    }

    /// False for certificates and notarized documents, which leave the title as it is.
    pub fn changes_title(&self) -> bool {
        !matches!(self.kind(), EventKind::CertificateRequested | EventKind::CertificateRevoked | EventKind::Notarised)
    }
}

impl From<HistoryReport> for EventPage {
    fn from(HistoryReport { name, omitted, entries, zone }: HistoryReport) -> Self {
        let typed =
            |line: HistoryLine| record_change(&line).unwrap_or_else(|| TitleEvent::bare(line.clone(), line.kind()));
        Self { name, omitted, entries: entries.into_iter().map(typed).collect(), zone }
    }
}

/// `None` unless the text is a complete list. A name in presentation format has no spaces, so it cannot imitate one.
fn record_change(line: &HistoryLine) -> Option<TitleEvent> {
    let mut event = TitleEvent::bare(line.clone(), EventKind::RecordsChanged);
    for list in line.event.split("; ") {
        let (places, items) = match list.split_once(": ")? {
            ("records set", items) => (&mut event.set, items),
            ("records deleted", items) => (&mut event.deleted, items),
            _ => return None,
        };
        for item in items.split(", ") {
            let (name, rtype) = item.split_once(' ')?;
            places.push((Name::parse(name, None).ok()?, rtype_from_text(rtype)?));
        }
    }
    Some(event)
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha8Rng;
    use rand_core::{RngCore, SeedableRng};

    use super::*;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::crypto::ed25519::PublicKey;
    use torrens_core::time::Timestamp;
    use torrens_registry::directory::title::{Event, HistoryEntry};
    use torrens_zone::rrset::Rtype;

    const KEY: PublicKey = PublicKey([1; 32]);

    fn typed(event: Event) -> TitleEvent {
        let entry =
            HistoryEntry { sequence: 1, position: 1, time: Timestamp(0), digest: Digest::ZERO, signer: KEY, event };
        TitleEvent::new(&entry, None, false)
    }

    #[test]
    fn the_wording_that_released_clients_parse_is_unchanged() {
        for event in [
            Event::Genesis { owner: KEY },
            Event::Registered { owner: KEY },
            Event::RecordsChanged { first: Vec::new(), count: 0 },
            Event::Offered { to: KEY },
            Event::Accepted { from: KEY, to: KEY },
            Event::Protected { owner: KEY },
            Event::ProtectionSet { owner: KEY, has_other_owners: true },
            Event::ProtectionSet { owner: KEY, has_other_owners: false },
            Event::AskedToProtect { owner: KEY, from: Timestamp(0) },
            Event::Cancelled,
            Event::CertificateRequested { names: vec![Name::root()] },
            Event::CertificateRevoked { serial: [1; 20] },
            Event::Notarised { digest: [0; 32] },
            Event::Renewed { ends: None },
        ] {
            let event = typed(event);
            assert_eq!(event.line.kind(), event.kind, "{}", event.line.event);
        }
    }

    #[test]
    fn an_event_yields_all_its_rrsets_or_none() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut below = |bound: usize| rng.next_u32() as usize % bound;
        for _ in 0..2000 {
            let (listed, unlisted) = (1 + below(8), below(2));
            let place = |_| {
                let label = [(); 4].map(|()| b"a ,;:.\\\n"[below(8)]);
                (Name::root().child(&label).unwrap(), Rtype([1, 16, 44, 65_280][below(4)]))
            };
            let (mut first, set) = (Vec::from_iter((0..listed).map(place)), below(listed + 1));
            if set < listed {
                first.insert(set, (Name::root(), Rtype(0)));
            }
            let event = typed(Event::RecordsChanged { count: (first.len() + unlisted) as u32, first });
            assert_eq!(record_change(&event.line), (unlisted == 0).then_some(event));
        }
    }
}
