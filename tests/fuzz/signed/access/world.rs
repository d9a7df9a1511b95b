//! Turns intents into signed requests with the client's edit planner, and executes them on the state machine.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use torrens_client::edit::Edit;
use torrens_client::internal::edit::Attempts;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_fuzz_signed::{Pipeline, at_version, key, next_operation, zone_file};
use torrens_machine::fixture::{Fixture, deal};
use torrens_registry::ca::acme::request::tests::{Client, order};
use torrens_registry::ca::acme::{Finalization, Order, consent};
use torrens_registry::directory::delays::Delays;
use torrens_registry::directory::operation::{Action, Operation, RecordChange, SignedOperation};
use torrens_registry::directory::protection::{Delegate, KeySet, Protection};
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_registry::directory::title::Title;
use torrens_registry::directory::update::testing::name;
use torrens_registry::internal::access::{AccessRequest, GrantId, Removal};
use torrens_registry::limits::MAX_RECENT_CHANGES;
use torrens_registry::signing::policy::Policy;
use torrens_zone::rrset::{Rrset, Rtype};

use crate::model::{
    ALIASED, CONSENTS, Intent, Key, LOCK, NAMES, NEW_OWNER, RECOVERY, SCOPES, State, THIEF, TITLE, Text, scope,
};

const DAY: u32 = 86_400;

pub struct World {
    pub pipeline: Pipeline,
    pub version: u16,
    publics: Vec<PublicKey>,
    /// Makes each request unique.
    count: u64,
}

pub fn consent_of(account: Key) -> Text {
    (CONSENTS, consent::text(&name("@"), &Client::new(account).account.uri(&name("@"))))
}

pub fn rrset(text: &str) -> Rrset {
    Rrset::new(Rtype::TXT, 300, vec![[&[text.len() as u8], text.as_bytes()].concat()])
}

fn delegation(delegate: Key) -> Delegate {
    Delegate { key: key(delegate).public(), name: name(scope(delegate)), types: vec![Rtype::TXT] }
}

pub fn signed(operation: Operation, signers: &[Key]) -> Vec<u8> {
    let keys: Vec<_> = signers.iter().copied().map(key).collect();
    operation.sign_by_all(&Vec::from_iter(&keys)).unwrap().to_bytes()
}

impl World {
    /// A title with a recovery key and delegates, in a zone with a decision delay.
    pub fn new(version: u16, owners: &[Key], has_lock: bool) -> Self {
        static FIXTURES: [OnceLock<Fixture>; 2] = [const { OnceLock::new() }; 2];
        let fixture = FIXTURES[usize::from(version >= WITH_ACCESS_CONTROL)].get_or_init(|| {
            let delays = Delays { decision: Some(DAY), setup: 60, ..Delays::default() };
            at_version(deal(&[(&zone_file("names.example."), Policy { delays, ..Policy::default() })]), version)
        });
        let publics = (0..=THIEF + 1).map(|number| key(number).public()).collect();
        let mut world = Self { pipeline: Pipeline::at_genesis(fixture), version, publics, count: 0 };
        let set =
            |keys: &[Key]| KeySet::new(keys.len() as u8, keys.iter().map(|it| key(*it).public()).collect()).unwrap();
        let protection = Box::new(Protection {
            owners: set(owners),
            lock: has_lock.then(|| set(&[LOCK])),
            recovery: Some(set(&[RECOVERY])),
            locks_records: false,
            delay: Some(DAY),
            delegates: SCOPES.iter().filter(|(key, _)| *key != THIEF).map(|(key, _)| delegation(*key)).collect(),
        });
        world.execute(&signed(world.operation(Action::Register), &[0])).unwrap();
        world.execute(&signed(world.operation(Action::Protect { protection }), &[0, 1, LOCK])).unwrap();
        // The alias comes second, because raising the threshold of owners would delete it.
        let alias = Rrset::new(Rtype::CNAME, 300, vec![name(ALIASED).as_wire().to_vec()]);
        let changes = vec![RecordChange::Put { name: name("_acme-challenge.www.alice"), rrset: alias }];
        world.execute(&signed(world.operation(Action::Set { changes }), owners)).unwrap();
        world.pipeline.clock = world.pipeline.clock.later_by(61);
        world
    }

    pub fn title(&self) -> Arc<Title> {
        Arc::clone(self.pipeline.machine.directory().title(&name(TITLE)).unwrap())
    }

    pub fn operation(&self, action: Action) -> Operation {
        let valid_until = self.pipeline.clock.later_by(600 + self.count);
        Operation { valid_until, ..next_operation(&self.pipeline.machine, &name(TITLE), action) }
    }

