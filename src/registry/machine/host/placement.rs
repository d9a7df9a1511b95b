//! Where an operation goes in the pool, and which operations go into a block.
//!
//! The operations on one title form a chain, and each zone's growth is a quota.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use crate::limits::{LARGE_OPERATION, MAX_JUDGED_PER_BLOCK, MAX_OPERATIONS_PER_BLOCK, PAYLOAD_FOR_OPERATIONS};
use crate::machine::Machine;
use crate::metering::cost;
use crate::metering::pacing::{Pacing, Payer};
use crate::requests::admission;
use crate::requests::admission::{Subject, Submission};
use crate::requests::extensions::Request;
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::FixedBug;
use torrens_core::time::Timestamp;
use torrens_driver::host::{Proposal, Source};
use torrens_driver::pool::{Link, Placement, Standing, Taken};
use torrens_registry::directory::Directory;
use torrens_registry::directory::decide::check_free;
use torrens_registry::directory::operation::{Action, Operation, RecordChange, SignedOperation, VerifiedOperation};
use torrens_registry::directory::staged::Staged;
use torrens_registry::internal::Role;
use torrens_registry::internal::access::{AccessRequest, RecordKind};
use torrens_registry::internal::post_quantum::size_for_pacing;
use torrens_registry::internal::signed::Endorsement;
use torrens_registry::protocol::rank::turn_of;
use torrens_zone::name::Name;

pub(super) type Pool = torrens_driver::pool::Pool<Place>;
pub(super) type Kind = torrens_driver::pool::Kind<Place>;

/// An operation's position among those on its title.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Place {
    pub zone: Name,
    /// The root name for requests on no title, such as upgrades, ACME orders and DNS updates.
    pub title: Name,
    pub sequence: u64,
    /// The digest of the preceding operation.
    pub previous: Digest,
    /// Selects the lane on that title: the only signer of an operation, or else a digest.
    pub signer: PublicKey,
    pub is_registration: bool,
}

impl Placement for Place {
    type Quota = Name;

    const PACES_LARGE_REQUESTS: bool = true;

    fn link(&self) -> Option<Link> {
        let Self { sequence, previous, signer, .. } = *self;
        Some(Link { chain: turn_of(&self.title), sequence, previous, signer })
    }

    fn is_direct(&self) -> bool {
        self.title.is_root()
    }

    fn quota(&self) -> &Name {
        &self.zone
    }

    fn needs_quota(&self) -> bool {
        self.is_registration
    }

    fn cost(request: &[u8]) -> u64 {
        cost::estimate(request)
    }

    fn size_for_pacing(request: &[u8]) -> usize {
        size_for_pacing(request)
    }

    fn sealed_cost(envelope: &[u8]) -> u64 {
        cost::estimate_sealed(envelope)
    }
}

/// When a request expires. `None` if it is sealed.
pub(super) fn valid_until(subject: &Subject) -> Option<Timestamp> {
    Some(match subject {
        Subject::Envelope(_) => return None,
        Subject::Operation(verified) => verified.operation().valid_until,
        Subject::Upgrade | Subject::Terms(_) | Subject::Revocation(_) => Timestamp(u64::MAX),
        Subject::Order(finalization) => finalization.order().until,
        Subject::Response(response) => response.authorization.until,
        Subject::KeyChange(change) => change.place.until,
        Subject::TimeStamp(request) => request.until,
        Subject::Request(request) => request.valid_until().unwrap_or(Timestamp(u64::MAX)),
        Subject::Update(update) => update.valid_until(),
    })
}

