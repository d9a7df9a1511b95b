//! `torrens network found`

use std::path::{Path, PathBuf};

use rand_core::OsRng;
use torrens_registry::signing::keyring::ZoneAlgorithm;

use super::founder::{Founder, Installation, plan_file};
use super::home::{placeholder_card, stored_card};
use super::questions::{ask_once, ask_or, can_ask};
use super::{SetupArgs, failure, progress, review};
use crate::cli::operators::delegation::new_zone::{Questions, Reach, algorithm_warning, signing_algorithm};
use crate::cli::operators::locked_key;
use crate::cli::operators::network::{
    MachineArgs, UNLOCKED, https, now, read_embedded, read_structure, read_zone, warn_if_in_memory, wrong,
};
use crate::cli::support::ca_algorithm::{self, CaAlgorithm};
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::post_quantum;
use torrens_ceremony::{Card, Plan};
use torrens_client::{Cluster, keyfile};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_registry::directory::rules;
use torrens_server::config::zone::Source;
use torrens_server::config::{file, plan, policy};
use torrens_server::internal::checks::{self, Evidence};
use torrens_server::internal::setup::Answers;
use torrens_server::internal::{Inviter, RegistryKey, Roster, with_safe_defaults};
use torrens_server::node::join::has_joined;
use torrens_zone::master::ZoneFile;

const REGISTRY_KEY: &str = "plan.registry.key";

