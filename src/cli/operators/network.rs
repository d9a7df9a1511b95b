//! `torrens network`: found or join a cluster, and change its protocol version or zone policy.

mod https;
mod setup;
mod successor;
pub(crate) mod terms;

use std::fmt::Write;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::builder::{PathBufValueParser, TypedValueParser};
use serde_json::{Value, json};

use self::setup::SetupArgs;
use super::carry_over::SettingsArgs;
use crate::cli::operators::delegation::new_zone::{
    Questions, Reach, algorithm_warning, is_declared, signing_algorithm,
};
use crate::cli::support::ca_algorithm::{self, CaAlgorithm};
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::output::{Failure, Report, table};
use crate::cli::support::pasted::find;
use crate::cli::support::post_quantum::{self, PostQuantumArgs};
use crate::limits::{CEREMONY_CLOCK_SKEW, MAX_CONFIG_FILE};
use torrens_ceremony::{Card, Plan, addresses};
use torrens_client::files::rollback::Rollback;
use torrens_client::input::InputError;
use torrens_client::{Cluster, input, keyfile};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::text::layout;
use torrens_core::time::Timestamp;
use torrens_machine::inheritance::Predecessor;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::primary::policy::PrimaryPolicy;
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::rules::{self, Approval, Upgrade};
use torrens_registry::directory::terms::OpenTo;
use torrens_registry::internal::Safeguards;
use torrens_registry::signing::keyring::ZoneAlgorithm;
use torrens_registry::signing::policy::Policy;
use torrens_server::config::zone::Source;
use torrens_server::config::{self, custody, plan, root_share};
use torrens_server::internal::{Invitation, Progress, RegistryKey, SAFE_POLICY, ceremony_progress, trusted_file};
use torrens_server::node::ceremony::{Primes, cluster_file};
use torrens_server::node::join::{Join, clean_up, has_joined};
use torrens_server::node::passphrase;
use torrens_zone::internal::Import;
use torrens_zone::master::{Checked, ZoneFile};
use torrens_zone::name::Name;
use torrens_zone::prefix::{Partition, Titles};
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::Denial;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Found a cluster: invite the other operators, generate the keys and start the replica
    Found(Box<setup::found::Args>),
    /// Write a plan file, for a successor or to found a cluster by exchanging files
    Plan(Box<PlanArgs>),
    /// Summarize a plan for review before joining
    #[command(after_help = "Example:\n  torrens network show plan.toml")]
    Show {
        /// Plan file
        #[arg(value_name = "FILE")]
        plan: PathBuf,
    },
    /// Become a member of a new or running cluster
    Join(Box<JoinArgs>),
    /// Activate a protocol version that the operators approved
    #[command(hide = true)]
    Upgrade(UpgradeArgs),
    /// Draft a change to a zone's policy for the operators to approve
    #[command(hide = true)]
    Propose(terms::ProposeArgs),
    /// Submit a policy change that the operators approved
    #[command(hide = true)]
    Change(terms::ChangeArgs),
    /// Authorize replicas to obtain TLS certificates for their host names
    AllowHttps(https::Args),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens network plan --member st-marys.card --member university.card --member archive.card --member exchange.card \\
    --zone names.example.zone --out plan.toml
  torrens network plan --member st-marys.card --member university.card --member archive.card --member exchange.card \\
    --from /var/lib/torrens --out plan.toml")]
