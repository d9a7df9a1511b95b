//! `torrens registry assign`

mod progress;
mod registration;
mod summary;

use std::path::PathBuf;

use futures_util::TryStreamExt;

use self::progress::concurrently;
use self::registration::{Registration, check_overlaps};
use self::summary::Summary;
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::operation::{Done, submit};
use crate::cli::support::output::{Failure, Report};
use torrens_client::Client;
use torrens_client::internal::sheet::{Codes, Owners, Row};
use torrens_client::report::TitleReport;
use torrens_client::report::proposals::ConfigurationReport;
use torrens_client::signer::{Signer, sign_by_all};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::rules::WITH_CLAIM_CODES;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
FILE has one row per title: its name or prefix, then the owner's public key. Where the key is empty, the command makes a
one-time claim code. With a header row, the columns `title` and `owner` may stand anywhere, and others are ignored.
A key is what `torrens key show` prints, or an SSH public key.

  title,owner
  alice.names.example,ed25519:Dq0FmxQXvKQQzrKHwFKg9cp0mCm6SdmZfKQbH9mC9Jk=
  192.0.2.64/27,

Nothing is submitted unless every row is valid. Each title is then offered, and stays with the registry until its owner
runs `torrens title accept`. Run the command again after an interruption, or to count the claims.

Examples:
  torrens registry assign owners.csv --key registry.key --codes codes.csv
  torrens registry assign owners.csv --key registry.key --codes codes.csv --register --dry-run
  torrens title accept alice.names.example --key alice.key
  torrens title accept 192.0.2.64/27 --key alice.key --code torrens-claim:…")]
pub struct Args {
    /// CSV file of titles and owners
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The key that owns the titles now
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Secret CSV file of claim codes; those of standing offers are kept, and new ones are added
    #[arg(long, value_name = "FILE")]
    codes: Option<PathBuf>,
    /// Register the rows that have no title yet, and offer them too; needs the registry key
    #[arg(long)]
    register: bool,
    /// Replace offers to other keys, which voids the claim codes for those titles
    #[arg(long)]
    replace_offers: bool,
    /// Validate the file and count the claims, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// An offer that has yet to be made.
struct Offer<'a> {
    row: &'a Row,
    zone: Name,
    name: Name,
    sequence: u64,
    head: Digest,
}

impl<'a> Offer<'a> {
    fn new(row: &'a Row, title: TitleReport) -> Self {
        Self { row, zone: title.zone, name: title.name, sequence: title.sequence.saturating_add(1), head: title.head }
    }
}

