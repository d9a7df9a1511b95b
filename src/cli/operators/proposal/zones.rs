//! `torrens proposal new add-zone` and `remove-zone`

use std::path::{Path, PathBuf};

use indicatif::{ProgressBar, ProgressFinish};
use torrens_registry::signing::keyring::ZoneAlgorithm;

use super::kinds::Context;
use super::versions;
use crate::cli::local_time;
use crate::cli::operators::delegation::new_zone::{Questions, Reach, algorithm_warning, signing_algorithm};
use crate::cli::operators::zone::keys::keys_of;
use crate::cli::operators::zone::missing_origin;
use crate::cli::support::cluster::absolute_name;
use crate::cli::support::operation::position_if_accepted;
use crate::cli::support::output::{Failure, readable};
use crate::limits::{MAX_ADDED_ZONE, ZONE_PART};
use torrens_client::internal::SafeguardsReport;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules::{NEWEST, WITH_EXACT_IMPORTS};
use torrens_registry::directory::terms::OpenTo;
use torrens_registry::governance::zones::{AddZone, RemoveZone, ZonePart};
use torrens_registry::governance::{Change, Origin, Statement};
use torrens_registry::signing::policy::Policy;
use torrens_server::config::policy::{self, Policies};
use torrens_server::config::zone::Source;
use torrens_server::internal::read_policy_inheriting;
use torrens_zone::internal::Import;
use torrens_zone::master::{Checked, ZoneFile};
use torrens_zone::name::Name;
use torrens_zone::prefix::{Partition, Titles};

const NO_ALGORITHM_14: &str =
    "a zone cannot be added with algorithm 14: once it is added, pass `roll-key --algorithm ecdsap384sha384`";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The replicas generate the zone's key once a quorum has approved. Without --policy, the zone copies the policy of its
parent or of another zone of the cluster, but only the registry can register names in a reverse zone. With --policy, it
copies only `record-types` and `history-per-day`, so set `decision-delay` and `price` in the file.

A large zone is uploaded first, which needs the replica's keys (--dir).

Examples:
  torrens proposal new add-zone other.example.zone --policy policy.toml
  torrens proposal new add-zone 2.0.192.in-addr.arpa=db.192.0.2")]
pub struct AddArgs {
    /// The zone file. With ZONE=, names in it are relative to ZONE
    #[arg(value_name = "[ZONE=]FILE")]
    file: Source,
    /// The zone's policy, in the format of policy.toml
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Whether a parent zone delegates, or will delegate, this domain [default: ask; without a terminal, private]
    #[arg(long, value_name = "KIND")]
    delegation: Option<Reach>,
    /// Do not upload a large zone; with --draft, this prints the digest of its records
    #[arg(long)]
    no_upload: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A zone cannot be removed while anybody but the registry holds a title in it. If the registry does, the removal waits
for the zone's notice period.

Example:
  torrens proposal new remove-zone other.example")]
pub struct RemoveArgs {
    /// The zone to remove
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
}

fn usage(error: impl ToString) -> Failure {
    Failure::Usage(error.to_string())
}

impl AddArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let mut checked = self.file.check_within(MAX_ADDED_ZONE).map_err(usage)?;
        if let Some(advice) = missing_origin(&self.file, &mut checked) {
            return Err(usage(format!("{}\n{advice}", checked.errors)));
        }
        let Checked { zone, errors, warnings } = checked;
        warnings.to_string().lines().for_each(|warning| eprintln!("warning: {}", readable(warning)));
        let mut file = zone.ok_or_else(|| usage(errors))?;
        context.client.adapt_case(file.records.values_mut()).await?;
        let (questions, signed) = (Questions { answers: None, is_quiet: context.yes }, signing_algorithm(&self.file));
        // The cluster maintains the delegations in its own zones.
        if self.delegation.is_some() || context.client.cluster().zone_for(&file.apex).is_none() {
            questions.declare(std::slice::from_mut(&mut file), self.delegation)?;
        }
        let needs_rollover = signed == Some(ZoneAlgorithm::EcdsaP384Sha384.number());
        let signed = signed.filter(|_| !needs_rollover);
        let choose = |planned| Ok(questions.algorithm(signed, planned)?.unwrap_or(planned));
        let policies = policies(&file, self.policy.as_deref(), context, choose).await?;
        let mut zones = policies.assign(vec![file]).map_err(usage)?;
        policy::check_titles(&zones, NEWEST).map_err(usage)?;
        let (file, policy) = zones.remove(0);
        if ZoneAlgorithm::of_zone(&file).released().is_none() {
            return Err(usage(format!("{NO_ALGORITHM_14}. Choose another algorithm for now")));
        }
        if needs_rollover {
            eprintln!(
                "warning: the file is signed with algorithm 14, which a signed move needs. But {NO_ALGORITHM_14}"
            );
        }
        if let Some(warning) = algorithm_warning(&file, signed) {
            eprintln!("warning: {warning}");
        }
        if Titles::of_file(&file) == Titles::Prefixes
            && Import::of(&file).ok().map(|import| import.partition) != Partition::of(&file).ok()
        {
            let what = "importing the titles that `torrens zone check` lists";
            versions::require(context.client, WITH_EXACT_IMPORTS, what).await?;
        }
        let (change, parts) = AddZone::new(file, policy, context.author);
        if parts.len() > MAX_ADDED_ZONE / ZONE_PART {
            return Err(usage(format!(
                "the zone's records exceed the limit of {} MiB, which cannot be raised: add it with fewer records, and \
                 set the rest afterwards",
                MAX_ADDED_ZONE >> 20
            )));
        }
        if !parts.is_empty() && !self.no_upload {
            upload(parts, context).await?;
        }
        Ok(Change::AddZone(Box::new(change)))
    }
}

