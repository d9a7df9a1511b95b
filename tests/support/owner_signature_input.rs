//! Arbitrary bytes for the readers of deeds, endorsements and pins.

use torrens::client::internal::deeds::{Chain, Deed, Encoded};
use torrens::client::internal::describe;
use torrens::client::internal::keys::Evidence;
use torrens::client::{Name, Pin, Timestamp};
use torrens::codec;
use torrens::crypto::ed25519::SecretKey;
use torrens_registry::directory::operation::{Action, Operation};
use torrens_registry::internal::signed::{Endorsement, Parties, Quorum, Step, StoredEndorsement};

/// Returns how many steps and keys verified. Nothing may count for a key that has signed nothing.
pub fn owner_signatures(bytes: &[u8]) -> usize {
    let text = String::from_utf8_lossy(bytes);
    if let Ok(pin) = text.parse::<Pin>() {
        assert_eq!(pin.to_string().parse(), Ok(pin));
    }
    let mut steps = Vec::from_iter(codec::decode::<Step>(bytes, usize::MAX));
    steps.extend(Deed::parse(&text).and_then(Result::ok).iter().flat_map(Deed::steps).cloned());
    let mut stored = Vec::from_iter(codec::decode::<StoredEndorsement>(bytes, usize::MAX));
    let [signer, absent] = [201, 202].map(|seed| SecretKey::from_seed(&[seed; 32]));
    // A fuzzer cannot make signatures, so the input is also signed as an operation.
    if let Some(operation) = codec::peek::<Operation>(bytes) {
        assert!(describe(&operation, &[signer.public()]).is_ascii());
        let sign = |action| Operation { action, ..operation.clone() }.sign(&signer).to_bytes();
        let signed = sign(operation.action.clone());
        let step = |operation, request| Step {
            sequence: 0,
            time: Timestamp(0),
            operation,
            request,
            result: Parties::default(),
        };
        steps.extend([step(sign(Action::Register), None), step(signed.clone(), None)]);
        steps.extend([Action::Complete, Action::Accept].map(|action| step(sign(action), Some(signed.clone()))));
        let current = Endorsement::from_action(&operation.action).map(|it| it.ids()).unwrap_or_default();
        stored.push(StoredEndorsement { operation: signed, current });
    }
    let operations = steps.iter().map(|it| &it.operation).chain(stored.iter().map(|it| &it.operation));
    let first = operations.into_iter().find_map(|bytes| codec::peek::<Operation>(bytes));
    let (title, clusters) = first.map_or((Name::root(), Vec::new()), |it| (it.title, vec![it.network]));
    let [signer, absent] = [signer, absent].map(|key| Quorum::new(1, &[key.public()]));

    let evidence = Evidence { endorsements: stored.into_iter().map(Encoded).collect(), next: None };
    assert!(evidence.verify(&absent, &clusters).0.is_empty());
    let mut chain = Chain::new(&title, &clusters, Some(absent));
    let findings = steps.iter().filter_map(|step| chain.follow(step).ok());
    findings.inspect(|it| assert!(!it.is_anchor)).count() + evidence.verify(&signer, &clusters).0.len()
}
