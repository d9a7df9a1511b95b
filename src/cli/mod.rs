//! The `torrens` command-line interface, with a folder for each role in `--help` and a module for each subcommand.
//!
//! Results go to stdout, as text or, with `--json`, as one JSON object. Warnings and errors in text form go to stderr.
//!
//! | Exit code | Meaning |
//! |---|---|
//! | 0 | The command succeeded, or the operation was accepted. |
//! | 1 | The operation was refused, or the checked input is invalid. The output gives the reason. |
//! | 2 | An argument or an input file is invalid. |
//! | 3 | Too few replicas confirmed the result before the timeout. The operation may still be executed. |
//! | 4 to 8 | The verdict of `torrens check`. |

mod build;
#[cfg(feature = "server")]
mod developers;
mod help;
mod operators;
mod owners;
mod relying;
mod shell;
mod support;

#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use rustix::process::{Resource, Rlimit, setrlimit};

#[cfg(feature = "server")]
pub use self::developers::bench;
#[cfg(feature = "server")]
use self::developers::{simulate, testbed};
#[cfg(feature = "server")]
use self::operators::{backup, locked_key, migrate, network, operator, proposal, replica, root, zone};
use self::operators::{ds, registry, status};
use self::owners::{agent, cert, key, notarise, title, ui};
#[cfg(feature = "server")]
use self::relying::audit;
use self::relying::{check, trust, verify};
use self::shell::{completions, man};
pub use self::support::output;
use self::support::{durations, environment, operation, signals};

/// Items that only the project's tests use. They are unstable: any release may change them.
#[doc(hidden)]
#[cfg(any(test, debug_assertions))]
pub mod internal {
    pub use crate::cli::owners::ui::fuzz::ui_request;
}

pub use operation::local_time;
pub use output::{Exit, Failure, Report};

