//! `torrens trust install`.

use std::io::{self, IsTerminal};

use anyhow::Context;
use serde_json::json;

use super::consent::Consent;
use super::files::{
    self, CLUSTER, FORWARDER, FRONT, Files, RELAY, RELAY_ADDRESS, Resolver, SERVICE, Settings, TIMER, VALIDATOR,
};
use super::installation::{self, Installation, describe};
use super::offer::Offer;
use super::state::WorkingCopy;
use super::takeover::search::SearchList;
use super::{compat, failure, packages, resolver, self_test, system, takeover};
use crate::cli::support::cluster::refuse_earlier_file;
use crate::cli::support::cluster_source::Source;
use crate::cli::support::output::{Failure, Report, readable};
use crate::cli::support::views::recoveries;
use torrens_client::Cluster;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows the changes and asks first. It then tests the result, and undoes the changes if the test fails. It needs root,
systemd, and a running systemd-resolved or Unbound. A timer follows new keys, roots and members. If the cluster gains a
zone or root beyond what you accepted, run this command again, without a URL.

The command takes over /etc/resolv.conf, so that all of the machine's DNS passes through Unbound, which validates the
cluster's zones. If Unbound is missing, the command offers to install it. A machine that 0.1.1 joined keeps its weaker
arrangement until you confirm the change at a terminal, or add --migrate.

Examples:
  torrens trust install https://torrens.example.org:5304 \\
    --fingerprint \"8c0d f0ac 2375 21c9 5ce3 / 77b1 09de 4a62 c813 5f2e\"
  torrens trust install cluster.toml --fingerprint \"8c0d f0ac 2375 21c9 5ce3 / 77b1 09de 4a62 c813 5f2e\" \\
    --resolver none --no-roots
  torrens trust install --dry-run
  torrens trust install --migrate --yes")]
pub struct Install {
    /// URL or HOST:PORT of any replica, or path to a cluster.toml [default: the installed cluster]
    #[arg(value_name = "URL|FILE")]
    source: Option<String>,
    /// Expected cluster fingerprint, as published by the operators
    #[arg(long, value_name = "FINGERPRINT")]
    fingerprint: Option<String>,
    /// Resolver to configure [default: as installed, or the one in /etc/resolv.conf]
    #[arg(long, value_name = "RESOLVER")]
    resolver: Option<Resolver>,
    /// Keep the cluster's roots out of the system's store
    #[arg(long)]
    no_roots: bool,
    /// Undo an earlier --no-roots
    #[arg(long, conflicts_with = "no_roots")]
    roots: bool,
    /// Show the changes without making them; with --json, also the contents of the files
    #[arg(long)]
    dry_run: bool,
    /// Accept all of the cluster's current zones and roots, and install missing packages, without asking
    #[arg(long)]
    yes: bool,
    /// Take over the resolver of a machine that 0.1.1 joined, even with --yes
    #[arg(long)]
    migrate: bool,
}

