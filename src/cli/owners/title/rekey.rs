//! `torrens title rekey`

use std::path::PathBuf;

use super::keep::{Keep, losses};
use super::pins::warn_of_pins;
use crate::cli::support::access::{AccessList, Change, ChangeReport, DryRun, SweepArgs, read_signers};
use crate::cli::support::cluster::public_key;
use crate::cli::support::operation::{Done, OwnerArgs, refusal};
use crate::cli::support::output::{Failure, Report};
use torrens_client::Refused;
use torrens_client::owner::Error;
use torrens_client::signer::Signer;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::{KeySet, Protection};
use torrens_registry::internal::signed::{Parties, Quorum};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
If the old key was stolen, add --stolen. The same request then ends all delegated keys, published
keys, ACME accounts and orders, certificates, offers, drafts and pending requests, except what you
name with --keep. The command lists what is left for you to check, such as NS records and second keys.

Without --stolen, delegated and published keys stay. ACME authorizations are removed, and
certificates are revoked unless you add --keep-certificates.

If the owner key is lost, sign with the recovery keys. The change is then delayed so that the owner
can cancel it; apply it afterwards with `torrens title complete`. There is no delay if the recovery
keys sign together with the lock key or the owner key.

Examples:
  torrens title rekey alice.names.example. --key alice.key --new-key new.key --keep-certificates
  torrens title rekey alice.names.example. --key recovery.key --new-key new.key
  torrens title rekey alice.names.example. --stolen --key lock.key --key recovery.key --new-key new.key
  torrens title rekey alice.names.example. --key alice.key --key bob.key --replace ed25519:… --new-key new.key")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// New owner key: a file from `torrens key generate`, or the .pub file of a key in your SSH agent
    #[arg(long, value_name = "FILE")]
    new_key: PathBuf,
    /// With several owners: replace only this one, and keep the threshold
    #[arg(long, value_name = "PUBKEY", value_parser = public_key)]
    replace: Option<PublicKey>,
    /// With several owners: replace them all with the new key
    #[arg(long, conflicts_with = "replace")]
    sole_owner: bool,
    /// Also end all access that a thief of the old key can have granted
    #[arg(long, conflicts_with = "keep_certificates", group = "sweep")]
    stolen: bool,
    /// Also remove this co-owner, lock or recovery key, such as one that the thief added; repeat for several
    #[arg(long, value_name = "PUBKEY", value_parser = public_key, requires = "stolen")]
    remove: Vec<PublicKey>,
    #[command(flatten)]
    sweep: SweepArgs,
    #[command(flatten)]
    certificates: Keep,
    #[command(flatten)]
    preview: DryRun,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut owner = self.owner.open()?;
        let new = Signer::load(&self.new_key)?;
        let public = new.public();
        if !owner.signers().contains(&public) {
            owner.others.push(new);
        }
        let list = match read_signers(&owner.client, &owner.name).await? {
            Ok(list) => list,
            Err(missing) => return Ok(missing),
        };
        let protection = match self.protection(&list, public) {
            Ok(protection) => protection,
            Err(error) => return refusal(&owner.client, error).await,
        };
        let warnings = warn_of_pins(&owner.client, &owner.name, &list.protection.owners, &protection.owners).await;
        // With --replace, the threshold is copied from the replicas.
        let api = owner.api().naming(Parties::owned_by(Quorum::new(self.replace.is_none().into(), &[public])));
        let outcome = if self.stolen {
            Box::pin(self.sweep.run(&owner, api.rescue(list, protection)?, self.preview)).await?
        } else {
            let action = self.certificates.action(Action::Protect { protection: Box::new(protection) }, list.version);
            self.preview.submit(&owner, Ok(api.request_on(list, action).await)).await?
        };
        let mut report = match outcome {
            (Done::Told(report), _) => report,
            (Done::Accepted(accepted), change) => change.add_to(accepted.report(&self.summary(public, &change))),
        };
        report.json["warnings"] = warnings.into();
        Ok(report)
    }

    fn protection(&self, list: &AccessList, new: PublicKey) -> Result<Protection, Error> {
        let refused = |message| Err(Error::Refused(Refused { code: "bad-protection".into(), message }));
        let owners = match (self.replace, list.protection.owners.keys()) {
            (Some(old), _) => list.replace_owner(old, new)?,
            (None, keys) if self.stolen && keys == [new] => {
                return refused("--new-key is the stolen key: generate another".into());
            }
            (None, keys) if keys.len() == 1 || self.sole_owner => KeySet::one(new),
            (None, keys) => {
                let keys: String = keys.iter().map(|key| format!("\n  {key}")).collect();
                return refused(format!(
                    "the name has several owners. Choose one with --replace PUBKEY, or replace all with --sole-owner:{keys}"
                ));
            }
        };
        list.rekeyed(owners, &self.remove)
    }

    fn summary(&self, new: PublicKey, change: &Change) -> String {
        let (name, cluster) = (&self.owner.name, self.owner.cluster.option());
        let owners = if self.replace.is_some() { format!("{new} and any other owners") } else { new.to_string() };
        if change.is_delayed() {
            let (key, keep) = (self.new_key.display(), self.certificates.option());
            return format!(
                "{name} will belong to {owners} unless the change is cancelled. To see when the delay ends, and then apply it:\n  \
                 torrens title show {name}{cluster}\n  torrens title complete {name} --key {key}{keep}{cluster}\n"
            );
        }
        let mut text = format!("{name} belongs to {owners}\n{}", losses(change, name));
        if self.stolen {
            text += &format!(
                "The thief can also have changed other records, and blocked your TLS keys. To check:\n  \
                 torrens title export {name}{cluster}\n  torrens cert blocked {name}{cluster}\n"
            );
        }
        text
    }
}
