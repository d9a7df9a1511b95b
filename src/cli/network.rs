//! `torrens network`: plan a network of several operators, read its plan, and join it; change the rules that it keeps
//! to.

mod terms;

use std::fmt::Write;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand_core::OsRng;
use serde_json::{Value, json};

use super::cluster::ClusterArgs;
use super::output::{Failure, Report, table};
use crate::ceremony::{Card, Plan, addresses};
use crate::client::input::InputError;
use crate::client::{Cluster, ReplicaWord, input, keyfile};
use crate::committee::{Committee, ReplicaId, ReplicaSet};
use crate::config::rollback::Rollback;
use crate::config::{self, plan, root_share, zone::Source};
use crate::crypto::ed25519::SecretKey;
use crate::directory::primary::ZoneSource;
use crate::directory::rules::{self, Approval, Upgrade};
use crate::directory::terms::OpenTo;
use crate::limits::{CEREMONY_CLOCK_SKEW, MAX_CONFIG_FILE};
use crate::node::ceremony::{Primes, cluster_file};
use crate::node::join::{Join, clean_up, has_joined};
use crate::signing::policy::Policy;
use crate::text::{decode_lossy, layout, normalize, token};
use crate::time::Timestamp;
use crate::zone::master::{Checked, ZoneFile};
use crate::zone::name::Name;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Write down who is to run a network, for which zones, and what may fail
    Plan(Box<PlanArgs>),
    /// Say in words what a plan is, for everybody to read before joining
    Show {
        /// The plan
        #[arg(value_name = "FILE")]
        plan: PathBuf,
    },
    /// Make the network's keys together with all other members
    Join(JoinArgs),
    /// Have the network go over to rules that its operators approved
    Upgrade(UpgradeArgs),
    /// Draft other terms of registration for a zone, for the operators to approve
    Propose(terms::ProposeArgs),
    /// Order the terms that the operators approved
    Change(terms::ChangeArgs),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  torrens network plan --member st-marys.card --member university.card --member archive.card --member exchange.card \\
    --zone names.example.zone --out plan.toml")]
