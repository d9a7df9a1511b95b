//! Who lied, and with what.
//!
//! Replicas may be late, and say what was true a moment ago. But an outcome is one for ever, and what a quorum signed
//! can be computed: whoever reports another outcome than f + 1 others, or gives a receipt that proves nothing, is no
//! correct replica. Its words are kept in a file beside what was seen of the network ([`super::seen`]), the last lie of
//! each, and later commands ask it last. Nothing else depends on that: who is wrongly there makes nobody believe
//! anything.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_EVIDENCE, MAX_INPUT_FILE};
use torrens_core::committee::ReplicaId;
use torrens_link::internal::client_state;

/// What a replica said, and why no correct one does.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lie {
    /// Its peer id, which unlike its seat is the same in every epoch.
    pub replica: u8,
    /// In a few words.
    pub what: String,
    /// As it came, cut if it is long.
    pub evidence: String,
}

#[derive(Default)]
pub struct Liars {
    file: Option<PathBuf>,
    known: Mutex<BTreeMap<ReplicaId, Lie>>,
}

impl Liars {
    /// Those in this file, if there is one.
    pub fn load(file: Option<PathBuf>) -> Self {
        let size = |file: &PathBuf| fs::metadata(file).map_or(0, |metadata| metadata.len());
        let text = file.as_ref().filter(|file| size(file) <= MAX_INPUT_FILE).and_then(|file| fs::read(file).ok());
        let lies: Vec<Lie> = text.and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
        let known = lies.into_iter().map(|lie| (ReplicaId(lie.replica), lie)).collect();
        Self { file, known: Mutex::new(known) }
    }

    /// Where they are kept.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    pub fn has(&self, id: ReplicaId) -> bool {
        self.known().contains_key(&id)
    }

    pub fn all(&self) -> Vec<Lie> {
        self.known().values().cloned().collect()
    }

    /// Remembers a lie, also for later commands if that is possible.
    pub fn note(&self, id: ReplicaId, what: &str, evidence: &[u8]) {
        tracing::warn!(peer_id = id.0, "replica sent an invalid reply: {what}");
        let evidence = String::from_utf8_lossy(&evidence[..evidence.len().min(MAX_EVIDENCE)]).into_owned();
        let mut known = self.known();
        known.insert(id, Lie { replica: id.0, what: what.into(), evidence });
        let Some(file) = &self.file else { return };
        let lies: Vec<&Lie> = known.values().collect();
        let text = serde_json::to_vec_pretty(&lies).expect("plain strings");
        if let Err(error) = client_state::save(file, &text) {
            tracing::warn!("{}: {error}; the evidence was not saved", file.display());
        }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<ReplicaId, Lie>> {
        self.known.lock().expect("never poisoned: nothing panics while it is held")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_reply_is_recorded_with_its_evidence() {
        let folder = tempfile::tempdir().unwrap();
        let file = || Some(folder.path().join("state/network.liars"));
        let liars = Liars::load(file());
        assert!(!liars.has(ReplicaId(2)));
        liars.note(ReplicaId(2), "gave another outcome", b"{}");
        liars.note(ReplicaId(2), "gave a false receipt", &vec![b'x'; 2 * MAX_EVIDENCE]);
        let later = Liars::load(file());
        assert!(later.has(ReplicaId(2)) && !later.has(ReplicaId(1)));
        assert_eq!((later.all(), later.all()[0].evidence.len()), (liars.all(), MAX_EVIDENCE));
        fs::write(file().unwrap(), "nonsense").unwrap();
        assert!(Liars::load(file()).all().is_empty());
    }
}