pub(super) fn kind(submission: &Submission, machine: Option<&Machine>) -> Kind {
    let directory = machine.map(Machine::directory);
    let (subject, alone) = (submission.content(), PublicKey(submission.digest().0));
    let Some(valid_until) = valid_until(subject) else { return Kind::Envelope { seen_at: None } };
    let place = match subject {
        Subject::Operation(verified) => {
            let mut place = place_of(verified, directory);
            // A thief can sign his part of an earlier joint request again and again. Those refused copies, and the owner's
            // own edits, must not share a lane with her removal.
            if machine.is_some_and(|machine| has_priority(machine, verified)) {
                place.signer = PublicKey(hash("torrens pool priority", &[&place.signer.0]).0);
            }
            place
        }
        Subject::Update(update) => {
            // Updates are independent, so small ones need not wait behind a large one that is paced.
            let is_large = submission.bytes().len() >= LARGE_OPERATION;
            let signer = directory.and_then(|it| update.signer(it).ok()).map_or(alone, |(title, key)| {
                PublicKey(hash("torrens pool updates", &[&codec::encode(&(&title.name, key, is_large))]).0)
            });
            Place { zone: update.zone().clone(), ..nowhere(signer) }
        }
        Subject::Request(request) => match &**request {
            Request::Staged(staged) => place_of(staged.verified(), directory),
            _ => nowhere(alone),
        },
        _ => nowhere(alone),
    };
    Kind::Operation { valid_until, place }
}

fn place_of(verified: &VerifiedOperation, directory: Option<&Directory>) -> Place {
    let &Operation { sequence, previous, .. } = verified.operation();
    let Operation { zone, title, action, .. } = verified.operation();
    let (zone, title, is_registration) = (zone.clone(), title.clone(), action.is_registration());
    // The pool's limits apply to each set of signers, so a thief cannot use up those of a jointly signed request.
    // Only the current parties' keys combine, because a thief can generate any number of other cosigners.
    let mut signers = BTreeSet::from_iter(verified.signers().iter().copied());
    if signers.len() > 1
        && let Some(title) = directory.and_then(|it| it.title(&title))
        && let roles @ [(first, _), ..] = &Role::all(title, verified.signers())[..]
    {
        let parties = roles.iter().filter(|(_, role)| matches!(role, Role::Party { requested_by: None, .. }));
        signers = parties.map(|(key, _)| *key).chain([*first]).collect();
    }
    let signer = match &Vec::from_iter(signers)[..] {
        [signer] => *signer,
        all => PublicKey(hash("torrens pool signers", &[&codec::encode(&all)]).0),
    };
    Place { zone, title, sequence, previous, signer, is_registration }
}

/// The place of a request that has no title and no predecessor.
fn nowhere(signer: PublicKey) -> Place {
    let (zone, title) = (Name::root(), Name::root());
    Place { zone, title, sequence: 0, previous: Digest::ZERO, signer, is_registration: false }
}

/// Whether the operation controls access to its title, and the state accepts it now. What automation sends in bulk has no
/// priority, or it could keep out the owner's removal.
fn has_priority(machine: &Machine, verified: &VerifiedOperation) -> bool {
    let Operation { title, action, .. } = verified.operation();
    let Some(title) = machine.directory().title(title) else { return false };
    let ends_grant = |change: &RecordChange| {
        let (name, rtype) = change.place();
        let remaining = if let RecordChange::Put { rrset, .. } = change { rrset.rdatas().len() } else { 0 };
        RecordKind::of(&name, rtype).is_some_and(RecordKind::is_lasting_grant)
            && title.records.at(&name).iter().any(|(_, it)| it.rtype == rtype && it.rdatas().len() > remaining)
    };
    let controls_access = match action {
        _ if Endorsement::from_action(action).is_some() => false,
        Action::Set { changes } => AccessRequest::from_action(action).is_some() || changes.iter().any(ends_grant),
        Action::IssueCertificate { .. }
        | Action::IssueCertificateFor { .. }
        | Action::IssueOneSidedCertificate { .. }
        | Action::Notarise { .. } => false,
        _ => true,
    };
    controls_access && machine.check_next(verified, machine.progress().agreed_time).is_ok()
}