/// Where a row stands.
enum Standing<'a> {
    Unregistered(Registration<'a>),
    Open(Offer<'a>),
    Offered,
    Claimed,
    /// It belongs to a key other than the row's, to which the owner may have transferred it.
    Other(PublicKey),
}

#[derive(Default)]
struct Plan<'a> {
    registrations: Vec<Registration<'a>>,
    offers: Vec<Offer<'a>>,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let (registry, client) = (Signer::load(&self.key)?, self.cluster.client()?);
        let Owners { rows, problems, ignored } = Owners::read(&self.file)?;
        let codes = self.codes.as_deref().map(Codes::read).transpose()?.unwrap_or_default();
        if let Some(row) = rows.iter().find(|row| row.owner.is_none()) {
            self.check_codes(&client, row).await?;
        }
        let mut summary = Summary { rows: rows.len(), problems, ignored_lines: ignored, ..Summary::default() };
        let plan = self.plan(&client, registry.public(), &rows, &codes, &mut summary).await?;
        if summary.problems.count() > 0 {
            return Ok(summary.refusal(&self.file));
        }
        summary.warn(&self.file);
        if self.dry_run {
            summary.registered = plan.registrations.len();
            summary.offered = plan.registrations.len() + plan.offers.len();
        } else {
            let result = self.apply(&client, &registry, plan, codes, &mut summary).await;
            result.inspect_err(|_| tracing::warn!("run the same command again to offer the remaining titles"))?;
        }
        Ok(summary.report(&self))
    }

    /// Compares each row with the cluster's state. Rows that need no operation go to `summary`.
    async fn plan<'a>(
        &self,
        client: &Client,
        registry: PublicKey,
        rows: &'a [Row],
        codes: &Codes,
        summary: &mut Summary,
    ) -> Result<Plan<'a>, Failure> {
        // A row may be in a zone that was added after the cluster file was written.
        client.refresh_after_miss().await;
        let settings = &self.registration_settings(client, registry).await?;
        let check = |row: &'a Row| async move {
            let standing = match client.title_at(&row.title, &[]).await?.body {
                _ if row.owner == Some(registry) => Err("has the registry's own key as its owner".into()),
                Some(title) => self.standing(row, title, row.owner.or_else(|| codes.key_of(&row.title)), registry),
                None => Registration::check(client, settings.as_ref(), row).await?.map(Standing::Unregistered),
            };
            Ok::<_, Failure>((row, standing))
        };
        let (mut plan, mut results) = (Plan::default(), concurrently("checking", rows.iter().map(check)));
        while let Some((row, standing)) = results.try_next().await? {
            match standing {
                Ok(Standing::Unregistered(registration)) if self.register => plan.registrations.push(registration),
                Ok(Standing::Unregistered(_)) => {
                    summary.problems.push(row.problem("is not a registered title: correct it, or pass --register"));
                }
                Ok(Standing::Open(offer)) => plan.offers.push(offer),
                Ok(Standing::Offered) => summary.waiting += 1,
                Ok(Standing::Claimed) => summary.claimed += 1,
                Ok(Standing::Other(owner)) => {
                    summary.skipped.push(row.problem(&format!("is skipped, because it now belongs to {owner}")));
                }
                Err(cause) => summary.problems.push(row.problem(&cause)),
            }
        }
        check_overlaps(&plan.registrations, &mut summary.problems);
        Ok(plan)
    }

    async fn apply(
        &self,
        client: &Client,
        registry: &Signer,
        plan: Plan<'_>,
        mut codes: Codes,
        summary: &mut Summary,
    ) -> Result<(), Failure> {
        let Plan { registrations, mut offers } = plan;
        let (network, time) = (client.cluster().network, client.status().await?.cluster.agreed_time);
        let tasks = registrations.into_iter().map(|registration| async move {
            registration.submit(client, registry, time).await.map(|result| (registration.row, result))
        });
        let mut results = concurrently("registering", tasks);
        while let Some((row, result)) = results.try_next().await? {
            summary.registered += usize::from(result.is_ok());
            match result {
                Ok(offer) => offers.push(offer),
                Err(cause) => summary.problems.push(row.problem(cause.trim_end())),
            }
        }
        drop(results);

        offers.sort_by_key(|offer| offer.row.line);
        let key_for = |it: &Offer<'_>| {
            it.row.owner.unwrap_or_else(|| codes.key_for_offer(it.row, &registry.public(), network, it.head))
        };
        let keys: Vec<_> = offers.iter().map(key_for).collect();
        // An offer whose code was lost would be useless.
        self.codes.iter().try_for_each(|path| codes.save(path))?;

        let tasks = offers.into_iter().zip(keys).map(|(Offer { row, zone, name, sequence, head }, to)| async move {
            let operation = client.operation(&zone, &name, (sequence, head), time, Action::Transfer { to });
            let signed = sign_by_all(operation, &[registry])?.expect("there is a signer");
            Ok::<_, Failure>((row, submit(client, signed, false, None).await?))
        });
        let mut results = concurrently("offering", tasks);
        while let Some((row, done)) = results.try_next().await? {
            match done {
                Done::Accepted(_) => summary.offered += 1,
                other => summary.problems.push(row.problem(Report::from(other).text.trim_end())),
            }
        }
        Ok(())
    }

    /// `None` without `--register`, and for a cluster that is too old to report them.
    async fn registration_settings(
        &self,
        client: &Client,
        key: PublicKey,
    ) -> Result<Option<ConfigurationReport>, Failure> {
        let settings = if self.register { client.settings().await? } else { None };
        match settings {
            Some(settings) if settings.registry != key => {
                Err(Failure::Usage(format!("--register needs the registry key, which is {}", settings.registry)))
            }
            settings => Ok(settings),
        }
    }

    async fn check_codes(&self, client: &Client, row: &Row) -> Result<(), Failure> {
        let cause = match client.status().await?.cluster.body.rules {
            ..WITH_CLAIM_CODES => format!("claim codes need protocol version {WITH_CLAIM_CODES}"),
            _ if self.codes.is_none() => "pass --codes FILE to make claim codes".into(),
            _ => return Ok(()),
        };
        Err(Failure::Usage(format!("{}:{}: {} has no owner: {cause}", self.file.display(), row.line, row.written)))
    }

    /// `to` is the row's key, or that of its existing code.
    fn standing<'a>(
        &self,
        row: &'a Row,
        title: TitleReport,
        to: Option<PublicKey>,
        registry: PublicKey,
    ) -> Result<Standing<'a>, String> {
        match (title.owner, title.offered_to) {
            (owner, _) if Some(owner) == row.owner => Ok(Standing::Claimed),
            (owner, offered) if owner != registry && (title.sequence == 0 || offered.is_some() && offered == to) => {
                Err(format!("belongs to {owner}, and not to the key in {}", self.key.display()))
            }
            (owner, _) if owner != registry && row.owner.is_none() && to.is_some() => Ok(Standing::Claimed),
            (owner, _) if owner != registry => Ok(Standing::Other(owner)),
            (_, Some(offered)) if Some(offered) == to => Ok(Standing::Offered),
            (_, Some(offered)) if !self.replace_offers => Err(format!(
                "is already offered to {offered}: pass the --codes file that has its code, or --replace-offers"
            )),
            _ if !title.is_published() => Err("has expired: renew it with `torrens title renew`".into()),
            _ => Ok(Standing::Open(Offer::new(row, title))),
        }
    }
}