impl Install {
    pub async fn run(self) -> Result<Report, Failure> {
        let _lock = (!self.dry_run).then(installation::lock).transpose().map_err(failure)?;
        let previous = Installation::load().map_err(failure)?;
        let settings = self.settings(previous.as_ref()).map_err(failure)?;
        let mut warnings = resolver::warnings(&settings);
        warnings.extend(packages::unbound_warning(&settings));
        warnings.extend(resolver::vpn_warnings(&settings));
        match system::check(&settings) {
            Err(error) if self.dry_run => warnings.push(format!("the installation would fail: {error:#}")),
            checked => checked.map_err(failure)?,
        }

        let source = Source::new(self.source.as_deref().unwrap_or(CLUSTER));
        let (cluster, cluster_file) = self.cluster(&source, previous.as_ref()).await?;
        let file_fingerprint = cluster.fingerprint();
        // The client works on a copy of its state until the changes are accepted.
        let state = WorkingCopy::new().map_err(failure)?;
        let client = state.client(cluster.clone())?;
        source.update(&client).await;
        let offer = Offer::fetch(&client, &compat::search_domains(&settings)).await?;
        refuse_earlier_file(&cluster, &client, CLUSTER.as_ref())?;
        client.save_anchor();
        if let Some(recovery) = offer.unaccepted.first() {
            return Ok(recoveries::refusal(recovery, None));
        }

        if !self.dry_run {
            compat::check_route(&settings, &offer).map_err(failure)?;
        }
        let zones = offer.zone_names();
        let search = settings.takes_over().then(|| SearchList::current(settings.resolver, &zones, None));
        let render = || {
            let mut files = files::render(&settings, &cluster_file, &offer, &system::environment());
            search.iter().for_each(|search| search.add_to(&mut files, settings.resolver));
            files
        };
        let (wanted, packages) = (render(), packages::missing(&settings));
        let mut installation = previous.clone().unwrap_or_else(|| Installation::new(String::new(), settings.clone()));
        installation.fingerprint = file_fingerprint;
        installation.settings = settings.clone();
        installation.consent = Consent::required_by(&offer);
        if let Some(search) = &search {
            installation.consent.0.extend(search.grants(&zones));
            warnings.extend(search.warnings.iter().cloned());
        }
        let changes = installation.changes(&wanted).map_err(failure)?;
        let steps = packages.iter().map(|it| format!("  install the package {it}, without starting a service\n"));
        let steps: String = steps.chain([describe(&changes, &wanted)]).collect();
        warnings.extend(installation.dropped_zones(&offer));
        let fingerprint = client.anchor().full_fingerprint().marked();
        let plan = plan(&fingerprint, &installation, previous.as_ref(), &wanted, &steps, &warnings);
        let manual_steps = files::manual_steps(&offer);
        let json = json!({
            "result": if self.dry_run { "dry-run" } else { "installed" },
            "fingerprint": installation.fingerprint,
            "full_fingerprint": fingerprint,
            "settings": installation.settings,
            "consent": installation.consent,
            "changes": changes,
            "files": wanted,
            "packages": packages,
            "warnings": warnings,
        });
        if self.dry_run {
            return Ok(Report::accepted(format!("{plan}\n{manual_steps}\nDry run: nothing was changed.\n"), json));
        }
        eprintln!("{}", readable(&plan));
        if !self.yes && !confirm()? {
            return Ok(Report::refused("declined", "nothing was changed"));
        }

        packages::install(&packages).map_err(failure)?;
        search.iter().try_for_each(SearchList::remember).map_err(failure)?;
        // The options depend on the version of Unbound, which may only just have been installed.
        let (wanted, previous_files) = (render(), installation.read_files());
        let claims = takeover::Claims::current();
        if let Err(error) = install(&mut installation, &wanted, &offer, &state).await {
            return Err(Failure::Usage(
                match roll_back(installation, previous, &previous_files, &claims).and(claims.restore()) {
                    Ok(()) => format!("{error:#}. The changes were undone"),
                    Err(second) => format!(
                        "{error:#}. Undoing the changes failed too: {second:#}. Correct that, then run `torrens trust uninstall`"
                    ),
                },
            ));
        }
        let postponed =
            if settings.needs_migration() { " The machine has NOT migrated: that needs --migrate." } else { "" };
        Ok(Report::accepted(
            format!("Installed and tested. `torrens trust uninstall` undoes it.{postponed}\n\n{manual_steps}"),
            json,
        ))
    }

    fn settings(&self, previous: Option<&Installation>) -> anyhow::Result<Settings> {
        let previous = previous.map(|previous| &previous.settings);
        let program = std::env::current_exe().context("cannot find this program's path")?;
        let resolver = self.resolver.or(previous.map(|it| it.resolver)).map_or_else(Resolver::detect, Ok)?;
        // A script that accepts new zones with --yes has not consented to the takeover.
        let is_asked = !self.yes && resolver != Resolver::None;
        Ok(Settings {
            resolver,
            migrated: self.migrate || is_asked || previous.is_none_or(|it| it.migrated),
            roots: self.roots || (!self.no_roots && previous.is_none_or(|it| it.roots)),
            program: program.to_string_lossy().into_owned(),
        })
    }

    async fn cluster(&self, source: &Source, previous: Option<&Installation>) -> Result<(Cluster, String), Failure> {
        let installed = previous.map(|previous| previous.fingerprint.as_str());
        if self.source.is_none() && installed.is_none() {
            return Err(Failure::Usage("no cluster is installed yet: pass a replica's URL and --fingerprint".into()));
        }
        let (cluster, text) = source.read(self.fingerprint.as_deref().or(installed)).await?;
        let is_update = || {
            Cluster::load(CLUSTER.as_ref()).is_ok_and(|it| {
                (cluster.is_post_quantum() || it.is_post_quantum()) && it.differs_only_in_members(&cluster)
            })
        };
        match installed.filter(|installed| *installed != cluster.fingerprint() && !is_update()) {
            Some(other) => {
                Err(Failure::Usage(format!("the cluster {other} is installed: run `torrens trust uninstall` first")))
            }
            None => Ok((cluster, text)),
        }
    }
}

