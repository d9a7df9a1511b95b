//! `torrens proposal new recover-time`.

use x509_cert::der::DateTime;

use torrens_client::local_time;
use torrens_core::time::Timestamp;
use torrens_registry::governance::Change;
use torrens_registry::governance::recover_time::{Jump, RecoverTime};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Correct every replica's clock first. Consensus time then returns to those clocks, but not to a time before this machine's
clock. Zones are re-signed, and certificates that are not yet valid are revoked. The runbook lists what cannot be undone.

Examples:
  torrens proposal new recover-time
  torrens proposal new recover-time --jumped-from 2026-06-30T08:00:00Z --jumped-to 2027-06-30")]
pub struct Args {
    /// The earliest wrong time that the cluster can have had. Only if it was upgraded to protocol version 15 while ahead
    #[arg(long, value_name = "TIME", value_parser = time, requires = "jumped_from")]
    jumped_to: Option<Timestamp>,
    /// A time at or after the cluster's last correct one
    #[arg(long, value_name = "TIME", value_parser = time, requires = "jumped_to")]
    jumped_from: Option<Timestamp>,
}

impl Args {
    pub fn change(self) -> Change {
        let not_before = local_time();
        let jump = self.jumped_from.zip(self.jumped_to).map(|(from, to)| Jump { from, to });
        Change::RecoverTime(RecoverTime { not_before, jump })
    }
}

fn time(text: &str) -> Result<Timestamp, &'static str> {
    let parsed = text.parse::<DateTime>().or_else(|_| format!("{text}T00:00:00Z").parse());
    let parsed = parsed.map_err(|_| "expected a date or UTC time, such as 2026-06-30 or 2026-06-30T12:00:00Z")?;
    Ok(Timestamp(0).later_by(parsed.unix_duration().as_secs()))
}
