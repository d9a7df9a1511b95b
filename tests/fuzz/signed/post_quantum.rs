//! Operations of post-quantum keys, which are valid only as they were signed, and only from their protocol version.

use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::{OwnerKey, PostQuantumKey};
use torrens_registry::directory::operation::{Action, Operation, SignedOperation};
use torrens_registry::directory::protection::{Delegate, KeySet, Protection};
use torrens_registry::directory::rules::WITH_POST_QUANTUM_KEYS;
use torrens_registry::directory::staged;

use crate::examples::{key, name};
use crate::input::Input;
use crate::pipeline::Pipeline;
use crate::requests::{next_operation, set_record};
use crate::signed_request::{deliver, is_accepted};

/// The keys from this number on are post-quantum.
pub const FIRST: u8 = 100;
pub const TITLE: &str = "quantum";
pub const ACCEPTED: &str = "accepted a post-quantum signature";
const STEPS: usize = 8;

pub fn owner_key(number: u8) -> OwnerKey {
    if number < FIRST {
        return OwnerKey::Ed25519(key(number));
    }
    OwnerKey::PostQuantum(PostQuantumKey::from_secret(&[number; 32]))
}

pub fn sign(operation: Operation, signers: &[u8]) -> SignedOperation {
    let mut keys = Vec::from_iter(signers.iter().copied().map(owner_key));
    keys.sort_by_key(OwnerKey::public);
    keys.dedup_by_key(|it| it.public());
    let signers = Vec::from_iter(keys.iter().map(OwnerKey::public));
    let key_of = |signer: &PublicKey| keys.iter().find(|key| key.public() == *signer);
    operation.sign_with(&signers, |signer, digest| Some(key_of(signer)?.sign_seeded(digest))).unwrap()
}

/// Returns whether the operation has changed.
fn tamper(input: &mut Input, signed: &mut SignedOperation) -> bool {
    let before = signed.clone();
    let at = input.below(signed.hardware.len());
    let entry = signed.hardware[at].clone();
    let flip = |input: &mut Input, bytes: &mut [u8]| bytes[input.below(bytes.len())] ^= 1 << input.below(8);
    match input.below(8) {
        0 => drop(signed.hardware.remove(at)),
        1 => signed.hardware.push(entry),
        2 => signed.hardware.reverse(),
        3 => signed.hardware[at].assertion = None,
        4 => flip(input, &mut signed.hardware[at].key.0),
        5 => flip(input, &mut signed.hardware[at].assertion.as_mut().unwrap().authenticator),
        6 => flip(input, &mut signed.hardware[at].assertion.as_mut().unwrap().client),
        _ => signed.hardware[at].assertion.as_mut().unwrap().client.resize(input.pick(&[0, 3308, 3310]), 0),
    }
    *signed != before
}

pub(crate) fn run(input: &mut Input, pipeline: &mut Pipeline) {
    let numbers = [FIRST, FIRST + 1, FIRST + 2, 0];
    let keys = numbers.map(|number| owner_key(number).public());
    let title = name(TITLE);
    for _ in 0..STEPS {
        let is_supported = pipeline.machine.rules().in_force() >= WITH_POST_QUANTUM_KEYS;
        let current = pipeline.machine.directory().title(&title).cloned();
        let owner =
            numbers[keys.iter().position(|key| current.as_ref().is_some_and(|it| it.owner == *key)).unwrap_or(0)];
        let other = input.below(numbers.len());
        let action = match input.below(6) {
            _ if current.is_none() => Action::Register,
            0 => Action::Transfer { to: keys[other] },
            1 => Action::Accept,
            2 => {
                let delegates = vec![Delegate { key: input.pick(&keys), name: title.clone(), types: Vec::new() }];
                let recovery = input.one_in(2).then(|| KeySet::one(input.pick(&keys)));
                Action::Protect {
                    protection: Box::new(Protection { recovery, delegates, ..Protection::none(keys[other]) }),
                }
            }
            _ => set_record(format!("{TITLE} TXT {}", input.byte())),
        };
        let mut operation = next_operation(&pipeline.machine, &title, action);
        operation.valid_until = pipeline.clock.later_by(600);
        let signers = [FIRST, owner, numbers[other]];
        let mut signed = sign(operation.clone(), &signers[..=input.below(3)]);
        let is_forged = input.one_in(3) && tamper(input, &mut signed);
        let requests = match &mut operation.action {
            Action::Set { changes } if !is_forged && input.one_in(2) => {
                let Action::Set { changes: more } = set_record(format!("www.{TITLE} TXT x")) else { unreachable!() };
                changes.extend(more);
                staged::split(operation, |part| Some(sign(part, &signers))).unwrap()
            }
            _ => vec![signed.to_bytes()],
        };
        let digest = SignedOperation::digest_of_bytes(requests.last().unwrap());
        deliver(pipeline, input, requests);
        assert!(is_supported && !is_forged || !pipeline.machine.knows(&digest), "an invalid signature has an outcome");
        if is_accepted(pipeline, &digest) {
            pipeline.coverage.insert(ACCEPTED.into());
        }
    }
}
