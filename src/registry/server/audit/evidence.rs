//! Evidence that more than f members misbehaved, and its offline verification.
//!
//! The cluster file is the only trusted input. Each kind rests on something that the protocol rules out while at most f
//! members are faulty, so no such file can be made against an honest cluster:
//!
//! | Kind | Why an honest cluster never signs it |
//! |---|---|
//! | [`Evidence::ConflictingRoots`] | All its roots are on one log. |
//! | [`Evidence::Execution`] | Any set of its blocks orders a prefix of that log, and execution is deterministic. |
//! | [`Evidence::History`] | See [`titles`]. |
//! | [`Evidence::Forgery`] | It signs only what an earlier commit asked for, and the timestamp shows that the state is later than the signature. [`records`] and [`certificates`] show that the state would still have a trace of it. |

pub mod certificates;
pub mod records;
pub mod titles;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use self::records::SignedRecord;
pub use self::titles::ProvenTitle;
use super::replay::{Replayed, in_memory, load_machine, replay};
use torrens_client::Cluster;
use torrens_client::authorities::{authority_of, verify_time_stamp};
use torrens_client::head::{ChainedHead, contradict};
use torrens_client::report::lines;
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_machine::genesis::Genesis;
use torrens_machine::inheritance::{self, Inheritance};
use torrens_machine::machine::Machine;
use torrens_machine::storage::recovery::stored_progress;
use torrens_machine::storage::signed_state::SignedState;
use torrens_registry::ca::certificate::{subject, verify_signature};
use torrens_registry::ca::crl::{serial_of, serial_text};
use torrens_registry::ca::time_stamp::Content;
use torrens_registry::ca::time_stamp::query::Hash;
use torrens_registry::protocol::head::Head;
use torrens_registry::signing::rrsig::verify_with_dnskey;
use torrens_store::memory::MemoryStore;
use torrens_store::{Read, StoreError};

/// Begins every file. The encoded [`Evidence`] and a checksum follow.
pub const MAGIC: &[u8] = b"torrens evidence 1\n";

pub(super) const MAY_BE_LOST: &str = "the history that a forced recovery gave up may have signed it";

