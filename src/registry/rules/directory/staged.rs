//! Atomic record changes that exceed one operation, from protocol version 16.
//!
//! The owner first submits *parts*, which replicas store without changing the title. A *commit* then lists the digests
//! of the parts. It is decided like one [`Action::Set`] with all their changes, so it applies whole or not at all.
//!
//! ```text
//! request = prefix ‖ count (1 byte) ‖ count digests ‖ signed operation
//! ```
//!
//! A part has no digests. Both kinds carry a `Set` operation with at least one change, whose signers must be allowed to
//! make that change. In place of the cluster's id, the operation has a hash of that id and the digests. Its signatures
//! thus cover every part, and it is invalid by itself. The commit's signers must be allowed to make all changes.

use super::Directory;
use super::access::request::rechunk;
use super::decide::{self, signers};
use super::operation::{Action, Operation, RecordChange, SignedOperation, VerifiedOperation};
use super::refusal::Refusal;
use super::rejection::Rejection;
use super::rules::{NEWEST, WITH_LARGE_UPDATES};
use crate::limits::{MAX_OPERATION, MAX_STAGED_PARTS, MAX_STAGED_UPDATE};
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;

const PREFIX: &[u8; 32] = b"torrens: staged record changes  ";
/// Bytes of changes in one request, which leaves space for the digests, the header and the signatures.
const PART_BYTES: usize = MAX_OPERATION - 4096;

/// A part or a commit whose signatures are valid.
#[derive(Clone, Debug)]
pub struct Staged {
    parts: Vec<Digest>,
    /// With the cluster's id, and the digest of the whole request.
    own: VerifiedOperation,
}

fn binding(network: &Digest, parts: &[Digest]) -> Digest {
    hash("torrens v1 staged record changes", &[&network.0, &codec::encode(&parts)])
}

/// The size of changes, as [`MAX_STAGED_UPDATE`] counts it.
pub fn size(changes: &[RecordChange]) -> usize {
    changes.iter().map(|change| codec::encode(change).len()).sum()
}

/// Encodes a `Set` operation as its parts, followed by the commit. Returns `None` if it has fewer than two changes or
/// too many, or if `sign` fails.
pub fn split(operation: Operation, sign: impl Fn(Operation) -> Option<SignedOperation>) -> Option<Vec<Vec<u8>>> {
    split_reserving(0, operation, sign)
}

/// Unstable: like [`split`], leaving `reserved` further bytes in each part for post-quantum signatures.
#[doc(hidden)]
pub fn split_reserving(
    reserved: usize,
    operation: Operation,
    sign: impl Fn(Operation) -> Option<SignedOperation>,
) -> Option<Vec<Vec<u8>>> {
    let Operation { network, zone, title, sequence, previous, valid_until, action: Action::Set { changes } } =
        operation
    else {
        return None;
    };
    let changes = if reserved > 0 { rechunk(changes, reserved) } else { changes };
    let encode = |parts: &[Digest], changes: &[RecordChange]| {
        let (network, action) = (binding(&network, parts), Action::Set { changes: changes.to_vec() });
        let (zone, title) = (zone.clone(), title.clone());
        let signed = sign(Operation { network, zone, title, sequence, previous, valid_until, action })?;
        let digests: Vec<u8> = parts.iter().flat_map(|digest| digest.0).collect();
        Some([&PREFIX[..], &[parts.len() as u8], &digests, &signed.to_bytes()].concat())
    };
    let (mut rest, last) = changes.split_at(changes.len().checked_sub(1)?);
    let mut requests = Vec::new();
    while !rest.is_empty() {
        let mut filled = 0;
        let fitting = rest.chunks(1).take_while(|change| {
            filled += size(change);
            filled + reserved <= PART_BYTES
        });
        let (part, later) = rest.split_at(fitting.count().max(1));
        requests.push(encode(&[], part)?);
        rest = later;
    }
    let parts: Vec<Digest> = requests.iter().map(|bytes| SignedOperation::digest_of_bytes(bytes)).collect();
    (1..=MAX_STAGED_PARTS).contains(&parts.len()).then_some(())?;
    requests.push(encode(&parts, last)?);
    Some(requests)
}

impl Staged {
    pub fn is_meant(bytes: &[u8]) -> bool {
        bytes.starts_with(PREFIX)
    }

    /// The digests and the encoded operation of a request. Verifies nothing.
    pub fn fields(bytes: &[u8]) -> Option<(&[[u8; 32]], &[u8])> {
        let (&count, rest) = bytes.strip_prefix(PREFIX).filter(|_| bytes.len() <= MAX_OPERATION)?.split_first()?;
        let (digests, operation) = rest.split_at_checked(32 * usize::from(count))?;
        (usize::from(count) <= MAX_STAGED_PARTS).then_some((digests.as_chunks().0, operation))
    }

    /// Decodes a request for this cluster and verifies its signatures.
    pub fn read(bytes: &[u8], network: Digest) -> Result<Self, Refusal> {
        Self::read_under(NEWEST, bytes, network)
    }

    /// Unstable: like [`Self::read`], in a protocol version that has staged requests.
    #[doc(hidden)]
    pub fn read_under(rules: u16, bytes: &[u8], network: Digest) -> Result<Self, Refusal> {
        let (parts, operation) = Self::fields(bytes).ok_or(Refusal::Malformed)?;
        let parts: Vec<Digest> = parts.iter().copied().map(Digest).collect();
        let signed = decide::read(operation, rules)?;
        decide::check_network(&signed.operation, binding(&network, &parts))?;
        if !matches!(&signed.operation.action, Action::Set { changes } if !changes.is_empty()) {
            return Err(Refusal::Malformed);
        }
        let verified = decide::verify_under(rules, signed)?;
        let operation = Operation { network, ..verified.operation().clone() };
        Ok(Self { parts, own: verified.standing_for(operation, SignedOperation::digest_of_bytes(bytes)) })
    }

