//! The rows under a signed state root, as a successor cluster receives them.
//!
//! A database is usually a few commits past its newest signed root, and keeps whole copies only at checkpoints.
//! [`rows_at`] therefore starts from an earlier copy and executes the stored blocks again. Nothing that it does needs
//! to be trusted, because a [`SignedState`] exists only if its rows give the signed root.

use std::collections::BTreeMap;

use data_encoding::BASE64URL_NOPAD;

use super::recovery::RecoverError;
use super::replay::{Replay, SplitState, stored_blocks};
use super::state_header::StateHeader;
use crate::genesis::{Genesis, GenesisError};
use crate::inheritance::Inheritance;
use crate::machine::Machine;
use torrens_core::codec;
use torrens_core::rows::{Table, TableRows, read_rows, write_row};
use torrens_registry::directory::rules::{NEWEST, RULES_ROW};
use torrens_registry::governance::epochs::HeadKeyChain;
use torrens_registry::governance::{CONFIGURATION_ROW, Configuration, Membership};
use torrens_registry::protocol::head::SignedHead;
use torrens_registry::protocol::progress::DamagedState;
use torrens_store::serve::for_each_row;
use torrens_store::tree::RowDigests;
use torrens_store::{Read, StoreError};

/// Precedes a signed state root in text.
pub const ROOT_TOKEN: &str = "torrens-root:";

/// The rows of each table, in key order.
pub type Tables = BTreeMap<Table, TableRows>;

#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("not a state file, or one that is cut short")]
    Malformed,
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    #[error("the state root at height {0} is not signed by this cluster")]
    NotSigned(u64),
    #[error("the state does not match the signed state root at height {0}: it is damaged or was modified")]
    OtherRows(u64),
    #[error("the state uses protocol version {0}, but this release supports versions up to {NEWEST}")]
    Rules(u16),
    #[error("the stored blocks lead to height {reached}, but the state root is at height {wanted}")]
    Unreachable { reached: u64, wanted: u64 },
    #[error(transparent)]
    Recover(#[from] RecoverError),
}

impl From<StoreError> for StateError {
    fn from(error: StoreError) -> Self {
        Self::Recover(error.into())
    }
}

impl From<DamagedState> for StateError {
    fn from(error: DamagedState) -> Self {
        Self::Recover(error.into())
    }
}

/// A cluster's complete state at one height, verified against a root that the cluster signed.
pub struct SignedState {
    /// This type verifies neither its cluster files, its blocks nor its attestations.
    header: StateHeader,
    tables: Tables,
}

impl SignedState {
    pub fn new(genesis: Genesis, root: SignedHead, cluster: String, tables: Tables) -> Result<Self, StateError> {
        Self::verify(
            StateHeader { genesis, root, cluster, blocks: Vec::new(), attested: None },
            tables,
            RowDigests::default(),
        )
    }

    /// Unstable: like [`Self::new`], for a state of which some tables stay on disk. `digests` are those of their rows.
    #[doc(hidden)]
    pub fn verify(header: StateHeader, tables: Tables, mut digests: RowDigests) -> Result<Self, StateError> {
        let StateHeader { genesis, root, .. } = &header;
        let meta = |name: &[u8]| Some(&tables.get(&Table::Meta)?.iter().find(|(key, _)| key == name)?.1[..]);
        check_signature(genesis, meta(CONFIGURATION_ROW), root)?;
        for (table, rows) in &tables {
            if !rows.is_sorted_by(|a, b| a.0 < b.0) {
                return Err(StateError::Malformed);
            }
            rows.iter().for_each(|(key, value)| _ = digests.add(*table, key, value));
        }
        let mut tree = digests.tree();
        if (tree.root(), tree.rows()) != (root.head.root, root.head.rows) {
            return Err(StateError::OtherRows(root.head.height));
        }
        match meta(RULES_ROW).and_then(|row| codec::decode::<u16>(row, row.len()).ok()) {
            Some(rules) if rules > NEWEST => Err(StateError::Rules(rules)),
            _ => Ok(Self { header, tables }),
        }
    }

    pub fn genesis(&self) -> &Genesis {
        &self.header.genesis
    }

    pub fn root(&self) -> &SignedHead {
        &self.header.root
    }

