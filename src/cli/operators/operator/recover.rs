//! `torrens operator recover`

mod decision;
mod explanation;
mod host;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use torrens_server::internal::check_named_files;

use self::decision::ForcedRecovery;
use self::explanation::Explanation;
use self::host::{Host, KeySource};
use super::join::{api_address, read_cluster};
use crate::cli::operators::secrets::SecretsArgs;
use crate::cli::operators::setup::backups;
pub(super) use crate::cli::operators::setup::failure as usage;
use crate::cli::operators::setup::relocation::AddressArgs;
use crate::cli::operators::setup::service::Service;
use crate::cli::support::cluster::file_or_default;
use crate::cli::support::local_replica::route_locally;
use crate::cli::support::output::{Exit, Failure, Report, readable};
use crate::cli::support::post_quantum::prefer_saved;
use crate::cli::support::spinner::spinner;
use crate::cli::support::views::problems::{sentence, statement};
use crate::cli::support::{packaged, prompt};
use crate::limits::{JOIN_POLL, RECOVERY_PATIENCE};
use torrens_client::Client;
use torrens_client::internal::Condition;
use torrens_client::seen::Seen;
use torrens_client::shell::shell_word;
use torrens_core::committee::ReplicaId;
use torrens_server::config::SecretBundle;
use torrens_server::internal::recovery::{Backups, Database, Examination, Procedure};
use torrens_server::internal::trusted_file;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examines the replica's directory, its backups and the other members. It says which procedure applies and what would be
lost, and asks before it changes anything. It runs a restart, a restore, the replacement of a lost database or a rejoin, and
deletes no database. It can be interrupted and repeated. It stops and starts the packaged service; stop and start any other
replica yourself.

On a new host, it also installs secrets.key from your copy and enables the backups. If the address has changed, it adapts
replica.toml and prints the proposal that completes the move.

If more than f databases are lost, it finds the latest state that the running replicas can prove, and signs a decision to give
up anything later. A new epoch starts when a quorum of the operators has done so. For a successor or another step that needs
people, it only gives guidance, and exits with 1.

Examples:
  torrens operator recover
  torrens operator recover --backup /mnt/nas/torrens --dry-run
  torrens operator recover --backup /mnt/nas/torrens --key-copy /media/usb/keys --dns-address 192.0.2.7
  torrens operator recover --approval-key approval.key --without 3
  torrens operator recover --cluster cluster.toml \\
    --fingerprint \"8c0d f0ac 2375 21c9 5ce3 / 77b1 09de 4a62 c813 5f2e\"")]
