//! `torrens replica`: one replica, in the foreground.

use std::io::Read;
use std::path::PathBuf;

use tokio::signal::unix::{SignalKind, signal};

use super::log;
use crate::config::ReplicaFile;
use crate::node::clock::{self, ConfirmedDate};
use crate::node::run::{self, Conduct};

/// Run one replica in the foreground, until SIGTERM or Ctrl-C.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A replica whose disk was lost, or whose database is damaged, comes back with --lost-disk: it asks the others what it last
said, copies the state they signed, and goes on under the same name. Use it for that start only. A database that was set
back, as by a backup, needs no option: the replica notices. Either way it counts among the failing, f of 3f + 1 at a time,
until its /readyz says 200: touch no other replica before. With all others running that takes seconds.

More disks than that at a time, or all replicas restored from backups made one after the other: nothing is ordered any
more, since those who forgot what they said wait for rounds that the others are too few to make; their /readyz says so.
Then start every replica that still has its data, let them run for a minute, and start those that wait once more with
--speak-at-once. What this risks: they may contradict what they said before, if nobody who runs has it any more. A replica
that was away and comes back later may then have executed something else than the rest; it notices, stops, and needs
--lost-disk. What only lost disks held is lost, receipts or not: serials of zones go back with it, so have secondaries
transfer them anew; and `torrens title` refuses answers until the network is beyond what it saw before.

Examples:
  torrens replica --dir demo/replica-1
  torrens replica --dir demo/replica-1 --lost-disk
  torrens replica --dir demo/replica-1 --speak-at-once")]
pub struct ReplicaArgs {
    /// The replica's directory: replica.toml, secrets.key and data
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The data directory is lost or damaged: begin with an empty one
    #[arg(long)]
    lost_disk: bool,
    /// File with the passphrase of locked keys (see `torrens operator lock`); else the terminal is asked
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// More disks were lost or set back at a time than the network tolerates: do not wait for the others (see below)
    #[arg(long)]
    speak_at_once: bool,
    /// Today's date, to confirm the system clock after the whole cluster was down for more than 30 days
    #[arg(long, value_name = "YYYY-MM-DD")]
    confirm_date: Option<ConfirmedDate>,
    /// Stop when standard input ends: for a parent that must not leave orphans
    #[arg(long)]
    until_stdin_ends: bool,
    /// Serve altered answers and bad shares
    #[cfg(debug_assertions)]
    #[arg(long)]
    misbehave: bool,
    /// Know no later rules than these, as an earlier release
    #[cfg(debug_assertions)]
    #[arg(long, value_name = "VERSION")]
    known_rules: Option<u16>,
    /// Milliseconds that everything to other replicas takes longer, as if they were far away
    #[cfg(debug_assertions)]
    #[arg(long, value_name = "MS", default_value_t = 0)]
    link_delay: u64,
}

impl ReplicaArgs {
    pub fn run(self) -> anyhow::Result<()> {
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
        let file = ReplicaFile::read(&self.dir.join("replica.toml"))?;
        log::start(file.config.log);
        if let Some(date) = self.confirm_date {
            match date.matching_time() {
                Some(time) => clock::confirm(time),
                None => tracing::warn!("ignoring --confirm-date {date}: the system clock reads {}", clock::system()),
            }
        }
        run::run_file(&self.dir, &file, conduct, self.passphrase_file.as_deref(), stop(self.until_stdin_ends))?;
        Ok(())
    }
}

/// Completes at SIGTERM, SIGINT or, if asked, at the end of standard input.
pub(super) async fn stop(until_stdin_ends: bool) {
    let (Ok(mut terminate), Ok(mut interrupt)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        return;
    };
    let stdin = async {
        if until_stdin_ends {
            let (ended, end) = tokio::sync::oneshot::channel();
            // A thread of its own: the runtime would wait for a blocking task when it shuts down.
            std::thread::spawn(move || {
                let _ = std::io::stdin().read_to_end(&mut Vec::new());
                let _ = ended.send(());
            });
            let _ = end.await;
        } else {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        () = stdin => {}
    }
}