    /// The keys that lead from the genesis to the signer of [`Self::root`].
    pub fn head_keys(&self) -> HeadKeyChain {
        let row = self.tables.get(&Table::Meta).and_then(|rows| rows.iter().find(|(key, _)| key == CONFIGURATION_ROW));
        row.and_then(|(_, row)| Configuration::from_row(row)).map(|it| it.membership.head_keys).unwrap_or_default()
    }

    pub fn cluster_file(&self) -> &str {
        &self.header.cluster
    }

    pub fn tables(&self) -> &Tables {
        &self.tables
    }

    /// Unstable: what precedes the rows.
    #[doc(hidden)]
    pub fn header(&self) -> &StateHeader {
        &self.header
    }

    /// Unstable: the header and the rows.
    #[doc(hidden)]
    pub fn into_parts(self) -> (StateHeader, Tables) {
        (self.header, self.tables)
    }

    pub fn into_inheritance(self) -> Result<Inheritance, DamagedState> {
        let rows = |(table, rows): (Table, TableRows)| rows.into_iter().map(move |(key, value)| (table, key, value));
        Inheritance::select(self.header.root.head.position, self.tables.into_iter().flat_map(rows))
    }

    /// The header, and then the rows.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = self.header.to_bytes();
        for (table, rows) in &self.tables {
            rows.iter().for_each(|(key, value)| write_row(&mut bytes, *table, key, value));
        }
        bytes
    }

    /// Parses and verifies a state.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, StateError> {
        let mut rest = bytes;
        let header = StateHeader::read(|length| rest.split_off(..length).map(<[u8]>::to_vec))?;
        let mut tables = Tables::new();
        for (table, key, value) in read_rows(rest).ok_or(StateError::Malformed)? {
            tables.entry(table).or_default().push((key.to_vec(), value.to_vec()));
        }
        Self::verify(header, tables, RowDigests::default())
    }
}

/// `configuration` is that row at the root's height or a later one. Its chain of state root keys need not be trusted.
#[allow(clippy::disallowed_methods, reason = "the reader of a plan verifies the attestations")]
pub fn check_signature(genesis: &Genesis, configuration: Option<&[u8]>, root: &SignedHead) -> Result<(), StateError> {
    let chain = configuration.and_then(Membership::head_keys_from_row).unwrap_or_default();
    let (founding, network) = (genesis.heads.key(), genesis.network());
    let is_signed =
        chain.extends(&HeadKeyChain::default(), &founding, &network) && chain.has_signed(root, &founding, network);
    if is_signed { Ok(()) } else { Err(StateError::NotSigned(root.head.height)) }
}

pub fn root_to_text(root: &SignedHead) -> String {
    ROOT_TOKEN.to_owned() + &BASE64URL_NOPAD.encode(&root.to_bytes())
}

pub fn parse_root(token: &str) -> Option<SignedHead> {
    SignedHead::from_bytes(&BASE64URL_NOPAD.decode(token.strip_prefix(ROOT_TOKEN)?.as_bytes()).ok()?)
}

/// The rows at `height`. `base` has those of that height or a lower one, and `blocks` the blocks from there on. Without
/// a base, execution starts from the genesis and whatever `inherited` returns.
pub fn rows_at(
    genesis: &Genesis,
    height: u64,
    base: Option<&impl Read>,
    blocks: &impl Read,
    inherited: &dyn Fn() -> Result<Inheritance, StoreError>,
) -> Result<Tables, StateError> {
    let mut replay = match (base, genesis.predecessor()) {
        (Some(base), _) => Replay::new(genesis, SplitState::from_tables(tables_of(base)?))?,
        (None, Some(_)) => Replay::from_genesis(genesis, Machine::succeeding(genesis, &inherited()?)?.1)?,
        (None, None) => Replay::from_genesis(genesis, Machine::genesis(genesis)?.1)?,
    };
    replay.run_to(height, &|recovered| stored_blocks(&[blocks], recovered))?;
    let SplitState { mut tables, history } = replay.finish()?;
    for row in history.into_iter().filter_map(|(key, value)| Some((key, value?))) {
        tables.entry(Table::History).or_default().push(row);
    }
    Ok(tables)
}

fn tables_of(store: &impl Read) -> Result<Tables, StateError> {
    let mut tables = Tables::new();
    for_each_row(store, |table, key, value| tables.entry(table).or_default().push((key.to_vec(), value.to_vec())))?;
    Ok(tables)
}