    /// The parts of a commit. Empty for a part.
    pub fn parts(&self) -> &[Digest] {
        &self.parts
    }

    /// The signers and the position in the title's history. It must not be executed by itself.
    pub fn verified(&self) -> &VerifiedOperation {
        &self.own
    }

    pub fn digest(&self) -> Digest {
        self.own.digest()
    }

    pub fn operation(&self) -> &Operation {
        self.own.operation()
    }

    /// The changes in this request alone.
    pub fn changes(&self) -> &[RecordChange] {
        if let Action::Set { changes } = &self.operation().action { changes } else { &[] }
    }

    /// Checks that the signers may make the changes in this request.
    pub fn authorize(&self, directory: &Directory, now: Timestamp) -> Result<(), Refusal> {
        let operation @ Operation { title: name, action, .. } = self.operation();
        decide::check_validity(operation, now)?;
        decide::check_place(directory, operation)?;
        let title = directory.title(name).ok_or_else(|| Refusal::NoSuchTitle { name: name.clone() })?;
        title.check_published()?;
        signers::check((title, directory.titles_of(&title.zone)), action, self.own.signers(), (now, WITH_LARGE_UPDATES))
    }

    /// The operation that a commit stands for. `stored` returns the changes of the part with a digest.
    pub fn assemble(
        &self,
        stored: impl Fn(&Digest) -> Option<Vec<RecordChange>>,
    ) -> Result<VerifiedOperation, Refusal> {
        let (mut changes, mut bytes) = (Vec::new(), size(self.changes()));
        for digest in &self.parts {
            let part = stored(digest).ok_or(Rejection::MissingPart)?;
            bytes += size(&part);
            if bytes > MAX_STAGED_UPDATE {
                return Err(Rejection::UpdateTooLarge.into());
            }
            changes.extend(part);
        }
        changes.extend_from_slice(self.changes());
        if self.own.signers().iter().any(PublicKey::is_post_quantum) {
            changes = rechunk(changes, 0);
        }
        let operation = Operation { action: Action::Set { changes }, ..self.operation().clone() };
        Ok(self.own.standing_for(operation, self.digest()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_zone::name::Name;
    use torrens_zone::rrset::{Rrset, Rtype};

    const NETWORK: Digest = Digest([7; 32]);

    fn staged(sizes: &[usize]) -> (Operation, Vec<Vec<u8>>) {
        let (zone, title) = (Name::root(), Name::parse("a.", None).unwrap());
        let put = |(rtype, &size): (u16, &usize)| RecordChange::Put {
            name: title.clone(),
            rrset: Rrset::new(Rtype(rtype), 60, vec![vec![0; size]]),
        };
        let action = Action::Set { changes: (1000..).zip(sizes).map(put).collect() };
        let (previous, valid_until) = (Digest::ZERO, Timestamp(1));
        let operation = Operation { network: NETWORK, zone, title, sequence: 1, previous, valid_until, action };
        (operation.clone(), split(operation, |it| Some(it.sign(&SecretKey::from_seed(&[1; 32])))).unwrap())
    }

    fn assemble(requests: &[Vec<u8>]) -> Result<Operation, Refusal> {
        let read = requests.iter().map(|bytes| Staged::read(bytes, NETWORK)).collect::<Result<Vec<_>, _>>()?;
        let stored = |digest: &Digest| read.iter().find(|it| it.digest() == *digest).map(|it| it.changes().to_vec());
        Ok(read.last().unwrap().assemble(stored)?.operation().clone())
    }

    #[test]
    fn the_worst_packing_fits_up_to_the_limit() {
        let (operation, requests) = staged(&[PART_BYTES / 2; 30]);
        assert!(assemble(&requests) == Ok(operation));
        assert_eq!(assemble(&requests[1..]).unwrap_err().code(), "missing-part");
        assert_eq!(assemble(&staged(&[PART_BYTES / 2; 31]).1).unwrap_err().code(), "update-too-large");
    }

    #[test]
    fn a_request_is_valid_only_in_its_own_role_and_cluster() {
        let (_, requests) = staged(&[1, 2]);
        let [part, commit] = [0, 1].map(|at| Staged::fields(&requests[at]).unwrap().1);
        assert_ne!(SignedOperation::from_bytes(part).unwrap().operation.network, NETWORK);
        for forged in [[&requests[0][..33], commit].concat(), [&requests[1][..65], part].concat()] {
            assert_eq!(Staged::read(&forged, NETWORK).unwrap_err(), Refusal::WrongNetwork);
        }
        assert_eq!(Staged::read(&requests[1], Digest::ZERO).unwrap_err(), Refusal::WrongNetwork);
    }

    proptest! {
        #[test]
        fn no_modified_request_is_accepted(which in 0..2usize, at: prop::sample::Index, mask: u8) {
            let mut bytes = staged(&[1, 2]).1.remove(which);
            let at = at.index(bytes.len());
            prop_assert!(Staged::read(&bytes[..at], NETWORK).is_err());
            bytes[at] ^= mask;
            prop_assert_eq!(Staged::read(&bytes, NETWORK).is_ok(), mask == 0);
        }
    }
}
