//! Builds validly signed requests of every kind.

use serde::Serialize;
use serde::de::DeserializeOwned;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::time::Timestamp;
use torrens_machine::fixture::Fixture;
use torrens_machine::machine::Machine;
use torrens_registry::ca::time_stamp;
use torrens_registry::directory::operation::{Action, Operation, RecordChange, SignedOperation};
use torrens_registry::directory::protection::Protection;
use torrens_registry::directory::publish::owner_key;
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::quota::change::{SignedChange, TitleChange, ZoneChange};
use torrens_registry::directory::rules::{Approval, NEWEST, Upgrade};
use torrens_registry::directory::staged;
use torrens_registry::directory::terms::change::{ApprovedTerms, TermsApproval, TermsChange};
use torrens_registry::directory::update::SignedUpdate;
use torrens_registry::directory::update::testing::{ANY, NONE, message_for, record};
use torrens_registry::governance::approval_key::ApprovalKeyChange;
use torrens_registry::governance::member::MemberChange;
use torrens_registry::governance::rejoin::{Rejoin, RejoinRequest};
use torrens_registry::governance::{self, Change, Origin, Proposal, Statement};
use torrens_registry::internal::access::{AccessRequest, GrantId, Record, Removal};
use torrens_registry::internal::member_names::{Founders, MemberNamesChange};
use torrens_registry::internal::signed::{Endorsement, Naming, Parties};
use torrens_registry::internal::{Note, Objection};
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::sig0;

use crate::acme;
use crate::examples::{self, REGISTERED, UNREGISTERED, key, name};
use crate::generator::Examples;
use crate::input::Input;

/// Encoded requests, in the order of their submission. The earlier ones may prepare the last.
pub type Requests = Vec<Vec<u8>>;
type Build = fn(&mut Builder<'_>) -> Option<Requests>;

/// A name, a relative frequency and a builder.
pub type Kind = (&'static str, usize, Build);

pub const KINDS: &[Kind] = &[
    ("operation", 12, operations),
    ("staged update", 2, staged_update),
    ("DNS update", 2, dns_update),
    ("upgrade", 1, upgrade),
    ("terms", 2, terms),
    ("zone quota", 1, zone_quota),
    ("title quota", 1, title_quota),
    ("proposal", 12, proposal),
    ("withdrawal", 1, withdrawal),
    ("statement", 6, statement),
    ("note", 2, note),
    ("objection", 2, objection),
    ("timestamp", 1, |it| Some(vec![it.generate::<time_stamp::Request>()?.to_bytes()])),
    ("ACME order", 1, acme::finalization),
    ("ACME challenge", 1, acme::challenge),
    ("ACME key change", 1, acme::key_change),
    ("ACME revocation", 1, acme::revocation),
    ("ACME deactivation", 1, acme::deactivation),
];

/// These follow the others in a run, so that adding one does not change what the inputs of the corpus reach.
pub const LATER_KINDS: &[Kind] =
    &[("access request", 2, access_request), ("member names", 1, member_names), ("signed form", 2, signed_form)];

/// Chooses a kind, and returns its name and requests. There are none if the choices cannot be encoded.
pub fn build(kinds: &[Kind], input: &mut Input, fixture: &Fixture, machine: &Machine) -> (&'static str, Requests) {
    let weighted: Vec<_> = kinds.iter().flat_map(|kind| std::iter::repeat_n(kind, kind.1)).collect();
    let &(kind, _, build) = input.pick(&weighted);
    let title = name(if input.one_in(4) { input.pick(&UNREGISTERED) } else { input.pick(&REGISTERED) });
    (kind, build_for(title, build, input, fixture, machine))
}

pub fn build_for(title: Name, build: Build, input: &mut Input, fixture: &Fixture, machine: &Machine) -> Requests {
    let examples = examples::current(fixture, machine, &title);
    build(&mut Builder { input, fixture, machine, title, examples }).unwrap_or_default()
}

pub struct Builder<'a> {
    pub input: &'a mut Input,
    pub machine: &'a Machine,
    fixture: &'a Fixture,
    pub title: Name,
    examples: Examples,
}

impl Builder<'_> {
    pub fn generate<T: DeserializeOwned>(&mut self) -> Option<T> {
        self.examples.generate(self.input)
    }

    fn mutate<T: Serialize + DeserializeOwned>(&mut self, value: T) -> T {
        self.examples.mutate(self.input, value)
    }

    /// Usually `seconds` from now.
    pub fn time(&mut self, seconds: u64) -> Timestamp {
        Timestamp(self.input.around(self.machine.progress().agreed_time.0 + 1000 * seconds))
    }

    fn by_quorum<T>(&self, approve: impl Fn(&Digest, ReplicaId, &SecretKey) -> T) -> [T; 3] {
        [0, 1, 2].map(ReplicaId).map(|id| approve(&self.machine.network(), id, &self.fixture.identity(id)))
    }

    fn signers(&mut self) -> Vec<SecretKey> {
        let others: [&[u8]; 7] = [&[0, 1], &[1], &[2, 1], &[3], &[0, 1, 2], &[0, 0], &[0, 1, 2, 3, 4, 5, 6, 7]];
        let numbers = if self.input.one_in(2) { self.input.pick(&others) } else { &[0] };
        let registry = self.input.one_in(16).then(|| SecretKey::from_seed(&self.fixture.registry.seed()));
        numbers.iter().copied().map(key).chain(registry).collect()
    }
}

