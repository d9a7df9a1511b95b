//! A holder's private record of one session. It stores each round's transcript durably before the reply is written, and
//! rejects any other transcript afterwards.
//!
//! Specification: `docs/auditors/cryptography.md#root-signing`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rand_core::{OsRng, RngCore};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{RootError, message};
use crate::config::ConfigError;
use torrens_client::files::file;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::dealing::holder::HolderSecret;
use torrens_core::crypto::digest::Digest;
use torrens_link::internal::durable;

const LABEL: &str = "TORRENS ROOT SESSION";

#[derive(Default, Serialize, Deserialize)]
struct Record {
    nonce: [u8; 32],
    /// For each round from the first, the digests of the previous round's messages.
    transcripts: Vec<Vec<Digest>>,
}

pub(crate) struct Journal {
    /// Locked, so that concurrent runs cannot record different transcripts.
    _lock: File,
    path: PathBuf,
    record: Record,
}

impl Journal {
    /// Opens the journal, or prepares a new one that is first written by [`Self::record`].
    pub fn open(state: &Path, request: &Digest, member: ReplicaId) -> Result<Self, ConfigError> {
        let mut journal = Self::lock(state, request, member)?;
        if journal.path.exists() {
            let text = file::read_secret(&journal.path)?;
            journal.record = message::decode(LABEL, text.as_bytes()).map_err(|_| {
                ConfigError::new(&journal.path, None, "the session's state is damaged: start again with a new request")
            })?;
        } else {
            OsRng.fill_bytes(&mut journal.record.nonce);
        }
        Ok(journal)
    }

    /// Erases the journal without reading it, since it may be damaged.
    pub fn discard(state: &Path, request: &Digest, member: ReplicaId) -> Result<bool, RootError> {
        Self::lock(state, request, member)?.erase()
    }

    fn lock(state: &Path, request: &Digest, member: ReplicaId) -> Result<Self, ConfigError> {
        let lock = || {
            durable::create_dir_all(state, 0o700)?;
            let directory = File::open(state)?;
            directory.lock().map(|()| directory)
        };
        let directory = lock().map_err(|error| ConfigError::new(state, None, format!("cannot be used: {error}")))?;
        Ok(Self {
            _lock: directory,
            path: state.join(format!("{request}-{member}.session")),
            record: Record::default(),
        })
    }

    pub fn has_started(&self) -> bool {
        !self.record.transcripts.is_empty()
    }

    /// Where a member keeps its new holder keys until its share is stored.
    pub fn keys_path(&self) -> PathBuf {
        self.path.with_extension("key")
    }

    pub fn seed(&self, holder: &HolderSecret, context: &Digest) -> Zeroizing<[u8; 32]> {
        holder.session_seed(context, &self.record.nonce)
    }

    /// The messages to which the holder has replied in `round`, if it has.
    pub fn transcript(&self, round: u8) -> Option<&[Digest]> {
        self.record.transcripts.get(usize::from(round) - 1).map(Vec::as_slice)
    }

    /// Durably records the transcript for the next round.
    pub fn record(&mut self, transcript: &[Digest]) -> Result<(), ConfigError> {
        self.record.transcripts.push(transcript.to_vec());
        durable::replace_secret(&self.path, Zeroizing::new(message::encode(LABEL, &self.record)).as_bytes())
            .map_err(|error| ConfigError::new(&self.path, None, format!("cannot be written: {error}")))
    }

    /// Erases the session, including temporary files that an interrupted write left. Returns whether there was any.
    pub fn erase(&self) -> Result<bool, RootError> {
        let session = self.path.file_stem().unwrap_or_default().to_string_lossy() + ".";
        let erase = || {
            let mut erased = false;
            for entry in fs::read_dir(self.path.parent().unwrap_or(Path::new(".")))? {
                let entry = entry?;
                if entry.file_name().to_string_lossy().contains(&*session) {
                    durable::erase(&entry.path())?;
                    erased = true;
                }
            }
            durable::sync(durable::parent(&self.path)).map(|()| erased)
        };
        let failed = |error: io::Error| ConfigError::new(&self.path, None, format!("cannot be erased: {error}"));
        Ok(erase().map_err(failed)?)
    }
}
