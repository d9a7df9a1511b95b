//! The latest signature inception of the accepted SIG(0) updates, for each key and title. An update that was signed
//! well before it is refused as superseded ([`torrens_registry::directory::update::signed`]).
//!
//! An entry is deleted once every signature with an earlier inception has expired.

use imbl::{OrdMap, OrdSet};

use crate::limits::{LATE_OPERATION_MS, MAX_SIG0_VALIDITY_S, SIG0_FUDGE_S};
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// Seconds since 1970, by title and key.
#[derive(Default)]
pub(crate) struct Inceptions {
    last: OrdMap<Digest, u32>,
    by_time: OrdSet<(u32, Digest)>,
}

fn place(title: &Name, key: &PublicKey) -> Digest {
    hash("torrens v1 last update", &[title.as_wire(), &codec::encode(key)])
}

impl Inceptions {
    pub fn load(rows: &TableRows) -> Option<Self> {
        let mut inceptions = Self::default();
        for (place, inception) in rows {
            let place = Digest(place.as_slice().try_into().ok()?);
            inceptions.put(place, codec::decode(inception, usize::MAX).ok()?);
        }
        Some(inceptions)
    }

    pub fn get(&self, title: &Name, key: &PublicKey) -> Option<u32> {
        self.last.get(&place(title, key)).copied()
    }

    /// Records the inception of an accepted update, unless a later one is stored.
    pub fn note(&mut self, title: &Name, key: &PublicKey, inception: u32) -> Row {
        let place = place(title, key);
        let inception = self.last.get(&place).map_or(inception, |latest| inception.max(*latest));
        self.put(place, inception);
        Row::put(Table::Inception, place.0, codec::encode(&inception))
    }

    fn put(&mut self, place: Digest, inception: u32) {
        if let Some(before) = self.last.insert(place, inception) {
            self.by_time.remove(&(before, place));
        }
        self.by_time.insert((inception, place));
    }

    /// Deletes the inceptions that lie in the future, because consensus time is set back to `now`.
    pub fn rewind(&mut self, now: Timestamp, rows: &mut Vec<Row>) {
        while let Some(&(inception, place)) = self.by_time.get_max()
            && u64::from(inception) > now.seconds() + u64::from(SIG0_FUDGE_S)
        {
            self.by_time.remove(&(inception, place));
            self.last.remove(&place);
            rows.push(Row::delete(Table::Inception, place.0));
        }
    }

    /// Deletes the inceptions that can no longer supersede a valid update.
    pub fn expire(&mut self, now: Timestamp) -> Vec<Row> {
        let kept = now.0.saturating_sub(LATE_OPERATION_MS) / 1000;
        let mut rows = Vec::new();
        while let Some(&(inception, place)) = self.by_time.get_min() {
            if u64::from(inception) + u64::from(MAX_SIG0_VALIDITY_S) >= kept {
                break;
            }
            self.by_time.remove(&(inception, place));
            self.last.remove(&place);
            rows.push(Row::delete(Table::Inception, place.0));
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::ed25519::SecretKey;

    #[test]
    fn the_latest_inception_is_kept_while_an_earlier_signature_could_be_valid() {
        let (one, other) = (SecretKey::from_seed(&[1; 32]).public(), SecretKey::from_seed(&[2; 32]).public());
        let title = Name::parse("alice.names.example.", None).unwrap();
        let mut inceptions = Inceptions::default();
        let rows =
            [(one, 1000), (other, 5000), (one, 2000), (one, 1995)].map(|(key, at)| inceptions.note(&title, &key, at));
        let stored = rows[1..].iter().map(|row| (row.key.clone(), row.value.clone().unwrap())).collect();
        for mut inceptions in [inceptions, Inceptions::load(&stored).unwrap()] {
            assert_eq!([&one, &other].map(|key| inceptions.get(&title, key)), [Some(2000), Some(5000)]);
            let last = 2000 + u64::from(MAX_SIG0_VALIDITY_S) + LATE_OPERATION_MS / 1000;
            assert_eq!(inceptions.expire(Timestamp(1000 * last)), []);
            assert_eq!(inceptions.expire(Timestamp(1000 * (last + 1))).len(), 1);
            assert_eq!([&one, &other].map(|key| inceptions.get(&title, key)), [None, Some(5000)]);
            assert_eq!((inceptions.last.len(), inceptions.by_time.len()), (1, 1));
        }
    }
}