fn zone_of(machine: &Machine, title: &Name) -> Name {
    machine.directory().zone_of_title(title).map_or_else(|| name("@"), |zone| zone.apex.clone())
}

/// The title's next operation, with ordinary values.
pub fn next_operation(machine: &Machine, title: &Name, action: Action) -> Operation {
    let (sequence, previous) =
        machine.directory().title(title).map_or((0, Digest::ZERO), |it| (it.sequence + 1, it.head));
    let (network, valid_until) = (machine.network(), machine.progress().agreed_time.later_by(600));
    Operation { network, zone: zone_of(machine, title), title: title.clone(), sequence, previous, valid_until, action }
}

/// Sets one record, which is relative to the first zone.
pub fn set_record(line: String) -> Action {
    let (name, rrset) = parse_records(&[line], &name("@"), 300).unwrap().remove(0);
    Action::Set { changes: vec![RecordChange::Put { name, rrset }] }
}

/// A chain of operations, each of which names the one before it, whatever their sequence numbers.
fn operations(it: &mut Builder<'_>) -> Option<Requests> {
    let mut next = next_operation(it.machine, &it.title, Action::Register);
    let mut chain = Vec::new();
    for _ in 0..=it.input.below(4) {
        let action = match it.input.below(4) {
            0 | 1 if next.sequence == 0 => Some(Action::Register),
            0 => it.generate().map(|changes| Action::Set { changes }),
            _ => it.generate(),
        };
        let Some(action) = action else { continue };
        let (sequence, valid_until) = (it.input.around(next.sequence), it.time(600));
        let operation = Operation { sequence, valid_until, action, ..next.clone() };
        let bytes = operation.sign_by_all(&it.signers().iter().collect::<Vec<_>>())?.to_bytes();
        next.previous = SignedOperation::digest_of_bytes(&bytes);
        next.sequence += u64::from(sequence == next.sequence);
        chain.push(bytes);
    }
    Some(chain)
}