/// Each position of an owner, lock or recovery key has a slot for one operation with priority. A thief cannot occupy the
/// slot of a key that it lacks.
pub(super) fn reserve_slot(machine: &Machine, pool: &Pool, submission: &Submission) -> Option<Digest> {
    let Subject::Operation(verified) = submission.content() else { return None };
    let title = machine.directory().title(&verified.operation().title)?;
    let mut slots = Role::all(title, verified.signers()).into_iter().filter_map(|(_, role)| {
        let Role::Party { requested_by: None, party, index } = role else { return None };
        Some(hash("torrens pool slot", &[&codec::encode(&(&title.name, party, index))]))
    });
    slots.find(|slot| pool.is_slot_free(slot)).filter(|_| has_priority(machine, verified))
}

/// Selects the operations for a block. A replica that has proposed many refused operations lately checks each one
/// first.
pub(super) fn take(machine: &Machine, pool: &mut Pool, pacing: &mut Pacing, block: Proposal) -> Taken {
    let Proposal { seat: me, round, clock, likely } = block;
    pacing.repay(clock);
    let sealed_from = Timestamp(likely.0.saturating_add(pacing.wait_ms(&Payer::Sealed(me))));
    let standing = |place: &Place| {
        let next = machine.directory().title(&place.title).map_or(0, |title| title.sequence + 1);
        match place.sequence.cmp(&next) {
            Ordering::Less => Standing::Past,
            Ordering::Equal => Standing::Due,
            Ordering::Greater if machine.knows(&place.previous) => Standing::Due,
            Ordering::Greater => Standing::Early,
        }
    };
    let room_from = |place: Option<&Place>, others: usize| {
        let is_refused =
            |place: &Place| place.is_registration && check_free(machine.directory(), &place.title).is_err();
        let from = machine.room_from(place.map(|place| &place.zone), others, me, likely);
        let from = if place.is_none() { from.max(sealed_from) } else { from };
        // A registration that will be refused needs no quota, and its owner should get the refusal without delay.
        if from > likely && place.is_some_and(is_refused) { likely } else { from }
    };
    let is_pressed = machine.is_pressed(me, clock);
    let most = if is_pressed { MAX_JUDGED_PER_BLOCK } else { MAX_OPERATIONS_PER_BLOCK };
    let mut taken = pool.take(round, (most, PAYLOAD_FOR_OPERATIONS), likely, standing, room_from);
    if is_pressed {
        taken.operations = without_refused(machine, pool, pacing, block, taken.operations);
    }
    taken
}

