//! `torrens network join`: one member's machine in the ceremony ([`torrens_ceremony`]), with its links and its files.
//!
//! ```text
//! DIR/member.key, card        made before, by `torrens operator new`
//! DIR/joining/PLAN/dealing    what this member deals under the plan, before anybody hears of it
//! DIR/joining/PLAN/seed       the seed of its P-384 secrets under the plan
//! DIR/joining/PLAN/seen       what all have committed to and sent in each signing round, before it answers that
//! DIR/joining/PLAN/secrets.key, root-share.key, genesis, agreed
//!                             the shares, what they are of, and last that this member agreed to it
//! DIR/trust/agreements        everybody's signature under that
//! DIR/secrets.key, root-share.key, genesis, replica.toml, data/, trust/, cluster.toml
//!                             then; cluster.toml is written last, and tells a finished ceremony
//! ```
//!
//! Only `member.key`, `seed` and `root-share.key` yield the root share. If the first has a passphrase, the others are
//! written under it too. The dealing holds only ciphertexts, and the signing seeds and holder keys are derived in memory.
//!
//! Nothing that was said under a plan is forgotten for another: its author may come back to it.
//!
//! What members send each other begins with the digest of their plan: those whose plans differ say so, and do nothing.
//! Then they compare their clocks. Who waits says what it has heard, and the others pass on what it lacks. Whoever has
//! finished gives everybody's signatures to the others; one who was interrupted at the very end needs nothing but that
//! file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use rand_core::OsRng;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, timeout};

use super::ceremony::{
    GENESIS_FILE, Primes, clients_file, cluster_file, deal_rsa, replica_config, write_founding_files, write_trust,
};
use super::progress::state_file;
use crate::config::custody::JOINING;
use crate::config::listen::{Addresses, ListenTable};
use crate::config::root_share::{EcdsaShareFile, RootCurve};
use crate::config::{ReplicaFile, RootShare, SecretBundle, member, root_share};
use crate::limits::{CEREMONY_REPORT, FAREWELL, LAST_WORDS, MAX_CEREMONY_MESSAGE, PASSED_ON};
use crate::node::members::membership::ADDRESSES_FILE;
use crate::node::process::clock;
use crate::peer::{Endpoint, Mesh, MeshConfig, MeshError, MeshHandle, NoLink, PeerEvent, PeerMessage, Sink};
use torrens_ceremony::card::Facts;
use torrens_ceremony::keys::{self, Bundle};
use torrens_ceremony::protocol::{Agreement, Held, Phase};
use torrens_ceremony::statement::Commitments;
use torrens_ceremony::{Card, Ceremony, EcdsaRootShare, Effect, MemberKeys, Outcome, Plan, agreements};
use torrens_client::Cluster;
use torrens_client::cluster::Replica;
use torrens_client::files::file;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{SecretKey, Signature};
use torrens_core::internal::Fingerprint;
use torrens_core::time::Timestamp;
use torrens_dns::net::{self, Binding};
use torrens_link::connect::{AddressBook, with_fallbacks};
use torrens_link::internal::durable;
use torrens_machine::genesis::Genesis;
use torrens_store::internal::{Origin, create_database};

/// Modes of files.
const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;
/// That all agreed.
pub(crate) const AGREEMENTS_FILE: &str = "trust/agreements";

/// Session and network.
type Agreed = (Digest, Digest);

/// What members send each other, after the digest of their plan. First their clocks, in seconds since 1970.
const HELLO: u8 = 0;
const STATEMENT: u8 = 1;
const FINISHED: u8 = 2;
/// What this one has heard.
const HELD: u8 = 3;

/// One member that joins.
pub struct Join {
    pub home: PathBuf,
    pub plan: Arc<Plan>,
    pub keys: Arc<MemberKeys>,
    /// Where the replica listens, if that is not where the others reach it.
    pub listen: Option<IpAddr>,
    pub primes: Primes,
}