/// Some records, and a request that removes access.
fn access_request(it: &mut Builder<'_>) -> Option<Requests> {
    let (name, rrset) = it.generate::<(Name, Rrset)>()?;
    let record = Record { name: name.clone(), rtype: rrset.rtype, rdata: rrset.rdatas().first()?.clone() };
    let kept = [record.id(), GrantId([it.input.byte(); 32])].into();
    let request = match it.input.below(4) {
        0 => AccessRequest::VoidDrafts,
        1 => AccessRequest::Stolen { protection: it.generate()?, kept },
        2 => AccessRequest::Remove(Removal {
            records: vec![record],
            delegates: it.generate()?,
            kept,
            certificates: it.generate()?,
            reviewed: it.generate()?,
            accounts: it.generate()?,
            added: it.generate()?,
            replaced_ttls: it.generate()?,
            cleared: if it.input.below(2) == 0 { Vec::new() } else { it.generate()? },
            conditions: if it.input.below(2) == 0 { Vec::new() } else { it.generate()? },
        }),
        _ => it.generate()?,
    };
    let set = next_operation(it.machine, &it.title, Action::Set { changes: vec![RecordChange::Put { name, rrset }] });
    let mut requests = vec![set.clone().sign(&key(it.input.pick(&[0, 3]))).to_bytes()];
    let operation = Operation { sequence: it.input.around(set.sequence), action: request.to_action(), ..set };
    requests.push(operation.sign_by_all(&it.signers().iter().collect::<Vec<_>>())?.to_bytes());
    Some(requests)
}

/// An endorsement, or a marked action.
fn signed_form(it: &mut Builder<'_>) -> Option<Requests> {
    let action = match it.input.below(4) {
        0 => Naming::Offer(it.generate()?).to_action(),
        1 => Naming::Declaration { owners: it.generate()?, lock: it.generate()?, recovery: it.generate()? }.to_action(),
        2 => {
            let protection: Box<Protection> = it.generate()?;
            Naming::Change { named: Parties::from(&*protection), action: Action::Protect { protection } }.to_action()
        }
        _ => {
            let keys = Rrset::new(Rtype::TXT, 300, vec![vec![1, it.input.byte()]]);
            Endorsement { owner: it.title.child(b"_ssh-user").ok()?, keys, digests: it.generate()? }.to_action()
        }
    };
    let operation = next_operation(it.machine, &it.title, action);
    Some(vec![operation.sign_by_all(&Vec::from_iter(&it.signers()))?.to_bytes()])
}

/// The founders' addresses, a proposal about their names, the title's release or registration, and a move into it.
fn member_names(it: &mut Builder<'_>) -> Option<Requests> {
    let (title, zone) = (it.title.to_host(), zone_of(it.machine, &it.title));
    let apis = [
        format!("{title}:1"),
        format!("sub.{title}:2"),
        format!("{}:3", it.generate::<Name>()?),
        "ns.example:4".into(),
    ];
    let founders = Founders::new((1..).zip(&apis).map(|(last, api)| (([192, 0, 2, last], 53).into(), &**api)))?;
    let (statement, made) =
        (Statement::Founders(if it.input.one_in(4) { it.mutate(founders) } else { founders }), it.time(0));
    let reports = it.by_quorum(|network, member, key| statement.clone().sign(network, Origin { member, made }, key));
    let names = if it.input.one_in(2) { it.generate()? } else { MemberNamesChange::FollowNameServers(zone) };
    let (http, dns) =
        (Some(format!("{}.{title}:5", it.input.pick(&["a", "sub"]))), Some(([192, 0, 2, it.input.byte()], 53).into()));
    let moved = MemberChange { http, dns, ..MemberChange::of(ReplicaId(it.input.pick(&[0, 1, 2]))) };
    let action = if it.machine.directory().title(&it.title).is_some() { Action::Release } else { Action::Register };
    let mut requests: Requests = reports.map(|signed| signed.to_bytes()).into();
    requests.extend(approved(it.fixture, next_proposal(it.machine, Change::MemberNames(names))));
    requests.push(next_operation(it.machine, &it.title, action).sign(&key(0)).to_bytes());
    requests.extend(approved(it.fixture, next_proposal(it.machine, Change::Member(moved))));
    Some(requests)
}

