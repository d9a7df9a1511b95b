//! `torrens key publish`

use std::path::PathBuf;

use super::{Inventory, open_title, purpose, refuse_primary};
use crate::cli::owners::title::set::Mode;
use crate::cli::support::denial::Denial;
use crate::cli::support::edit::{EditError, Input, Notice};
use crate::cli::support::operation::{OwnerArgs, Session};
use crate::cli::support::output::{Exit, Failure, Report};
use torrens_client::edit::Edit;
use torrens_client::input::InputError;
use torrens_client::internal::keys::{Choice, Fingerprint, Key, Purpose, Slot, read_key_list};
use torrens_client::internal::owner::Endorsed;
use torrens_client::report::lines;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::protection::Protection;
use torrens_zone::prefix::Titles;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
NAME is your title or a name below it. Its other keys stay published. An SSH key's comment is not
published. A TLS record matches the certificate's key, so it survives a renewal with the same key.

Owners vouch for these keys to signed pins, also for those that are already published. So take files
and fingerprints from the keys' holders, never from a lookup or a list that the cluster supplied.
Before a rekey, repeat the command with --key for both the old and the new owner key.

From known_hosts or the output of ssh-keyscan, the keys listed for NAME are published. From a
chain, the server's own certificate is. A file with only CA certificates is refused. A self-signed
certificate without the keyCertSign usage, as `openssl req -x509` creates, counts as a server's even if
it is marked as a CA. A certificate for another name is published with a warning.

Examples:
  torrens key publish alice.names.example --key alice.key --for ssh-user id_ed25519.pub
  torrens key publish git.alice.names.example --key alice.key --for ssh-host ssh_host_ed25519_key.pub
  torrens key publish mail.alice.names.example --key alice.key --for tls --port 25 cert.pem")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// What the keys are used for
    #[arg(long = "for", value_name = "PURPOSE", value_parser = purpose())]
    purpose: Purpose,
    /// TCP port of the TLS service [default: 443]
    #[arg(long)]
    port: Option<u16>,
    /// SSH public keys in OpenSSH or RFC 4716 (PuTTY) format; for tls, a certificate or public key in PEM or DER
    #[arg(value_name = "PUBLIC_FILE", required_unless_present = "fingerprints")]
    files: Vec<PathBuf>,
    /// Sign the published key with this SHA-256 fingerprint; repeat for several
    #[arg(long = "fingerprint", value_name = "FINGERPRINT")]
    fingerprints: Vec<Fingerprint>,
    #[command(flatten)]
    mode: Mode,
}

#[derive(serde::Serialize)]
struct Vouching {
    /// Whether signed pins admit the keys.
    signed: bool,
}

impl Args {
    pub async fn run(&self) -> Result<Report, EditError> {
        if self.port.is_some() && self.purpose != Purpose::Tls {
            return Err(Failure::Usage("--port applies only to tls".into()).into());
        }
        let slot = Slot::new(self.owner.name.clone(), self.purpose, self.port).map_err(Failure::Usage)?;
        let read = |file: &PathBuf| Ok((file.clone(), read_key_list(file)?));
        let files = self.files.iter().map(read).collect::<Result<Vec<_>, Failure>>()?;
        let mut publication = Publication::read(&slot, &files).map_err(Failure::from)?;
        publication.add(&slot, &self.published(&slot).await?).map_err(|why| Failure::Usage(why.into()))?;
        let (owner, edit, is_signed) = publication.open(&self.owner).await?;
        let (name, purpose, cluster) = (&slot.name, self.purpose.as_str(), self.owner.cluster.option());
        let port = self.port.map(|port| format!(" --port {port}")).unwrap_or_default();
        let (note, pin) = match is_signed {
            true => ("Signed pins admit these keys.", " --signed --owner OWNER_KEY"),
            false => (
                "Only plain pins admit these keys: a signed pin needs the owners' signatures, and protocol version 19.",
                "",
            ),
        };
        let next = format!(
            "{note}\nTo look up the keys, and to print the pin for those who rely on them:\n  \
             torrens key lookup {name} --for {purpose}{port}{cluster}\n  torrens key pin {name}{pin}{cluster}\n"
        );
        let signs = edit.endorsement().is_some();
        let mut report = self.mode.run(&owner, Ok(edit), |applied| applied.report(&next)).await?;
        if report.exit == Exit::Accepted {
            report = report.with_fields(&Vouching { signed: is_signed });
            if signs && self.mode.dry_run {
                report.text.insert_str(0, "The owners would vouch for these keys to signed pins.\n");
            }
        }
        Ok(report)
    }