fn plan(
    fingerprint: &str,
    next: &Installation,
    previous: Option<&Installation>,
    wanted: &Files,
    changes: &str,
    warnings: &[String],
) -> String {
    let mut text = format!("The cluster {fingerprint} asks to be trusted for:\n");
    for grant in &next.consent.0 {
        let is_new = previous.is_some_and(|previous| !previous.consent.covers(grant));
        text += &format!("  {grant}{}\n", if is_new { " (NEW)" } else { "" });
    }
    if next.settings.roots {
        text += "\n\
            Not every program enforces these limits on certificates. A holder of the cluster's issuing key could\n\
            impersonate ANY site to some programs, including curl. More than a third of the members together can obtain\n\
            that key, as could the dealer of an RSA key. --no-roots keeps the roots out of the system's store.\n";
    }
    if next.settings.takes_over() {
        if previous.is_some_and(|it| it.settings.needs_migration()) {
            text += "\nThis also migrates the machine, whose lookups a hostile network could direct around the validator so far.";
        }
        let is_in_front = next.settings.resolver == Resolver::SystemdResolved;
        text += &format!(
            "\nALL of this machine's DNS will depend on Unbound{}.\n\
             If that stops working, no name resolves.\n{}.\n\
             A new network's search domains wait for the next update, which runs every ten minutes.\n",
            if is_in_front { format!(", and on {}", next.settings.program) } else { String::new() },
            takeover::WAY_BACK
        );
        if is_in_front && resolver::resolved_validates() {
            text += "\
                systemd-resolved still rejects invalid answers for other domains, but programs no longer see its AD bit.\n\
                SSHFP and DANE for those domains need the machine's own Unbound instead (--resolver unbound).\n";
        }
    }
    text += &format!("\nChanges to this machine:\n{changes}");
    text +=
        if next.settings.roots { "  run update-ca-certificates\n" } else { "  add no root to the system's store\n" };
    if next.settings.takes_over() {
        text += &takeover::describe(next.settings.resolver);
    }
    match next.settings.resolver.service() {
        Some(_) if wanted.contains_key(&files::unit_path(FRONT)) => {}
        Some((unit, _)) => text += &format!("  reload or restart {unit}, now and whenever its configuration changes\n"),
        None => text += "  configure no resolver\n",
    }
    for (unit, effect) in [
        (VALIDATOR, "validates the cluster's zones".to_owned()),
        (FRONT, "validates the cluster's zones, and passes all other names to systemd-resolved".to_owned()),
        (FORWARDER, format!("runs {} between the two", next.settings.program)),
        (RELAY, format!("compares the replicas' answers, at the local address {}", RELAY_ADDRESS.ip())),
    ] {
        if wanted.contains_key(&files::unit_path(unit)) {
            text += &format!("  enable {unit}, which {effect}\n");
        }
    }
    text += &format!("  enable {TIMER}, which runs {} as root\n", next.settings.program);
    warnings.iter().fold(text, |text, warning| text + &format!("warning: {warning}\n"))
}

fn confirm() -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::Usage("stdin is not a terminal, so nothing was changed. To accept, add --yes".into()));
    }
    eprint!("Make these changes? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).context("cannot read from the terminal").map_err(failure)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

async fn install(
    installation: &mut Installation,
    wanted: &Files,
    offer: &Offer,
    state: &WorkingCopy,
) -> anyhow::Result<()> {
    eprintln!("Installing...");
    state.publish()?;
    installation.is_taking_over = installation.settings.takes_over();
    installation.apply(wanted)?;
    system::enable(wanted)?;
    eprintln!("Testing...");
    self_test::run(&installation.settings, offer).await?;
    system::reset(SERVICE);
    Ok(())
}

/// Keeps the client's state, which must never return to earlier members.
fn roll_back(
    mut installation: Installation,
    previous: Option<Installation>,
    files: &Files,
    claims: &takeover::Claims,
) -> anyhow::Result<()> {
    eprintln!("Undoing the changes...");
    let Some(previous) = previous else { return installation.remove() };
    installation.is_taking_over = previous.settings.takes_over() && claims.has_resolv_conf();
    installation.fingerprint = previous.fingerprint;
    installation.settings = previous.settings;
    installation.consent = previous.consent;
    let applied = installation.apply(files);
    // Otherwise the next update would try the takeover again.
    installation.is_taking_over = false;
    applied.and(installation.save())?;
    system::enable(files)
}
