//! The post-quantum cluster file, and the checks that it adds to those with curve keys.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#clients`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::configuration::replica;
use super::head::chain::{ChainedHead, roster_proof};
use super::seen::folder_of_user;
use crate::Cluster;
use crate::input::InputError;
use crate::input::fingerprint::{self, Malformed};
use torrens_core::committee::ReplicaSet;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::MemberSecret;
use torrens_link::internal::client_state;
use torrens_state::rosters::{Roster, Rosters};

/// The name of a post-quantum cluster file, in a replica's directory and in its API.
pub const FILE: &str = "cluster-pq.toml";

/// The query parameter with which a client asks for attested state roots.
pub const QUERY: &str = "attested";

/// Where a client's state keeps the file.
pub fn saved_file(state: &Path, network: Digest) -> PathBuf {
    state.join(format!("{network}.{FILE}"))
}

/// The user's state directory, unless the user cannot reach it: a daemon often inherits root's `HOME`.
pub fn state_of_user() -> Option<PathBuf> {
    let folder = folder_of_user()?;
    match folder.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            tracing::warn!("{}: {error}; continuing without client state. Set XDG_STATE_HOME", folder.display());
            None
        }
        _ => Some(folder),
    }
}

/// Whether `trusted` or one of its successors has attested this encoded state root.
pub(crate) fn is_attested(root: &[u8], trusted: &Roster) -> bool {
    roster_proof(root).is_some_and(|(head, proof)| proof.verify(&head, trusted))
}

impl Cluster {
    /// Unstable: whether its replicas' identities are post-quantum keys.
    #[doc(hidden)]
    pub fn is_post_quantum(&self) -> bool {
        self.replicas.iter().any(|replica| replica.identity.is_post_quantum())
    }

    /// Unstable: whether the user's text is this cluster's fingerprint.
    #[doc(hidden)]
    pub fn has_fingerprint(&self, text: &str) -> Result<bool, Malformed> {
        fingerprint::matches_full_or_short(text, self.full_fingerprint())
    }

    /// Unstable: its members, if it is post-quantum. A cluster file does not say since when.
    #[doc(hidden)]
    pub fn roster(&self) -> Option<Roster> {
        let members = || self.replicas.iter().map(|replica| replica.identity).collect();
        self.is_post_quantum().then(|| Roster { since: 0, committee: self.committee.clone(), members: members() })
    }

    /// Unstable: the post-quantum cluster file for the last of these rosters, which the caller trusts.
    #[doc(hidden)]
    pub fn with_last_roster(&self, Rosters { all, listed }: &Rosters) -> Option<Self> {
        let Roster { since, committee, members } = all.last()?;
        let seats = committee.ids().zip(listed).zip(members);
        let replicas = seats.map(|((seat, member), key)| replica(self, *since, seat, member, Some(*key))).collect();
        Some(Self { committee: committee.clone(), replicas, signers: ReplicaSet::EMPTY, ..self.clone() })
    }

    /// Unstable: the same cluster for a verifier that checks only the curve signatures.
    #[doc(hidden)]
    #[must_use]
    pub fn with_curves_only(&self) -> Self {
        let mut cluster = self.clone();
        let replicas = cluster.replicas.iter_mut().filter(|replica| replica.identity.is_post_quantum());
        replicas.for_each(|replica| replica.identity = replica.link);
        cluster
    }

    /// Unstable: decodes a state root, and verifies its signature and any attestations that this cluster needs.
    #[doc(hidden)]
    #[allow(clippy::disallowed_methods, reason = "this adds the attestations")]
    pub fn verify_root(&self, root: &[u8]) -> Option<ChainedHead> {
        let is_attested = self.roster().is_none_or(|roster| is_attested(root, &roster));
        ChainedHead::from_bytes(root).filter(|chained| is_attested && chained.verify(&self.heads, self.network))
    }

    /// Unstable: `path`, as a request for a proof that this cluster can verify.
    #[doc(hidden)]
    pub fn proof_path(&self, path: &str) -> String {
        match (self.is_post_quantum(), path.contains('?')) {
            (false, _) => path.into(),
            (true, false) => format!("{path}?{QUERY}"),
            (true, true) => format!("{path}&{QUERY}"),
        }
    }

    /// Unstable: reads the post-quantum cluster file of `network`, unless there is no such file.
    #[doc(hidden)]
    pub fn load_post_quantum(path: &Path, network: Digest) -> Result<Option<Self>, InputError> {
        let is_missing = |error: io::Error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
        if path.symlink_metadata().is_err_and(is_missing) {
            return Ok(None);
        }
        let cluster = Some(Self::load(path)?).filter(|it| it.is_post_quantum() && it.network == network);
        cluster.map(Some).ok_or_else(|| InputError::new(path, None, "is not this cluster's post-quantum cluster file"))
    }

    /// Unstable: whether the two files differ at most in their members. Any file can claim a cluster's ID.
    #[doc(hidden)]
    pub fn differs_only_in_members(&self, other: &Self) -> bool {
        let Self { committee, replicas, signers, .. } = self.clone();
        *self == Self { committee, replicas, signers, ..other.clone() }
    }

    /// Unstable: reads the post-quantum file that takes this one's place, if one is saved at `path`.
    #[doc(hidden)]
    pub fn saved_replacement(&self, path: &Path) -> Result<Option<Self>, InputError> {
        let saved = Self::load_post_quantum(path, self.network)?;
        if saved.as_ref().is_some_and(|saved| !saved.differs_only_in_members(self)) {
            let cause = "has the ID of the given cluster file, but other keys. Use it as the cluster file, or delete it if its \
                         fingerprint is not a published one";
            return Err(InputError::new(path, None, cause));
        }
        Ok(saved)
    }

    /// Stands in for a saved file that is damaged. No reply or proof verifies with it.
    pub(crate) fn trusting_nobody(mut self) -> Self {
        let nobody = MemberSecret::of(&SecretKey::generate(&mut rand_core::OsRng)).identity();
        self.replicas.iter_mut().for_each(|replica| replica.identity = nobody);
        self
    }

    /// Saves this post-quantum cluster for later clients that are given `cluster.toml`.
    pub(crate) fn save_post_quantum(&self, path: &Path) {
        if let Err(error) = client_state::save(path, self.to_toml().as_bytes()) {
            tracing::warn!("{}: {error}; pass {FILE} to later commands, or they will trust curve keys", path.display());
        }
    }
}
