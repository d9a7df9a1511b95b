//! Checks old state roots against the key replacements that a client knows of.
//!
//! Former members can hold enough shares of a replaced key to sign any state root with it, or to endorse a key of their own.
//! Both verify against the cluster file. A client that has seen the replacement confines them to the time before it.

use std::fmt;

use super::chain::{ChainedHead, after};
use crate::connecting::configuration::ProvenConfiguration;
use crate::relying::receipt::records::{ProvenRecords, verify_any};
use crate::relying::receipt::{Fact, Unproven};
use crate::report::receipt::{Receipt, RecordsReceipt};
use crate::{Client, Cluster, Recovery};
use torrens_core::text::{layout, normalize, without_whitespace};
use torrens_core::time::Timestamp;

/// The end of a state root key. The key signed nothing valid after this point.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[non_exhaustive]
pub struct Replacement {
    /// The first epoch of the next key.
    pub epoch: u64,
    pub height: u64,
    pub position: u64,
    pub agreed_time: Timestamp,
    /// Whether the cluster recorded this point. Otherwise it is the earliest state that is known to have the next key.
    pub exact: bool,
}

/// Why a client does not accept a receipt or a state root.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Distrusted {
    #[error(transparent)]
    Unproven(#[from] Unproven),
    #[error(
        "its chain of state root keys conflicts with the one that this client saved in epoch {epoch}: former members may \
         have forged it"
    )]
    OtherChain { epoch: u64 },
    #[error("it claims a later time or position than its key allows, so former members may have forged it: {0}")]
    AfterReplacement(Replacement),
    #[error("the cluster signed this state, but {0}")]
    GivenUp(Recovery),
    #[error("it lacks the post-quantum signatures of the members in the cluster file, or of their successors")]
    Unattested,
}

impl Client {
    /// Verifies a receipt of any format offline, against the cluster file and the saved configuration. Also returns the
    /// replacement of its key, if there was one: former members could then have backdated the receipt.
    pub fn verify_receipt(&self, text: &str) -> Result<(ProvenRecords, Option<Replacement>), Distrusted> {
        self.verify_receipt_with(text, self.anchor()).map_err(|error| {
            let has_curve_signature = || verify_any(text, &self.anchor().with_curves_only()).is_ok();
            if error == Unproven::NotSigned.into() && has_curve_signature() { Distrusted::Unattested } else { error }
        })
    }

    /// Unstable: like [`Self::verify_receipt`], with the keys of `anchor`.
    #[doc(hidden)]
    pub fn verify_receipt_with(
        &self,
        text: &str,
        anchor: &Cluster,
    ) -> Result<(ProvenRecords, Option<Replacement>), Distrusted> {
        let proven = verify_any(text, anchor)?;
        let Some(end) = self.check_root(&root_of(text).ok_or(Unproven::NotSigned)?)? else { return Ok((proven, None)) };
        let is_covered = match &proven.title.fact {
            Fact::Operation { outcome, .. } => end.covers(outcome.height, outcome.position, outcome.time),
            Fact::History(_, entries) => {
                entries.iter().all(|it| it.position <= end.position && it.time <= end.agreed_time)
            }
            Fact::Title(_) | Fact::Free(_) => true,
        };
        if is_covered { Ok((proven, Some(end))) } else { Err(Distrusted::AfterReplacement(end)) }
    }

    /// Checks a root that [`ChainedHead::verify`] accepts against the saved configuration. Returns the replacement of its key.
    #[doc(hidden)]
    pub fn check_root(&self, root: &ChainedHead) -> Result<Option<Replacement>, Distrusted> {
        if let Some(recovery) = self.known_recoveries().into_iter().find(|it| it.discards(&root.signed.head)) {
            return Err(Distrusted::GivenUp(recovery));
        }
        let Some(proven) = self.configuration() else { return Ok(None) };
        let (head, anchor, epoch) = (root.signed.head, &self.anchor().heads, proven.configuration().epoch);
        let (known, claimed) = (after(&proven.configuration().head_keys, anchor).0, after(&root.chain, anchor).0);
        let shared = epoch.min(head.epoch);
        if !known.iter().filter(|link| link.epoch <= shared).eq(claimed.iter().filter(|link| link.epoch <= shared)) {
            return Err(Distrusted::OtherChain { epoch });
        }
        let later: Vec<u64> = known.iter().map(|link| link.epoch).filter(|&epoch| epoch > head.epoch).collect();
        let Some(&next) = later.first() else { return Ok(None) };
        let first_seen = later.iter().filter_map(|&epoch| self.cluster.first_with_key_of(epoch));
        let ends = first_seen.map(|first| Replacement::in_proof(&first, next));
        let end = ends.fold(Replacement::in_proof(&proven, next), |end, other| {
            if end.exact || end.height <= other.height { end } else { other }
        });
        match end.covers(head.height, head.position, head.agreed_time) {
            true => Ok(Some(end)),
            false => Err(Distrusted::AfterReplacement(end)),
        }
    }
}

impl Replacement {
    /// What a configuration with a key from `epoch` shows about the end of the previous key.
    fn in_proof(proven: &ProvenConfiguration, epoch: u64) -> Self {
        let (head, recorded) = (proven.head(), proven.key_replacements());
        let (height, position, agreed_time, exact) = match recorded.range(epoch..).next() {
            Some((&first, at)) => (at.height, at.position, at.agreed_time, first == epoch),
            None => (head.height, head.position, head.agreed_time, false),
        };
        Self { epoch, height, position, agreed_time, exact }
    }

    fn covers(&self, height: u64, position: u64, time: Timestamp) -> bool {
        height <= self.height && position <= self.position && time <= self.agreed_time
    }
}

impl fmt::Display for Replacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self { epoch, height, agreed_time, .. }, when) = (self, if self.exact { "at" } else { "no later than" });
        write!(f, "the signing key was replaced for epoch {epoch}, {when} {agreed_time} (height {height})")
    }
}

/// The state root of a receipt that has been verified, and is therefore in canonical form apart from whitespace.
fn root_of(text: &str) -> Option<ChainedHead> {
    let compact = without_whitespace(&layout::trim_document(&normalize(text)));
    let with_records = |_| serde_json::from_str::<RecordsReceipt>(&compact).map(|receipt| receipt.title);
    ChainedHead::from_bytes(&serde_json::from_str::<Receipt>(&compact).or_else(with_records).ok()?.head)
}
