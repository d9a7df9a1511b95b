//! `torrens operator check`

use std::path::{Path, PathBuf};

use serde_json::json;
use zeroize::Zeroizing;

use super::recover::usage;
use crate::cli::local_time;
use crate::cli::operators::locked_key;
use crate::cli::operators::proposal::notes;
use crate::cli::operators::secrets::SecretsArgs;
use crate::cli::operators::setup::key_copy;
use crate::cli::operators::status::operator::{client_of, text, to_json};
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::output::{Exit, Failure, Report};
use crate::cli::support::spinner::spinner;
use crate::cli::support::views::problems::sentence;
use crate::cli::support::{packaged, pasted};
use crate::limits::OPERATOR_CHECK_VALIDITY;
use torrens_client::{Client, keyfile};
use torrens_core::internal::{ApprovalKey, MemberSecret};
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::internal::{Note, SignedNote};
use torrens_server::config::root_share::ShareFile;
use torrens_server::internal::checks::{Evidence, Operator, Proof};
use torrens_server::node::passphrase;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it with --offline where a secret or a mirrored backup is kept. That uses no network, and prints a proof without any
secret. Then pass the proofs to this command on the replica. It compares them with the cluster, and records the results for
`torrens status`. There it also asks for the passphrase of secrets.key, even if that is sealed to a TPM.

The exit code is 1 if a check fails, and 2 if a file cannot be opened or is not this member's.

Examples:
  torrens operator check --offline --approval-key approval.key --root-share /media/usb/root-share.key > secrets.proof
  torrens operator check --offline --backup /srv/mirror/torrens > backup.proof
  torrens operator check secrets.proof backup.proof
  torrens operator check --backup /mnt/nas/torrens")]
