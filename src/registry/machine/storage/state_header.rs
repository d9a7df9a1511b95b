//! What precedes the rows in a state file.
//!
//! ```text
//! format 1 = magic ‖ part(genesis) ‖ part(root) ‖ part(cluster file)
//! format 2 = the same ‖ part(block)* ‖ part()
//! format 3 = the same ‖ part(post-quantum cluster file) ‖ part(attested root)
//! part(x)  = length (4 bytes) ‖ x
//! ```

use super::signed_state::StateError;
use crate::genesis::Genesis;
use torrens_registry::protocol::head::SignedHead;

const MAGIC: &[u8] = b"torrens signed state 1\n";
const MAGIC_WITH_BLOCKS: &[u8] = b"torrens signed state 2\n";
const MAGIC_ATTESTED: &[u8] = b"torrens signed state 3\n";

/// Nothing in it is verified.
#[derive(Clone)]
pub struct StateHeader {
    pub genesis: Genesis,
    pub root: SignedHead,
    pub cluster: String,
    /// Signed blocks that prove commits after the root.
    pub blocks: Vec<Vec<u8>>,
    /// A post-quantum cluster file, and the root in the form that it verifies.
    pub attested: Option<(String, Vec<u8>)>,
}

impl StateHeader {
    pub fn to_bytes(&self) -> Vec<u8> {
        let (magic, end) = match &self.attested {
            Some((cluster, root)) => (MAGIC_ATTESTED, vec![Vec::new(), cluster.clone().into_bytes(), root.clone()]),
            None if self.blocks.is_empty() => (MAGIC, Vec::new()),
            None => (MAGIC_WITH_BLOCKS, vec![Vec::new()]),
        };
        let fixed = [self.genesis.to_bytes(), self.root.to_bytes(), self.cluster.clone().into_bytes()];
        let mut bytes = magic.to_vec();
        for part in fixed.iter().chain(&self.blocks).chain(&end) {
            bytes.extend_from_slice(&(part.len() as u32).to_be_bytes());
            bytes.extend_from_slice(part);
        }
        bytes
    }

    /// `take` returns exactly that many further bytes of the file, if it has them.
    pub fn read(mut take: impl FnMut(usize) -> Option<Vec<u8>>) -> Result<Self, StateError> {
        let (has_blocks, is_attested) = match take(MAGIC.len()).as_deref() {
            Some(MAGIC) => (false, false),
            Some(MAGIC_WITH_BLOCKS) => (true, false),
            Some(MAGIC_ATTESTED) => (true, true),
            _ => return Err(StateError::Malformed),
        };
        let mut part = || {
            let length = take(4).and_then(|length| length.try_into().ok()).map(u32::from_be_bytes);
            length.and_then(|length| take(length as usize)).ok_or(StateError::Malformed)
        };
        let genesis = Genesis::from_bytes(&part()?)?;
        let root = SignedHead::from_bytes(&part()?).ok_or(StateError::Malformed)?;
        let text = |bytes| String::from_utf8(bytes).map_err(|_| StateError::Malformed);
        let cluster = text(part()?)?;
        let mut blocks = Vec::new();
        while has_blocks && let Some(block) = Some(part()?).filter(|block| !block.is_empty()) {
            blocks.push(block);
        }
        let attested = if is_attested { Some((text(part()?)?, part()?)) } else { None };
        Ok(Self { genesis, root, cluster, blocks, attested })
    }
}
