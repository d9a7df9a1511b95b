//! The files that the set-up step of `found`, `join` and `recover` changes in a replica's directory.
//!
//! Root writes them as the directory's owner, who can change them at any time.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::config::{ReplicaFile, file};
use crate::node::members::newcomer::replace_config;
use crate::node::process::privileges::as_owner;
use torrens_link::internal::durable;

/// Not a part of `replica.toml`, because that is written later, and earlier releases refuse unknown settings.
pub(crate) const ANSWERS_FILE: &str = "setup.json";
/// The directory of the packaged backups, or null if the operator schedules the backups.
pub(crate) const BACKUPS: &str = "backups";

/// The operator's answers, by the name of the option that also gives each. A damaged file counts as empty.
#[derive(Clone)]
pub struct Answers(PathBuf);

impl Answers {
    /// `directory` is a replica's directory or a backup, and need not exist.
    pub fn of(directory: &Path) -> Self {
        Self(directory.into())
    }

    pub fn get<T: DeserializeOwned>(&self, option: &str) -> Option<T> {
        serde_json::from_value(self.read().remove(option)?).ok()
    }

    /// Returns once the answer is durable.
    pub fn set(&self, option: &str, answer: &impl Serialize) -> anyhow::Result<()> {
        let (mut all, answer) = (self.read(), serde_json::to_value(answer)?);
        if all.insert(option.into(), answer.clone()) == Some(answer) {
            return Ok(());
        }
        let (path, bytes) = (self.0.join(ANSWERS_FILE), serde_json::to_vec_pretty(&all)?);
        durable::create_dir_all(&self.0, 0o700)
            .and_then(|()| as_owner(&self.0, || durable::replace(&path, &bytes, 0o644)))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Makes the replica report a missing backup at once, even if the set-up has scheduled none.
    pub fn require_backups(&self) -> anyhow::Result<()> {
        self.set(BACKUPS, &self.get::<PathBuf>(BACKUPS))
    }

    fn read(&self) -> BTreeMap<String, Value> {
        let text = file::read(&self.0.join(ANSWERS_FILE)).ok();
        text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }
}

/// Replaces `replica.toml`, which loses its comments.
pub fn replace_settings(home: &Path, settings: ReplicaFile) -> anyhow::Result<()> {
    let path = home.join("replica.toml");
    as_owner(home, || replace_config(&path, settings).map_err(io::Error::other))
        .with_context(|| format!("cannot write {}", path.display()))
}