pub struct PlanArgs {
    /// A member's card, or a file that contains it; repeat for each member, in order of replica ID
    #[arg(long = "member", value_name = "CARD", required = true)]
    members: Vec<String>,
    /// Zone file to serve; give NAME if the file does not set its origin. May be repeated
    #[arg(long = "zone", value_name = "[NAME=]FILE", required_unless_present = "from")]
    zones: Vec<Source>,
    /// Whether a parent zone delegates, or will delegate, these domains [default: ask; without a terminal, private]
    #[arg(long, value_name = "KIND", conflicts_with = "from")]
    delegation: Option<Reach>,
    /// Succeed another cluster: take its zones, titles and policies from this replica directory or backup. The
    /// replica may be running. Repeat it for every survivor, because each may prove further changes
    #[arg(long, value_name = "DIR", conflicts_with_all = ["zones", "policy"])]
    from: Vec<PathBuf>,
    /// Signed state root to start from, or a receipt or audit report with one [default: the newest in DIR, and
    /// every later change that its blocks prove]
    #[arg(long, value_name = "ROOT|FILE", requires = "from")]
    root: Option<String>,
    /// Zone policy file, as in config/policy.toml: registration policy, delays and signature lifetimes [default: that
    /// file's values, but with proof of work, a five-day delay on transfers and key changes signed by one key,
    /// validated record types only, and a limit on the growth of history]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// File that defines which members may fail together; see config/ for examples [default: any f of 3f + 1]
    #[arg(long, value_name = "FILE")]
    structure: Option<PathBuf>,
    /// Public key that will own the names in the zone files, or the file of a post-quantum key [default: write a new key
    /// next to the plan, or with --from keep the old cluster's]
    #[arg(long, value_name = "KEY", value_parser = post_quantum::registry_key)]
    registry: Option<RegistryKey>,
    #[command(flatten)]
    post_quantum: PostQuantumArgs,
    /// Algorithm of the CA's keys [default: p384, or rsa if the failure structure has weights or classes]
    #[arg(long, value_name = "ALGORITHM")]
    ca_algorithm: Option<CaAlgorithm>,
    /// Replica ID of the member that generates RSA keys for the CA and splits them into shares; implies
    /// `--ca-algorithm rsa` [default: 0]
    #[arg(long, value_name = "I")]
    authority_dealer: Option<u8>,
    /// Output file
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
With an invitation from `torrens network found`, this command asks for what it needs, shows the plan for you to confirm,
generates the keys, and starts the packaged replica and its backups. Without a terminal, it stops after showing the plan:
repeat it with --fingerprint.

With the URL of a running cluster's member, it prints the proposal that admits you, waits for its approval, and starts
the replica and its backups.

With a plan file, it only generates the keys. Every member runs it with the same plan, in any order. The root CA key share
is encrypted with the passphrase from `torrens operator new --lock`.

If the command is interrupted, run it again.

Examples:
  torrens network join torrens-join:GHRvcnJlbnMu...
  torrens network join http://torrens.example.org:5304 \\
    --fingerprint \"8c0d f0ac 2375 21c9 5ce3 / 77b1 09de 4a62 c813 5f2e\"
  torrens network join plan.toml --root-share /media/usb/root-share.key
  torrens network join plan.toml --dir /var/lib/torrens.new --settings-from /var/lib/torrens \\
    --root-share /media/usb/successor-root-share.key")]
pub struct JoinArgs {
    /// An invitation or a file with one, the URL of a running cluster's member, or a plan file
    #[arg(value_name = "INVITATION|URL|FILE")]
    source: PathBuf,
    /// Accept a plan with this older protocol version, or a later one, to found a cluster with members that run an
    /// earlier release [default: only this release's newest]
    #[arg(long, value_name = "VERSION", default_value_t = rules::NEWEST, hide_default_value = true)]
    allow_protocol_version: u16,
    #[command(flatten)]
    setup: SetupArgs,
    #[command(flatten)]
    machine: MachineArgs,
    #[command(flatten)]
    settings: SettingsArgs,
}

/// The options of every command that makes this machine a member.
#[derive(Debug, clap::Args)]
struct MachineArgs {
    /// The replica's directory
    #[arg(long, value_name = "DIR", default_value = crate::cli::support::packaged::DIR)]
    dir: PathBuf,
    /// Directory or new file for your share of the root CA key, on removable storage [default: ask; with a plan file,
    /// leave it in DIR]
    #[arg(long, value_name = "FILE", value_parser = PathBufValueParser::new().map(root_share_file))]
    root_share: Option<PathBuf>,
    /// Read the passphrase from the first line of this file instead of prompting
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Local IP address to listen on instead of the one on the card, as behind NAT; may be repeated. `::` means all
    /// IPv4 and IPv6 addresses
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    listen: Vec<IpAddr>,
    #[command(flatten)]
    post_quantum: PostQuantumArgs,
    /// Use publicly known RSA primes (insecure, for tests)
    #[cfg(debug_assertions)]
    #[arg(long)]
    fixture_primes: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Requires the output of `torrens operator approve` from a quorum of operators (2f + 1 of 3f + 1).

Example:
  torrens network upgrade st-marys.approval university.approval archive.approval")]
pub struct UpgradeArgs {
    /// An approval, or a file that contains it
    #[arg(value_name = "APPROVAL", required = true)]
    approvals: Vec<String>,
    /// Proceed although this replica is unreachable or does not support the version; it stops until it is upgraded.
    /// May be repeated
    #[arg(long, value_name = "I")]
    leave_behind: Vec<u8>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl UpgradeArgs {
    async fn run(self) -> Result<Report, Failure> {
        let approvals: Vec<Approval> =
            self.approvals.iter().map(|it| find(it, "approval", Approval::parse)).collect::<Result<_, _>>()?;
        let upgrade =
            Upgrade::new(&approvals).ok_or_else(|| wrong("the approvals are for different protocol versions"))?;
        let (client, rules) = (self.cluster.client()?, upgrade.rules);
        let behind = super::proposal::versions::check_releases(&client, rules, &self.leave_behind).await?;
        if let Err(refused) = client.upgrade(&upgrade).await? {
            return Ok(Report::refused(&refused.code, &refused.message));
        }
        let text = format!("Protocol version {rules} is active.\n");
        Ok(Report::accepted(
            text,
            json!({ "result": "accepted", "rules": rules, "left_behind": behind.iter().map(|id| id.0).collect::<Vec<_>>() }),
        ))
    }
}

fn wrong(error: impl std::fmt::Display) -> Failure {
    Failure::Usage(error.to_string())
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Found(args) => Box::pin(args.run()).await,
            Self::Plan(args) => args.run(),
            Self::Show { plan } => {
                let (plan, succession) = successor::read(&plan)?;
                let mut report = report(&plan, &warnings(&plan));
                succession.inspect(|succession| successor::describe(succession, &mut report));
                Ok(report)
            }
            Self::Join(args) => args.run().await,
            Self::Upgrade(args) => args.run().await,
            Self::Propose(args) => args.run().await,
            Self::Change(args) => args.run().await,
            Self::AllowHttps(args) => args.run().await,
        }
    }
}

impl PlanArgs {
    fn run(self) -> Result<Report, Failure> {
        let cards: Vec<Card> =
            self.members.iter().map(|card| config::member::read_card(card)).collect::<Result<_, _>>().map_err(wrong)?;
        let (mut zones, mut warnings) = (Vec::new(), Vec::new());
        for source in &self.zones {
            zones.push(read_zone(source, &mut warnings)?);
        }
        let mut notes: String = warnings.iter().map(|warning| format!("warning: {warning}\n")).collect();
        let read = |path: &Option<PathBuf>| path.as_deref().map(read_embedded).transpose();
        let (structure, committee) = read_structure(self.structure.as_deref(), cards.len())?;
        let dealer = ca_algorithm::dealer(self.ca_algorithm, self.authority_dealer, &committee).map_err(wrong)?;
        if !self.from.is_empty() {
            return successor::plan(&self, &cards, structure, dealer);
        }
        let questions = Questions { answers: None, is_quiet: false };
        questions.declare(&mut zones, self.delegation)?;
        let (registry, new_key) = match &self.registry {
            Some(public) => (public.to_string(), None),
            None => {
                let has_keys = cards.iter().all(|card| card.post_quantum_key().is_some());
                let key = self.post_quantum.for_members(cards.len()).only_if(has_keys).registry_key();
                (RegistryKey::from(&key).to_string(), Some(key))
            }
        };
        let written = plan::Written {
            rules: rules::NEWEST,
            created: now().seconds(),
            registry,
            authority_dealer: dealer.0,
            structure,
            policy: read(&self.policy)?.unwrap_or_else(|| SAFE_POLICY.into()),
            member: cards.iter().map(|card| plan::Member { card: card.to_string() }).collect(),
            zone: zones.iter().map(plan::Zone::from).collect(),
        };
        for warning in config::policy::duration_warnings(&written.policy) {
            let _ = writeln!(notes, "warning: {warning}");
        }
        let (plan, text) = written.build().and_then(https::authorize_members).map_err(|error| self.locate(error))?;
        self.post_quantum.check(&plan).map_err(wrong)?;
        let mut rollback = Rollback::default();
        if let Some(key) = new_key {
            let path = self.out.with_extension("registry.key");
            keyfile::create_any(&path, &key)?;
            warn_if_in_memory(&path);
            rollback.created(&path);
            let _ = writeln!(notes, "{} owns the names in the zone files: keep it offline", path.display());
        }
        config::file::write_new(&self.out, text.as_bytes(), 0o644).map_err(wrong)?;
        rollback.commit();
        notes += &member_warnings(&plan);
        for ((zone, _), source) in plan.zones.iter().zip(&self.zones) {
            notes.extend(algorithm_warning(zone, signing_algorithm(source)).map(|it| format!("warning: {it}\n")));
        }
        for (zone, policy) in &plan.zones {
            notes += &of_price(&zone.apex, policy);
            notes += &safeguard_warnings(&plan, zone, policy);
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

/// The failure structure in `file`, or else the best threshold for this many members, with its text.
fn read_structure(file: Option<&Path>, members: usize) -> Result<(String, Committee), Failure> {
    let Some(path) = file else {
        let committee = Committee::new(members).map_err(wrong)?;
        return Ok((format!("threshold = {{ n = {members}, f = {} }}", committee.faults()), committee));
    };
    let text = read_embedded(path)?;
    config::structure::check_spelling(path, &text).map_err(wrong)?;
    let committee = plan::parse_structure(&text).map_err(|error| InputError::new(path, error.line, error.cause))?;
    Ok((text, committee))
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

const UNLOCKED: &str = "member.key has no passphrase, so it and your share of the root CA key are written to this disk \
    unencrypted, and may be recoverable after they are erased. To avoid that, make a new card with \
    `torrens operator new --lock`, and a new plan";

/// The fingerprint that the founder in `dir` publishes, and what earlier clients use instead.
fn published_fingerprint(dir: &Path, original: &Cluster) -> Result<(String, String), Failure> {
    let trusted = Cluster::load(&trusted_file(dir))?;
    let earlier = match trusted.is_post_quantum() {
        true => format!("need the fingerprint {}, and get no post-quantum protection", original.fingerprint()),
        false => "take only the part of the fingerprint before the slash".into(),
    };
    Ok((trusted.full_fingerprint().marked(), format!("Clients up to release 0.1.2 {earlier}.")))
}

impl JoinArgs {
    async fn run(self) -> Result<Report, Failure> {
        let Self { source, allow_protocol_version: oldest, setup: args, machine, settings } = &self;
        let saved = saved_invitation(source);
        match source.to_str().filter(|_| !source.exists()).or(saved.as_deref()) {
            Some(text) if text.contains(Invitation::PREFIX) => {
                Box::pin(setup::invited::run(text, machine, args, &settings.read()?, *oldest)).await
            }
            Some(url) if url.contains("://") => {
                Box::pin(setup::newcomer::run(url, machine, args, &settings.read()?)).await
            }
            _ if *args == SetupArgs::default() => machine.join_plan(source, settings, *oldest).await,
            _ => Err(wrong(format!(
                "these options need a URL, or an invitation that starts with `{}`. A plan file takes only --dir, \
                 --root-share, --passphrase-file, --listen, --settings-from and --allow-protocol-version",
                Invitation::PREFIX
            ))),
        }
    }
}

/// The text of a file that has an invitation rather than a plan. A pipe is not read, because a plan needs it.
fn saved_invitation(path: &Path) -> Option<String> {
    let bytes = path.is_file().then(|| torrens_client::input::read(path).ok()).flatten()?;
    let text = torrens_core::text::decode_lossy(&bytes);
    (text.contains(Invitation::PREFIX) && !text.contains("[[")).then(|| text.to_string())
}

impl MachineArgs {
    async fn join_plan(&self, path: &Path, settings: &SettingsArgs, oldest: u16) -> Result<Report, Failure> {
        let (plan, succession) = successor::read(path)?;
        let (plan, settings, is_successor) = (Arc::new(plan), settings.read()?, succession.is_some());
        if has_joined(&self.dir) {
            clean_up(&self.dir).map_err(|error| wrong(format!("{error:#}")))?;
            let dir = self.dir.display();
            let has_share_to_move = self.root_share.is_some() && root_share::in_home(&self.dir).is_some();
            if (settings.is_requested() || has_share_to_move) && has_joined_plan(&self.dir, &plan)? {
                move_root_share(&self.dir, self.root_share.as_deref())?;
                settings.apply(&self.dir)?;
                return joined(&self.dir, &plan, is_successor);
            }
            return Err(wrong(format!(
                "this machine has already joined: start its replica with `torrens replica --dir {dir}`"
            )));
        }
        check_version(&plan, &self.dir, oldest)?;
        check_creation_time(&plan)?;
        if let Some(destination) = &self.root_share {
            check_root_share(&self.dir, destination).map_err(wrong)?;
        }
        let file = self.passphrase_file.as_deref();
        let (keys, passphrase) =
            config::member::open_keys(&self.dir, &|| passphrase::find(file, None)).map_err(wrong)?;
        match (&passphrase, file) {
            (Some(_), _) => {}
            (None, Some(_)) => return Err(wrong(format!("--passphrase-file cannot be used: {UNLOCKED}"))),
            (None, None) => eprintln!("warning: {UNLOCKED}"),
        }
        check_own_card(&plan, &self.dir)?;
        if let Some(succession) = succession {
            eprintln!("verified the state of the cluster {}", succession.vouching_file().full_fingerprint().marked());
            succession.inheritance.write(&self.dir).map_err(wrong)?;
        }
        let (home, primes) = (self.dir.clone(), self.primes());
        eprint!("{}", member_warnings(&plan));
        let join = Join { home, plan: Arc::clone(&plan), keys: Arc::new(keys), listen: None, primes };
        join.run_locked(&self.listen, passphrase.as_deref().map(String::as_str), &|what| eprintln!("{what}"))
            .await
            .map_err(|error| Failure::Usage(format!("{error:#}")))?;
        move_root_share(&self.dir, self.root_share.as_deref())?;
        settings.apply(&self.dir)?;
        if is_successor && !settings.is_requested() {
            eprintln!(
                "warning: replica.toml has no transfers, TSIG keys, parents or primaries. If you ran a replica of the old \
                 cluster, repeat this command with --settings-from and that replica's directory"
            );
        }
        joined(&self.dir, &plan, is_successor)
    }

    fn primes(&self) -> Primes {
        #[cfg(debug_assertions)]
        if self.fixture_primes {
            return Primes::Fixture;
        }
        Primes::Fresh
    }
}

/// Refuses a protocol version before `oldest`. The plan's author chooses it, and with it the ceremony's cryptography.
fn check_version(plan: &Plan, dir: &Path, oldest: u16) -> Result<(), Failure> {
    // Once this member has accepted the keys, the cluster may exist and need it.
    if plan.rules >= oldest || ceremony_progress(dir, plan) == Progress::Agreed {
        return Ok(());
    }
    Err(wrong(format!(
        "{}. Ask its author for a plan from this release. Only if a member must run an earlier release, add \
         --allow-protocol-version {}",
        older_version(plan),
        plan.rules
    )))
}

/// Curve signatures alone do not keep the plan's author from removing or replacing a card's post-quantum key.
fn check_own_card(plan: &Plan, dir: &Path) -> Result<(), Failure> {
    let Ok(own) = config::member::read_card(&dir.join("card").to_string_lossy()) else { return Ok(()) };
    let listed = plan.members.iter().find(|card| card.identity == own.identity);
    if listed.is_some_and(|listed| listed.post_quantum_key() != own.post_quantum_key()) {
        return Err(wrong(
            "the plan lacks the post-quantum key on this machine's card: send the card to its author again",
        ));
    }
    Ok(())
}

fn older_version(plan: &Plan) -> String {
    format!("the plan has protocol version {}, which lacks the security fixes of version {}", plan.rules, rules::NEWEST)
}

fn check_creation_time(plan: &Plan) -> Result<(), Failure> {
    if plan.created.seconds() > now().seconds() + CEREMONY_CLOCK_SKEW {
        let (made, here) = (plan.created, now());
        return Err(wrong(format!(
            "the plan was created at {made}, but this machine's clock reads {here}: correct the clock and join again"
        )));
    }
    Ok(())
}

fn root_share_file(path: PathBuf) -> PathBuf {
    if path.is_dir() { path.join(root_share::FILE) } else { path }
}

fn check_root_share(home: &Path, destination: &Path) -> Result<(), String> {
    custody::check_destination(home, destination).map_err(|error| error.to_string())?;
    if custody::shares_file_system(home, destination) {
        eprintln!(
            "warning: {} would be on the replica's own file system: if the removable storage is not mounted, \
                     interrupt this command, mount it, and run the command again",
            destination.display()
        );
    }
    Ok(())
}

fn warn_if_in_memory(key: &Path) {
    if torrens_server::internal::checks::Location::of(key).is_ok_and(|location| location.disks.is_empty()) {
        eprintln!("warning: {} is only in memory: copy it to removable storage before a reboot", key.display());
    }
}

fn move_root_share(home: &Path, destination: Option<&Path>) -> Result<(), Failure> {
    let Some(destination) = destination else { return Ok(()) };
    let (dir, shown) = (home.display(), destination.display());
    let is_moved = custody::move_share(home, destination).map_err(|error| {
        wrong(format!(
            "{error}. The ceremony is complete, and your root CA key share is still in {dir}: repeat this command \
                 with a usable --root-share"
        ))
    })?;
    if is_moved {
        eprintln!("wrote your share of the root CA key to {shown}: make a second copy, and keep both offline");
        warn_if_in_memory(destination);
        if custody::shares_file_system(home, destination) {
            eprintln!(
                "warning: {shown} is on the same file system as {dir}, and mounting storage over it would hide the \
                     only copy: mount the storage elsewhere, copy the file there, and erase this one with `shred -u`"
            );
        }
    }
    Ok(())
}

/// Whether the replica in `dir` belongs to a cluster with the plan's members.
fn has_joined_plan(dir: &Path, plan: &Plan) -> Result<bool, Failure> {
    let founders = Cluster::load(&cluster_file(dir))?.replicas;
    Ok(founders.iter().map(|founder| founder.identity).eq(plan.members.iter().map(|card| card.identity)))
}

fn joined(dir: &Path, plan: &Plan, is_successor: bool) -> Result<Report, Failure> {
    let file = cluster_file(dir);
    let cluster = Cluster::load(&file)?;
    let (fingerprint, earlier_clients) = published_fingerprint(dir, &cluster)?;
    let root_share = root_share::in_home(dir).map(|path| {
        format!(
            "Move {} to secure offline storage now. It is your share of the root CA key. Replicas do not need it, and an \
             attacker who compromises them must not get it.\n",
            path.display()
        )
    });
    let (dir, root_share) = (dir.display(), root_share.unwrap_or_default());
    let exception = plan.dealer().map(|id| format!(", except that {} generated the CA keys", plan.name(id)));
    let (standby, replace) = if is_successor { (successor::STANDBY, " --replace") } else { ("", "") };
    let text = format!(
        "All {} members completed the ceremony. No machine has held a complete cluster key{}.\n\
         {root_share}Start the replica: torrens replica --dir {dir}\n{standby}\
         Each member should publish the cluster fingerprint independently: {fingerprint}\n\
         Clients run `torrens trust add http://{}/ --fingerprint \"{fingerprint}\"{replace}`. Trust anchors for \
         resolvers and TLS clients are in {dir}/trust.\n{earlier_clients}\n",
        plan.members.len(),
        exception.unwrap_or_default(),
        plan.members[0].facts.http,
    );
    let json = json!({
        "result": "joined", "cluster": file.display().to_string(),
        "fingerprint": cluster.fingerprint(), "full_fingerprint": cluster.full_fingerprint().marked(),
        "published_fingerprint": fingerprint,
    });
    Ok(Report::accepted(text, json))
}

/// What the reviewers of a plan should know about its version, addresses and policies, one warning per line.
fn warnings(plan: &Plan) -> String {
    let mut text = member_warnings(plan);
    if plan.rules < rules::NEWEST {
        let _ = writeln!(text, "warning: {}", older_version(plan));
    }
    for (zone, policy) in &plan.zones {
        text += &safeguard_warnings(plan, zone, policy);
        for warning in input::durations::check_policy(policy) {
            let _ = writeln!(text, "warning: in the policy of {}, {warning}", zone.apex);
        }
    }
    text
}

/// One line for each safeguard that is off in a zone, with the setting that enables it.
fn safeguard_warnings(plan: &Plan, zone: &ZoneFile, policy: &Policy) -> String {
    let is_free = policy.terms.open_to == OpenTo::Anyone && policy.terms.price == 0;
    let (safeguards, off) = (Safeguards::of_file(zone).unwrap_or_default(), Safeguards::default());
    let is_supported = plan.rules >= rules::WITH_ZONE_SAFEGUARDS;
    let has_any_types = is_supported && safeguards.record_types == off.record_types;
    let has_unlimited_history = is_supported && safeguards.history_per_day == off.history_per_day;
    let risks = [
        (is_free, "price", "off, so one client can register names in bulk"),
        (policy.delays.decision == Some(0), "decision-delay", "0, so a stolen key can transfer a name at once"),
        (has_any_types, "record-types", "any, so one record can stop a secondary"),
        (has_unlimited_history, "history-per-day", "off, so one owner can fill disks"),
    ];
    let mut text = String::new();
    for (_, option, risk) in risks.into_iter().filter(|(applies, ..)| *applies && policy.source == ZoneSource::Titles) {
        let setting = SAFE_POLICY.lines().find(|line| line.starts_with(option)).and_then(|line| line.split('#').next());
        let (apex, setting) = (&zone.apex, setting.unwrap_or(option).trim());
        let _ = writeln!(text, "warning: in the policy of {apex}, `{option}` is {risk}: set `{setting}`");
    }
    text
}

/// Reports a member whose host name has other addresses in a zone file than on its card.
fn address_mismatch(plan: &Plan, Card { facts, .. }: &Card) -> Option<String> {
    let (host, ip) = (Name::parse(facts.http.rsplit_once(':')?.0, None).ok()?, facts.dns.ip());
    let (rtype, rdata) = torrens_ceremony::hosts::address_record(ip);
    let rrset = plan.zones.iter().find_map(|(zone, _)| zone.records.get(&(host.clone(), rtype)))?;
    (!rrset.rdatas().contains(&rdata)).then(|| {
        format!("{} has the address {ip}, but the zone file gives {host} another: one may be mistyped", facts.name)
    })
}

/// Warnings about the members' addresses and keys, one per line. A plan from an earlier release may have addresses that
/// `network plan` rejects.
fn member_warnings(plan: &Plan) -> String {
    let obstacle = plan.post_quantum_obstacle().filter(|_| plan.rules >= rules::WITH_POST_QUANTUM_KEYS);
    let obstacle = obstacle.map(|obstacle| format!("the cluster will not be post-quantum: {obstacle}"));
    let warnings = [addresses::check_cluster(&plan.members).err(), addresses::family_warning(&plan.members), obstacle];
    let mismatches = plan.members.iter().map(|card| address_mismatch(plan, card));
    warnings.into_iter().chain(mismatches).flatten().map(|warning| format!("warning: {warning}\n")).collect()
}

/// What names in a zone cost strangers, and how that is changed.
fn of_price(zone: &Name, policy: &Policy) -> String {
    let is_open = policy.source == ZoneSource::Titles && policy.terms.open_to == OpenTo::Anyone;
    match policy.terms.price {
        _ if !is_open => String::new(),
        0 => String::new(),
        price => format!(
            "Registering a name in {zone} requires about {price} s of proof of work. To disable it, set `price = \"off\"` under \
             `[default]` in the --policy file\n"
        ),
    }
}

/// What a zone's policy says otherwise than the default, a line each.
fn differences(policy: &Policy) -> String {
    let [ours, usual] = [*policy, Policy::default()].map(|policy| serde_json::to_value(policy).expect("plain numbers"));
    let options = ours.as_object().into_iter().flatten().filter(|(option, value)| usual[option] != **value);
    let line = |(option, value): (&String, &Value)| {
        format!("    {} = {value} (default: {})\n", option.replace('_', "-"), usual[option])
    };
    options.map(line).collect()
}

/// The types of the pseudo-records that carry a zone's settings into the genesis.
const SETTINGS: &[Rtype] = &[
    Quota::RTYPE,
    Denial::RTYPE,
    torrens_registry::signing::keyring::Algorithm::RTYPE,
    PrimaryPolicy::RTYPE,
    Titles::RTYPE,
    Safeguards::RTYPE,
    torrens_machine::genesis::INVITATION_KEY_RTYPE,
];

/// Who, what may fail, what is at stake, and what each key will be able to do.
fn report(plan: &Plan, notes: &str) -> Report {
    let row = |(id, card): (u8, &Card)| {
        [
            id.to_string(),
            // Before the name: whatever follows it is its owner's choice.
            card.full_fingerprint().to_string(),
            card.facts.name.clone(),
            card.facts.dns.to_string(),
            card.facts.peers.clone(),
        ]
    };
    let mut text =
        format!("plan {}, created {}\nProtocol version: {}\n\n", plan.full_fingerprint(), plan.created, plan.rules);
    text += &table(["", "fingerprint", "member", "DNS", "peers"], (0..).zip(&plan.members).map(row));
    let is_successor = plan.zones.iter().any(|(file, _)| file.records.keys().any(|(_, it)| *it == Predecessor::RTYPE));
    let zone = |(file, policy): &(ZoneFile, Policy)| {
        let who = match policy.source {
            ZoneSource::Titles => {
                format!("registration policy: {}, {}", policy.terms, policy.delays)
            }
            ZoneSource::Primary => "transferred from a hidden primary; owners cannot register names".into(),
        };
        let rrsets = file.records.keys().filter(|(_, rtype)| !SETTINGS.contains(rtype)).count();
        let quota = match config::policy::initial_quota(file) {
            _ if plan.rules < rules::WITH_QUOTAS => Quota::MINIMUM,
            quota => quota.unwrap_or_else(|| Quota::default_for(policy.terms.open_to)),
        };
        let quota = match policy.source {
            ZoneSource::Titles => format!("    quota per title: {quota}\n"),
            ZoneSource::Primary if plan.rules < rules::WITH_PROPOSALS => String::new(),
            ZoneSource::Primary => format!("    {}\n", config::policy::initial_primary_policy(file)),
        };
        let denial = match config::policy::initial_denial(file) {
            Denial::Nsec => String::new(),
            denial => format!("    denial of existence: {denial}\n"),
        };
        let reach = if is_declared(file) { "public" } else { "private" };
        let algorithm = format!("    signed with {}; {reach} delegation\n", ZoneAlgorithm::of_zone(file));
        if is_successor {
            return format!("  {}; {who}\n{denial}{algorithm}{}", file.apex, differences(policy));
        }
        let prefixes = match Titles::of_file(file) {
            Titles::Names => None,
            Titles::Prefixes if plan.rules < rules::WITH_EXACT_IMPORTS => Partition::of(file).ok().map(|it| (it, 0)),
            Titles::Prefixes => Import::of(file).ok().map(|it| (it.partition, it.warnings.len())),
        };
        let prefixes = prefixes.map_or_else(String::new, |(partition, warnings)| {
            let advice = if warnings == 0 { "" } else { ", with warnings: see `torrens zone check`" };
            format!("    titles are prefixes; the file has {}{advice}\n", partition.prefixes().len())
        });
        let safeguards = Safeguards::of_file(file).map(|it| format!("    {it}\n")).unwrap_or_default();
        format!(
            "  {} with {rrsets} RRsets; {who}\n{prefixes}{quota}{safeguards}{denial}{algorithm}{}",
            file.apex,
            differences(policy)
        )
    };
    let authorities = match plan.authority_keys() {
        _ if plan.has_p384_ca() => {
            "P-384 keys for an issuing CA for these zones, for a TSA, and for a root CA whose shares are kept offline. \
             Owners and joined machines then need torrens 0.1.3 or later"
        }
        _ if plan.dealer().is_none() => {
            "P-256 keys for an issuing CA for these zones, for a TSA, and for a root CA whose shares are kept offline"
        }
        1 => "an RSA key for a CA for these zones",
        _ => "RSA keys for an issuing CA for these zones, and for a root CA whose shares are kept offline",
    };
    let mut dealer = match plan.dealer() {
        None => "No dealer: the members generate all keys together, and no machine ever holds one.".to_owned(),
        Some(id) => format!(
            "Dealer: {} generates the RSA keys and could keep a copy, so that machine must be secure during the \
             ceremony.",
            plan.name(id)
        ),
    };
    let warning = CaAlgorithm::of(plan.authority_dealer).warning(&plan.committee);
    dealer.extend(warning.map(|warning| format!("\nwarning: {warning}")));
    let _ = write!(
        text,
        "\nByzantine faults tolerated: {}.\nA larger coalition could forge signatures with the keys below.\n\nZones:\n{}\n\
         Threshold keys, shared among all members:\n  a DNSSEC key for each zone\n  \
         {authorities}\n  \
         one key each for signing state roots, decrypting sealed operations and electing consensus leaders\n\n\
         {dealer}\n\n\
         {} {}.\n",
        plan.committee,
        plan.zones.iter().map(zone).collect::<String>(),
        if is_successor { "The registry key is" } else { "The names in the zone files are owned by" },
        plan.registry,
    );
    if plan.is_post_quantum() {
        text += "The cluster is post-quantum: its members sign with ML-DSA beside their curve keys.\n";
    }
    if !is_successor {
        text += &https::summary(plan);
    }
    if !notes.is_empty() {
        let _ = write!(text, "\n{notes}");
    }
    let member = |(id, card): (u8, &Card)| {
        json!({
            "id": ReplicaId(id).0, "name": card.facts.name,
            "fingerprint": card.fingerprint(), "full_fingerprint": card.full_fingerprint().to_string(),
        })
    };
    let json = json!({
        "fingerprint": plan.fingerprint(),
        "full_fingerprint": plan.full_fingerprint().to_string(),
        "members": (0..).zip(&plan.members).map(member).collect::<Vec<_>>(),
        "protocol_version": plan.rules,
        "zones": plan.apexes(),
        "ca_algorithm": CaAlgorithm::of(plan.authority_dealer).keyword(),
        "post_quantum": plan.is_post_quantum(),
        "dealer": plan.dealer().map(|id| id.0),
    });
    Report::accepted(text, json)
}