/// Roots are encoded [`ChainedHead`]s, and states are encoded [`SignedState`]s.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Evidence {
    ConflictingRoots([Vec<u8>; 2]),
    /// The blocks do not lead from `start` to `root`. The titles are under `root`.
    Execution {
        start: Start,
        #[serde(with = "codec::bytes")]
        blocks: Vec<Vec<u8>>,
        root: Vec<u8>,
        titles: Vec<ProvenTitle>,
    },
    /// A title contradicts its own history, or its earlier one.
    History {
        earlier: Option<Box<ProvenTitle>>,
        later: Box<ProvenTitle>,
    },
    /// The state has no trace of something that was signed before the timestamp.
    Forgery {
        #[serde(with = "codec::bytes")]
        state: Vec<u8>,
        signed: Signed,
        time_stamp: Vec<u8>,
    },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Start {
    Genesis {
        #[serde(with = "codec::bytes")]
        genesis: Vec<u8>,
        #[serde(with = "codec::bytes")]
        inheritance: Option<Vec<u8>>,
    },
    State(#[serde(with = "codec::bytes")] Vec<u8>),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Signed {
    Record(SignedRecord),
    /// DER.
    Certificate(Vec<u8>),
}

/// What a state says about something that was signed before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Explained,
    /// The log never asked for it.
    Forged,
    Undecided(&'static str),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proven {
    pub kind: &'static str,
    pub statement: String,
    /// The titles or names that the statement is about.
    pub names: Vec<String>,
    /// The latest root in the evidence.
    pub root: Head,
}

#[derive(Debug, thiserror::Error)]
pub enum Unproven {
    #[error("the evidence is damaged or was modified")]
    Malformed,
    #[error("a state root in it is not signed by this cluster")]
    NotSigned,
    #[error("a title in it does not match its signed state root")]
    NotUnderRoot,
    #[error("its blocks lead to the signed state root")]
    Reproduced,
    #[error("its blocks do not reach the signed state root")]
    Unreached,
    #[error("it shows no violation: {0}")]
    NoViolation(&'static str),
    #[error("{0:#}")]
    State(#[from] anyhow::Error),
}

impl From<StoreError> for Unproven {
    fn from(error: StoreError) -> Self {
        Self::State(error.into())
    }
}

impl Signed {
    /// What its timestamp covers.
    pub fn digest(&self) -> [u8; 32] {
        Sha256::digest(codec::encode(self)).into()
    }

    pub(super) fn judge(&self, genesis: &Genesis, machine: &Machine, store: &dyn Read) -> Result<Verdict, StoreError> {
        let verdict = match self {
            Self::Record(record) => records::judge(machine, store, record)?,
            Self::Certificate(der) => certificates::judge(machine, store, der)?,
        };
        // `torrens migrate` keeps the keys, and the original can still run.
        let is_migrated = genesis.predecessor().is_some_and(|predecessor| predecessor.root.is_none());
        if verdict == Verdict::Forged && is_migrated && self.is_by_founding_key(genesis, machine) {
            return Ok(Verdict::Undecided("the testbed that this cluster was migrated from has the same key"));
        }
        Ok(verdict)
    }

    fn is_by_founding_key(&self, genesis: &Genesis, machine: &Machine) -> bool {
        match self {
            Self::Record(SignedRecord { zone, owner, rrset, rrsig }) => {
                let signed_it = |founded| verify_with_dnskey(owner, rrset, rrsig, zone, &genesis.dnskey(founded));
                genesis.zones.iter().any(signed_it)
            }
            Self::Certificate(der) => {
                let set = machine.authorities();
                let founding = set.issuers.first().and_then(|issuer| authority_of(set, issuer));
                founding.is_some_and(|authority| verify_signature(der, &authority))
            }
        }
    }
}

impl Evidence {
    pub fn to_bytes(&self) -> Vec<u8> {
        let body = codec::encode(self);
        [MAGIC, &body, &checksum(&body)].concat()
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Unproven> {
        let parts = bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_last_chunk);
        let (body, _) = parts.filter(|(body, sum)| **sum == checksum(body)).ok_or(Unproven::Malformed)?;
        codec::decode(body, usize::MAX).map_err(|_| Unproven::Malformed)
    }

    /// The state roots that [`Self::verify`] relies on.
    pub fn roots(&self) -> Vec<ChainedHead> {
        let (roots, state) = match self {
            Self::ConflictingRoots([a, b]) => (vec![a, b], None),
            Self::Execution { start: Start::State(state), root, .. } => (vec![root], Some(state)),
            Self::Execution { root, .. } => (vec![root], None),
            Self::History { earlier, later } => (earlier.iter().chain([later]).map(|it| &it.root).collect(), None),
            Self::Forgery { state, .. } => (Vec::new(), Some(state)),
        };
        let state = state.and_then(|bytes| SignedState::from_bytes(bytes).ok());
        let of_state = state.map(|state| ChainedHead::new(*state.root(), &state.head_keys()));
        roots.into_iter().filter_map(|bytes| ChainedHead::from_bytes(bytes)).chain(of_state).collect()
    }

    pub fn verify(&self, cluster: &Cluster) -> Result<Proven, Unproven> {
        match self {
            Self::ConflictingRoots([a, b]) => conflict(signed_head(a, cluster)?, signed_head(b, cluster)?),
            Self::Execution { start, blocks, root, titles } => {
                execution(cluster, start, blocks, signed_head(root, cluster)?, titles)
            }
            Self::History { earlier, later } => titles::verify(cluster, earlier.as_deref(), later),
            Self::Forgery { state, signed, time_stamp } => forgery(&signed_state(state, cluster)?, signed, time_stamp),
        }
    }
}

fn checksum(body: &[u8]) -> [u8; 32] {
    hash("torrens v1 evidence checksum", &[body]).0
}

fn signed_head(bytes: &[u8], cluster: &Cluster) -> Result<Head, Unproven> {
    // Evidence has no attestations, and `torrens verify` says so.
    let root = cluster.with_curves_only().verify_root(bytes);
    Ok(root.ok_or(Unproven::NotSigned)?.signed.head)
}

fn signed_state(bytes: &[u8], cluster: &Cluster) -> Result<SignedState, Unproven> {
    let state = SignedState::from_bytes(bytes).map_err(anyhow::Error::from)?;
    if state.genesis().network() == cluster.network { Ok(state) } else { Err(Unproven::NotSigned) }
}

fn conflict(a: Head, b: Head) -> Result<Proven, Unproven> {
    if !contradict(&a, &b) {
        return Err(Unproven::NoViolation("both state roots can be on one log"));
    }
    let describe =
        |it: &Head| format!("{} (height {}, position {}, epoch {})", it.root, it.height, it.position, it.epoch);
    let statement =
        format!("The cluster signed two state roots that cannot be on one log: {} and {}.", describe(&a), describe(&b));
    Ok(Proven { kind: "conflict", statement, names: Vec::new(), root: if a.height > b.height { a } else { b } })
}

fn execution(
    cluster: &Cluster,
    start: &Start,
    blocks: &[Vec<u8>],
    root: Head,
    claimed: &[ProvenTitle],
) -> Result<Proven, Unproven> {
    let (genesis, inherited, mut store, from) = match start {
        Start::State(bytes) => {
            let state = signed_state(bytes, cluster)?;
            (state.genesis().clone(), None, in_memory(&state)?, state.root().head.height)
        }
        Start::Genesis { genesis, inheritance } => {
            let authentic = Some(genesis).filter(|bytes| Genesis::network_of(bytes) == cluster.network);
            let genesis = authentic.and_then(|bytes| Genesis::from_bytes(bytes).ok());
            (genesis.ok_or(Unproven::Malformed)?, inheritance.as_deref(), MemoryStore::create(cluster.network, &[]), 0)
        }
    };
    if from >= root.height {
        return Err(Unproven::NoViolation("the state root is not later than the starting point"));
    }
    let inherited = || {
        let expected = genesis.predecessor().map(|predecessor| predecessor.inheritance);
        let found = inherited.and_then(Inheritance::from_bytes).filter(|found| Some(found.digest()) == expected);
        found
            .ok_or_else(|| StoreError::Io { path: inheritance::FILE.into(), what: "does not match the genesis".into() })
    };
    let (height, start) =
        (root.height, if from == 0 { "the genesis".into() } else { format!("its signed state at height {from}") });
    let replayed = replay(&genesis, &mut store, &inherited, blocks, height)?;
    let result = match replayed {
        Replayed::Root(computed) if computed == root => return Err(Unproven::Reproduced),
        Replayed::Root(computed) if computed.root == root.root => "gives another time or position for it".into(),
        Replayed::Root(computed) => format!("gives {}", computed.root),
        Replayed::Passed => "gives no root at that height".into(),
        Replayed::Unreached => "gives other titles at that height".into(),
    };
    let mut statement = format!(
        "The cluster signed the state root {} at height {height}, but executing its members' signed blocks from {start} {result}.",
        root.root
    );
    // Several commits execute at once after a wait for decryption.
    let is_at_height = stored_progress(&store).is_ok_and(|progress| progress.height == height);
    let mut names = Vec::new();
    for title in claimed {
        let (signed, name) = (title.current(&root)?, &title.name);
        let difference = titles::difference(signed.as_ref(), titles::read_current(&store, name)?.as_ref());
        if let Some(difference) = difference.filter(|_| is_at_height) {
            statement += &format!("\nNo authorized operation explains {name} under that root: {difference}.");
            names.push(name.to_string());
        }
    }
    // At the last height a root may still become due, but no title can change.
    if matches!(replayed, Replayed::Unreached) && names.is_empty() {
        return Err(Unproven::Unreached);
    }
    Ok(Proven { kind: "execution", statement, names, root })
}

fn forgery(state: &SignedState, signed: &Signed, time_stamp: &[u8]) -> Result<Proven, Unproven> {
    let (store, root) = (in_memory(state)?, state.root().head);
    let machine = load_machine(state.genesis(), &store)?;
    let content = Content { hash: Hash::Sha256, has_null: true, digest: signed.digest().into(), nonce: None };
    let stamped = verify_time_stamp(machine.authorities(), time_stamp, &content);
    let position =
        stamped.map_err(|_| Unproven::NoViolation("the cluster has not timestamped the signature"))?.position;
    if position > root.position {
        return Err(Unproven::NoViolation("the signature may be later than the state"));
    }
    match signed.judge(state.genesis(), &machine, &store)? {
        Verdict::Forged if machine.configuration().recovery_epoch() > 0 => {
            return Err(Unproven::NoViolation(MAY_BE_LOST));
        }
        Verdict::Forged => {}
        Verdict::Explained => return Err(Unproven::NoViolation("the state contains what was signed")),
        Verdict::Undecided(why) => return Err(Unproven::NoViolation(why)),
    }
    let state =
        format!("The signature existed at position {position}, and the signed state at position {}", root.position);
    Ok(match signed {
        Signed::Record(SignedRecord { zone, owner, rrset, .. }) => {
            let records = lines(owner, rrset).collect::<Vec<_>>().join(", ");
            let statement =
                format!("The key of {zone} signed {records}.\n{state} shows that nobody had ever set this RRset.");
            Proven { kind: "record", statement, names: vec![owner.to_string()], root }
        }
        Signed::Certificate(der) => {
            let names: Vec<String> =
                subject(der).into_iter().flat_map(|(names, _)| names).map(|name| name.to_string()).collect();
            let serial =
                serial_of(der).map_or_else(String::new, |serial| format!(" with serial {}", serial_text(&serial)));
            let statement = format!(
                "The cluster's CA signed a certificate for {}{serial}.\n{state} has every unexpired certificate, but not this one.",
                names.join(", ")
            );
            Proven { kind: "certificate", statement, names, root }
        }
    })
}

/// Whether `part` occurs in `whole`.
fn contains(whole: &[u8], part: &[u8]) -> bool {
    part.is_empty() || whole.windows(part.len()).any(|window| window == part)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use torrens_client::cluster::tests::cluster_of;
    use torrens_client::head::tests::{head, signed};

    fn cluster() -> Cluster {
        cluster_of(&["a:1", "b:1", "c:1", "d:1"].map(String::from))
    }

    #[test]
    fn only_signed_roots_that_no_log_has_together_conflict() {
        let verify = |roots: [_; 2]| Evidence::ConflictingRoots(roots).verify(&cluster());
        let [first, later, rival] = [head(7), head(9), Head { rows: 6, ..head(7) }].map(|head| signed(head).to_bytes());
        assert_eq!(verify([first.clone(), rival]).unwrap().kind, "conflict");
        assert!(matches!(verify([first.clone(), later]), Err(Unproven::NoViolation(_))));
        assert!(matches!(verify([first.clone(), first.clone()]), Err(Unproven::NoViolation(_))));
        let mut unsigned = signed(head(7));
        unsigned.head.rows += 1;
        assert!(matches!(verify([first, unsigned.to_bytes()]), Err(Unproven::NotSigned)));
    }

    proptest! {
        #[test]
        fn a_file_is_read_back_and_any_change_is_detected(
            blocks in vec(vec(any::<u8>(), 0..40), 0..4), state in vec(any::<u8>(), 0..80), at in any::<usize>(), bits in 1u8..,
        ) {
            let evidence = Evidence::Execution { start: Start::State(state), blocks, root: Vec::new(), titles: Vec::new() };
            let mut bytes = evidence.to_bytes();
            prop_assert_eq!(Evidence::from_bytes(&bytes).ok(), Some(evidence));
            let at = at % bytes.len();
            prop_assert!(Evidence::from_bytes(&bytes[..at]).is_err());
            bytes[at] ^= bits;
            prop_assert!(Evidence::from_bytes(&bytes).is_err());
        }
    }
}