pub struct PlanArgs {
    /// A member's card, or the file it is in; in the order of the replicas' numbers
    #[arg(long = "member", value_name = "CARD", required = true)]
    members: Vec<String>,
    /// Zone to serve, a master file, with the zone's name if it does not say that itself
    #[arg(long = "zone", value_name = "[NAME=]FILE", required = true)]
    zones: Vec<Source>,
    /// On what terms names are registered, how long decisions over them wait, and how fresh zones are kept, a file as
    /// config/policy.toml; without it a name costs work, decisions of one key wait for five days, and all else is as
    /// there
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Which members may fail together, a file as in config/, instead of any f of 3f + 1
    #[arg(long, value_name = "FILE")]
    structure: Option<PathBuf>,
    /// Public key of who is to own the names that the zones bring; without it, a new key is written beside the plan
    #[arg(long, value_name = "KEY")]
    registry: Option<String>,
    /// Number of the member that deals the certificate authorities' keys
    #[arg(long, value_name = "I", default_value_t = 0)]
    authority_dealer: u8,
    /// The file to write
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Of a plan that is given none. Without a price one computer takes a dictionary in a day; five days is what ICANN's
/// Transfer Policy gives a registrar to object to a transfer.
const USUAL_POLICY: &str = "\
[default]
price = \"on\"  # each name costs 20 s of work of its owner's computer; \"off\": nothing
decision-delay = \"5d\"  # whoever steals a name's one key cannot give it away before; \"0s\": at once
";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
All members run this, with the same plan, in any order; each waits for the others. If it is interrupted, run it again.

Example:
  torrens network join plan.toml --dir /var/lib/torrens && torrens replica --dir /var/lib/torrens")]
pub struct JoinArgs {
    /// The plan: the same file for all members
    #[arg(value_name = "FILE")]
    plan: PathBuf,
    /// The directory with this machine's keys, as `torrens operator new` made it
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Local IP address to listen on instead of the one on the card, as behind NAT; may be repeated. `::` means all
    /// IPv4 and IPv6 addresses
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    listen: Vec<IpAddr>,
    /// Take RSA primes that everybody knows: nothing signed is worth anything
    #[cfg(debug_assertions)]
    #[arg(long)]
    fixture_primes: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Takes what `torrens operator approve` printed at a quorum of the operators, 2f + 1 of 3f + 1.

Example:
  torrens network upgrade st-marys.approval university.approval archive.approval")]
pub struct UpgradeArgs {
    /// An approval, or the file it is in
    #[arg(value_name = "APPROVAL", required = true)]
    approvals: Vec<String>,
    /// A replica that does not know these rules, or does not answer, and is to stop until it is upgraded; may be given
    /// several times
    #[arg(long, value_name = "I")]
    leave_behind: Vec<u8>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl UpgradeArgs {
    async fn run(self) -> Result<Report, Failure> {
        let approvals: Vec<Approval> =
            self.approvals.iter().map(|it| find(it, "approval", Approval::parse)).collect::<Result<_, _>>()?;
        let upgrade = Upgrade::new(&approvals).ok_or_else(|| wrong("the approvals are of different versions"))?;
        let (client, rules) = (self.cluster.client()?, upgrade.rules);
        let status = client.status().await?;
        let knows = |word: &Option<ReplicaWord>| word.as_ref().is_some_and(|word| word.status.known_rules >= rules);
        let (knowing, behind): (ReplicaSet, ReplicaSet) = {
            let of = |known| {
                status.replicas.iter().filter(move |(_, word)| knows(word) == known).map(|(&id, _)| id).collect()
            };
            (of(true), of(false))
        };
        let named = |id: ReplicaId| id.to_string();
        if !client.cluster().committee.is_quorum(knowing) {
            return Err(wrong(format!(
                "too few replicas would be left: these do not answer, or run a release that does not know rules of version {rules}: {}",
                behind.iter().map(named).collect::<Vec<_>>().join(", ")
            )));
        }
        let forgotten: Vec<String> = behind.iter().filter(|id| !self.leave_behind.contains(&id.0)).map(named).collect();
        if !forgotten.is_empty() {
            return Err(wrong(format!(
                "these do not answer, or run a release that does not know rules of version {rules}: {}. Have them upgraded first; \
                 or name them with --leave-behind, to stop until they are",
                forgotten.join(", ")
            )));
        }
        if let Err(refused) = client.upgrade(&upgrade).await? {
            return Ok(Report::refused(&refused.code, &refused.message));
        }
        let text = format!("Rules of version {rules} are in force.\n");
        Ok(Report::accepted(
            text,
            json!({ "result": "accepted", "rules": rules, "left_behind": behind.iter().map(|id| id.0).collect::<Vec<_>>() }),
        ))
    }
}

/// What another command printed, among its other words, written out or in a file.
pub(super) fn find<T>(text_or_path: &str, what: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T, Failure> {
    let path = Path::new(text_or_path);
    let is_file = path.exists();
    let text = if is_file { decode_lossy(&input::read_up_to(path, MAX_CONFIG_FILE)?) } else { normalize(text_or_path) };
    token::find(&text, parse).map_err(|token::NotFound { line }| {
        let cause = match line {
            Some(_) => format!("no {what}: the token is truncated, changed or of another kind"),
            None if is_file => format!("no {what} in this file"),
            None => format!("no {what}, and no file with one"),
        };
        InputError::new(path, line.filter(|_| is_file), cause).into()
    })
}

fn wrong(error: impl std::fmt::Display) -> Failure {
    Failure::Usage(error.to_string())
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Plan(args) => args.run(),
            Self::Show { plan } => plan::read(&plan).map(|plan| report(&plan, &address_warnings(&plan))).map_err(wrong),
            Self::Join(args) => args.run().await,
            Self::Upgrade(args) => args.run().await,
            Self::Propose(args) => args.run().await,
            Self::Change(args) => args.run().await,
        }
    }
}

impl PlanArgs {
    fn run(self) -> Result<Report, Failure> {
        let cards: Vec<Card> =
            self.members.iter().map(|card| config::member::read_card(card)).collect::<Result<_, _>>().map_err(wrong)?;
        let (mut zones, mut warnings) = (Vec::new(), Vec::new());
        for source in &self.zones {
            zones.push(plan::Zone::from(&read_zone(source, &mut warnings)?));
        }
        let mut notes: String = warnings.iter().map(|warning| format!("warning: {warning}\n")).collect();
        let read = |path: &Option<PathBuf>| path.as_deref().map(read_embedded).transpose();
        let structure = match read(&self.structure)? {
            Some(text) => text,
            None => {
                let committee = Committee::new(cards.len()).map_err(wrong)?;
                format!("threshold = {{ n = {}, f = {} }}", cards.len(), committee.faults())
            }
        };
        let (registry, new_key) = match &self.registry {
            Some(public) => (public.clone(), None),
            None => {
                let key = SecretKey::generate(&mut OsRng);
                (key.public().to_string(), Some(key))
            }
        };
        let written = plan::Written {
            rules: rules::NEWEST,
            created: now().seconds(),
            registry,
            authority_dealer: self.authority_dealer,
            structure,
            policy: read(&self.policy)?.unwrap_or_else(|| USUAL_POLICY.into()),
            member: cards.iter().map(|card| plan::Member { card: card.to_string() }).collect(),
            zone: zones,
        };
        let (plan, text) = written.build().map_err(|error| self.locate(error))?;
        let mut rollback = Rollback::default();
        if let Some(key) = new_key {
            let path = self.out.with_extension("registry.key");
            keyfile::create(&path, &key)?;
            rollback.created(&path);
            let _ = writeln!(notes, "{} owns the names that the zones bring: keep it offline", path.display());
        }
        config::file::write_new(&self.out, text.as_bytes(), 0o644).map_err(wrong)?;
        rollback.commit();
        notes += &address_warnings(&plan);
        for (zone, policy) in &plan.zones {
            notes += &of_price(&zone.apex, policy);
            notes += &of_delay(&zone.apex, policy);
        }
        let mut report = report(&plan, &notes);
        report.json["warnings"] = notes.lines().filter_map(|note| note.strip_prefix("warning: ")).collect();
        Ok(report)
    }