impl Join {
    /// Takes part until all have finished. `tell` hears what is under way.
    pub async fn run(self, tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
        let addresses = Vec::from_iter(self.listen);
        self.run_at(&addresses, tell).await
    }

    /// Like [`Self::run`], listening on `addresses` instead of `self.listen`. If there are none, the card decides.
    #[doc(hidden)]
    pub async fn run_at(self, addresses: &[IpAddr], tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
        self.run_locked(addresses, None, tell).await
    }

    /// Like [`Self::run_at`], but locks the root share if there is a passphrase.
    #[doc(hidden)]
    pub async fn run_locked(
        self,
        addresses: &[IpAddr],
        passphrase: Option<&str>,
        tell: &(dyn Fn(&str) + Sync),
    ) -> anyhow::Result<()> {
        self.run_until(addresses, passphrase, tell, async || tokio::time::sleep(LAST_WORDS).await).await
    }

    /// After a successful ceremony, keeps the links open until `delivered` returns, so that the last messages arrive.
    pub(crate) async fn run_until(
        self,
        addresses: &[IpAddr],
        passphrase: Option<&str>,
        tell: &(dyn Fn(&str) + Sync),
        delivered: impl AsyncFnOnce(),
    ) -> anyhow::Result<()> {
        let me = self.plan.member(&self.keys.identity.public());
        let me = me.ok_or_else(|| {
            anyhow!("the plan does not contain this machine's card: send the card to the plan's author")
        })?;
        let listen = listen_table(&self.plan.members[me.index()].facts, addresses)?;
        let agreed = self.read_agreed()?;
        let has_replica = ["secrets.key", "data", "replica.toml"].iter().any(|name| self.home.join(name).exists());
        if has_replica && agreed.is_none() {
            bail!("{} contains a replica of another cluster: use a separate directory", self.home.display());
        }
        if let Some(agreed) = agreed
            && let Some(signatures) = self.read_agreements(agreed)?
        {
            return self.settle(me, &listen, &signatures);
        }
        let (events, mut inbox) = mpsc::unbounded_channel();
        let events = Arc::new(move |event| events.send((clock::now(), event)).is_ok());
        let mesh = self.start_mesh(me, &listen.peers, events).await?;
        tell(&format!(
            "plan {}, protocol version {}: connecting to the other members",
            self.plan.full_fingerprint(),
            self.plan.rules
        ));
        // While primes are searched for, what the others say waits.
        let own = tokio::task::block_in_place(|| self.dealing(me, tell))?;
        let noted: Option<Commitments> = self.read_stored("seen")?;
        let has_p384 = self.plan.has_p384_ca();
        let seed = has_p384.then(|| member::founding_seed(&self.joining("seed"), passphrase)).transpose()?;
        let begun =
            Ceremony::begin_with_seed(Arc::clone(&self.plan), Arc::clone(&self.keys), seed, own, noted, told_clients);
        let (ceremony, effects) = begun.map_err(|what| anyhow!(what))?;
        let mut member = Member {
            join: &self,
            passphrase,
            me,
            listen,
            mesh,
            ceremony,
            agreed,
            told: None,
            other_plans: BTreeMap::new(),
            ahead: BTreeMap::new(),
            asked: BTreeMap::new(),
            others: BTreeSet::new(),
            finished: None,
            tell,
        };
        let taken_part = match member.perform(effects) {
            Ok(()) => member.take_part(&mut inbox).await,
            Err(error) => Err(error),
        };
        match taken_part {
            Ok(()) => delivered().await,
            // A complaint may be on its way.
            Err(_) => tokio::time::sleep(LAST_WORDS).await,
        }
        member.mesh.shutdown().await;
        taken_part
    }

    fn joining(&self, name: &str) -> PathBuf {
        state_file(&self.home, &self.plan, name)
    }