fn staged_update(it: &mut Builder<'_>) -> Option<Requests> {
    let mut changes: Vec<RecordChange> = it.generate()?;
    changes.push(it.generate()?);
    let next = next_operation(it.machine, &it.title, Action::Set { changes });
    let operation = Operation { sequence: it.input.around(next.sequence), valid_until: it.time(600), ..next };
    staged::split(operation, |part| Some(part.sign(&key(0))))
}

fn dns_update(it: &mut Builder<'_>) -> Option<Requests> {
    let mut sections = [Vec::new(), Vec::new()];
    for (owner, rrset) in it.generate::<Vec<(Name, Rrset)>>()? {
        let (is_update, rdata) = (!it.input.one_in(4), &rrset.rdatas()[0][..]);
        let forms =
            [(1, rrset.ttl, rdata), (1, 0, rdata), (NONE, 0, rdata), (NONE, 0, &rdata[..0]), (ANY, 0, &rdata[..0])];
        let (class, ttl, rdata) = it.input.pick(&forms);
        sections[usize::from(is_update)].push(record(&owner, rrset.rtype, class, ttl, rdata));
    }
    signed_update(it, &sections)
}

/// A DNS update with these prerequisites and changes, signed by the owner.
pub fn signed_update(it: &mut Builder<'_>, sections: &[Vec<Vec<u8>>; 2]) -> Option<Requests> {
    let mut message = message_for(&zone_of(it.machine, &it.title).to_string(), &sections[0], &sections[1]);
    let (now, key) = (it.machine.progress().agreed_time.seconds() as u32, key(0));
    let validity = it.mutate((now.wrapping_sub(300), now.wrapping_add(300)));
    let tag = sig0::key_tag(&owner_key(&key.public()).rdatas()[0]);
    sig0::sign(&mut message, (&it.title, 15, tag), validity, |signed| key.sign(signed).to_bytes());
    Some(vec![SignedUpdate::to_bytes(&message)])
}

fn upgrade(it: &mut Builder<'_>) -> Option<Requests> {
    let version = it.mutate(NEWEST);
    Some(vec![Upgrade::new(&it.by_quorum(|network, id, key| Approval::new(network, version, id, key)))?.to_bytes()])
}

fn terms(it: &mut Builder<'_>) -> Option<Requests> {
    let zone = zone_of(it.machine, &it.title);
    let number = it.input.around(it.machine.directory().terms().zone(&zone)?.changes());
    let (terms, policy, delays) = it.generate()?;
    let change = TermsChange { zone, number, from: it.time(1), terms, policy, delays };
    let approvals = it.by_quorum(|network, id, key| TermsApproval::new(network, change.clone(), id, key));
    Some(vec![ApprovedTerms::new(&approvals)?.to_bytes()])
}

fn zone_quota(it: &mut Builder<'_>) -> Option<Requests> {
    let zone = zone_of(it.machine, &it.title);
    let number = it.input.around(it.machine.directory().zone_quota_changes(&zone));
    let change = ZoneChange { zone, number, from: it.time(1), quota: it.generate()? };
    let approvals = it.by_quorum(|network, id, key| change.clone().approve(network, id, key));
    Some(vec![SignedChange::approved(&approvals)?.to_bytes()])
}

fn title_quota(it: &mut Builder<'_>) -> Option<Requests> {
    let (directory, title) = (it.machine.directory(), it.title.clone());
    let (since, number) = (directory.title(&title)?.since, directory.title_quota_changes(&title));
    let change = TitleChange { title, since, number, valid_until: it.time(600), quota: Quota::OPEN };
    Some(vec![it.mutate(change).sign(&it.machine.network(), &it.fixture.registry).to_bytes()])
}

/// A proposal by member 0, with ordinary values.
pub fn next_proposal(machine: &Machine, change: Change) -> Proposal {
    let revision = machine.governance().revision(&change.subject());
    let expires = machine.progress().agreed_time.later_by(86_400);
    Proposal { author: ReplicaId(0), change, revision, expires, nonce: [0; 16] }
}