    /// The keys that `--fingerprint` selects.
    async fn published(&self, slot: &Slot) -> Result<Vec<Key>, EditError> {
        if self.fingerprints.is_empty() {
            return Ok(Vec::new());
        }
        let client = self.owner.cluster.client()?;
        let Inventory(records) = Inventory::read(&client, &client.title_of(&slot.name).await??).await?;
        let find = |fingerprint| {
            records.iter().filter(|it| it.slot == *slot).find_map(|it| it.key_with(fingerprint)).ok_or_else(|| {
                let message = format!("{fingerprint} identifies no key at {}: give the key's file", slot.owner);
                Denial::new("no-such-key", &message).into()
            })
        };
        self.fingerprints.iter().map(find).collect()
    }
}

/// Keys that were read from files.
#[derive(Default)]
pub struct Publication {
    edit: Edit,
    /// Those that could also sign for a title.
    identities: Vec<PublicKey>,
    warnings: Vec<Notice>,
}

impl Publication {
    pub fn read(slot: &Slot, files: &[(PathBuf, impl AsRef<[u8]>)]) -> Result<Self, InputError> {
        let mut all = Self::default();
        for (file, bytes) in files {
            let Choice { keys, warnings } = Choice::new(file, bytes.as_ref(), slot)?;
            all.warnings.extend(warnings.into_iter().map(|it| Notice::new("doubtful-key", it).about(&slot.name)));
            all.add(slot, &keys).map_err(|why| InputError::new(file, None, why))?;
        }
        Ok(all)
    }

    fn add(&mut self, slot: &Slot, keys: &[Key]) -> Result<(), &'static str> {
        self.identities.extend(keys.iter().filter_map(|key| key.as_owner()));
        self.edit = slot.publish(std::mem::take(&mut self.edit), keys)?;
        Ok(())
    }

    /// Opens the title that contains the host, and adds the warnings that depend on it. Also returns whether the
    /// keys will be signed.
    pub async fn open(self, args: &OwnerArgs) -> Result<(Session, Input, bool), EditError> {
        let (owner, changes) = (open_title(args).await?, self.edit.changes(&[].into()));
        let listed = changes.iter().filter_map(|change| match change {
            RecordChange::Put { name, rrset } => Some(lines(name, rrset)),
            RecordChange::Delete { .. } => None,
        });
        refuse_primary(&owner, "add", Vec::from_iter(listed.flatten())).await?;
        let Endorsed { edit, is_signed, version, protection } = owner.api().endorse(self.edit).await?;
        let warnings = protection.map(|it| warnings(&it, version, &self.identities, &changes)).unwrap_or_default();
        Ok((owner, Input::from(edit).warn(self.warnings).warn(warnings), is_signed))
    }
}

fn warnings(protection: &Protection, version: u16, published: &[PublicKey], changes: &[RecordChange]) -> Vec<Notice> {
    let Protection { owners, lock, recovery, delegates, .. } = protection;
    let mut warnings = Vec::new();
    for (role, keys) in [("owns", Some(owners)), ("locks", lock.as_ref()), ("can recover", recovery.as_ref())] {
        if keys.is_some_and(|keys| keys.count(published) > 0) {
            let message = format!(
                "this key also {role} the title. A thief, or a server that you forward your SSH agent to, could use it to take \
                 the name: publish a separate key"
            );
            warnings.push(Notice::new("key-reused", message));
        }
    }
    for key in delegates.iter().map(|delegate| delegate.key) {
        if changes.iter().any(|change| protection.is_delegated_under(version, Titles::Prefixes, &[key], change)) {
            let message = format!("the delegated key {key} can change these records, and so publish keys of its own");
            warnings.push(Notice::new("delegate-can-publish", message));
        }
    }
    warnings.dedup();
    warnings
}
