//! `torrens replica`: one replica, in the foreground.

use std::path::PathBuf;

use crate::cli::support::signals::stop;

use super::log;
use torrens_server::config::ReplicaFile;
use torrens_server::internal::{report_standby, serve_only};
use torrens_server::node::clock::{self, ConfirmedDate};
use torrens_server::node::migration;
use torrens_server::node::remedy::with_remedy;
use torrens_server::node::run::{self, Conduct};

/// Run one replica in the foreground, until SIGTERM or Ctrl-C. SIGHUP is ignored.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
After a failure, `torrens operator recover` finds the procedure that applies.

Lost or damaged database: start once with --lost-disk. The replica asks its peers for its last block, syncs the signed
state from them and rejoins under the same identity. It needs secrets.key and, after an epoch change, shares/.
A database restored from a backup needs no option; the replica detects the rollback. In both cases the replica counts as
one of the f tolerated faults (of 3f + 1 replicas) until /readyz returns 200, so do not stop another replica before then.
With all peers running, this takes seconds.

More than f disks lost or restored at once: consensus stops, and /readyz reports this. Start every replica, and have a quorum
of the operators run `torrens operator recover`. They sign a decision to give up whatever no running replica can prove.

Before protocol version 18, restart the waiting replicas with --skip-startup-check instead, after all have run for a minute.
Confirmed changes can be lost, and one member can bring them back later (docs/older-releases.md). The option has no effect
once the replica's directory has recorded version 18, or a later epoch than the database's. A directory that was rebuilt,
restored from an older backup or offline during the activation has no such record: the option then discards the history of
version 18 too, so ask the other operators first.

Examples:
  torrens replica --dir demo/replica-1
  torrens replica --dir /var/lib/torrens.new --standby 5300
  torrens replica --dir demo/replica-1 --serve-only
  torrens replica --dir demo/replica-1 --lost-disk")]
pub struct ReplicaArgs {
    /// The replica's directory, with replica.toml, secrets.key and data
    #[arg(long, value_name = "DIR", default_value = crate::cli::support::packaged::DIR)]
    dir: PathBuf,
    /// Replace a lost or damaged database with an empty one and sync the state from peers
    #[arg(long)]
    lost_disk: bool,
    /// Serve the stored zones, transfers and CRLs, without loading the rest of the state or joining consensus. For a replica
    /// that keeps aborting or hanging
    #[arg(long, conflicts_with_all = ["lost_disk", "speak_at_once"])]
    serve_only: bool,
    /// Read the passphrase for encrypted keys (see `torrens operator lock`) from this file instead of prompting
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Rejoin consensus without waiting for peers to pass this replica's lost rounds. Unsafe, and only for
    /// clusters before protocol version 18 (see below)
    #[arg(long = "skip-startup-check", alias = "speak-at-once")]
    speak_at_once: bool,
    /// Today's date, to confirm the system clock after the whole cluster was down for more than 30 days
    #[arg(long, value_name = "YYYY-MM-DD")]
    confirm_date: Option<ConfirmedDate>,
    /// Serve DNS on this port instead of the configured ones, without encrypted DNS and NOTIFY. For a successor's
    /// replica, while the old one on this machine still answers resolvers
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    standby: Option<u16>,
    /// Exit when standard input is closed, so that the replica does not outlive its parent process
    #[arg(long)]
    until_stdin_ends: bool,
    /// Serve altered DNS answers and invalid signature shares (for tests)
    #[cfg(debug_assertions)]
    #[arg(long)]
    misbehave: bool,
    /// Support protocol versions only up to this one, like an earlier release (for tests)
    #[cfg(debug_assertions)]
    #[arg(long, value_name = "VERSION")]
    known_rules: Option<u16>,
    /// One-way latency to add to messages to peers, in milliseconds (for tests)
    #[cfg(debug_assertions)]
    #[arg(long, value_name = "MS", default_value_t = 0)]
    link_delay: u64,
}

impl ReplicaArgs {
    pub fn run(self) -> anyhow::Result<()> {
        self.serve().map_err(with_remedy)
    }

    fn serve(self) -> anyhow::Result<()> {
        let conduct = Conduct {
            lost_disk: self.lost_disk,
            speak_at_once: self.speak_at_once,
            #[cfg(debug_assertions)]
            misbehave: self.misbehave,
            #[cfg(debug_assertions)]
            known_rules: self.known_rules,
            #[cfg(debug_assertions)]
            link_delay: std::time::Duration::from_millis(self.link_delay),
        };
        migration::check_current(&self.dir)?;
        let mut file = ReplicaFile::read(&self.dir.join("replica.toml"))?;
        log::start(file.config.log);
        if let Some(port) = self.standby {
            tracing::warn!("standby: serving DNS on port {port} only. Restart without --standby to answer resolvers");
            file.stand_by(port);
            report_standby(port);
        }
        if let Some(date) = self.confirm_date {
            match date.matching_time() {
                Some(time) => clock::confirm(time),
                None => tracing::warn!("ignoring --confirm-date {date}: the system clock reads {}", clock::system()),
            }
        }
        let (passphrase_file, stop) = (self.passphrase_file.as_deref(), stop(self.until_stdin_ends));
        if self.serve_only {
            serve_only(&self.dir, &file, passphrase_file, stop)
        } else {
            run::run_file(&self.dir, &file, conduct, passphrase_file, stop)
        }
    }
}
