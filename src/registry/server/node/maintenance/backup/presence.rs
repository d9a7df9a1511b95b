//! Notices that the newest backup was deleted, or that its storage is unavailable.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::thread::{Builder, JoinHandle};
use std::time::Instant;

use super::manifest::FILE;
use crate::limits::BACKUP_STORAGE_TIMEOUT;

/// A network file system can block forever, so one detached thread at a time looks for the backup.
#[derive(Default)]
pub(super) struct Presence {
    probe: Option<Probe>,
    missing: Option<PathBuf>,
}

struct Probe {
    backup: PathBuf,
    started: Instant,
    is_missing: JoinHandle<bool>,
}

impl Presence {
    /// Returns the result of the previous probe, and starts the next. Never blocks.
    pub fn is_missing(&mut self, backup: &Path) -> bool {
        if let Some(probe) = self.probe.take_if(|it| it.is_missing.is_finished()) {
            self.missing = probe.is_missing.join().unwrap_or(true).then_some(probe.backup);
        }
        if self.probe.as_ref().is_none_or(|it| it.backup != backup) {
            let manifest = backup.join(FILE);
            // The replica may be unable to enter a backup that root has made.
            let look = move || fs::metadata(manifest).is_err_and(|error| error.kind() != ErrorKind::PermissionDenied);
            let thread = Builder::new().name("backup-probe".into()).spawn(look).ok();
            self.probe = thread.map(|is_missing| Probe { backup: backup.into(), started: Instant::now(), is_missing });
        }
        self.missing.as_deref() == Some(backup)
            || self.probe.as_ref().is_some_and(|it| it.started.elapsed() > BACKUP_STORAGE_TIMEOUT)
    }
}
