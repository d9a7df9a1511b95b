//! Whether a member sets up its replica for a post-quantum cluster.

use std::path::Path;

use rand_core::OsRng;

use super::cluster::{JOINED_STATE, public_key};
use super::output::Failure;
use torrens_ceremony::card::{CardError, Facts};
use torrens_ceremony::plan::Plan;
use torrens_ceremony::{Card, MemberKeys};
use torrens_client::input::read_text;
use torrens_client::internal::KeyLabels;
use torrens_client::internal::post_quantum::{FILE, saved_file, state_of_user};
use torrens_client::internal::public_key::has_prefix;
use torrens_client::{Cluster, keyfile};
use torrens_core::internal::OwnerKey;
use torrens_registry::internal::post_quantum::MAX_ROSTER_MEMBERS;
use torrens_server::internal::RegistryKey;

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct PostQuantumArgs {
    /// Use only curve keys, as releases up to 0.1.2 do. An attacker who breaks the curves then controls the register. By default,
    /// clusters of up to 13 members also use ML-DSA, which makes blocks about ten times as large
    #[arg(long)]
    no_post_quantum: bool,
}

impl PostQuantumArgs {
    pub fn is_on(self) -> bool {
        !self.no_post_quantum
    }

    /// Turns it off unless `is_possible`, so that a cluster without a roster keeps the keys that released programs read.
    #[must_use]
    pub fn only_if(self, is_possible: bool) -> Self {
        Self { no_post_quantum: self.no_post_quantum || !is_possible }
    }

    #[must_use]
    pub fn for_members(self, count: usize) -> Self {
        self.only_if(count <= MAX_ROSTER_MEMBERS)
    }

    /// Fails if the user asked for curve keys, but `plan` is post-quantum.
    pub fn check(self, plan: &Plan) -> Result<(), &'static str> {
        match self.no_post_quantum && plan.is_post_quantum() {
            true => Err(
                "--no-post-quantum has no effect with a post-quantum registry key: pass a curve key with --registry",
            ),
            false => Ok(()),
        }
    }

    pub fn card(self, facts: Facts, keys: &MemberKeys) -> Result<Card, CardError> {
        if self.is_on() { Card::post_quantum(facts, keys) } else { Card::new(facts, keys) }
    }

    pub fn registry_key(self) -> OwnerKey {
        OwnerKey::generate(self.is_on(), &mut OsRng)
    }
}

/// Parses `--registry`: a public key, or the file of a post-quantum key.
pub fn registry_key(text: &str) -> Result<RegistryKey, String> {
    let path = Path::new(text);
    // A file cannot shadow a literal key.
    let in_file = (path.is_file() && !has_prefix(text)).then(|| read_text(path).ok()).flatten();
    if in_file.is_some_and(|content| KeyLabels::of(&content) == KeyLabels::POST_QUANTUM) {
        return keyfile::load_any(path).map(|key| RegistryKey::from(&key)).map_err(|error| error.to_string());
    }
    public_key(text).map(RegistryKey::from)
}

/// Replaces `cluster.toml` with the post-quantum file in one of `homes`, in the machine's client state or in the user's.
pub fn prefer_saved<'h>(cluster: Cluster, homes: impl IntoIterator<Item = &'h Path>) -> Result<Cluster, Failure> {
    if cluster.is_post_quantum() {
        return Ok(cluster);
    }
    let states = [Some(JOINED_STATE.into()), state_of_user()].into_iter().flatten();
    let in_states = states.map(|state| saved_file(&state, cluster.network));
    for file in homes.into_iter().map(|home| home.join(FILE)).chain(in_states) {
        if let Some(saved) = cluster.saved_replacement(&file)? {
            eprintln!("using {}, with the fingerprint {}", file.display(), saved.full_fingerprint());
            return Ok(saved);
        }
    }
    Ok(cluster)
}
