//! The user's labels for keys. They stay in the state directory, and are never published.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use crate::cli::support::output::{Failure, readable};
use crate::limits::MAX_UI_LABEL;
use torrens_client::Client;
use torrens_client::internal::durable;

/// By the id in the access list.
type Labels = BTreeMap<String, String>;

/// Each request runs on its own thread.
static WRITER: Mutex<()> = Mutex::new(());

fn path(client: &Client) -> Option<PathBuf> {
    Some(client.journal_folder()?.with_extension("labels"))
}

fn read(path: &Path) -> io::Result<Labels> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Labels::new()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

/// An unreadable file must not lock the user out, so it yields no labels. [`set`] reports it.
pub(super) fn all(client: &Client) -> Labels {
    path(client).and_then(|path| read(&path).ok()).unwrap_or_default()
}

/// An empty label removes the entry.
pub(super) fn set(client: &Client, id: &str, label: &str) -> Result<Labels, Failure> {
    let label = label.trim();
    if label.chars().count() > MAX_UI_LABEL || label.contains(char::is_control) || readable(label) != label {
        return Err(Failure::Usage(format!("a label is one line of at most {MAX_UI_LABEL} visible characters")));
    }
    let path = path(client).ok_or_else(|| Failure::Usage("labels need a state directory: pass --state".into()))?;
    let _writer = WRITER.lock().unwrap_or_else(PoisonError::into_inner);
    let update = || -> io::Result<Labels> {
        let mut labels = read(&path)?;
        labels.insert(id.into(), label.into());
        labels.retain(|_, label| !label.is_empty());
        durable::create_dir_all(durable::parent(&path), 0o700)?;
        durable::replace(&path, &serde_json::to_vec_pretty(&labels)?, 0o600)?;
        Ok(labels)
    };
    update().map_err(|error| Failure::Usage(format!("cannot save the label in {}: {error}", path.display())))
}
