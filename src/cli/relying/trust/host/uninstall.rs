//! `torrens trust uninstall`.

use serde_json::json;

use super::failure;
use super::files::{CLUSTER, Files, Resolver};
use super::installation::{self, Installation, describe};
use crate::cli::support::output::{Failure, Report};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Restores the machine's resolver, and removes the roots, the timer and /var/lib/torrens-trust. It does not contact the
cluster. Packages that `torrens trust install` added stay installed.

Examples:
  torrens trust uninstall --dry-run
  torrens trust uninstall")]
pub struct Uninstall {
    /// Show the changes without making them
    #[arg(long)]
    dry_run: bool,
}

impl Uninstall {
    pub fn run(self) -> Result<Report, Failure> {
        let _lock = (!self.dry_run).then(installation::lock).transpose().map_err(failure)?;
        let Some(installation) = Installation::load().map_err(failure)? else {
            return Ok(Report::accepted("No cluster is installed.\n", json!({ "result": "absent", "changes": [] })));
        };
        let changes = installation.changes(&Files::new()).map_err(failure)?;
        let mut steps = describe(&changes, &Files::new());
        if installation.settings.takes_over() {
            steps += "  restore /etc/resolv.conf and /etc/nsswitch.conf\n";
        }
        if installation.settings.resolver == Resolver::SystemdResolved {
            steps += "  restart systemd-resolved\n";
        }
        let (result, heading) = if self.dry_run {
            ("dry-run", "Dry run: nothing was changed")
        } else {
            installation.remove().map_err(failure)?;
            ("uninstalled", "Uninstalled")
        };
        let text = format!(
            "{heading}.\n{steps}\nWithout {CLUSTER}, key lookups that use it fail: check that you can still log in.\n\
             Remove any copies that you gave to BIND, dnsmasq, Java or a browser.\n\
             The packages that the installation added, such as unbound, stay.\n"
        );
        Ok(Report::accepted(text, json!({ "result": result, "changes": changes })))
    }
}