/// The policy, algorithm and safeguards of the closest parent that has titles, or else of the first such zone.
/// A policy file at `path` inherits only the safeguards: the other options have had fixed defaults in every release.
async fn policies(
    file: &ZoneFile,
    path: Option<&Path>,
    context: &Context<'_>,
    choose: impl Fn(ZoneAlgorithm) -> Result<ZoneAlgorithm, Failure>,
) -> Result<Policies, Failure> {
    let zones = context.client.status().await?.cluster.body.zones;
    let known = zones.iter().rev().filter_map(|zone| Some((&zone.zone, zone.terms.as_ref()?.last())));
    let model = known
        .filter(|(_, policy)| policy.source == ZoneSource::Titles)
        .max_by_key(|(zone, _)| file.apex.is_within(zone).then(|| zone.label_count()));
    let safeguards = SafeguardsReport::read(context.client).await?.zones;
    let safeguards = model.and_then(|(zone, _)| safeguards.get(zone).copied()).unwrap_or_default();
    if let Some(path) = path {
        let (policies, warnings) = read_policy_inheriting(path, safeguards).map_err(usage)?;
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        return Ok(policies);
    }
    let mut policy = model.map_or_else(Policy::default, |(_, policy)| policy);
    let is_reverse = |tree: &str| Name::parse(tree, None).is_ok_and(|tree| file.apex.is_within(&tree));
    if is_reverse("in-addr.arpa.") || is_reverse("ip6.arpa.") {
        policy.terms.open_to = OpenTo::Registry;
    }
    let algorithm = match model {
        Some((zone, _)) => keys_of(context.client, zone).await?.zone_algorithm(),
        None => None,
    };
    let inherited = algorithm.filter(|it| it.released().is_some());
    if inherited != algorithm {
        eprintln!("warning: the zone inherits its policy, but not its algorithm: {NO_ALGORITHM_14}");
    }
    Ok(Policies::of_all(policy).with_zone_algorithm(choose(inherited.unwrap_or_default())?).with_safeguards(safeguards))
}

/// Warnings about the protections that an added zone lacks.
pub(super) fn warnings(change: &Change) -> Vec<String> {
    let Change::AddZone(zone) = change else { return Vec::new() };
    let policy = zone.policy();
    let is_free = policy.terms.open_to == OpenTo::Anyone && policy.terms.price == 0;
    let risks = [
        (
            policy.delays.decision == Some(0),
            "A thief of a title's only key can transfer it immediately",
            "decision-delay = \"5d\"",
        ),
        (is_free, "Anyone can register titles without proof of work", "price = \"on\""),
    ];
    let risks = risks.into_iter().filter(|(applies, ..)| *applies && policy.source == ZoneSource::Titles);
    risks
        .map(|(_, risk, option)| {
            format!("{risk}. To prevent that, propose the zone with `{option}` in its --policy file.")
        })
        .collect()
}

async fn upload(parts: Vec<ZonePart>, context: &Context<'_>) -> Result<(), Failure> {
    let (client, uploader) = (context.client, (context.block_key)()?);
    if uploader.member != context.author {
        return Err(usage(format!("--dir must name the directory of {}, to upload the zone", context.author)));
    }
    let bar = ProgressBar::new(parts.len() as u64).with_finish(ProgressFinish::AndClear);
    for part in parts {
        let origin = Origin { member: uploader.member, made: local_time() };
        let signed = Statement::ZonePart(part).sign(&client.cluster().network, origin, &uploader.key);
        let submission = match client.cluster().is_post_quantum() {
            true => client.submit_countersigned(&signed, &uploader.secret).await?,
            false => client.submit_statement(&signed).await?,
        };
        position_if_accepted(submission)
            .map_err(|refusal| usage(format!("cannot upload the zone: {}", refusal.text().trim_end())))?;
        bar.inc(1);
    }
    Ok(())
}

impl RemoveArgs {
    pub fn change(self) -> Change {
        Change::RemoveZone(RemoveZone { apex: self.zone })
    }
}
