//! The access that an edit grants or ends.

use serde::Serialize;

use super::diff::{Effect, abridged};
use super::records::{Place, Stored};
use torrens_client::internal::keys::KeyRecord;
use torrens_registry::internal::access::RecordKind;

/// What the records of an RRset grant, if anything.
pub(super) fn kind((name, rtype): &Place) -> Option<RecordKind> {
    RecordKind::of(name, *rtype).filter(|kind| kind.is_grant())
}

pub(super) fn is_login_or_consent(place: &Place) -> bool {
    matches!(kind(place), Some(RecordKind::Login | RecordKind::Consent))
}

/// The command that makes such a grant.
pub(super) fn command(kind: RecordKind) -> &'static str {
    match kind {
        RecordKind::Consent => "title allow-acme",
        _ if kind.is_published_key() => "key publish",
        _ => "title add --apply-access",
    }
}

/// A description of each grant that is added or removed. A new TTL is neither.
#[derive(Default, Serialize)]
pub(super) struct Difference {
    removed: Vec<String>,
    added: Vec<String>,
}

impl Difference {
    pub(super) fn of<'a>(effects: impl IntoIterator<Item = (&'a Place, &'a Effect)>) -> Self {
        let mut difference = Self::default();
        for (place @ (name, rtype), Effect { before, after }) in effects {
            let Some(kind) = kind(place) else { continue };
            let describe = |data: &String| {
                let key = KeyRecord::parse(&format!("{name} 0 IN {rtype} {data}")).and_then(|key| key.fingerprint());
                format!("{} at {name} ({})", kind.noun(), key.map_or_else(|| data.clone(), |key| key.to_string()))
            };
            difference.removed.extend(only_in(before.as_ref(), after.as_ref()).map(describe));
            difference.added.extend(only_in(after.as_ref(), before.as_ref()).map(describe));
        }
        difference
    }

    pub(super) fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.added.is_empty()
    }

    pub(super) fn text(&self) -> String {
        let removed = self.removed.iter().map(|grant| format!("Removes access: {grant}\n"));
        abridged(removed.collect())
            + &abridged(self.added.iter().map(|grant| format!("Grants access: {grant}\n")).collect())
    }
}

fn only_in<'a>(one: Option<&'a Stored>, other: Option<&Stored>) -> impl Iterator<Item = &'a String> {
    one.into_iter().flat_map(|one| &one.data).filter(move |data| other.is_none_or(|other| !other.data.contains(data)))
}
