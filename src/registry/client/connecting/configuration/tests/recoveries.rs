//! A client whose replicas announce a forced recovery.

use super::*;
use crate::connecting::recoveries::decisions_key;
use torrens_core::committee::Committee;
use torrens_state::decision::{Cut, Decision, Participant, Terms};
use torrens_state::limits::REVISIONS_PER_EPOCH;
use torrens_state::progress::Progress;

/// For requests that must not succeed.
const BRIEFLY: Duration = Duration::from_millis(400);

/// Keeps the first `height` commits of epoch 0, with the approvals of three members.
fn decision(epoch: u64, height: u64) -> Decision {
    let cut =
        Cut { epoch: 0, progress: Progress { height, ..Progress::default() }, commits: height, state: Digest::ZERO };
    let member = |id: usize| Participant { approval_keys: vec![link_key(id + 10).public()], nonce: Some([1; 32]) };
    let terms = Terms { epoch, root: signed(head(height)), cut, members: (0..4).map(member).collect() };
    let approvals = (0..3).map(ReplicaId).map(|id| (id, link_key(id.index() + 10).sign(&terms.digest().0))).collect();
    Decision { terms, approvals }
}

fn proof_of(decision: &Decision, sign: impl Fn(Head) -> SignedHead) -> Vec<u8> {
    let row = codec::encode(&vec![(Committee::new(4).unwrap(), decision)]);
    let (root, mut parts) = prove_row(decisions_key(), row, &[decisions_key()]);
    let head = sign(Head { root, epoch: decision.terms.epoch, ..head(20) }).to_bytes();
    serde_json::to_vec(&ConfigurationProof { head, part: parts.remove(0) }).unwrap()
}

/// Takes the replicas back from height 100 to height 20.
fn recover(fakes: &[Fake], epoch: u64, decisions: &[u8]) {
    let mut configuration = configuration(epoch * REVISIONS_PER_EPOCH);
    configuration.epoch = epoch;
    let proof = proof_signed_by(&configuration, 20, |head| signed(Head { epoch, ..head }));
    for fake in fakes {
        let decisions = decisions.to_vec();
        fake.offer(configuration.revision, &proof);
        fake.answer(move |path| match path {
            "/v1/recoveries/proof" => decisions.clone().into_response(),
            _ => json!({ "height": 20, "agreed_time": 1000, "body": "recovered" }).to_string().into_response(),
        });
    }
}

async fn read(client: &Client) -> Option<String> {
    client.read("/".into(), Some).await.ok().map(|agreed| agreed.body)
}

#[tokio::test]
async fn only_a_valid_decision_lowers_the_observed_height() {
    let altered = |alter: fn(&mut Decision)| {
        let mut decision = decision(1, 10);
        alter(&mut decision);
        proof_of(&decision, signed)
    };
    for (case, proof) in [
        ("no proof", Vec::new()),
        ("no approvals", altered(|it| it.approvals.clear())),
        ("no quorum", altered(|it| _ = it.approvals.pop_last())),
        ("other terms", altered(|it| it.terms.cut.progress.height = 100)),
        ("another epoch", proof_of(&decision(2, 10), signed)),
        ("an unsigned root", proof_of(&decision(1, 10), |forged| SignedHead { head: forged, ..signed(head(1)) })),
    ] {
        let (fakes, cluster) = founded().await;
        let client = Client::new(cluster, Seen::in_memory());
        let usual = client.timeout;
        assert!(read(&client).await.is_some());
        recover(&fakes, 1, &proof);
        client.refresh().await.unwrap();
        let client = client.with_timeout(BRIEFLY);
        assert_eq!((read(&client).await, client.seen.height()), (None, 100), "{case}");

        recover(&fakes[..2], 1, &altered(|_| ()));
        let client = client.with_timeout(usual);
        assert_eq!(read(&client).await.as_deref(), Some("recovered"), "{case}");
        assert_eq!(client.unaccepted_recoveries().await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn an_acceptance_covers_only_its_own_decision() {
    let ((fakes, cluster), folder) = (founded().await, tempfile::tempdir().unwrap());
    let open = || Client::new(cluster.clone(), Seen::in_folder(folder.path(), &cluster));
    let look_up = async || {
        let client = open();
        read(&client).await.unwrap();
        client.unaccepted_by_quorum().await
    };
    assert_eq!(look_up().await, Ok(Vec::new()));
    for epoch in [1, 2] {
        recover(&fakes, epoch, &proof_of(&decision(epoch, 10), signed));
        let unaccepted = look_up().await.unwrap();
        assert_eq!(look_up().await.unwrap(), unaccepted);
        open().accept_recovery(&unaccepted[0]).unwrap();
        assert_eq!(look_up().await, Ok(Vec::new()));
    }
    // The operators have lost that recovery too. One replica still offers it.
    recover(&fakes[1..], 2, &proof_of(&decision(2, 5), signed));
    assert!(look_up().await.unwrap_err().why.contains("contradicts"));
}

#[tokio::test]
async fn replicas_that_missed_a_recovery_cannot_vote_for_the_lost_history() {
    let (fakes, cluster) = founded().await;
    recover(&fakes[..1], 1, &proof_of(&decision(1, 10), signed));
    let client = Client::new(cluster.clone(), Seen::in_memory());
    client.refresh_from(&cluster.replicas[0].api).await.unwrap();
    assert_eq!(client.cluster.standing(&signed(head(100))), current::Standing::Superseded);
    assert_eq!(read(&client.with_timeout(BRIEFLY)).await, None);
}

#[test]
fn a_damaged_file_shows_no_other_decision() {
    let (folder, cluster) = (tempfile::tempdir().unwrap(), cluster_of(&["a:1", "b:1", "c:1", "d:1"].map(String::from)));
    let client = Client::new(cluster.clone(), Seen::in_folder(folder.path(), &cluster));
    let load = |bytes: &[u8]| {
        fs::write(client.state_file("decisions").unwrap(), bytes).unwrap();
        client.known_recoveries()
    };
    let proof = proof_of(&decision(1, 10), signed);
    let genuine = load(&proof);
    assert_eq!(
        [head(10), head(11), Head { epoch: 1, ..head(11) }].map(|it| genuine[0].discards(&it)),
        [false, true, false]
    );
    for at in (0..proof.len()).step_by(7) {
        let mut damaged = proof.clone();
        damaged[at] ^= 1 << (at % 8);
        assert!(genuine.starts_with(&load(&damaged)) && load(&proof[..at]).is_empty(), "byte {at}");
    }
}