/// The proposal, and the approvals that complete its quorum.
pub fn approved(fixture: &Fixture, proposal: Proposal) -> Requests {
    let network = fixture.public.network;
    let approval = governance::Action::Approve(proposal.id(&network));
    let actions = [governance::Action::Propose(Box::new(proposal)), approval.clone(), approval];
    let members = (0..).map(ReplicaId);
    members.zip(actions).map(|(id, action)| action.sign(&network, id, &fixture.identity(id)).to_bytes()).collect()
}

fn proposal(it: &mut Builder<'_>) -> Option<Requests> {
    let mut proposal = next_proposal(it.machine, it.generate()?);
    if it.input.one_in(4) {
        (proposal.revision, proposal.expires) = (it.input.around(proposal.revision), it.time(600));
    }
    Some(approved(it.fixture, proposal))
}

fn withdrawal(it: &mut Builder<'_>) -> Option<Requests> {
    let change = if it.input.one_in(2) { it.generate()? } else { governance::Change::Epoch(examples::refresh()) };
    let proposal = next_proposal(it.machine, change);
    let withdrawal = governance::Action::Withdraw(proposal.id(&it.machine.network()));
    let mut requests = approved(it.fixture, proposal);
    let signed = it.by_quorum(|network, id, key| withdrawal.clone().sign(network, id, key).to_bytes());
    let count = it.input.pick(&[1, 3]);
    requests.truncate(count);
    requests.extend_from_slice(&signed[..count]);
    Some(requests)
}

/// The same statement by a quorum, because most take effect only if several members agree.
fn statement(it: &mut Builder<'_>) -> Option<Requests> {
    let (statement, made) = (it.generate::<Statement>()?, it.time(0));
    let signed = it.by_quorum(|network, member, key| statement.clone().sign(network, Origin { member, made }, key));
    Some(signed.map(|signed| signed.to_bytes()).into())
}

/// A proposal and its author's reason, or a new approval key and its proof.
fn note(it: &mut Builder<'_>) -> Option<Requests> {
    let (member, is_reason) = (ReplicaId(0), !it.input.one_in(4));
    // A recovery stays open.
    let change = ApprovalKeyChange { member, key: key(40).public(), is_recovery: is_reason };
    let proposal = next_proposal(it.machine, Change::ApprovalKey(change));
    let (note, signer) = match is_reason {
        true => (
            Note::Reason { proposal: proposal.id(&it.machine.network()), text: "why".into() },
            it.fixture.identity(member),
        ),
        false => (Note::KeyProof { made: it.time(0) }, key(40)),
    };
    let note = if it.input.one_in(2) { it.mutate(note) } else { note };
    Some(vec![approved(it.fixture, proposal).remove(0), note.sign(&signer).to_bytes()])
}

/// A rejoin of member 3, and an objection to it.
fn objection(it: &mut Builder<'_>) -> Option<Requests> {
    let (network, configuration) = (it.machine.network(), it.machine.configuration());
    let (lost, identity) = (configuration.member(ReplicaId(3))?, it.fixture.identity(ReplicaId(3)));
    let requests = vec![RejoinRequest::new(&network, (lost, configuration.epoch), &identity, &key(41), &key(42))];
    let proposal =
        next_proposal(it.machine, Change::Rejoin(Rejoin { requests, shares_destroyed: false, within: 3600 }));
    let statement = Statement::Objection(Objection { proposal: proposal.id(&network) });
    let origin = Origin { member: ReplicaId(it.input.pick(&[3, 3, 3, 2])), made: it.time(0) };
    let mut requests = approved(it.fixture, proposal);
    requests.truncate(it.input.pick(&[1, 1, 2, 3]));
    requests.push(statement.sign(&network, origin, &it.fixture.identity(origin.member)).to_bytes());
    Some(requests)
}
