//! Verifies a successor's plan, and derives what it inherits: the signed state, and the commits that its blocks prove.

use std::path::Path;

use super::Member;
use super::registry::RegistryKey;
use super::returning::returning;
use super::successor::{Succession, Written, state_file};
use crate::config::row_file::History;
use crate::config::state_file::StateFile;
use crate::config::streamed_inheritance::{Measured, StreamedInheritance};
use crate::config::{ConfigError, file, policy, structure};
use crate::limits::MAX_PLAN;
use torrens_ceremony::{Card, Plan, addresses};
use torrens_client::Cluster;
use torrens_client::internal::post_quantum::FILE;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Table;
use torrens_core::text;
use torrens_core::time::Timestamp;
use torrens_machine::inheritance::{Inheritance, Predecessor, founding_zones};
use torrens_machine::internal::{Handover, Replay, SplitState, StateHeader};
use torrens_machine::storage::signed_state::{SignedState, StateError, Tables};
use torrens_registry::directory::rules::{WITH_PROPOSALS, WITH_SUCCESSOR_HANDOVER};
use torrens_registry::governance::epochs::HeadKeyChain;
use torrens_registry::internal::post_quantum::{INVITATION_KEY_ROW, is_owner_key};
use torrens_registry::protocol::head::{Head, SignedHead};
use torrens_registry::protocol::progress::Progress;
use torrens_runtime::internal::catch_panic;
use torrens_state::rosters::ROSTERS_ROW;

/// A [`Succession`] whose history stays in the state file.
pub struct StreamedSuccession {
    pub predecessor: Cluster,
    pub root: SignedHead,
    /// If the predecessor is post-quantum.
    pub attested: Option<AttestedRoot>,
    /// The keys that lead from the genesis to the signer of the root.
    pub head_keys: HeadKeyChain,
    /// The last commit that is inherited.
    pub progress: Progress,
    pub inheritance: StreamedInheritance,
    pub history_entries: u64,
    /// It is part of the inheritance. Plans for earlier protocol versions have none.
    pub handover: Option<Handover>,
}

/// A state root that the members in a post-quantum cluster file, or their successors, have attested.
pub struct AttestedRoot {
    /// Only its fingerprint authenticates it.
    pub cluster: Cluster,
    /// The input for [`Cluster::verify_root`].
    pub root: Vec<u8>,
}

impl StreamedSuccession {
    /// The predecessor's cluster file whose fingerprint vouches for the state.
    pub fn vouching_file(&self) -> &Cluster {
        self.attested.as_ref().map_or(&self.predecessor, |attested| &attested.cluster)
    }

    pub(super) fn load(self) -> Result<Succession, String> {
        let inheritance = self.inheritance.load().map_err(|error| error.to_string())?;
        Ok(Succession { predecessor: self.predecessor, root: self.root, inheritance })
    }
}

/// Validates the plan. The caller has compared the state's digest.
pub fn build_succession(written: &Written, file: StateFile) -> Result<(Plan, StreamedSuccession), String> {
    let StateFile { state, history: stored } = file;
    if written.rules < WITH_PROPOSALS {
        return Err(format!("a successor needs protocol version {WITH_PROPOSALS} or later"));
    }
    let card =
        |(at, member): (usize, &Member)| Card::parse(&member.card).map_err(|error| format!("member {at}: {error}"));
    let members: Vec<Card> = written.member.iter().enumerate().map(card).collect::<Result<_, _>>()?;
    addresses::check_cluster(&members)?;
    let committee = structure::parse_located(&written.structure).map_err(|(_, cause)| format!("structure: {cause}"))?;
    let registry = Some(RegistryKey::parse(&written.registry, written.rules)?);
    let registry = registry.filter(|it| is_owner_key(&it.key, written.rules)).ok_or("registry: invalid public key")?;
    let (predecessor, root, head_keys) = (cluster_of(&state)?, *state.root(), state.head_keys());
    let (header, tables) = state.into_parts();
    let attested = attested_root(&header, &tables)?;
    let (progress, SplitState { tables, history: changes }) =
        catch_panic(|| execute_blocks(&header, tables).map_err(|error| error.to_string()))
            .map_err(|panic| format!("cannot execute the state's blocks: {panic}"))??;
    let (created, time) = (Timestamp(written.created.saturating_mul(1000)), progress.agreed_time);
    if created.seconds() < time.seconds() {
        return Err(format!(
            "the state has consensus time {time}, which is after the plan's creation at {created}: check this \
             machine's clock, or start from an earlier state root"
        ));
    }
    let mut zones = founding_zones(&header.genesis, &tables, time).map_err(|error| error.to_string())?;
    policy::check_algorithms(&zones, &committee, written.rules)?;
    let mut meta = tables.get(&Table::Meta).into_iter().flatten();
    let inherits_half = meta.any(|(key, row)| key == INVITATION_KEY_ROW && row.starts_with(&registry.key.0));
    let registry = if inherits_half { registry.key } else { registry.mark(&mut zones)? };
    let handover = (written.rules >= WITH_SUCCESSOR_HANDOVER)
        .then(|| Handover::new(&header.genesis, &tables, time, |old| returning(old, &predecessor, &members)));
    let handover = handover.transpose().map_err(|error| error.to_string())?;
    let rows =
        tables.into_iter().flat_map(|(table, rows)| rows.into_iter().map(move |(key, value)| (table, key, value)));
    let mut rest = Inheritance::select(progress.position, rows).map_err(|error| error.to_string())?;
    if let Some(handover) = &handover {
        handover.add_to(&mut rest);
    }
    let inheritance = StreamedInheritance { rest, history: History { stored, changes } };
    let Measured { digest, bytes, history_entries } = inheritance.measure().map_err(|error| error.to_string())?;
    if let Some((first, _)) = zones.first_mut() {
        let mut record = Predecessor::new(predecessor.network, Some(root), &inheritance.rest);
        (record.inheritance, record.bytes) = (digest, bytes);
        first.records.insert((first.apex.clone(), Predecessor::RTYPE), record.to_rrset());
    }
    let digest = Plan::digest_of(&written.to_toml());
    let authority_dealer = super::authority_dealer(written.authority_dealer, written.rules);
    let plan = Plan { digest, rules: written.rules, created, committee, members, registry, zones, authority_dealer };
    plan.check().map_err(|error| error.to_string())?;
    Ok((
        plan,
        StreamedSuccession { predecessor, root, attested, head_keys, progress, inheritance, history_entries, handover },
    ))
}

