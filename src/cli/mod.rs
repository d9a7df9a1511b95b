//! The `torrens` command: one file for each subcommand.
//!
//! Exit codes: 0 done or accepted; 1 refused, with the reason; 2 wrong usage or a broken input file; 3 not confirmed by
//! enough replicas in time; 4 to 8 what `check` found. Results go to stdout, as text or with `--json` as one JSON
//! object; everything else to stderr.

mod agent;
mod backup;
pub mod bench;
mod cert;
mod check;
mod cluster;
mod completions;
mod draft;
mod ds;
mod key;
mod log;
mod man;
mod network;
mod notarise;
mod operation;
mod operator;
pub mod output;
mod registry;
mod replica;
mod seams;
mod simulate;
mod status;
mod testbed;
mod title;
mod trust;
mod verify;
mod zone;

#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};

pub use operation::local_time;
pub use output::{Exit, Failure, Report};

/// A DNS registry and certificate authority that no single party controls.
#[derive(Debug, Parser)]
#[command(name = "torrens", version, propagate_version = true, after_help = EXIT_CODES)]
pub struct Cli {
    /// Print one JSON object instead of text
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

const EXIT_CODES: &str = "\
Exit codes: 0 accepted, 1 refused, 2 wrong usage or input file, 3 not confirmed in time

Examples:
  torrens testbed --dir demo
  torrens status --cluster demo/cluster.toml
  torrens title register --help";

#[derive(Debug, Subcommand)]
enum Command {
    /// Make and show the keys that own names
    #[command(subcommand)]
    Key(key::Command),
    /// Register names, set their records, hand them over, look them up
    #[command(subcommand)]
    Title(title::Command),
    /// Get certificates for names
    #[command(subcommand)]
    Cert(cert::Command),
    /// Check a receipt without asking anybody, and say what it proves
    Verify(verify::Args),
    /// Have a document witnessed, at a time that the replicas agreed on, and get a receipt
    Notarise(notarise::Args),
    Agent(agent::Args),
    /// Ask all servers of a zone, and say which lag, withhold, forge or contradict each other
    Check(check::Args),
    /// Look at zones' master files
    #[command(subcommand)]
    Zone(zone::Command),
    /// Print the DS records that parents of the cluster's zones publish
    Ds(ds::Args),
    /// Choose the network that commands ask, and check whose it is
    #[command(subcommand)]
    Trust(trust::Command),
    Backup(backup::Args),
    /// Show the state of a cluster, what is wrong with it, and what to do
    Status(status::Args),
    /// Put load on a cluster, or on the DNS server alone, and measure
    #[command(subcommand)]
    Bench(bench::Command),
    Simulate(simulate::Args),
    Testbed(testbed::TestbedArgs),
    /// Make a machine's own keys, for a network of several operators
    #[command(subcommand)]
    Operator(operator::Command),
    /// Invite people to register names in a zone
    #[command(subcommand)]
    Registry(registry::Command),
    /// Plan such a network, read its plan, join it; change its rules and its terms
    #[command(subcommand)]
    Network(network::Command),
    Replica(replica::ReplicaArgs),
    /// Print a script with which a shell completes this command
    Completions(completions::Args),
    /// Print or write the manual pages
    Man(man::Args),
}

impl Command {
    async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Key(command) => command.run(),
            Self::Title(command) => command.run().await,
            Self::Cert(command) => command.run().await,
            Self::Verify(args) => args.run(),
            Self::Notarise(args) => args.run().await,
            Self::Agent(args) => args.run().await,
            Self::Check(args) => args.run().await,
            Self::Zone(command) => command.run(),
            Self::Ds(args) => args.run(),
            Self::Trust(command) => command.run().await,
            Self::Backup(args) => args.run(),
            Self::Status(args) => args.run().await,
            Self::Bench(command) => command.run().await,
            Self::Simulate(args) => args.run(),
            Self::Completions(args) => args.run(),
            Self::Man(args) => args.run(),
            Self::Operator(command) => command.run(),
            Self::Network(command) => command.run().await,
            Self::Registry(command) => command.run(),
            Self::Testbed(_) | Self::Replica(_) => unreachable!("servers are run by `main`"),
        }
    }
}

/// Nearly every command has keys in memory: no dump of it is written, nor of what it starts. One byte is too little for
/// a file; and programs that take dumps (a pipe in core(5)'s `core_pattern`), whom no other limit holds back, are given
/// none then. Where so much is not allowed, the process is marked, which keeps debuggers and other readers of /proc
/// away too.
fn forbid_core_dumps() -> rustix::io::Result<()> {
    setrlimit(Resource::Core, Rlimit { current: Some(1), maximum: Some(1) })
        .or_else(|_| set_dumpable_behavior(DumpableBehavior::NotDumpable))
}

/// Parses the command line, runs the command, prints its result.
pub fn main() -> ExitCode {
    let cli = Cli::try_parse().unwrap_or_else(|error| output::redact_usage_error(error).exit());
    if let Err(error) = forbid_core_dumps() {
        eprintln!("warning: should this process crash, its keys may be in a core dump: {error}");
    }
    let command = match cli.command {
        // It logs as its configuration says.
        Command::Replica(args) => return output::print_served(args.run()),
        command => command,
    };
    output::log_to_stderr();
    let command = match command {
        Command::Testbed(args) => return output::print_served(args.run()),
        command => command,
    };
    run(command.run(), cli.json)
}

/// Runs a command and prints its result.
pub fn run(command: impl Future<Output = Result<Report, Failure>>, as_json: bool) -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return output::print(Err(Failure::Usage(format!("no threads to run on: {error}"))), as_json),
    };
    let result = runtime.block_on(command);
    // Whatever still waits for a replica is not worth waiting for.
    runtime.shutdown_background();
    output::print(result, as_json)
}