    /// Attributes an error to the input file that caused it, if there is one.
    fn locate(&self, error: plan::Invalid) -> Failure {
        match (error.part, &self.policy, &self.structure) {
            (plan::Part::Policy, Some(file), _) | (plan::Part::Structure, _, Some(file)) => {
                InputError::new(file, error.line, error.cause).into()
            }
            _ => wrong(error.cause),
        }
    }
}

/// Reads a file to embed in a plan, without the trailing whitespace that could be lost when the plan is sent.
fn read_embedded(path: &Path) -> Result<String, InputError> {
    let text = input::text(path, input::read_up_to(path, MAX_CONFIG_FILE)?)?;
    Ok(layout::trim_lines(&text).to_string())
}

fn now() -> Timestamp {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    Timestamp(since.map_or(0, |since| since.as_millis() as u64))
}

fn read_zone(source: &Source, messages: &mut Vec<String>) -> Result<ZoneFile, Failure> {
    let Checked { zone, errors, warnings } = source.check().map_err(wrong)?;
    messages.extend(warnings.to_string().lines().map(str::to_owned));
    zone.ok_or_else(|| wrong(errors))
}

impl JoinArgs {
    async fn run(self) -> Result<Report, Failure> {
        let plan = Arc::new(plan::read(&self.plan).map_err(wrong)?);
        if has_joined(&self.dir) {
            clean_up(&self.dir).map_err(|error| wrong(format!("{error:#}")))?;
            let dir = self.dir.display();
            return Err(wrong(format!(
                "this machine has joined already: start its replica with `torrens replica --dir {dir}`"
            )));
        }
        if plan.created.seconds() > now().seconds() + CEREMONY_CLOCK_SKEW {
            let (made, here) = (plan.created, now());
            return Err(wrong(format!(
                "the plan is of {made}, and this machine's clock says {here}: set it, and join again"
            )));
        }
        let keys = Arc::new(config::member::read_keys(&self.dir).map_err(wrong)?);
        let (home, primes) = (self.dir.clone(), self.primes());
        eprint!("{}", address_warnings(&plan));
        let join = Join { home, plan: Arc::clone(&plan), keys, listen: None, primes };
        join.run_at(&self.listen, &|what| eprintln!("{what}"))
            .await
            .map_err(|error| Failure::Usage(format!("{error:#}")))?;
        joined(&self.dir, &plan)
    }