/// The plan would refuse an incomplete key, but only after all members have joined.
fn founding_registry_key(text: &str) -> Result<RegistryKey, String> {
    let registry = post_quantum::registry_key(text)?;
    registry.half()?;
    Ok(registry)
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints an invitation for each other operator on standard error, and waits for them. Everyone then reads the plan and
compares its fingerprint by telephone. The command generates the keys, and starts the packaged replica and its backups.
If it is interrupted, run it again. Without a terminal, it stops after showing the plan: repeat it with --fingerprint.

The policy requires proof of work, delays transfers signed by one key for five days, allows only validated record types
and limits the growth of history. Each of these stays unless you set that option.

Examples:
  torrens network found --zone names.example.zone --members 4
  torrens network found --zone names.example.zone --members 7 --algorithm ecdsap256sha256 --set open-to=invited")]
pub struct Args {
    /// Zone file to serve; give NAME if the file does not set its origin. May be repeated [default: ask]
    #[arg(long = "zone", value_name = "[NAME=]FILE")]
    zones: Vec<Source>,
    /// Number of members, including this one; 3f + 1 members tolerate f faults [default: ask]
    #[arg(long, value_name = "COUNT", value_parser = member_count)]
    members: Option<u8>,
    /// Whether a parent zone delegates, or will delegate, this domain [default: ask; without a terminal, private]
    #[arg(long, value_name = "KIND")]
    delegation: Option<Reach>,
    /// DNSSEC algorithm; choose ecdsap256sha256 for a public zone [default: ed25519; ask if the file is signed]
    #[arg(long, value_name = "ALGORITHM", value_parser = ["ed25519", "ecdsap256sha256", "ecdsap384sha384"])]
    algorithm: Option<String>,
    /// Set an option of the zone policy; may be repeated
    #[arg(long = "set", value_name = "OPTION=VALUE", value_parser = policy_option)]
    options: Vec<(String, String)>,
    /// Zone policy file, for options that differ between zones
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// File that defines which members may fail together; invitation N is for seat N [default: any f of 3f + 1]
    #[arg(long, value_name = "FILE")]
    structure: Option<PathBuf>,
    /// Public key that will own the names in the zone files, or the file of a post-quantum key [default: plan.registry.key
    /// beside your root share, created if it is missing]
    #[arg(long, value_name = "KEY", value_parser = founding_registry_key)]
    registry: Option<RegistryKey>,
    /// Encrypt plan.registry.key with the passphrase of your root share [default: ask; without a terminal, do not]
    #[arg(long, conflicts_with = "registry")]
    lock_registry_key: bool,
    /// Algorithm of the CA's keys [default: p384, or rsa if the failure structure has weights or classes]
    #[arg(long, value_name = "ALGORITHM")]
    ca_algorithm: Option<CaAlgorithm>,
    /// Seat of the member that generates RSA keys for the CA; implies `--ca-algorithm rsa` [default: 0, this member]
    #[arg(long, value_name = "I")]
    authority_dealer: Option<u8>,
    /// Revoke invitation N, remove the member that used it, and print a new one; may be repeated
    #[arg(long, value_name = "N", conflicts_with = "fingerprint")]
    reinvite: Vec<usize>,
    #[command(flatten)]
    setup: SetupArgs,
    #[command(flatten)]
    machine: MachineArgs,
}

fn member_count(text: &str) -> Result<u8, String> {
    let count: u8 = text.parse().map_err(|_| "expected a number such as 4 or 7")?;
    Committee::new(count.into())
        .map(|_| count)
        .map_err(|_| format!("a cluster has 4 to {} members", crate::limits::MAX_REPLICAS))
}

fn policy_option(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected OPTION=VALUE, such as price=off")?;
    Ok((name.trim().into(), value.trim().into()))
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let (draft, dir) = (self.draft()?, &self.machine.dir);
        if has_joined(dir) {
            let is_expected = |cluster: &Cluster| {
                stored_card(dir).is_some_and(|card| card.link == cluster.replicas[0].link)
                    && draft.zones.iter().all(|file| cluster.zones.iter().any(|zone| zone.name == file.apex))
            };
            return Installation::resume(&self.machine, &self.setup, is_expected)?.finish().await;
        }
        let mut founder = Founder::prepare(&self.machine, &self.setup)?;
        if let Some(plan) = founder.agreed.take() {
            progress("This member has already accepted the cluster's keys, so the plan can no longer change.");
            return founder.generate_keys(plan).await?.finish().await;
        }
        let registry = self.registry.clone().map_or_else(|| self.registry_key(&founder, draft.members.into()), Ok)?;
        let inviter = self.invite(&founder, draft.members)?;
        let roster = inviter.wait_for(|roster| roster.vacancies() == 0).await;
        let (plan, text) = draft.store(&plan_file(dir), &roster.cards(), &registry)?;
        inviter.offer(text);
        let warnings: String = roster.seats().filter_map(|(number, seat)| seat.theft_warning(number)).collect();
        if let Some(refusal) = review::refusal(&plan, dir, &self.setup, &warnings)? {
            if !can_ask() && self.setup.fingerprint.is_none() {
                progress("waiting until every member has fetched the plan");
                inviter.wait_for(|roster| roster.seats().all(|(_, seat)| seat.delivered == Some(plan.digest))).await;
            }
            return Ok(refusal);
        }
        let installation = founder.generate_keys(plan).await?;
        inviter.stop().await;
        installation.finish().await
    }

    fn invite(&self, founder: &Founder<'_>, members: u8) -> Result<Inviter, Failure> {
        let (card, link) = (founder.identity.card.clone(), &founder.identity.keys.link);
        let roster = Roster::open(&self.machine.dir, card, members.into(), &self.reinvite).map_err(failure)?;
        let inviter = Inviter::start(roster.clone(), link, &founder.location.http, progress).map_err(failure)?;
        if roster.vacancies() > 0 {
            progress("\nSend each operator one of these commands, privately. Each works for one machine.\n");
        }
        for (number, seat) in roster.seats() {
            match seat.card() {
                Some(card) => progress(&format!("{number}: used by {} at {}", card.facts.name, card.facts.peers)),
                None => eprintln!("{number}: torrens network join {}", *roster.invitation(seat).to_text()),
            }
        }
        if !self.reinvite.is_empty() {
            progress(
                "\nAny earlier plan is void. Tell every operator who has seen one to interrupt `torrens network join` \
                 and repeat it, with the same invitation and without --fingerprint.",
            );
        }
        progress("\nwaiting for the other operators");
        Ok(inviter)
    }

    /// Reads the input and tries a plan of it, so that nobody is invited to one that cannot work.
    fn draft(&self) -> Result<Draft, Failure> {
        let answers = Answers::of(&self.machine.dir);
        let existing = |text: &str| {
            let source = text.parse::<Source>()?;
            source.check().map(|_| source).map_err(|error| error.to_string())
        };
        let sources = match self.zones.as_slice() {
            [] => vec![ask_once(&answers, "Zone file", "zone", existing)?],
            named => named.to_vec(),
        };
        let mut warnings = Vec::new();
        let mut zones: Vec<_> =
            sources.iter().map(|source| read_zone(source, &mut warnings)).collect::<Result<_, _>>()?;
        let members =
            self.members.map_or_else(|| ask_once(&answers, "Number of members", "members", member_count), Ok)?;
        let (structure, committee) = read_structure(self.structure.as_deref(), members.into())?;
        let dealer = ca_algorithm::dealer(self.ca_algorithm, self.authority_dealer, &committee).map_err(wrong)?;
        warnings.extend(CaAlgorithm::of(dealer).warning(&committee).map(Into::into));
        let questions = Questions { answers: Some(&answers), is_quiet: has_joined(&self.machine.dir) };
        questions.declare(&mut zones, self.delegation)?;
        let signed: Vec<_> = sources.iter().map(signing_algorithm).collect();
        let is_chosen =
            self.algorithm.is_some() || self.policy.is_some() || self.options.iter().any(|it| it.0 == "algorithm");
        let offered =
            questions.algorithm(signed.iter().find_map(|it| *it).filter(|_| !is_chosen), ZoneAlgorithm::default())?;
        let draft = Draft { zones, members, structure, dealer, policy: self.policy(offered)? };
        let cards = (1..=members).map(|number| placeholder_card(&format!("Member {number}"), number));
        let cards = cards.collect::<Result<Vec<_>, _>>().map_err(wrong)?;
        let (trial, _) = draft.build(&cards, &cards[0].identity.into(), now().seconds())?;
        warnings
            .extend(trial.zones.iter().zip(signed).filter_map(|((zone, _), signed)| algorithm_warning(zone, signed)));
        warnings.extend(policy::duration_warnings(&draft.policy));
        warnings.iter().for_each(|warning| progress(&format!("warning: {warning}")));
        Ok(draft)
    }

    fn policy(&self, offered: Option<ZoneAlgorithm>) -> Result<String, Failure> {
        let file = self.policy.as_deref().map(read_embedded).transpose()?.unwrap_or_default();
        let mut options = self.options.clone();
        let algorithm = self.algorithm.clone().or(offered.map(|it| it.keyword().into()));
        options.extend(algorithm.map(|algorithm| ("algorithm".to_owned(), algorithm)));
        with_safe_defaults(&file, &options).and_then(|text| policy::parse(&text).map(|_| text)).map_err(|cause| {
            // If the file is at fault, its own error has the line.
            match self.policy.as_deref().filter(|path| path.is_file()).map(policy::read) {
                Some(Err(located)) => wrong(located),
                _ => wrong(format!("policy: {cause}")),
            }
        })
    }

    /// Loads or creates the registry key on the storage of the root share, and records that as its first check.
    fn registry_key(&self, founder: &Founder<'_>, members: usize) -> Result<RegistryKey, Failure> {
        let path = founder.root_share.with_file_name(REGISTRY_KEY);
        let passphrase = || founder.identity.passphrase.clone().ok_or_else(|| UNLOCKED.to_owned());
        if !path.exists() {
            let key = self.machine.post_quantum.for_members(members).registry_key();
            if self.lock_registry_key || can_ask() && passphrase().is_ok() && ask_to_lock()? {
                locked_key::create(&path, &key, &passphrase().map_err(failure)?).map_err(failure)?;
            } else {
                keyfile::create_any(&path, &key)?;
            }
        } else if self.lock_registry_key && !locked_key::is_locked(&path) {
            locked_key::labels(&path).lock(&path, &passphrase().map_err(failure)?, &mut OsRng).map_err(failure)?;
        }
        let key = RegistryKey::from(&locked_key::load(&path, &passphrase).map_err(failure)?);
        checks::record_new(&self.machine.dir, &Evidence::RegistryKey(key.key)).map_err(failure)?;
        warn_if_in_memory(&path);
        let which = if locked_key::is_locked(&path) { "your" } else { "no" };
        let path = path.display();
        progress(&format!("{path} will own the names in the zone files. It has {which} passphrase: keep it offline."));
        Ok(key)
    }
}