/// Keeps the operations that the state would accept, and the successors of those and of operations in the DAG. Removes
/// the others from the pool.
fn without_refused(
    machine: &Machine,
    pool: &mut Pool,
    pacing: &mut Pacing,
    block: Proposal,
    operations: Vec<Vec<u8>>,
) -> Vec<Vec<u8>> {
    let now = block.clock.max(machine.progress().agreed_time);
    let (mut kept, mut digests) = (Vec::new(), BTreeSet::new());
    for bytes in operations {
        let digest = SignedOperation::digest_of_bytes(&bytes);
        let follows = pool.place(&digest).is_some_and(|place| {
            let before = pool.place(&place.previous);
            let next = |n: u64| if FixedBug::SequenceOverflow.is_planted() { Some(n + 1) } else { n.checked_add(1) };
            let is_next = before.is_some_and(|it| it.title == place.title && next(it.sequence) == Some(place.sequence));
            // Staged requests are accepted out of sequence, so a predecessor says nothing about them.
            is_next
                && !Staged::is_meant(&bytes)
                && (digests.contains(&place.previous) || pool.is_in_dag(&place.previous))
        });
        if follows || machine.would_accept(&bytes, block.seat, now) {
            digests.insert(digest);
            kept.push(bytes);
        } else {
            // The title can have grown since admission, and execution will not charge for this request.
            let submission = admission::check(&bytes, machine.rules(), machine.directory(), now).ok();
            if let Some(reads) = submission.and_then(|it| machine.reads(it.content(), &|_| true)) {
                pacing.charge_check(&reads, (digest, bytes.len()), Source::Client);
            }
            pool.executed(&digest, false);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::committee::{Committee, ReplicaId};
    use torrens_core::internal::{OwnerKey, PostQuantumKey};

    /// The number of replicas that propose a request on `title` at once, if each receives it from a client.
    fn proposers(title: &Name) -> usize {
        let (zone, previous, signer) = (Name::root(), Digest::ZERO, PublicKey([1; 32]));
        let place = Place { zone, title: title.clone(), sequence: 0, previous, signer, is_registration: false };
        let taken = |me| {
            let mut pool = Pool::new(Committee::new(4).unwrap(), ReplicaId(me));
            let kind = Kind::Operation { valid_until: Timestamp(1000), place: place.clone() };
            pool.add(Digest::ZERO, vec![0; 10].into(), kind, 10).unwrap();
            pool.take(10, (1, 100), Timestamp(0), |_| Standing::Due, |_, _| Timestamp(0)).operations.len()
        };
        (0..4).map(taken).sum()
    }

    #[test]
    fn nothing_follows_the_largest_sequence_number() {
        let (machine, _) = Machine::genesis(&crate::fixture::small_fixture().genesis).unwrap();
        let block = Proposal { seat: ReplicaId(0), round: 10, clock: Timestamp(0), likely: Timestamp(0) };
        for (first, second, follows) in [(4, 5, true), (u64::MAX, 0, false), (u64::MAX, u64::MAX, false)] {
            let mut pool = Pool::new(Committee::new(4).unwrap(), block.seat);
            let mut add = |bytes: &[u8], sequence, previous| {
                let (digest, place) = (
                    SignedOperation::digest_of_bytes(bytes),
                    Place { sequence, previous, ..nowhere(PublicKey([0; 32])) },
                );
                pool.add(digest, bytes.into(), Kind::Operation { valid_until: Timestamp(1000), place }, 10).unwrap();
                digest
            };
            let previous = add(b"first", first, Digest::ZERO);
            add(b"second", second, previous);
            pool.seen(previous, 10);
            let kept = without_refused(&machine, &mut pool, &mut Pacing::default(), block, vec![b"second".to_vec()]);
            assert_eq!(kept.len(), usize::from(follows), "{first}, {second}");
        }
    }

    #[test]
    fn a_post_quantum_request_passes_a_flood_of_large_ones() {
        let mut pool = Pool::new(Committee::new(4).unwrap(), ReplicaId(0));
        let add = |pool: &mut Pool, bytes: &[u8]| {
            let digest = SignedOperation::digest_of_bytes(bytes);
            let kind = Kind::Operation { valid_until: Timestamp(1000), place: nowhere(PublicKey(digest.0)) };
            pool.add(digest, bytes.into(), kind, 10)
        };
        let flood = (0_u32..).take_while(|number| add(&mut pool, &number.to_be_bytes().repeat(1024)).is_ok()).count();
        assert!(flood > 1000);

        let operation = SignedOperation::from_bytes(&crate::fixture::Owner::new("alice").act(Action::Cancel)).unwrap();
        let keys =
            Vec::from_iter((0..8).map(|secret| OwnerKey::PostQuantum(PostQuantumKey::from_secret(&[secret; 32]))));
        let signers = Vec::from_iter(keys.iter().map(OwnerKey::public));
        let mut keys = keys.iter();
        let request = operation.operation.sign_with(&signers, |_, digest| Some(keys.next()?.sign(digest)));
        let request = request.unwrap().to_bytes();
        add(&mut pool, &request).unwrap();
        let limits = (MAX_OPERATIONS_PER_BLOCK, PAYLOAD_FOR_OPERATIONS);
        let taken = pool.take(10, limits, Timestamp(0), |_| Standing::Due, |_, _| Timestamp(0)).operations;
        assert!(taken.contains(&request) && taken.len() < 20, "{}", taken.len());
    }

    #[test]
    fn only_requests_on_a_title_wait_for_their_rank() {
        assert_eq!((proposers(&Name::parse("a.example.", None).unwrap()), proposers(&Name::root())), (1, 4));
    }
}