/// A Byzantine-fault-tolerant DNS registry and certificate authority
#[derive(Debug, Parser)]
#[command(name = "torrens", version = build::version(), propagate_version = true, after_help = EXIT_CODES)]
pub struct Cli {
    /// Print one JSON object instead of text
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

const EXIT_CODES: &str = "\
Environment:
  TORRENS_CLUSTER   Default for --cluster
  TORRENS_KEY_FILE  Stands for --key where that option is required and absent
  TORRENS_LOG       Log level, such as debug

Exit codes: 0 success, 1 refused, 2 invalid arguments or input file, 3 not confirmed before the timeout

Examples:
  torrens testbed --dir demo
  torrens status --cluster demo/cluster-pq.toml
  torrens title register --help";

#[derive(Debug, Subcommand)]
enum Command {
    /// Manage owner keys, and publish or look up the SSH, signing and TLS keys of a name
    #[command(
        subcommand,
        after_help = "Examples:\n  torrens key generate --post-quantum --out alice.key\n  torrens key show alice.key"
    )]
    Key(key::Command),
    /// Register, update, transfer and look up names (a title is a registered name with its subdomains)
    #[command(
        subcommand,
        after_help = "\
Examples:
  torrens title register alice.names.example. --key alice.key
  torrens title set alice.names.example. --key alice.key '@ 300 A 192.0.2.1'
  torrens title show alice.names.example."
    )]
    Title(title::Command),
    /// Issue, list and revoke X.509 certificates
    #[command(
        subcommand,
        after_help = "\
Examples:
  torrens cert issue alice.names.example. --key alice.key --csr alice.csr --out chain.pem
  torrens cert list alice.names.example."
    )]
    Cert(cert::Command),
    /// Manage your names in a browser, on a page that this program serves locally
    Ui(ui::Args),
    /// Verify a receipt offline and print what it proves
    Verify(verify::Args),
    /// Get an RFC 3161 timestamp for a file
    Notarise(notarise::Args),
    Agent(agent::Args),
    /// Check every server of a zone for stale, missing, forged or conflicting data
    Check(check::Args),
    #[cfg(feature = "server")]
    Audit(audit::Args),
    /// Validate and export zone files, and show a zone's DNSSEC keys
    #[command(
        subcommand,
        after_help = "\
Examples:
  torrens zone check zones/names.example.zone
  torrens zone keys names.example
  torrens zone export /var/lib/torrens --out zones"
    )]
    #[cfg(feature = "server")]
    Zone(zone::Command),
    /// Print the DS records to publish in the parent zones
    Ds(ds::Args),
    /// Set the default cluster, refresh its configuration, or join this machine to it
    #[command(
        subcommand,
        after_help = "\
Examples:
  torrens trust add cluster.toml --fingerprint \"8c0d f0ac 2375 21c9 5ce3 / 77b1 09de 4a62 c813 5f2e\"
  torrens trust show"
    )]
    Trust(trust::Command),
    #[cfg(feature = "server")]
    Backup(backup::Args),
    /// Show the cluster's health, any problems and how to fix them
    Status(status::Args),
    /// Benchmark a cluster or the DNS server
    #[command(subcommand, after_help = "Example:\n  torrens bench update --cluster demo/cluster-pq.toml")]
    #[cfg(feature = "server")]
    Bench(bench::AnyCommand),
    #[cfg(feature = "server")]
    Simulate(simulate::Args),
    #[cfg(feature = "server")]
    Testbed(testbed::TestbedArgs),
    #[cfg(feature = "server")]
    #[command(hide = true)]
    Migrate(migrate::Args),
    /// Check, recover and protect your own replica and its keys
    #[command(
        subcommand,
        after_help = "\
Examples:
  torrens operator check
  torrens operator recover"
    )]
    #[cfg(feature = "server")]
    Operator(operator::Command),
    /// Use the registry key to invite owners, assign names or raise a title's quota
    #[command(subcommand, after_help = "Example:\n  torrens registry invite names.example. --key registry.key")]
    Registry(registry::Command),
    /// Found or join a cluster
    #[command(
        subcommand,
        after_help = "\
Examples:
  torrens network found --zone names.example.zone --members 4
  torrens network show plan.toml"
    )]
    #[cfg(feature = "server")]
    Network(network::Command),
    /// Propose, review and approve changes to a running cluster
    #[command(
        subcommand,
        after_help = "\
Examples:
  torrens proposal new apex names.example '@ MX 10 mail' --dir /var/lib/torrens
  torrens proposal list
  torrens proposal approve 3f9a2c71 --dir /var/lib/torrens"
    )]
    #[cfg(feature = "server")]
    Proposal(proposal::Command),
    /// Sign offline with the root CA's shares, or generate a new root
    #[command(
        subcommand,
        after_help = "\
Examples:
  torrens root request signing --signers 0,1,3
  torrens root show signing --check
  torrens root submit signing --dir /var/lib/torrens"
    )]
    #[cfg(feature = "server")]
    Root(root::Command),
    #[cfg(feature = "server")]
    Replica(replica::ReplicaArgs),
    /// Print a shell completion script
    Completions(completions::Args),
    /// Print or write the manual pages
    Man(man::Args),
}

impl Command {
    /// Whether the command runs until it is stopped, usually under a service manager.
    fn is_service(&self) -> bool {
        match self {
            Self::Agent(_) => true,
            #[cfg(feature = "server")]
            Self::Replica(_) | Self::Audit(_) | Self::Operator(operator::Command::Join(_)) => true,
            _ => false,
        }
    }

