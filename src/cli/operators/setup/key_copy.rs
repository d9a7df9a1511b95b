//! Writes and proves the operator's encrypted copy of `secrets.key`.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use zeroize::Zeroizing;

use super::questions::{ask_or, can_ask, report_stored};
use super::{SECRETS, failure, progress, service};
use crate::cli::support::output::Failure;
use crate::cli::support::packaged;
use torrens_client::Cluster;
use torrens_client::configuration::ProvenConfiguration;
use torrens_client::internal::durable;
use torrens_server::config::SecretBundle;
use torrens_server::config::secrets::Superseded;
use torrens_server::internal::checks::{self, Evidence, Item};
use torrens_server::internal::setup::Answers;
use torrens_server::node::ceremony::cluster_file;
use torrens_server::node::passphrase;

pub const OPTION: &str = "key-copy";
const NONE: &str = "none";

/// Chooses the directory for a new member's copy. `None` if the operator wants none, or already has one.
pub fn choose(home: &Path, named: Option<&Path>, suggested: Option<&Path>) -> Result<Option<PathBuf>, Failure> {
    let has_keys = home.join("replica.toml").exists();
    let check_new = |path: &Path| match check(home, path)? {
        path if !has_keys && path.join(SECRETS).exists() => {
            Err(format!("{} has the keys of another member: choose another directory", path.display()))
        }
        path => Ok(path),
    };
    if let Some(path) = named {
        return check_new(path).map(Some).map_err(failure);
    }
    match Answers::of(home).get::<Option<PathBuf>>(OPTION) {
        _ if checks::is_proved(home, Item::KeyCopy) => Ok(None),
        Some(None) => Ok(None),
        Some(Some(path)) if !service::is_installed(home) => {
            report_stored(OPTION, &path.to_string_lossy());
            check_new(&path).map(Some).map_err(failure)
        }
        _ => ask(home, suggested, check_new),
    }
}

/// Offers the directory of the last copy. Without a terminal, returns `None`.
pub fn ask(
    home: &Path,
    suggested: Option<&Path>,
    check: impl Fn(&Path) -> Result<PathBuf, String>,
) -> Result<Option<PathBuf>, Failure> {
    if !can_ask() {
        return Ok(None);
    }
    // The service's user can edit the stored answer, and must not choose where root writes a new copy.
    let is_trusted = |path: &PathBuf| !service::is_installed(home) || path.join(SECRETS).exists();
    let stored = Answers::of(home).get::<PathBuf>(OPTION).filter(is_trusted);
    let default = stored.as_deref().or(suggested).map_or(NONE.into(), Path::to_string_lossy);
    let question = "Directory on removable storage for an encrypted copy of secrets.key, or `none`";
    let path = ask_or(question, &default, |text| (text != NONE).then(|| check(Path::new(text))).transpose())?;
    Answers::of(home).set(OPTION, &path).map_err(failure)?;
    Ok(path)
}

/// Returns the canonical path.
pub fn check(home: &Path, path: &Path) -> Result<PathBuf, String> {
    let invalid = |cause: &str| format!("cannot keep a copy of {SECRETS} in {}: {cause}", path.display());
    let path = super::resolve(path).ok_or_else(|| invalid("its parent directory does not exist"))?;
    let is_within = |dir: &Path| dir.canonicalize().is_ok_and(|dir| path.starts_with(dir));
    if is_within(home) || is_within(Path::new(packaged::KEYS)) || path.join("replica.toml").exists() {
        return Err(invalid("it belongs to a replica or a backup; choose removable storage"));
    }
    let existing = if path.exists() { &path } else { durable::parent(&path) };
    tempfile::NamedTempFile::new_in(existing).map_err(|error| invalid(&error.to_string()))?;
    Ok(path)
}

/// Opens the copy in `directory`, and returns it with its passphrase, if it has one.
pub fn open(directory: &Path, passphrase_file: Option<&Path>) -> Result<(SecretBundle, Option<Zeroizing<String>>)> {
    let entered = OnceCell::new();
    let ask = || {
        if passphrase_file.is_none() {
            progress(&format!("Opening {}.", directory.join(SECRETS).display()));
        }
        passphrase::find(passphrase_file, None)
    };
    let secrets = SecretBundle::of_copy(directory, &|| entered.get_or_init(ask).clone())?;
    Ok((secrets, entered.into_inner().and_then(Result::ok)))
}

