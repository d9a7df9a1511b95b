//! Arbitrary bytes as an auditor's evidence. Shared with the `evidence` fuzz target.

use std::path::Path;
use std::sync::LazyLock;

use torrens::client::Cluster;
use torrens::codec;
use torrens_server::audit::evidence::Evidence;

/// The honest cluster that signed the state roots in the corpus.
static CLUSTER: LazyLock<Cluster> =
    LazyLock::new(|| Cluster::read(include_str!("../fuzz/evidence-cluster.toml"), Path::new("cluster.toml")).unwrap());

/// Checks that nothing panics, and that nothing convicts the cluster. Returns whether the bytes decode.
///
/// The bytes are the body of a file, because a fuzzer could not get past the checksum.
pub fn evidence(bytes: &[u8]) -> bool {
    let _ = Evidence::from_bytes(bytes);
    let Ok(evidence) = codec::decode::<Evidence>(bytes, usize::MAX) else { return false };
    assert_eq!(Evidence::from_bytes(&evidence.to_bytes()).ok().as_ref(), Some(&evidence));
    let verified = evidence.verify(&CLUSTER);
    assert!(verified.is_err(), "{verified:?}");
    true
}
