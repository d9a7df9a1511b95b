//! `torrens trust update`.

use serde_json::json;

use super::files::{self, CLUSTER, Resolver, VALIDATOR};
use super::installation::{self, Installation, describe};
use super::offer::Offer;
use super::state::WorkingCopy;
use super::{failure, packages, resolver, self_test, system};
use crate::cli::output::{Exit, Failure, Report};
use crate::cli::trust::accept_recovery;
use crate::cli::trust::source::Source;

const NO_VALIDATOR: &str = "Unbound is missing, and without it this machine cannot reject forged DNS answers for the \
    cluster's zones. Run `sudo torrens trust install`, which offers to install it";
const NO_NSS_MODULE: &str = "names below a DNAME do not resolve, because /etc/nsswitch.conf does not use libnss-resolve. \
    `sudo torrens trust install` offers to install it";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
torrens-trust.timer runs this command every ten minutes. It leaves out any zone or root beyond what you have accepted,
and then exits with status 1 until you run `torrens trust install` again. It does the same if Unbound is missing. It
also repairs the shared state, and restarts the services whose programs have been upgraded.

Example:
  torrens trust update")]
pub struct Update {}

impl Update {
    pub async fn run(self) -> Result<Report, Failure> {
        let _lock = installation::lock().map_err(failure)?;
        let Some(mut installation) = Installation::load().map_err(failure)? else {
            return Err(Failure::Usage("no cluster is installed: see `torrens trust install --help`".into()));
        };
        let (cluster, cluster_file) = Source::new(CLUSTER).read(Some(&installation.fingerprint)).await?;
        let (resolver, installed) = (installation.settings.resolver, installation.read_files());
        let lacks_unbound = resolver == Resolver::SystemdResolved && !packages::has_unbound();
        let mut warnings = Vec::new();
        // A warning is printed at once, because a later step can fail.
        let mut warn = |warning: String| {
            eprintln!("warning: {warning}");
            warnings.push(warning);
        };
        resolver.warnings().into_iter().for_each(&mut warn);
        if lacks_unbound {
            warn(NO_VALIDATOR.into());
        } else if resolver == Resolver::SystemdResolved && !resolver::uses_nss_module() {
            warn(NO_NSS_MODULE.into());
        }

        // These repairs come first, because they do not need the cluster.
        let restarted = system::restart_outdated(&installed);
        let state = WorkingCopy::new().map_err(failure)?;
        let repaired = state.publish().map_err(failure)?;
        let fetched = Offer::fetch(&state.client(cluster), &resolver.search_domains()).await;
        state.publish().map_err(failure)?;
        let mut offer = fetched.map_err(|error| {
            if resolver == Resolver::SystemdResolved && !installed.contains_key(&files::unit_path(VALIDATOR)) {
                warn("this machine cannot reject forged DNS answers until an update has succeeded".into());
            }
            Failure::NotConfirmed(format!(
                "{error}. To give this installation a new address, run `torrens trust install URL`"
            ))
        })?;
        if let Some(recovery) = offer.unaccepted.first() {
            return Ok(accept_recovery::refusal(recovery, None));
        }

        let withheld = installation.consent.restrict(&mut offer);
        let mut wanted = files::render(&installation.settings, &cluster_file, &offer, system::forwarding_options());
        if lacks_unbound && wanted.contains_key(&files::unit_path(VALIDATOR)) {
            files::postpone_validator(&mut wanted, &installed);
        }
        let changes = installation.changes(&wanted).map_err(failure)?;
        installation.dropped_zones(&offer).into_iter().for_each(&mut warn);
        // A failure is not rolled back, because that would restore keys that the cluster has withdrawn.
        if !changes.is_empty() {
            installation.apply(&wanted).map_err(failure)?;
        }
        restarted.or_else(|_| system::restart_outdated(&wanted)).map_err(failure)?;
        if !lacks_unbound {
            self_test::run(&installation.settings, &offer).await.map_err(failure)?;
        }

        let result = if changes.is_empty() && repaired.is_empty() { "current" } else { "updated" };
        let mut text = if lacks_unbound {
            format!("The roots and members are {result}, but the installation needs Unbound.\n")
        } else {
            format!("The installation is {result}.\n")
        };
        text += &describe(&changes, &wanted);
        text.extend(repaired.iter().map(|path| format!("  repair {}\n", path.display())));
        if changes.iter().any(|path| path.ends_with("ca.pem")) {
            text += "The roots have changed: update any copies that you gave to Java or a browser.\n";
        }
        let json = json!({
            "result": result, "changes": changes, "withheld": withheld, "repaired": repaired, "warnings": warnings,
        });
        let mut report = Report::accepted(text, json);
        if lacks_unbound {
            report.exit = Exit::Faulty;
        }
        if !withheld.is_empty() {
            let grants: Vec<_> = withheld.iter().map(ToString::to_string).collect();
            report.text += &format!(
                "These need your consent; run `sudo torrens trust install` to review them:\n  {}\n",
                grants.join("\n  ")
            );
            report.exit = Exit::Faulty;
        }
        Ok(report)
    }
}