/// Whether the replica has saved a proof that the cluster has replaced the founding shares. The replica can forge
/// this, so it must never justify an erasure.
fn is_reshared(home: &Path) -> Result<bool> {
    let cluster = Cluster::load(&cluster_file(home))?;
    let proven = ProvenConfiguration::load_for(&home.join("configuration.json"), &cluster);
    Ok(proven.is_some_and(|proven| proven.configuration().resharings() > 0))
}

/// A copy that can be written without further questions.
pub struct KeyCopy {
    pub directory: PathBuf,
    passphrase: Zeroizing<String>,
    /// The copy that it replaces.
    old: Option<SecretBundle>,
}

impl KeyCopy {
    /// An existing copy keeps its passphrase. A new one gets `known`, or else one from the operator.
    pub fn prepare(
        directory: PathBuf,
        passphrase_file: Option<&Path>,
        known: Option<Zeroizing<String>>,
    ) -> Result<Self> {
        let old = directory.join(SECRETS).exists().then(|| open(&directory, passphrase_file)).transpose();
        let (old, kept) =
            old.context("cannot replace the existing copy; to make a new one, use another directory")?.unzip();
        let passphrase = kept.flatten().or(known).map_or_else(|| passphrase::choose(passphrase_file, None), Ok);
        Ok(Self { directory, passphrase: passphrase.map_err(anyhow::Error::msg)?, old })
    }

    /// Whether the directory had no copy.
    pub fn is_new(&self) -> bool {
        self.old.is_none()
    }

    pub fn check_owner(&self, secrets: &SecretBundle) -> Result<()> {
        let is_own = self
            .old
            .as_ref()
            .is_none_or(|old| (old.id, old.identity.public()) == (secrets.id, secrets.identity.public()));
        ensure!(is_own, "{} has the keys of another member, and was not changed", self.directory.display());
        Ok(())
    }

    /// The shares that the old copy has and `secrets` lacks.
    pub fn loss(&self, secrets: &SecretBundle) -> Option<Superseded> {
        let old = self.old.as_ref().filter(|old| !old.is_remainder_of(secrets))?;
        let loses_rsa = !old.rsa_share.is_empty() && secrets.rsa_share.is_empty();
        Some(if loses_rsa { Superseded::All } else { Superseded::AllButRsa })
    }

    /// The copy must get no superseded share, and lose no current one.
    fn check_shares(&self, home: &Path, secrets: &SecretBundle, proven: Option<Superseded>) -> Result<()> {
        self.check_owner(secrets)?;
        ensure!(
            !secrets.has_founding_shares() || !is_reshared(home)?,
            "{SECRETS} still has the founding shares: wait until the replica is ready, and run `torrens operator \
             erase-shares --key-copy DIR`"
        );
        ensure!(
            self.old.as_ref().is_none_or(|old| secrets.is_remainder_of(old)) && self.loss(secrets) <= proven,
            "the copy in {} has other keys than the replica's {SECRETS}, and was not changed",
            self.directory.display()
        );
        Ok(())
    }

    /// Overwrites any old copy once the new one is durable, and reads that back. Returns why it does not count as
    /// proved, if it does not. The copy may lose only the shares that are `proven` to be superseded.
    pub fn write(&self, home: &Path, secrets: &SecretBundle, proven: Option<Superseded>) -> Result<Option<String>> {
        self.check_shares(home, secrets, proven)?;
        let (directory, path) = (&self.directory, self.directory.join(SECRETS));
        let text = secrets.to_locked_text(&self.passphrase);
        let written = durable::create_dir_all(directory, 0o700).and_then(|()| match self.old {
            Some(_) => durable::replace_secret(&path, text.as_bytes()),
            None => durable::create(&path, text.as_bytes(), 0o600),
        });
        written.with_context(|| format!("cannot write {}", path.display()))?;
        Answers::of(home).set(OPTION, directory)?;
        let prove = || {
            let copy = SecretBundle::of_copy(directory, &|| Ok(self.passphrase.clone()))?;
            checks::record_new(home, &Evidence::of_key_copy(directory, &copy)?)
        };
        Ok(prove().err().map(|error| format!("{} was written, but failed its check: {error:#}", path.display())))
    }
}