    /// What is stored under the plan, if it is.
    fn read_stored<T: Serialize + DeserializeOwned>(&self, name: &str) -> anyhow::Result<Option<T>> {
        let path = self.joining(name);
        let Some(bytes) = read_if_there(&path)? else { return Ok(None) };
        codec::decode(&bytes, MAX_CEREMONY_MESSAGE)
            .with_context(|| format!("{}: the file is damaged", path.display()))
            .map(Some)
    }

    /// What this member deals under the plan: as it is stored, or made now and stored.
    fn dealing(&self, me: ReplicaId, tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<Bundle> {
        if let Some(bundle) = self.read_stored("dealing")? {
            return Ok(bundle);
        }
        // Its primes and all its shares are gone when this returns.
        let authorities = match self.plan.dealer() == Some(me) {
            true => deal_rsa(&self.plan.committee, self.plan.authority_keys(), self.primes, tell)?,
            false => Vec::new(),
        };
        let bundle = keys::deal(&self.plan, me, &authorities, &mut OsRng)?;
        // Who reads it before the others have committed could choose what it deals itself.
        let made = durable::create_dir_all(&self.joining(""), 0o700);
        made.with_context(|| format!("cannot write in {}", self.home.display()))?;
        // A second dealing after a power cut would look like a lie.
        durable::sync(&self.home)?;
        durable::sync(&self.home.join(JOINING))?;
        file::replace(&self.joining("dealing"), &codec::encode(&bundle), SECRET)?;
        Ok(bundle)
    }

    async fn start_mesh(&self, me: ReplicaId, listen: &Addresses, events: Sink) -> anyhow::Result<MeshHandle> {
        let config = MeshConfig {
            me,
            link_key: SecretKey::from_seed(&self.keys.link.seed()),
            listen: listen.first(),
            peers: Vec::new(),
            // The same for all plans, so that members with different ones can say so.
            network: hash("torrens v1 ceremony links", &[]),
            rules: self.plan.rules,
            link_delay: Duration::ZERO,
        };
        let mesh = Mesh::start_thread_at(listen.clone(), config, events).await.map_err(|error| match &error {
            MeshError::Listen { error: cause, .. } if cause.kind() == ErrorKind::AddrInUse => anyhow!(
                "{error}. If a replica that must keep serving has that port, change `http` and `peers` under [listen] in \
                 its replica.toml and restart it, or make a new card with other ports"
            ),
            _ => error.into(),
        })?;
        let endpoint = |(id, card): (ReplicaId, &Card)| {
            let addresses = with_fallbacks([&card.facts.peers], Some(card.facts.dns.ip()));
            (id, Endpoint { addresses, link_key: card.link })
        };
        let others = (0..).map(ReplicaId).zip(&self.plan.members).filter(|(id, _)| *id != me);
        mesh.remember_addresses(AddressBook::open(self.home.join(ADDRESSES_FILE)));
        mesh.reroute(&self.keys.link, others.map(endpoint).collect());
        Ok(mesh)
    }

    /// What this member agreed to before it was interrupted.
    fn read_agreed(&self) -> anyhow::Result<Option<Agreed>> {
        let plans = match fs::read_dir(self.home.join(JOINING)) {
            Ok(plans) => plans.collect::<Result<Vec<_>, _>>()?,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error).context("cannot read this machine's saved ceremony state"),
        };
        let ours = self.plan.digest.to_string();
        if let Some(other) = plans.iter().find(|plan| plan.file_name() != *ours && plan.path().join("agreed").exists())
        {
            bail!(
                "this machine already agreed to another plan ({}…), whose cluster may exist by now: join with that plan, \
                 or create a new card in another directory",
                other.file_name().to_string_lossy().chars().take(8).collect::<String>()
            );
        }
        self.read_stored("agreed")
    }

