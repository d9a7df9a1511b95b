//! Remembers where the agent's account has had a consent record, so that a missing one is recognized as removed.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use torrens_client::internal::durable;
use torrens_client::report::TitleReport;
use torrens_core::crypto::digest::hash;
use torrens_zone::name::Name;

/// The state of the records that have no file. An account from an earlier release lacks it.
const DEFAULT: &str = "default";

/// What is known about the consent record at one name, in one registration of a title.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// The agent has neither published nor seen it since the account was created.
    Unpublished,
    /// The agent may have published it after this sequence number, or with `None` at any time.
    Uncertain {
        after: Option<u64>,
    },
    /// It existed at this sequence number, when the title had these owner keys.
    Published {
        sequence: u64,
        owners: Vec<String>,
    },
    Removed,
}

/// A directory with one file for each record.
pub struct ConsentLog(PathBuf);

impl ConsentLog {
    pub fn open(folder: &Path, is_new_account: bool) -> io::Result<Self> {
        if is_new_account && folder.exists() {
            durable::remove_dir_all(folder)?;
        }
        durable::create_dir_all(folder, 0o700)?;
        if is_new_account {
            durable::replace(&folder.join(DEFAULT), &serde_json::to_vec(&State::Unpublished)?, 0o600)?;
        }
        Ok(Self(folder.to_owned()))
    }

    pub fn get(&self, title: &TitleReport, owner: &Name) -> io::Result<State> {
        for path in [self.path(title, owner), self.0.join(DEFAULT)] {
            match std::fs::read(path) {
                Ok(bytes) => return Ok(serde_json::from_slice(&bytes).unwrap_or(State::Removed)),
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Err(_) => {}
            }
        }
        Ok(State::Uncertain { after: None })
    }

    pub fn set(&self, title: &TitleReport, owner: &Name, state: &State) -> io::Result<()> {
        if self.get(title, owner)? == *state {
            return Ok(());
        }
        durable::replace(&self.path(title, owner), &serde_json::to_vec(state)?, 0o600)
    }

    fn path(&self, title: &TitleReport, owner: &Name) -> PathBuf {
        self.0.join(hash("torrens agent consent", &[owner.as_wire(), &title.since.0.to_be_bytes()]).to_string())
    }
}