    fn primes(&self) -> Primes {
        #[cfg(debug_assertions)]
        if self.fixture_primes {
            return Primes::Fixture;
        }
        Primes::Fresh
    }
}

fn joined(dir: &Path, plan: &Plan) -> Result<Report, Failure> {
    let file = cluster_file(dir);
    let fingerprint = Cluster::load(&file)?.fingerprint();
    let root_share = root_share::in_home(dir).map(|path| {
        format!(
            "Take {} off this machine now, and keep it where nobody finds it: it is your share of the root's key, which no \
             replica needs. Whoever breaks into the replicas must not have it.\n",
            path.display()
        )
    });
    let (dir, root_share) = (dir.display(), root_share.unwrap_or_default());
    let text = format!(
        "All {} members have agreed: the network's keys are made, and no machine holds any of them but the certificate \
         authorities', which {} dealt.\n{root_share}Start the replica: torrens replica --dir {dir}\n\
         Publish the network's fingerprint, each member in its own way: {fingerprint}\n\
         Whoever has it runs `torrens trust add http://{}/ --fingerprint \"{fingerprint}\"`; resolvers and TLS clients take \
         what is in {dir}/trust.\n",
        plan.members.len(),
        plan.name(plan.authority_dealer),
        plan.members[0].facts.http,
    );
    let json = json!({ "result": "joined", "cluster": file.display().to_string(), "fingerprint": fingerprint });
    Ok(Report::accepted(text, json))
}

/// Warnings about the members' addresses, one per line. A plan from an earlier release may have addresses that
/// `network plan` rejects.
fn address_warnings(plan: &Plan) -> String {
    let warnings = [addresses::check_cluster(&plan.members).err(), addresses::family_warning(&plan.members)];
    warnings.into_iter().flatten().map(|warning| format!("warning: {warning}\n")).collect()
}

/// What names in a zone cost strangers, and how that is changed.
fn of_price(zone: &Name, policy: &Policy) -> String {
    let is_open = policy.source == ZoneSource::Titles && policy.terms.open_to == OpenTo::Anyone;
    match policy.terms.price {
        _ if !is_open => String::new(),
        0 => format!(
            "warning: names in {zone} cost nothing, so one stranger can take {} an hour: write `price = \"on\"` into a file for --policy\n",
            policy.titles_per_hour
        ),
        price => format!(
            "A name in {zone} costs {price} s of work of a computer. For names that cost nothing, write `price = \"off\"` under `[default]` \
             into a file for --policy\n"
        ),
    }
}

/// What a thief of a name's key does in a zone where nobody waits.
fn of_delay(zone: &Name, policy: &Policy) -> String {
    if policy.source != ZoneSource::Titles || policy.delays.decision != Some(0) {
        return String::new();
    }
    format!(
        "warning: whoever steals the one key of a name in {zone} gives it away in a second: write `decision-delay = \"5d\"` into a file for \
         --policy\n"
    )
}

/// What a zone's policy says otherwise than the default, a line each.
fn differences(policy: &Policy) -> String {
    let [ours, usual] = [*policy, Policy::default()].map(|policy| serde_json::to_value(policy).expect("plain numbers"));
    let options = ours.as_object().into_iter().flatten().filter(|(option, value)| usual[option] != **value);
    let line = |(option, value): (&String, &Value)| {
        format!("    {} = {value}, usually {}\n", option.replace('_', "-"), usual[option])
    };
    options.map(line).collect()
}

/// Who, what may fail, what is at stake, and what each key will be able to do.
fn report(plan: &Plan, notes: &str) -> Report {
    let row = |(id, card): (u8, &Card)| {
        [
            id.to_string(),
            // Before the name: whatever follows it is its owner's choice.
            card.fingerprint(),
            card.facts.name.clone(),
            card.facts.dns.to_string(),
            card.facts.peers.clone(),
        ]
    };
    let mut text = format!("plan {}, of {}\n\n", plan.fingerprint(), plan.created);
    text += &table(["", "fingerprint", "member", "DNS", "replicas"], (0..).zip(&plan.members).map(row));
    let zone = |(file, policy): &(ZoneFile, Policy)| {
        let who = match policy.source {
            ZoneSource::Titles => {
                format!("names are registered on these terms: {}, {}", policy.terms, policy.delays)
            }
            ZoneSource::Primary => "a registry's primary server says what is in it, and owners cannot register".into(),
        };
        format!("  {} with {} record sets: {who}\n{}", file.apex, file.records.len(), differences(policy))
    };
    let dealer = plan.name(plan.authority_dealer);
    let authorities = if plan.authority_keys() == 1 {
        format!("one signs certificates for names in these zones; {dealer} deals it, and could keep it")
    } else {
        format!(
            "one signs certificates for names in these zones, and one is the root above it, whose shares are for drawers; {dealer} \
             deals both, and could keep them"
        )
    };
    let _ = write!(
        text,
        "\nMay fail, lie and work together without harm: {}.\nBeyond that they could forge all that follows.\n\nZones:\n{}\n\
         Keys, each shared by all members:\n  one for each zone signs what resolvers believe of its names\n  \
         {authorities}: see that nobody else controls that machine meanwhile\n  one signs what the state of the register is, one opens sealed registrations, one draws lots\n\n\
         Names that the zones bring belong to {}.\n",
        plan.committee,
        plan.zones.iter().map(zone).collect::<String>(),
        plan.registry,
    );
    if !notes.is_empty() {
        let _ = write!(text, "\n{notes}");
    }
    let member = |(id, card): (u8, &Card)| json!({ "id": ReplicaId(id).0, "name": card.facts.name, "fingerprint": card.fingerprint() });
    let json = json!({
        "fingerprint": plan.fingerprint(),
        "members": (0..).zip(&plan.members).map(member).collect::<Vec<_>>(),
        "zones": plan.apexes(),
    });
    Report::accepted(text, json)
}
