//! `torrens proposal new retire-root`

use std::io::{self, IsTerminal};

use tokio::time::{Instant, timeout_at};

use super::confirm::ask;
use super::kinds::Context;
use crate::cli::support::output::{Failure, date, readable, table};
use crate::limits::{MAX_ROOT_USAGE_PAGES, ROOT_USAGE_TIMEOUT};
use torrens_client::Client;
use torrens_client::internal::RootUsage;
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::RetireRoot;
use torrens_registry::internal::PlannedRetirement;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Another root must have certified the issuing CA. Without --planned, the command lists the certificates that depend on
the root. With neither option, it then asks which one you mean; without a terminal, or with --yes, it acts like
--compromised.

Examples:
  torrens proposal new retire-root 0 --planned
  torrens proposal new retire-root 0 --compromised")]
pub struct Args {
    /// The root's number in `torrens status`
    #[arg(value_name = "NUMBER")]
    root: u32,
    /// Switch chains to another root, and keep this one trusted until its certificates have expired (protocol version 18)
    #[arg(long)]
    planned: bool,
    /// Remove the root from the chains and the trust bundle at once, even during a planned retirement
    #[arg(long, conflicts_with_all = ["planned", "switch_now"])]
    compromised: bool,
    /// With --planned: do not wait until the newest root is an hour old, because all clients have it
    #[arg(long, requires = "planned")]
    switch_now: bool,
}

impl Args {
    pub async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let Self { root, mut planned, compromised, switch_now } = self;
        if !planned {
            eprint!("{}", readable(&dependent_certificates(context.client, root).await));
        }
        if !planned && !compromised {
            if io::stdin().is_terminal() && !context.yes {
                planned = ask_if_planned(root)?;
            } else {
                eprintln!("warning: this retires root {root} at once. For a routine rollover, use --planned instead");
            }
        }
        Ok(match planned {
            true => Change::PlannedRetirement(PlannedRetirement { root, switch_now }),
            false => Change::RetireRoot(RetireRoot { root }),
        })
    }
}

fn ask_if_planned(root: u32) -> Result<bool, Failure> {
    eprintln!("\n  planned      switch chains, and retire root {root} when its certificates have expired");
    eprintln!("  compromised  retire root {root} at once");
    match ask("Which do you mean? [planned/compromised]").unwrap_or_default().to_lowercase().as_str() {
        "p" | "planned" => Ok(true),
        "c" | "compromised" => Ok(false),
        _ => Err(Failure::Usage("nothing was proposed: pass --planned or --compromised".into())),
    }
}

/// Lists what can be read in a short time, and never fails, because it must not delay the remedy for a theft.
async fn dependent_certificates(client: &Client, root: u32) -> String {
    let (deadline, mut rows, mut next) = (Instant::now() + ROOT_USAGE_TIMEOUT, Vec::new(), Some(0));
    for _ in 0..MAX_ROOT_USAGE_PAGES {
        let Some(from) = next else { break };
        let Ok(Ok(Some(page))) = timeout_at(deadline, RootUsage::read(client, root, from)).await else { break };
        rows.extend(page.certificates.into_iter().map(|it| [it.subject, it.serial, date(it.expires)]));
        next = page.next;
    }
    let effect =
        format!("Retiring root {root} at once breaks each server that sends a chain to it, until that server renews.");
    match next {
        None if rows.is_empty() => format!("No valid certificate depends on root {root}.\n"),
        Some(0) => {
            format!("{effect}\nThe replicas did not list the certificates: they are busy, or run an older release.\n")
        }
        _ => {
            let more = next.map(|from| format!("The list continues at /v1/roots/{root}?from={from} on any replica.\n"));
            let table = table(["name", "serial", "expires"], rows);
            format!("{effect}\nThese certificates may have such a chain:\n{table}{}", more.unwrap_or_default())
        }
    }
}
