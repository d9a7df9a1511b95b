//! `torrens ui`: a web page for owners, served on loopback.
//!
//! The page sends a [`query::Query`] or a [`task::Task`], which this process runs with the reports of its commands. It
//! reads the keys, votes on the replicas' replies, and waits for the user's approval before it signs.

mod assets;
mod certificate;
mod commands;
mod form;
#[cfg(any(test, debug_assertions))]
pub(crate) mod fuzz;
mod guard;
mod jobs;
mod labels;
mod losses;
mod query;
mod record;
mod server;
mod task;
mod work;

use std::net::Ipv4Addr;
use std::path::PathBuf;

use serde_json::{Value, json};
use tokio::net::TcpListener;

use self::commands::Commands;
use self::guard::Guard;
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::output::{self, Failure, Report};
use crate::cli::support::signals;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints a local address and an access code, and runs until it is interrupted. Open the address and enter
the code. Until the command ends, anyone on this machine who has the code can sign with your keys.

Examples:
  torrens ui --key alice.key
  torrens ui --key alice.key --key lock.key --certificates tls")]
pub struct Args {
    /// Key file, passkey file, or .pub file of a key in your SSH agent; repeat to choose among several
    #[arg(long = "key", value_name = "FILE", required = true)]
    keys: Vec<PathBuf>,
    /// Port on 127.0.0.1 [default: a random one]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    port: Option<u16>,
    /// Directory in which each new certificate and its key get a subdirectory
    #[arg(long, value_name = "DIR", default_value = ".")]
    certificates: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self, as_json: bool) -> Result<Report, Failure> {
        let commands = Commands::new(self.keys, self.cluster, &self.certificates)?;
        let port = self.port.unwrap_or(0);
        let cannot_listen = |error| Failure::Usage(format!("cannot listen on 127.0.0.1:{port}: {error}"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(cannot_listen)?;
        let guard = Guard::new(listener.local_addr().map_err(cannot_listen)?);

        let (url, code) = (format!("{}/", guard.origin()), guard.access_code());
        let text = format!("Open {url} and enter this access code:\n\n  {code}\n\nPress Ctrl-C to stop.\n");
        // The page is served even if its address cannot be printed.
        let _ = output::print(Ok(Report::accepted(text, json!({ "url": url, "access_code": code }))), as_json);
        tokio::select! {
            () = server::serve(listener, guard, commands) => {}
            () = signals::stop(false) => {}
        }
        Ok(Report::accepted("", Value::Null))
    }
}