    /// Everybody's signature under what this member agreed to, if all are known here.
    fn read_agreements(&self, agreed: Agreed) -> anyhow::Result<Option<Vec<Agreement>>> {
        let path = self.home.join(AGREEMENTS_FILE);
        let Some(bytes) = read_if_there(&path)? else { return Ok(None) };
        let text = String::from_utf8_lossy(&bytes);
        let wrong =
            || anyhow!("{}: does not belong to the cluster that this machine agreed to; remove it", path.display());
        agreements::read(&self.plan, agreed, self.told()?, &text).ok_or_else(wrong).map(Some)
    }

    /// Digest of what clients are told of the network that this machine agreed to.
    fn told(&self) -> anyhow::Result<Digest> {
        let path = self.joining(GENESIS_FILE);
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(told_clients(&self.plan, &Genesis::from_bytes(&bytes)?))
    }

    /// Durable once this returns.
    fn keep(
        &self,
        me: ReplicaId,
        outcome: &Outcome,
        ceremony: &mut Ceremony,
        passphrase: Option<&str>,
    ) -> anyhow::Result<()> {
        let Outcome { session, genesis, shares } = outcome;
        let bundle = SecretBundle {
            id: me,
            identity: SecretKey::from_seed(&self.keys.identity.seed()),
            link: SecretKey::from_seed(&self.keys.link.seed()),
            coin_share: shares.coin.clone(),
            head_share: shares.heads.clone(),
            sealing_share: shares.sealing.clone(),
            rsa_share: shares.authority.clone(),
            zone_shares: shares.zones.clone(),
        };
        let (secrets, root_share) = (self.joining("secrets.key"), self.joining(root_share::FILE));
        for path in [&secrets, &root_share] {
            // Of a run that ended before it agreed.
            durable::erase(path)?;
        }
        bundle.write(&secrets)?;
        if let Some(keys::RootShare { key, share }) = &shares.root {
            let certificate = genesis.trusted_certificate().to_vec();
            RootShare { key: key.clone(), certificate, share: share.clone() }.write_locked(&root_share, passphrase)?;
        }
        if let Some(share) = ceremony.take_root_share() {
            share_file(share, genesis).write_locked(&root_share, passphrase)?;
        }
        if let Some(share) = ceremony.take_p384_root_share() {
            share_file(share, genesis).write_locked(&root_share, passphrase)?;
        }
        file::replace(&self.joining(GENESIS_FILE), &genesis.to_bytes(), PUBLIC)?;
        let agreed: Agreed = (*session, genesis.network());
        Ok(file::replace(&self.joining("agreed"), &codec::encode(&agreed), PUBLIC)?)
    }

    /// Makes a replica of what was kept. Interrupted, it is done again.
    fn settle(&self, me: ReplicaId, listen: &ListenTable, agreed: &[Agreement]) -> anyhow::Result<()> {
        let path = self.joining(GENESIS_FILE);
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let genesis = Genesis::from_bytes(&bytes)?;
        let (network, members) = (genesis.network(), &self.plan.members);
        durable::create_dir_all(&self.home.join("trust"), 0o777)?;
        let agreements = agreements::write(&self.plan, network, agreed);
        file::replace(&self.home.join(AGREEMENTS_FILE), agreements.as_bytes(), PUBLIC)?;
        file::replace(&self.home.join(GENESIS_FILE), &bytes, PUBLIC)?;
        for name in ["secrets.key", root_share::FILE] {
            let (kept, secrets) = (self.joining(name), self.home.join(name));
            if kept.exists() {
                durable::rename(&kept, &secrets).with_context(|| format!("cannot write {}", secrets.display()))?;
            }
        }
        let others = (0..).map(ReplicaId).zip(members).filter(|(id, _)| *id != me);
        let peers: BTreeMap<_, _> = others.map(|(id, card)| (id, card.facts.peers.clone())).collect();
        let operator = Some(members[me.index()].facts.name.clone());
        let (config, data) = (self.home.join("replica.toml"), self.home.join("data"));
        if !config.exists() {
            let file = ReplicaFile::from(replica_config(me, listen.into(), peers, operator));
            ReplicaFile { listen: listen.clone(), ..file }.write(&config)?;
        }
        if !data.exists() {
            create_database(None, &data, network, &bytes, Origin::Founding)?;
        }
        write_trust(&self.home, &genesis)?;
        let signatures: Vec<Signature> = agreed.iter().map(|agreement| agreement.clients).collect();
        write_founding_files(&self.home, &Cluster::signed(&clients_text(&self.plan, &genesis), &signatures), &genesis)?;
        clean_up(&self.home)
    }
}