    fn valid_certificates(&self) -> Vec<[u8; 20]> {
        let (snapshot, title) = (self.pipeline.machine.snapshot(), name(TITLE));
        let serials = snapshot.certificates.of_title(&title).filter_map(|(at, ..)| snapshot.certificates.serial(at));
        serials.filter(|serial| snapshot.revocations.get(serial).is_none()).collect()
    }

    /// Signs a request for the current state, unless there is nothing to do. A client without `attempts` sends a bare
    /// copy, like released agents and drafts.
    pub fn sign(&mut self, intent: &Intent, signers: &[Key], attempts: Option<&mut Attempts>) -> Option<Vec<u8>> {
        self.count += 1;
        let (title, is_new) = (self.title(), self.version >= WITH_ACCESS_CONTROL);
        let (records, mut protection) =
            (title.records.to_map(), Box::new(title.protected.as_ref()?.protection.clone()));
        let edit = |edit: Edit| {
            let changes = Some(edit.changes(&records)).filter(|changes| !changes.is_empty())?;
            let mut operation = self.operation(Action::Set { changes });
            if let Some(attempts) = attempts {
                attempts.bind(&mut operation, edit.intent(), &records);
            }
            Some(signed(operation, signers))
        };
        let action = match intent {
            Intent::Add((at, text)) => return edit(Edit::default().add(name(at), rrset(text))),
            Intent::Remove((at, text)) => return edit(Edit::default().remove(name(at), rrset(text))),
            Intent::Flood(below) => {
                let names = (0..=MAX_RECENT_CHANGES).map(|host| name(&format!("h{host}.{below}")));
                return edit(names.fold(Edit::default(), |edit, name| edit.set(name, rrset(&self.count.to_string()))));
            }
            Intent::Order(_) => {
                let order = order(&["alice.names.example."], self.pipeline.clock.later_by(600));
                let order = Order { number: u128::from(self.count).to_be_bytes(), ..order };
                return Some(Finalization::to_bytes(&Client::new(signers[0]).finalize(&order, "1")));
            }
            Intent::Delegate(delegate) => {
                protection.delegates.push(delegation(*delegate));
                Action::Protect { protection }
            }
            Intent::Undelegate { key: delegate, ends_grants: true } if is_new => {
                let delegates = vec![key(*delegate).public()];
                AccessRequest::Remove(Removal { delegates, ..Removal::default() }).to_action()
            }
            Intent::Undelegate { key: delegate, .. } => {
                protection.delegates.retain(|it| *it != delegation(*delegate));
                Action::Protect { protection }
            }
            Intent::Offer(to) => Action::Transfer { to: key(*to).public() },
            Intent::Cancel => Action::Cancel,
            Intent::VoidDrafts => AccessRequest::VoidDrafts.to_action(),
            Intent::ReportCompromise => {
                Action::RevokeCertificate { serial: self.valid_certificates().pop()?, reason: 1 }
            }
            Intent::Unblock => {
                let blocked = self.pipeline.machine.directory().blocked_keys(&title.name).first()?;
                AccessRequest::UnblockKeys(vec![blocked.key]).to_action()
            }
            Intent::Rescue { delegates, kept } => {
                protection.owners = KeySet::one(key(NEW_OWNER).public());
                protection.delegates = delegates.iter().copied().map(delegation).collect();
                let id = |(at, text): &Text| GrantId::of_record(&name(at), Rtype::TXT, &rrset(text).rdatas()[0]);
                let kept = kept.iter().map(id).collect();
                if is_new {
                    AccessRequest::Stolen { protection, kept }.to_action()
                } else {
                    Action::Protect { protection }
                }
            }
        };
        Some(signed(self.operation(action), signers))
    }

    /// Returns the error code of a refusal.
    pub fn execute(&mut self, request: &[u8]) -> Result<(), &'static str> {
        self.pipeline.force(vec![request.to_vec()]);
        let outcome = self.pipeline.machine.snapshot().outcomes.shared(&SignedOperation::digest_of_bytes(request));
        outcome.expect("an outcome").result.as_ref().map(drop).map_err(|refusal| refusal.code())
    }

    pub fn state(&self) -> State {
        let title = self.title();
        let number = |public: &PublicKey| self.publics.iter().position(|other| other == public).unwrap() as Key;
        let texts = |at: &'static str| {
            let rdatas = title.records.at(&name(at)).iter().flat_map(|(_, rrset)| rrset.rdatas());
            rdatas.map(move |rdata| (at, String::from_utf8_lossy(&rdata[1..]).into_owned()))
        };
        State {
            owners: BTreeSet::from_iter(title.owners().iter().map(number)).into_iter().collect(),
            delegates: title
                .protected
                .iter()
                .flat_map(|it| &it.protection.delegates)
                .map(|it| number(&it.key))
                .collect(),
            records: NAMES.into_iter().flat_map(texts).collect(),
            offer: title.offered_to.as_ref().map(number),
            certificates: self.valid_certificates().len(),
        }
    }
}
