//! `torrens title watch`
//!
//! Each round polls the cluster, delivers the events, and only then saves the state. A crash or a failed hook can repeat
//! an event, but cannot lose one.

mod event;
mod grants;
mod hook;
mod poll;
mod state;

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgPredicate;
use serde_json::Value;

use self::event::{Event, Format, Kind};
use self::poll::{Poller, Subject};
use self::state::State;
use super::alerts::Viewer;
use super::list::open_key;
use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::output::{Exit, Failure, Report};
use torrens_client::local_time;
use torrens_client::seen::folder_of_user;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reports pending requests, expiry, operations, new certificates, changed keys, new access such as a login
key, lost names, changes to the zone's policy, forced recoveries and an unreachable cluster. The cluster
counts as unreachable unless n - f replicas agree, so Byzantine and lagging replicas cannot hide an event.
Lasting conditions are repeated daily. --json prints one object per line.

The watch resumes where it stopped. With only a NAME, and none of --once, --json and --hook, it starts
from the present instead, omits certificates that were ordered through ACME, and reports outages on
standard error.

Exit codes with --once: 0 nothing needs attention, 1 a warning or no name matches, 2 invalid input or a
failed hook, 3 the cluster is unreachable. The packaged torrens-watch@.timer runs this command.

Examples:
  torrens title watch --key alice.pub --once --hook 'mail -s Torrens alice@example.org'
  torrens title watch --key alice.pub --json
  torrens title watch alice.names.example | while read line; do notify-send \"$line\"; done")]
pub struct Args {
    /// Domain name; a subdomain stands for its title
    #[arg(value_parser = title_name, required_unless_present = "key", conflicts_with = "key")]
    name: Option<Name>,
    /// Watch all names of this key: a key file, public key, or file with a public key
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Report what is pending and what happened since the last run, then exit
    #[arg(long)]
    once: bool,
    /// Shell command that gets new events as JSON lines on standard input; if it fails, it gets them again
    #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    hook: Option<String>,
    /// Skip this title, for example if it names your key without your consent; repeat for several
    #[arg(long, value_name = "NAME", value_parser = title_name, conflicts_with = "name")]
    ignore: Vec<Name>,
    /// Polling interval in seconds; with --key, the default is 60
    #[arg(long = "interval", alias = "every", value_name = "SECONDS")]
    #[arg(default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(default_value_if("key", ArgPredicate::IsPresent, "60"))]
    every: u64,
    #[arg(from_global)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let exit = match self.watch().await {
            Ok(exit) => exit,
            Err(failure) => {
                let events = [Event::from(failure.clone())];
                self.notify(&events).await;
                if !self.json {
                    return Err(failure);
                }
                self.print(&events)?;
                failure.exit()
            }
        };
        Ok(Report { exit, text: String::new(), json: Value::Null })
    }

    async fn watch(&self) -> Result<Exit, Failure> {
        let poller = self.poller()?;
        let file = self.state_file(&poller)?;
        let (mut state, mut damage) = match file.as_deref().map(State::load).transpose() {
            Ok(state) => (state.unwrap_or_default(), None),
            Err(error) => (State::default(), Some(format!("{error}; changes since the last run cannot be reported"))),
        };
        let mut is_first_round = true;
        loop {
            let mut next = state.clone();
            let mut events = poller.poll(&mut next).await;
            events.extend(damage.clone().map(|message| Event::new(Kind::StateLost, message)));
            next.mark_repeats(&mut events, local_time());
            events.retain(|event| event.new || is_first_round);
            // A broken standard output must not keep events from the hook.
            let printed = self.print(&events);
            let is_delivered = self.notify(&events).await;
            printed?;
            if is_delivered {
                if let Some(file) = file.as_ref().filter(|_| next != state) {
                    next.save(file)?;
                }
                (state, damage) = (next, None);
            }
            poller.client.save_height().await;
            if self.once {
                return Ok(if is_delivered { event::exit(&events) } else { Exit::Usage });
            }
            is_first_round = false;
            tokio::time::sleep(Duration::from_secs(self.every)).await;
        }
    }

    fn format(&self) -> Format {
        match self {
            Self { json: true, .. } => Format::Json,
            Self { key: None, once: false, hook: None, .. } => Format::Brief,
            _ => Format::Text,
        }
    }

    fn poller(&self) -> Result<Poller, Failure> {
        let (subject, viewer) = match (&self.key, &self.name) {
            (Some(key), _) => open_key(key, &self.cluster).map(|(key, viewer)| (Subject::Key(key), viewer))?,
            (None, Some(name)) => (Subject::Name(name.clone()), Viewer::default().with_arguments(&self.cluster, &[])),
            (None, None) => return Err(Failure::Usage("specify a NAME or --key".into())),
        };
        let (client, ignored) = (self.cluster.client()?.long_running(), self.ignore.clone());
        Ok(Poller { client, subject, viewer, ignored, reads_certificates: self.format() != Format::Brief })
    }

    fn state_file(&self, poller: &Poller) -> Result<Option<PathBuf>, Failure> {
        if self.format() == Format::Brief {
            return Ok(None);
        }
        let missing = || Failure::Usage("there is no directory for the watch's state: set HOME or pass --state".into());
        let folder = self.cluster.state.clone().or_else(folder_of_user).ok_or_else(missing)?;
        let folder = folder.join(format!("{}.watch", poller.client.cluster().network));
        // A look by hand must not consume the events of a hook.
        let suffix = if self.hook.is_some() { "-hook" } else { "" };
        Ok(Some(folder.join(format!("{}{suffix}.json", poller.subject.digest()))))
    }

    fn print(&self, events: &[Event]) -> Result<(), Failure> {
        let written = io::stdout().write_all(self.format().render(events).as_bytes());
        written.map_err(|error| Failure::Usage(format!("cannot print the events: {error}")))
    }

    /// Passes the new events to the hook. Returns `false` if it failed.
    async fn notify(&self, events: &[Event]) -> bool {
        let input = Format::Json.render(events.iter().filter(|event| event.new));
        let Some(command) = self.hook.as_ref().filter(|_| !input.is_empty()) else { return true };
        hook::run(command, &input).await.inspect_err(|error| tracing::error!("the hook failed: {error}")).is_ok()
    }
}

#[cfg(test)]
pub(in crate::cli) mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::owners::title;
    use crate::cli::{Cli, Command};

    /// The lines of successive polls, without their dates. `act` runs before each.
    pub async fn looks(line: &str, mut act: impl AsyncFnMut(usize), times: usize) -> Vec<Vec<String>> {
        let cli = Cli::parse_from(["torrens", "title"].into_iter().chain(line.split_whitespace()));
        let Command::Title(title::Command::Watch(args)) = cli.command else { panic!("{line}") };
        let (poller, mut state, mut seen) = (args.poller().unwrap(), State::default(), Vec::new());
        for time in 0..times {
            act(time).await;
            let text = args.format().render(&poller.poll(&mut state).await);
            seen.push(text.lines().map(|line| line.split_once("  ").unwrap().1.to_owned()).collect());
        }
        seen
    }
}