/// Fails if the state has rosters but its header has no valid attestations. The rows must match the header's root.
fn attested_root(header: &StateHeader, tables: &Tables) -> Result<Option<AttestedRoot>, String> {
    if header.attested.is_none() && tables.get(&Table::Meta).into_iter().flatten().all(|(key, _)| key != ROSTERS_ROW) {
        return Ok(None);
    }
    let invalid = "the state lacks the post-quantum signatures of its cluster's members";
    let (text, root) = header.attested.as_ref().ok_or(invalid)?;
    let cluster = Cluster::read(text, Path::new(FILE)).map_err(|error| error.to_string())?;
    let is_valid = cluster.is_post_quantum() && cluster.verify_root(root).is_some_and(|it| it.signed == header.root);
    is_valid.then(|| Some(AttestedRoot { cluster, root: root.clone() })).ok_or_else(|| invalid.into())
}

fn execute_blocks(header: &StateHeader, tables: Tables) -> Result<(Progress, SplitState), StateError> {
    let state = SplitState::from_tables(tables);
    if header.blocks.is_empty() {
        let Head { height, agreed_time, position, round, .. } = header.root.head;
        return Ok((Progress { height, agreed_time, position, round }, state));
    }
    let mut replay = Replay::new(&header.genesis, state)?;
    replay.run_to_end(&|_| Ok(header.blocks.clone()))?;
    Ok((replay.progress()?, replay.finish()?))
}

/// The cluster file that came with a state. Its fingerprint then vouches for the key that signed the state root.
fn cluster_of(state: &SignedState) -> Result<Cluster, String> {
    let cluster = Cluster::read(state.cluster_file(), Path::new("cluster.toml")).map_err(|error| error.to_string())?;
    if cluster.network != state.genesis().network() || cluster.heads != state.genesis().heads.key() {
        return Err("the state's cluster.toml belongs to another cluster".into());
    }
    Ok(cluster)
}

/// Reads a successor's plan and verifies its state. Returns `None` for any other file.
pub fn read_succession(path: &Path) -> Result<Option<(Plan, StreamedSuccession)>, ConfigError> {
    let bytes = file::read_bytes(path, MAX_PLAN, |_| Ok(()))?;
    let received = text::decode(&bytes).map_err(|error| ConfigError::from_text(path, error))?;
    let mut header = received.lines().take_while(|line| !line.contains("'''") && !line.contains("\"\"\""));
    if !header.any(|line| line.trim_start().starts_with("state = ")) {
        return Ok(None);
    }
    let written: Written = file::parse_toml(&received).map_err(|(line, what)| ConfigError::new(path, line, what))?;
    let state_path = state_file(path);
    let invalid = |what: String| ConfigError::new(&state_path, None, what);
    if !state_path.exists() {
        return Err(invalid("is missing: a successor's plan needs the state file that was written with it".into()));
    }
    if Digest::parse(&written.state) != Some(StateFile::digest(&state_path)?) {
        return Err(invalid(
            "is damaged, or is not the state that the plan names: get it again from the plan's author".into(),
        ));
    }
    build_succession(&written, StateFile::open(&state_path)?)
        .map(Some)
        .map_err(|what| ConfigError::new(path, None, what))
}