fn ask_to_lock() -> Result<bool, Failure> {
    ask_or("Encrypt the registry key with the same passphrase", "yes", |answer| match &*answer.to_lowercase() {
        "y" | "yes" => Ok(true),
        "n" | "no" => Ok(false),
        _ => Err("expected yes or no".into()),
    })
}

/// A plan without its members' cards.
struct Draft {
    zones: Vec<ZoneFile>,
    members: u8,
    structure: String,
    dealer: ReplicaId,
    policy: String,
}

impl Draft {
    fn build(&self, cards: &[Card], registry: &RegistryKey, created: u64) -> Result<(Plan, String), Failure> {
        let written = plan::Written {
            rules: rules::NEWEST,
            created,
            registry: registry.to_string(),
            authority_dealer: self.dealer.0,
            structure: self.structure.clone(),
            policy: self.policy.clone(),
            member: cards.iter().map(|card| plan::Member { card: card.to_string() }).collect(),
            zone: self.zones.iter().map(plan::Zone::from).collect(),
        };
        written.build().and_then(https::authorize_members).map_err(|error| wrong(error.cause))
    }

    /// Writes the plan to `path`. If only its time would change, the stored plan and its fingerprint stay.
    fn store(&self, path: &Path, cards: &[Card], registry: &RegistryKey) -> Result<(Plan, String), Failure> {
        if let Ok(stored) = plan::read(path) {
            let (plan, text) = self.build(cards, registry, stored.created.seconds())?;
            if plan.digest == stored.digest {
                return Ok((plan, text));
            }
            progress("The plan has changed. Operators who have the previous one must run their command again.");
        }
        let (plan, text) = self.build(cards, registry, now().seconds())?;
        file::replace(path, text.as_bytes(), 0o644).map_err(wrong)?;
        Ok((plan, text))
    }
}