pub struct Args {
    /// Output of this command with --offline, or a file that contains it
    #[arg(value_name = "PROOF", conflicts_with = "offline")]
    proofs: Vec<String>,
    /// Print a proof to take to the replica
    #[arg(long)]
    offline: bool,
    /// Your offline approval key
    #[arg(long, value_name = "FILE", requires = "offline")]
    approval_key: Option<PathBuf>,
    /// Your share of a root's key; may be repeated
    #[arg(long, value_name = "FILE", requires = "offline")]
    root_share: Vec<PathBuf>,
    /// The registry key, if you hold it
    #[arg(long, value_name = "FILE")]
    registry_key: Option<PathBuf>,
    /// Directory with your copy of secrets.key
    #[arg(long, value_name = "DIR")]
    key_copy: Option<PathBuf>,
    /// A backup on another disk or machine, or a directory of backups
    #[arg(long, value_name = "DIR")]
    backup: Option<PathBuf>,
    /// The replica's directory
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    #[command(flatten)]
    secrets: SecretsArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let proof = Proof { made: local_time(), evidence: self.gather().map_err(usage)? };
        if self.offline { self.print(proof) } else { self.judge(proof).await }
    }

    fn passphrase(&self, file: &Path) -> Result<Zeroizing<String>, String> {
        if self.secrets.passphrase_file.is_none() {
            eprintln!("Opening {}.", file.display());
        }
        passphrase::find(self.secrets.passphrase_file.as_deref(), None)
    }

    fn gather(&self) -> anyhow::Result<Vec<Evidence>> {
        let mut evidence = Vec::new();
        for path in &self.root_share {
            evidence.push(Evidence::of_share_file(&ShareFile::read(path, &|| self.passphrase(path))?));
        }
        if let Some(path) = &self.registry_key {
            evidence.push(Evidence::RegistryKey(locked_key::load(path, &|| self.passphrase(path))?.public()));
        }
        if let Some(directory) = &self.key_copy {
            evidence.push(Evidence::of_key_copy(
                directory,
                &key_copy::open(directory, self.secrets.passphrase_file.as_deref())?.0,
            )?);
        }
        if let Some(path) = &self.backup {
            evidence.push(Evidence::of_backup(path, &spinner())?);
        }
        Ok(evidence)
    }

    fn print(&self, mut proof: Proof) -> Result<Report, Failure> {
        if let Some(path) = &self.approval_key {
            let key = ApprovalKey::from(keyfile::load_any(path)?);
            let note = Note::KeyProof { made: proof.made }.sign_with(&key).to_string();
            proof.evidence.push(Evidence::ApprovalKey { key: key.public(), note: Some(note) });
        }
        if proof.evidence.is_empty() {
            return Err(usage(
                "name what to check with --approval-key, --root-share, --registry-key, --key-copy or --backup",
            ));
        }
        let is_damaged = proof.evidence.iter().any(|it| matches!(it, Evidence::DamagedBackup { .. }));
        let (exit, result, verdict) = match is_damaged {
            true => (Exit::Faulty, "failed", "The backup is unusable. To record that"),
            false => (Exit::Accepted, "intact", "The files are intact. To see whether they are current"),
        };
        eprintln!("{verdict}, run `torrens operator check PROOF` on the replica.");
        Ok(Report { exit, text: format!("{proof}\n"), json: json!({ "result": result, "proof": proof.to_string() }) })
    }

    async fn judge(&self, mut own: Proof) -> Result<Report, Failure> {
        let (now, keys) = (own.made, self.secrets.directory(&self.dir));
        let proofs = self.proofs.iter().map(|text| pasted::find(text, "proof", Proof::parse));
        let proofs = proofs.collect::<Result<Vec<_>, _>>()?;
        if let Some(old) = proofs.iter().find(|proof| proof.made.later_by(OPERATOR_CHECK_VALIDITY.as_secs()) < now) {
            return Err(usage(format!(
                "a proof is dated {}: check that machine's clock, and make a new one",
                old.made
            )));
        }
        let (identity, member_key, is_locked) = key_copy::open(keys, self.secrets.passphrase_file.as_deref())
            .map(|(it, passphrase)| {
                (it.identity.public(), MemberSecret::of(&it.identity).identity(), passphrase.is_some())
            })
            .map_err(usage)?;
        let client = client_of(&self.dir, &self.cluster)?;
        let settings = client.settings().await?;
        let settings =
            settings.ok_or_else(|| usage(format!("this command needs protocol version {WITH_PROPOSALS}")))?;
        let operator = Operator::read(&self.dir, keys, &client, &settings).await.map_err(usage)?;
        let mut operator = operator.ok_or_else(|| usage("this replica is not a member now"))?;
        own.evidence.extend(is_locked.then_some(Evidence::Passphrase));
        if [identity, member_key].contains(&operator.member.approval_key) {
            own.evidence.push(Evidence::ApprovalKey { key: operator.member.approval_key, note: None });
        }

        let mut checks = Vec::new();
        for proof in proofs.iter().chain([&own]) {
            for evidence in &proof.evidence {
                let item = operator.item_of(evidence, identity);
                let item = item.map_err(|error| usage(format!("{error}; nothing was recorded")))?;
                checks.push((item, evidence, proof.made.min(now)));
            }
        }
        let mut failures = Vec::new();
        for (item, evidence, time) in checks {
            match (operator.judge(item, evidence, time), evidence) {
                (Err(error), _) => failures.push(format!("{error:#}")),
                (Ok(()), Evidence::ApprovalKey { note: Some(note), .. }) => publish(&client, note).await,
                (Ok(()), _) => {}
            }
        }
        operator.save().map_err(usage)?;
        let standings = operator.standings();
        let mut text = text(&standings);
        text.extend(failures.iter().map(|failure| sentence(failure) + "\n"));
        let due = standings.iter().filter(|it| it.failure.is_none() && it.is_due(now));
        text.extend(due.map(|it| format!("To prove the {}, run {}.\n", it.item, operator.remedy(it.item))));
        let (exit, result) = if failures.is_empty() { (Exit::Accepted, "passed") } else { (Exit::Faulty, "failed") };
        Ok(Report {
            exit,
            text,
            json: json!({ "result": result, "failures": failures, "checks": to_json(&standings) }),
        })
    }
}

/// Shows the other members that the approval key works, which also confirms a new one. The check has passed regardless.
async fn publish(client: &Client, note: &str) {
    let Some(note) = SignedNote::parse(note).filter(|it| matches!(it.note, Note::KeyProof { .. })) else { return };
    let why = match notes::submit(client, &note).await {
        Ok(Err(denial)) if denial.code != "already-signed" => denial.text(),
        Ok(_) => return,
        Err(Failure::Usage(why) | Failure::NotConfirmed(why)) => why,
    };
    tracing::warn!("the cluster has not recorded the proof of the approval key: {}", why.trim_end());
}
