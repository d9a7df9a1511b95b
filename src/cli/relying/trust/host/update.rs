//! `torrens trust update`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::files::{self, CLUSTER, RESOLVED_SETTINGS, VALIDATOR};
use super::installation::{self, Installation, describe};
use super::offer::Offer;
use super::state::WorkingCopy;
use super::takeover::search::{self, SearchList};
use super::{compat, failure, resolver, self_test, system, takeover, unbound};
use crate::cli::support::cluster_source::Source;
use crate::cli::support::output::{Exit, Failure, Report};
use crate::cli::support::views::recoveries;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
torrens-trust.timer runs this command every ten minutes. It leaves out any zone or root beyond what you have accepted,
and then exits with status 1 until you run `torrens trust install` again. It does the same if another program
has changed /etc/resolv.conf or /etc/nsswitch.conf, or if a machine that has not migrated lacks Unbound. It also adopts
the network's search domains, repairs the shared state, and restarts services after an upgrade.

Example:
  torrens trust update")]
pub struct Update {}

impl Update {
    pub async fn run(self) -> Result<Report, Failure> {
        let _lock = installation::lock().map_err(failure)?;
        let Some(mut installation) = Installation::load().map_err(failure)? else {
            return Err(Failure::Usage("no cluster is installed: see `torrens trust install --help`".into()));
        };
        let (settings, installed) = (installation.settings.clone(), installation.read_files());
        let lacks_unbound = settings.lacks_unbound();
        let mut warnings = Vec::new();
        // A warning is printed at once, because a later step can fail.
        let mut warn = |warning: String| {
            eprintln!("warning: {warning}");
            warnings.push(warning);
        };
        let is_in_control = settings.takes_over() && !installation.is_taking_over;
        let conflicts = if is_in_control { takeover::conflicts(settings.resolver) } else { Vec::new() };
        conflicts.iter().cloned().chain(resolver::warnings(&settings)).for_each(&mut warn);
        compat::package_warning(&settings).into_iter().for_each(&mut warn);

        // These steps come first, because other domains need them even if the cluster is gone.
        let restarted = system::restart_outdated(&installed);
        if is_in_control && restarted.is_err() {
            let advice = "a service of this machine's DNS does not start: see `journalctl -u 'torrens-trust-*'`";
            warn(format!("{advice}. If no name resolves, {}", takeover::WAY_BACK));
        }
        let mut changes = BTreeSet::new();
        if is_in_control {
            match follow_network(&mut installation, &mut warn) {
                Ok(changed) => changes = changed,
                Err(error) => warn(format!("{error:#}")),
            }
        }
        // A damaged file fails here, and so does an installation that was killed while it replaced the file.
        let read = Source::new(CLUSTER).read(Some(&installation.fingerprint)).await;
        let (cluster, cluster_file) = read.map_err(|(Failure::Usage(error) | Failure::NotConfirmed(error))| {
            Failure::Usage(format!(
                "{error}. To replace the file, run `torrens trust install URL --fingerprint FINGERPRINT` with the values \
                 that the operators publish"
            ))
        })?;
        let state = WorkingCopy::new().map_err(failure)?;
        let repaired = state.publish().map_err(failure)?;
        let fetched = Offer::fetch(&state.client(cluster)?, &compat::search_domains(&settings)).await;
        state.publish().map_err(failure)?;
        let mut offer = fetched.map_err(|error| {
            if settings.is_behind_resolved() && !installed.contains_key(&files::unit_path(VALIDATOR)) {
                warn("this machine cannot reject forged DNS answers until an update has succeeded".into());
            }
            Failure::NotConfirmed(format!(
                "{error}. To give this installation a new address, run `torrens trust install URL`"
            ))
        })?;
        if let Some(recovery) = offer.unaccepted.first() {
            return Ok(recoveries::refusal(recovery, None));
        }

        let withheld = installation.consent.restrict(&mut offer);
        let mut wanted = files::render(&settings, &cluster_file, &offer, &system::environment());
        if settings.takes_over() {
            let search = SearchList::current(settings.resolver, &offer.zone_names(), Some(&installation.consent));
            search.remember().map_err(failure)?;
            search.add_to(&mut wanted, settings.resolver);
        } else if lacks_unbound {
            compat::postpone_validator(&mut wanted, &installed);
        }
        let remaining = installation.changes(&wanted).map_err(failure)?;
        installation.dropped_zones(&offer).into_iter().for_each(&mut warn);
        // A failure is not rolled back, because that would restore keys that the cluster has withdrawn.
        if !remaining.is_empty() || installation.is_taking_over {
            installation.apply(&wanted).map_err(failure)?;
        }
        changes.extend(remaining);
        restarted.or_else(|_| system::restart_outdated(&wanted)).map_err(failure)?;
        let is_validating = !lacks_unbound && conflicts.is_empty();
        if is_validating {
            self_test::run(&settings, &offer).await.map_err(failure)?;
        }

        let result = if changes.is_empty() && repaired.is_empty() { "current" } else { "updated" };
        let mut text = if lacks_unbound {
            format!("The roots and members are {result}, but the installation needs Unbound.\n")
        } else if !is_validating {
            format!("The roots and members are {result}, but lookups can bypass validation.\n")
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
        if !is_validating {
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

/// Updates the search list, the static servers and the line for vpnc-script, without the cluster. Returns the changed paths.
fn follow_network(installation: &mut Installation, warn: impl FnMut(String)) -> anyhow::Result<BTreeSet<PathBuf>> {
    let (resolver, mut wanted) = (installation.settings.resolver, installation.read_files());
    let zones = wanted.get(search::settings_path(resolver)).map(|text| unbound::zones(text)).unwrap_or_default();
    let search = SearchList::current(resolver, &zones, Some(&installation.consent));
    search.warnings.iter().cloned().for_each(warn);
    search.remember()?;
    search.add_to(&mut wanted, resolver);
    if let Some(text) = wanted.get_mut(Path::new(RESOLVED_SETTINGS)) {
        *text = files::resolved(&takeover::resolv_conf::static_servers());
    }
    let mut changes = installation.amend(&wanted)?;
    changes.extend(takeover::add_marker()?);
    Ok(changes)
}