pub struct Args {
    /// The replica's directory, which may be missing
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    #[command(flatten)]
    secrets: SecretsArgs,
    /// A backup, or a directory of backups; may be repeated [default: where backups were last made, and the package's]
    #[arg(long, value_name = "DIR")]
    backup: Vec<PathBuf>,
    /// The cluster's cluster-pq.toml, or else its original cluster.toml [default: the one in DIR or in a backup, or from `torrens trust add`]
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,
    /// Expected cluster fingerprint, as published by the operators
    #[arg(long, value_name = "FINGERPRINT")]
    fingerprint: Option<String>,
    /// API address of a current member, if the known ones have moved or left; may be repeated
    #[arg(long, value_name = "HOST:PORT", value_parser = api_address)]
    from: Vec<String>,
    /// Directory with your copy of secrets.key, if the replica has lost its own [default: ask]
    #[arg(long, value_name = "DIR")]
    key_copy: Option<PathBuf>,
    /// Directory for future automatic backups, on another disk [default: as before, or else ask]
    #[arg(long, value_name = "DIR")]
    backups: Option<PathBuf>,
    #[command(flatten)]
    addresses: AddressArgs,
    /// Sign a forced recovery with this registered approval key instead of the replica's online key
    #[arg(long, value_name = "FILE")]
    approval_key: Option<PathBuf>,
    /// Force a recovery without the member in this seat, and give up the changes that only it has; may be repeated
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    without: Vec<u8>,
    /// Sign a forced recovery without the wait of up to five minutes; a second recovery in that time can then stop clients
    #[arg(long)]
    no_wait: bool,
    /// Only show the procedure
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let backups = self.find_backups().map_err(usage)?;
        let (secrets, keys) = self.load_secrets(&backups)?;
        let has_secrets = !matches!(keys, KeySource::Backup);
        let file = self.cluster_file(&backups).map_err(usage)?;
        let (cluster, _) = read_cluster(&file, self.fingerprint.as_deref())?;
        let homes = [self.dir.as_path()].into_iter().chain(backups.of_cluster(cluster.network));
        // Other saved state would make the client reject a cluster that was restored.
        let client = Client::new(prefer_saved(cluster, homes)?, Seen::in_memory());
        route_locally(&client, &self.dir);
        let found =
            Examination::new(&self.dir, (&secrets, has_secrets), backups, &client, &self.from, &spinner()).await;
        let mut found = found.map_err(usage)?;
        for &seat in &self.without {
            let other = found.facts.conditions.get_mut(usize::from(seat)).filter(|_| seat != found.facts.seat.0);
            *other.ok_or_else(|| usage(format!("--without {seat}: no other member has this seat")))? =
                Condition::Unreachable;
        }
        let forced = ForcedRecovery { args: &self, client: &client, found: &found };
        let reports = forced.reports().await;
        if forced.is_needed(&reports) {
            return forced.run(secrets).await;
        }
        let mut explanation = Explanation::of(&found, &reports, &client.names_in(&found.survey));
        let procedure = found.facts.procedure();
        match procedure {
            Procedure::Nothing | Procedure::Restart | Procedure::Restore | Procedure::LostDisk | Procedure::Rejoin => {}
            _ => return Ok(explanation.report(Exit::Faulty, "guidance")),
        }
        if procedure == Procedure::Restart {
            let advice = "Correct that, and check it with `torrens operator check-config`";
            check_named_files(&self.dir)
                .map_err(|error| usage(format!("the replica cannot start: {error:#}. {advice}")))?;
        }
        let host = Host::plan(&self, &client, &found, keys)?;
        host.explain(&mut explanation);
        let has_work = procedure != Procedure::Nothing || host.has_work();
        let mut report = explanation.report(Exit::Accepted, if has_work { "planned" } else { "unchanged" });
        if has_work && !self.dry_run {
            eprint!("{}", readable(&std::mem::take(&mut report.text)));
            if host.service.is_none() && found.facts.is_running && !stays_up(&found, &host) {
                return Err(usage("stop the replica, and run this command again; nothing was changed"));
            }
            if !self.yes && !prompt::confirm("Run this procedure?")? {
                return Ok(Report::refused("declined", "cancelled at the prompt: nothing was changed"));
            }
            self.execute(&found, &host, secrets, &file, &mut report).map_err(usage)?;
            if host.service.is_some() && procedure != Procedure::Rejoin && host.relocation.wanted.is_none() {
                self.await_service(&client, found.facts.seat, &mut report).await;
            }
        }
        if let Some(wanted) = &host.relocation.wanted {
            let proposal = wanted.proposal(found.facts.seat) + &self.secrets.options(&self.dir);
            report.text += &format!(
                "\nThe other members still use the old address. Propose the new one now, and have them approve it:\n\n\
                 {proposal}\n\nIf your host name is outside the cluster's zones, also change its address record.\n"
            );
            report.json["proposal"] = proposal.into();
        }
        Ok(report)
    }

    fn execute(
        &self,
        found: &Examination,
        host: &Host,
        secrets: SecretBundle,
        cluster: &Path,
        report: &mut Report,
    ) -> Result<()> {
        let key_copy = host.install_keys(&self.dir, secrets)?;
        if !stays_up(found, host) {
            host.service.iter().try_for_each(Service::stop)?;
        }
        report.json["result"] = "prepared".into();
        if found.facts.procedure() != Procedure::Nothing {
            self.repair(found, host, cluster, report)?;
        }
        if host.service.is_none() && !stays_up(found, host) {
            let dir = shell_word(&self.dir.to_string_lossy());
            report.text += &format!("Start the replica: torrens replica --dir {dir}\n");
        }
        host.start(&self.dir, key_copy)
    }

    /// Waits for the replica, and then for its first backup.
    async fn await_service(&self, earlier: &Client, seat: ReplicaId, report: &mut Report) {
        // The earlier client does not know where the replica listens now.
        let client = Client::new(earlier.anchor().clone(), Seen::in_memory());
        if let Some(proven) = earlier.configuration() {
            client.follow(&proven);
        }
        route_locally(&client, &self.dir);
        if await_readiness(&client, seat, report).await && backups::are_enabled() {
            report.text += match backups::make() {
                Ok(()) => "It has a current backup, and further ones are automatic.\n",
                Err(_) => "Its backup has failed: see `journalctl -u torrens-backup`.\n",
            };
        }
    }

    fn cluster_file(&self, backups: &Backups) -> Result<PathBuf> {
        if let Some(file) = self.cluster.clone().or(Some(trusted_file(&self.dir)).filter(|file| file.exists())) {
            return Ok(file);
        }
        backups.with_file("cluster.toml")?.map(trusted_file).or_else(|| file_or_default(None).ok()).context(
            "found no cluster.toml. Pass a backup with --backup, or download /cluster-pq.toml, or else /cluster.toml, from \
             any replica and pass it with --cluster and --fingerprint",
        )
    }

    fn repair(&self, found: &Examination, host: &Host, cluster: &Path, report: &mut Report) -> Result<()> {
        let mut kept = found.repair(&spinner())?;
        let was_incomplete = found.is_incomplete();
        if was_incomplete || found.facts.procedure() == Procedure::Rejoin {
            let rejoined = self.rejoin(host, cluster)?;
            if let Some((request, fingerprint)) =
                rejoined["request"].as_str().zip(rejoined["full_fingerprint"].as_str())
            {
                report.text += &format!(
                    "{request}\nfingerprint {fingerprint}\n\nSend this request to another member, who proposes it with \
                     `torrens proposal new rejoin`. Tell the approvers the fingerprint over a second channel.\n"
                );
                report.json["result"] = "requested".into();
                for field in ["request", "fingerprint", "full_fingerprint"] {
                    report.json[field] = rejoined[field].clone();
                }
            }
        }
        // Replacing a database needs the files that have only just arrived.
        if was_incomplete && matches!(found.facts.database, Database::Damaged(_) | Database::Diverged) {
            kept = found.repair(&spinner())?;
        }
        if let Some(kept) = kept {
            report.text += &format!("The old database is in {}.\n", kept.display());
            report.json["old_database"] = kept.display().to_string().into();
        }
        Ok(())
    }

    /// `operator rejoin` gives up root for good, so it needs a process of its own.
    fn rejoin(&self, host: &Host, cluster: &Path) -> Result<Value> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["operator", "rejoin", "--json", "--dir"]).arg(&self.dir);
        for (option, path) in [("--keys", &self.secrets.keys), ("--passphrase-file", &self.secrets.passphrase_file)] {
            if let Some(path) = path {
                command.arg(option).arg(path);
            }
        }
        command.args(host.relocation.listen.iter().map(|address| format!("--listen={address}")));
        command.args(self.from.iter().map(|address| format!("--from={address}"))).arg("--").arg(cluster);
        let output = command.stdin(Stdio::inherit()).stderr(Stdio::inherit()).output()?;
        let Ok(reply) = serde_json::from_slice::<Value>(&output.stdout) else {
            bail!("`torrens operator rejoin` failed: {}", output.status);
        };
        ensure!(
            output.status.success(),
            "`torrens operator rejoin`: {}",
            reply["message"].as_str().unwrap_or("failed")
        );
        Ok(reply)
    }
}