    async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Key(command) => command.run().await,
            Self::Title(command) => command.run().await,
            Self::Cert(command) => command.run().await,
            Self::Verify(args) => args.run(),
            Self::Notarise(args) => args.run().await,
            Self::Agent(args) => args.run().await,
            Self::Check(args) => args.run().await,
            #[cfg(feature = "server")]
            Self::Zone(command) => command.run().await,
            Self::Ds(args) => args.run().await,
            Self::Trust(command) => command.run().await,
            #[cfg(feature = "server")]
            Self::Backup(args) => args.run(),
            Self::Status(args) => args.run().await,
            #[cfg(feature = "server")]
            Self::Bench(command) => command.run().await,
            #[cfg(feature = "server")]
            Self::Simulate(args) => args.run(),
            #[cfg(feature = "server")]
            Self::Migrate(args) => args.run(),
            Self::Completions(args) => args.run(),
            Self::Man(args) => args.run(),
            #[cfg(feature = "server")]
            Self::Operator(command) => command.run().await,
            #[cfg(feature = "server")]
            Self::Network(command) => command.run().await,
            #[cfg(feature = "server")]
            Self::Proposal(command) => command.run().await,
            #[cfg(feature = "server")]
            Self::Root(command) => command.run().await,
            Self::Registry(command) => command.run().await,
            Self::Ui(_) => unreachable!("servers are run by `main`"),
            #[cfg(feature = "server")]
            Self::Audit(_) | Self::Testbed(_) | Self::Replica(_) => unreachable!("servers are run by `main`"),
        }
    }
}

/// Nearly every command has keys in memory: no dump of it is written, nor of what it starts. One byte is too little for
/// a file; and programs that take dumps (a pipe in core(5)'s `core_pattern`), whom no other limit holds back, are given
/// none then. Where so much is not allowed, the process is marked, which keeps debuggers and other readers of /proc
/// away too.
fn forbid_core_dumps() -> rustix::io::Result<()> {
    let limited = setrlimit(Resource::Core, Rlimit { current: Some(1), maximum: Some(1) });
    #[cfg(target_os = "linux")]
    let limited =
        limited.or_else(|_| rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable));
    limited
}

/// Parses the command line, and warns about its durations.
fn parse() -> Result<(Cli, Option<title::warnings::Target>), clap::Error> {
    let mut command = help::grouped(Cli::command());
    let matches = environment::matches(&mut command)?;
    durations::warnings(&command, &matches).iter().for_each(|warning| eprintln!("warning: {warning}"));
    let cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
    Ok((cli, title::warnings::Target::of(&matches)))
}

/// Parses the command line, runs the command, prints its result.
pub fn main() -> ExitCode {
    build::initialize();
    #[cfg(feature = "server")]
    torrens_client::internal::set_key_unlocker(locked_key::open);
    let hangup = signals::IgnoredHangup::new();
    let (cli, target) = match parse().map_err(output::redact_usage_error) {
        Ok(parsed) => parsed,
        Err(error) if error.use_stderr() && std::env::args_os().any(|argument| argument == "--json") => {
            let _ = error.print();
            return output::print(Err(Failure::Usage(error.to_string())), true);
        }
        Err(error) => error.exit(),
    };
    let _hangup = cli.command.is_service().then_some(hangup);
    if let Err(error) = forbid_core_dumps() {
        eprintln!("warning: cannot disable core dumps, so a crash may write keys to disk: {error}");
    }
    let command = cli.command;
    #[cfg(feature = "server")]
    let command = match command {
        // It logs as its configuration says.
        Command::Replica(args) => return output::print_served(args.run()),
        Command::Operator(operator::Command::Join(args)) => return args.run(cli.json),
        command => command,
    };
    output::log_to_stderr();
    #[cfg(feature = "server")]
    let command = match command {
        Command::Testbed(args) => return output::print_served(args.run()),
        Command::Operator(operator::Command::Rejoin(args)) => return args.run(cli.json),
        Command::Audit(args) => return run(args.run(cli.json), cli.json),
        command => command,
    };
    match command {
        Command::Ui(args) => run(args.run(cli.json), cli.json),
        command => run(title::warnings::after(Box::pin(command.run()), target), cli.json),
    }
}

/// Runs a command and prints its result.
pub fn run(command: impl Future<Output = Result<Report, Failure>>, as_json: bool) -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            return output::print(Err(Failure::Usage(format!("cannot start the async runtime: {error}"))), as_json);
        }
    };
    let result = runtime.block_on(command);
    // The workers must stop first: AWS-LC aborts if a thread begins to use it while the process exits.
    runtime.shutdown_timeout(crate::limits::WORKERS_STOP_TIMEOUT);
    output::print(result, as_json)
}
