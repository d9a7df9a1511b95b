//! Version 19 treats post-quantum keys as release e28d6614 does, which knows nothing of them.

use torrens_fuzz_signed::deed_growth::{TITLE, limited, sign};
use torrens_fuzz_signed::post_quantum::{FIRST, owner_key};
use torrens_fuzz_signed::{Pipeline, name};
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::{Delegate, KeySet, Protection, ProtectionFault};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_POST_QUANTUM_KEYS;

/// Admission cannot see into an envelope, and its outcome stores any refusal.
fn sealed_result(pipeline: &mut Pipeline, request: &[u8]) -> Result<(), Refusal> {
    let envelope = pipeline.submit_sealed(request).unwrap();
    pipeline.propose();
    pipeline.sign();
    pipeline.machine.snapshot().outcomes.get(&envelope).unwrap().result.clone().map(drop)
}

#[test]
fn version_19_stores_the_released_refusals() {
    let key = owner_key(FIRST).public();
    let curve = owner_key(0).public();
    let title = name(TITLE);
    let protect = |recovery, delegates| Action::Protect {
        protection: Box::new(Protection { recovery, delegates, ..Protection::none(curve) }),
    };
    let delegate = Delegate { key, name: title.clone(), types: Vec::new() };
    let first = if key < curve { Refusal::BadPublicKey { key } } else { Refusal::BadSignature { signer: curve } };
    let cases: [(Action, &[u8], Refusal); 4] = [
        (Action::Notarise { digest: [0; 32] }, &[0, FIRST], first),
        (Action::Transfer { to: key }, &[0], Refusal::UnusableRecipient { name: title.clone(), key }),
        (protect(Some(KeySet::one(key)), Vec::new()), &[0], ProtectionFault::BadKey(key).into()),
        (protect(None, vec![delegate]), &[0], ProtectionFault::BadDelegate { key, name: title }.into()),
    ];
    for (action, signers, refusal) in cases {
        let mut pipeline = limited(WITH_POST_QUANTUM_KEYS - 1, "1MiB");
        let request = sign(&pipeline, action.clone(), signers);
        assert_eq!(pipeline.admission(&request), Err("later-rules"));
        assert_eq!(sealed_result(&mut pipeline, &request), Err(refusal));

        let mut pipeline = limited(WITH_POST_QUANTUM_KEYS, "1MiB");
        let request = sign(&pipeline, action, signers);
        assert_eq!(pipeline.admission(&request), Ok(()));
        assert_eq!(sealed_result(&mut pipeline, &request), Ok(()));
    }
}