fn share_file<C: RootCurve>(share: EcdsaRootShare<C>, genesis: &Genesis) -> EcdsaShareFile<C> {
    let EcdsaRootShare { key, share, holders, holder } = share;
    EcdsaShareFile { key, certificate: genesis.trusted_certificate().to_vec(), share, holders, holder }
}

/// The replica's listen addresses: the card's ports on the `chosen` addresses. Without a choice, the replica listens on
/// the card's IP addresses, and on all addresses where the card has a host name.
pub(crate) fn listen_table(facts: &Facts, chosen: &[IpAddr]) -> anyhow::Result<ListenTable> {
    let at = |text: &str| -> anyhow::Result<Addresses> {
        let (_, port) = text.rsplit_once(':').context("an address on the card has no port")?;
        let port: u16 = port.parse()?;
        let default = || text.parse().unwrap_or_else(|_| SocketAddr::new(net::any_address(), port)).into();
        Ok(Addresses::new(chosen.iter().map(|&ip| SocketAddr::new(ip, port)).collect()).unwrap_or_else(default))
    };
    let table = ListenTable { dns: at(&facts.dns.to_string())?, http: at(&facts.http)?, peers: at(&facts.peers)? };
    let bindings: Vec<Binding> = table.peers.bindings().collect();
    for (index, binding) in bindings.iter().enumerate() {
        if let Some(other) = bindings[..index].iter().find(|other| other.overlaps(*binding)) {
            bail!("the listen addresses {} and {} overlap", other.address.ip(), binding.address.ip());
        }
    }
    Ok(table)
}

/// What clients are told of the network.
fn clients_text(plan: &Plan, genesis: &Genesis) -> String {
    let replica = |(id, card): (ReplicaId, &Card)| Replica {
        id,
        api: card.facts.http.clone(),
        dns: card.facts.dns,
        identity: card.identity,
        link: card.link,
    };
    clients_file(genesis, (0..).map(ReplicaId).zip(&plan.members).map(replica).collect())
}

fn told_clients(plan: &Plan, genesis: &Genesis) -> Digest {
    Cluster::digest_of(&clients_text(plan, genesis))
}

/// Whether this machine has joined a network, and nothing is left to do but [`clean_up`].
pub fn has_joined(home: &Path) -> bool {
    let has = |name: &str| home.join(name).exists();
    // The operator may have moved secrets.key since.
    cluster_file(home).exists() && has("data") && (has("secrets.key") || !has(member::KEYS))
}

/// Erases what only the ceremony needed. With the ceremony's messages, the transport key yields all of this member's
/// shares.
pub fn clean_up(home: &Path) -> anyhow::Result<()> {
    let temporary = format!(".{}.", member::KEYS);
    let entries = fs::read_dir(home).into_iter().flatten().flatten();
    let interrupted = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&temporary));
    for path in interrupted.map(|entry| entry.path()).chain([home.join(member::KEYS), home.join(JOINING)]) {
        durable::erase(&path)
            .with_context(|| format!("cannot remove {}, which is no longer needed", path.display()))?;
    }
    Ok(())
}