/// A running replica picks up the keys of a rejoin, and may be answering queries meanwhile.
fn stays_up(Examination { facts, .. }: &Examination, host: &Host) -> bool {
    let keeps_database = match facts.procedure() {
        Procedure::Rejoin => matches!(facts.database, Database::Intact { .. }),
        procedure => procedure == Procedure::Nothing,
    };
    facts.is_running && keeps_database && host.relocation.listen.is_empty()
}

/// Waits while the replica can become ready by itself, and reports how far it got. Returns whether it is ready.
async fn await_readiness(client: &Client, seat: ReplicaId, report: &mut Report) -> bool {
    let (bar, started) = (spinner(), Instant::now());
    loop {
        let survey = client.survey().await;
        let Some(own) = survey.problem_of(seat) else {
            report.text += "The replica is ready.\n";
            report.json["result"] = "ready".into();
            return true;
        };
        let (outage, condition) = (survey.outage(), survey.condition(seat));
        let is_underway = matches!(condition, Condition::Starting | Condition::RolledBack | Condition::Unreachable);
        if outage.is_some() || !is_underway || started.elapsed() > RECOVERY_PATIENCE {
            let trouble = outage.unwrap_or(own).trouble;
            let text = format!("The replica has started, but {}\n{}\n", statement(&trouble), sentence(&trouble.remedy));
            report.text += &client.names_in(&survey).annotate(&text);
            report.json["result"] = "started".into();
            return false;
        }
        bar.set_message(statement(&own.trouble));
        tokio::time::sleep(JOIN_POLL).await;
    }
}