/// What cannot be read is not taken for missing: it would be made anew, and differ.
pub(super) fn read_if_there(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// The ceremony on this machine, while it runs.
struct Member<'a> {
    join: &'a Join,
    /// Locks the root share.
    passphrase: Option<&'a str>,
    me: ReplicaId,
    listen: ListenTable,
    mesh: MeshHandle,
    ceremony: Ceremony,
    /// What this one agreed to, once it has.
    agreed: Option<Agreed>,
    /// Digest of what clients are told, once somebody's agreements were compared with it: the genesis is large.
    told: Option<Digest>,
    /// Members that join with another plan.
    other_plans: BTreeMap<ReplicaId, Digest>,
    /// By how many seconds others' clocks are ahead of this machine's.
    ahead: BTreeMap<ReplicaId, i64>,
    /// When others were last told what they lacked.
    asked: BTreeMap<ReplicaId, Instant>,
    /// Those that have finished.
    others: BTreeSet<ReplicaId>,
    /// When this one did, and everybody's signatures as text.
    finished: Option<(Instant, String)>,
    tell: &'a (dyn Fn(&str) + Sync),
}

impl Member<'_> {
    async fn take_part(&mut self, inbox: &mut mpsc::UnboundedReceiver<(Timestamp, PeerEvent)>) -> anyhow::Result<()> {
        let mut reports = interval(CEREMONY_REPORT);
        reports.tick().await;
        loop {
            let others = self.join.plan.members.len() - 1;
            if let Some((finished, _)) = &self.finished
                && (self.others.len() == others || finished.elapsed() > FAREWELL)
            {
                return Ok(());
            }
            tokio::select! {
                event = timeout(FAREWELL, inbox.recv()) => match event {
                    Ok(Some((at, event))) => self.hear(at, event)?,
                    Ok(None) => bail!("the peer connection thread exited unexpectedly"),
                    Err(_) => {}
                },
                _ = reports.tick() => {
                    if self.finished.is_none() {
                        self.broadcast(HELD, &codec::encode(&self.ceremony.held()));
                        self.report();
                    }
                }
            }
        }
    }

    /// `at` is when it came: it may have waited while primes were searched for.
    fn hear(&mut self, at: Timestamp, event: PeerEvent) -> anyhow::Result<()> {
        match event {
            PeerEvent::Connected(peer) => {
                (self.tell)(&format!("connected to {}", self.join.plan.name(peer)));
                self.greet(peer);
                for statement in self.ceremony.said() {
                    self.send(peer, STATEMENT, statement);
                }
                if let Some((_, agreements)) = &self.finished {
                    self.send(peer, FINISHED, agreements.as_bytes());
                }
            }
            PeerEvent::Disconnected(_) => {}
            PeerEvent::Message { from, message: PeerMessage::Ceremony(bytes), .. } => {
                let Some((plan, rest)) = bytes.split_first_chunk() else { return Ok(()) };
                if !self.has_our_plan(from, Digest(*plan))? {
                    return Ok(());
                }
                match rest.split_first() {
                    Some((&HELLO, clock)) if self.finished.is_none() => self.compare_clocks(from, at, clock)?,
                    Some((&HELD, held)) => self.pass_on(from, held),
                    Some((&STATEMENT, statement)) if self.finished.is_none() => {
                        let effects = self.ceremony.receive(from, statement);
                        self.perform(effects)?;
                    }
                    Some((&FINISHED, agreements)) => {
                        self.others.insert(from);
                        self.take_agreements(agreements)?;
                    }
                    _ => {}
                }
            }
            PeerEvent::Message { .. } => {}
        }
        Ok(())
    }

    /// Whether `from` joins with the same plan. Who does not is not listened to; one liar ends nobody's ceremony by it,
    /// but if more than may lie have another plan, ours is the wrong one.
    fn has_our_plan(&mut self, from: ReplicaId, theirs: Digest) -> anyhow::Result<bool> {
        let plan = &self.join.plan;
        if theirs == plan.digest {
            self.other_plans.remove(&from);
            return Ok(true);
        }
        if self.other_plans.insert(from, theirs) != Some(theirs) {
            (self.tell)(&self.other_plan(from, theirs));
        }
        // Nothing that is said later undoes what all agreed to.
        if self.finished.is_none() && plan.committee.is_kernel(self.other_plans.keys().copied().collect()) {
            bail!(
                "{}. All members must join with the same plan file. If an inviter has changed the plan, as --reinvite \
                 does, everybody must repeat their command, without --reinvite or --fingerprint",
                self.other_plan(from, theirs)
            );
        }
        Ok(false)
    }

    fn other_plan(&self, member: ReplicaId, theirs: Digest) -> String {
        let plan = &self.join.plan;
        let name = plan.name(member);
        let theirs = Fingerprint::of(&theirs);
        let ours = plan.full_fingerprint();
        format!("{name} has a different plan ({theirs}) from this machine ({ours})")
    }

    fn greet(&self, peer: ReplicaId) {
        self.send(peer, HELLO, &clock::now().seconds().to_be_bytes());
    }

    /// Ends if a kernel of others, one correct member at least, has another time.
    fn compare_clocks(&mut self, from: ReplicaId, at: Timestamp, theirs: &[u8]) -> anyhow::Result<()> {
        let Ok(theirs) = theirs.try_into().map(u64::from_be_bytes) else { return Ok(()) };
        self.ahead.insert(from, theirs.wrapping_sub(at.seconds()).cast_signed());
        let plan = &self.join.plan;
        if let Some(clock::Off { seconds, word, than }) = clock::is_off(&plan.committee, &self.ahead) {
            let names: Vec<&str> = than.iter().map(|&id| plan.name(id)).collect();
            bail!(
                "this machine's clock is {seconds} s {word} those of {}: correct it, preferably with NTP, and join again",
                names.join(", ")
            );
        }
        Ok(())
    }

    /// What others said and `to` lacks, now and then.
    fn pass_on(&mut self, to: ReplicaId, held: &[u8]) {
        let was_told = self.asked.get(&to).is_some_and(|told| told.elapsed() < CEREMONY_REPORT / 2);
        let Some(held) = codec::decode::<Held>(held, MAX_CEREMONY_MESSAGE).ok().filter(|_| !was_told) else { return };
        self.asked.insert(to, Instant::now());
        for statement in self.ceremony.lacking(held).take(PASSED_ON) {
            self.send(to, STATEMENT, statement);
        }
    }

    fn perform(&mut self, effects: Vec<Effect>) -> anyhow::Result<()> {
        for effect in effects {
            match effect {
                Effect::Broadcast(statement) => self.broadcast(STATEMENT, &statement),
                Effect::Note(commitments) => {
                    file::replace(&self.join.joining("seen"), &codec::encode(&commitments), SECRET)?;
                }
                Effect::Keep(outcome) => {
                    let agreed = (outcome.session, outcome.genesis.network());
                    match self.agreed {
                        // The same comes of the same dealings, and the shares are there already.
                        Some(before) if before == agreed => {}
                        Some(_) => bail!(
                            "this machine already agreed to different keys under this plan: all members must run the same release"
                        ),
                        None => self.join.keep(self.me, &outcome, &mut self.ceremony, self.passphrase)?,
                    }
                    self.agreed = Some(agreed);
                }
                Effect::Finished(agreed) => self.finish(&agreed)?,
                Effect::Stop { culprit: Some(culprit), what } => {
                    bail!("{} {what}. {}", self.join.plan.name(culprit), self.what_now());
                }
                Effect::Stop { culprit: None, what } => bail!("{what}. {}", self.what_now()),
            }
        }
        Ok(())
    }

    /// What is left to do after a ceremony that ended badly here.
    fn what_now(&self) -> &'static str {
        match self.agreed {
            Some(_) => {
                "This machine had already agreed to the keys: if another member finished, ask for its trust/agreements file"
            }
            None => {
                "The ceremony produced no keys: decide with the other members whether to write a new plan without that member"
            }
        }
    }

    /// Everybody's signatures, from one who has finished.
    fn take_agreements(&mut self, text: &[u8]) -> anyhow::Result<()> {
        let (Some(agreed), None, Ok(text)) = (self.agreed, &self.finished, std::str::from_utf8(text)) else {
            return Ok(());
        };
        let told = self.told.map_or_else(|| self.join.told(), Ok)?;
        self.told = Some(told);
        let read = agreements::read(&self.join.plan, agreed, told, text);
        read.map_or(Ok(()), |agreed| self.finish(&agreed))
    }

    fn finish(&mut self, agreed: &[Agreement]) -> anyhow::Result<()> {
        let Some((_, network)) = self.agreed.filter(|_| self.finished.is_none()) else { return Ok(()) };
        self.join.settle(self.me, &self.listen, agreed)?;
        let text = agreements::write(&self.join.plan, network, agreed);
        self.broadcast(FINISHED, text.as_bytes());
        self.finished = Some((Instant::now(), text));
        Ok(())
    }

    fn broadcast(&self, kind: u8, bytes: &[u8]) {
        let others = self.join.plan.committee.ids().filter(|&id| id != self.me);
        others.for_each(|id| self.send(id, kind, bytes));
    }

    /// Whoever is not connected is told all of it later.
    fn send(&self, to: ReplicaId, kind: u8, bytes: &[u8]) {
        if let Err(error) =
            self.mesh.send(to, &PeerMessage::Ceremony([&self.join.plan.digest.0[..], &[kind], bytes].concat()))
        {
            tracing::warn!(%to, %error, "cannot send a ceremony message");
        }
    }

    fn report(&self) {
        let plan = &self.join.plan;
        let names = |ids: &[ReplicaId]| ids.iter().map(|&id| plan.name(id)).collect::<Vec<_>>().join(", ");
        let connected = self.mesh.connected();
        let missing: Vec<_> = plan.committee.ids().filter(|&id| id != self.me && !connected.contains(id)).collect();
        for &id in &missing {
            let (name, address) = (plan.name(id), &plan.members[id.index()].facts.peers);
            (self.tell)(&match self.mesh.no_link(id) {
                Some(NoLink::SomebodyElse) => format!(
                    "the host at {address} does not authenticate as {name}: the address is wrong, or the plan has an outdated card"
                ),
                Some(NoLink::Failed(error)) => {
                    format!(
                        "cannot connect to {name} at {address} ({error}): check that it runs `network join` and that its port is reachable"
                    )
                }
                None => format!("still connecting to {name} at {address}"),
            });
        }
        if !missing.is_empty() && self.agreed.is_some() {
            let file = self.join.home.join(AGREEMENTS_FILE);
            (self.tell)(&format!(
                "if another member has finished, copy its trust/agreements file to {} and join again",
                file.display()
            ));
        }
        let (phase, waited_for) = self.ceremony.waits_for();
        let what = match phase {
            Phase::Commitments => "to send commitments",
            Phase::SameView => "to confirm all commitments",
            Phase::Dealings => "to send key shares",
            Phase::Trials if plan.dealer().is_none() => "to sign the CA's certificates",
            Phase::Trials => "to test the CA key",
            Phase::Agreement => "to sign the result",
        };
        // Whoever has no link is named already, and whoever has not begun can have nothing else to do.
        for (&id, &theirs) in &self.other_plans {
            (self.tell)(&format!("{}: both must join with the same plan file", self.other_plan(id, theirs)));
        }
        let is_told = |id: &ReplicaId| missing.contains(id) || self.other_plans.contains_key(id);
        let others: Vec<_> = waited_for.into_iter().filter(|id| !is_told(id)).collect();
        if !others.is_empty() {
            (self.tell)(&format!("waiting for {} {what}", names(&others)));
        }
    }
}
