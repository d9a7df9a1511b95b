//! Who can do what with one title. The model applies what each request means, and knows nothing of copies or conflicts.

use std::collections::{BTreeMap, BTreeSet};

/// The seed of a key.
pub type Key = u8;
pub const LOCK: Key = 2;
pub const RECOVERY: Key = 3;
pub const NEW_OWNER: Key = 4;
pub const AGENT: Key = 5;
pub const THIEF: Key = 9;

pub const LOGINS: &str = "_ssh-user.alice";
pub const CONSENTS: &str = "_validation-persist.alice";
pub const CHALLENGES: &str = "_acme-challenge.alice";
pub const TITLE: &str = "alice";
/// The target of a challenge alias.
pub const ALIASED: &str = "auth.alice";
pub const NAMES: [&str; 5] = [LOGINS, CONSENTS, CHALLENGES, ALIASED, TITLE];

/// The name for whose TXT records each key can be delegated.
pub const SCOPES: [(Key, &str); 6] =
    [(AGENT, CHALLENGES), (6, LOGINS), (7, CONSENTS), (8, TITLE), (THIEF, LOGINS), (10, ALIASED)];

/// A TXT record's name and text.
pub type Text = (&'static str, String);

#[derive(Clone, Debug)]
pub enum Intent {
    Add(Text),
    Remove(Text),
    /// Writes more RRsets below this name than a title remembers.
    Flood(&'static str),
    Delegate(Key),
    Undelegate {
        key: Key,
        ends_grants: bool,
    },
    Offer(Key),
    Cancel,
    VoidDrafts,
    /// An ACME order, by the account with this consent. All certificates are for one key.
    Order(Text),
    ReportCompromise,
    Unblock,
    Rescue {
        delegates: BTreeSet<Key>,
        kept: BTreeSet<Text>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fault {
    Unauthorized,
    RecordLost,
    RecordReturned,
    DelegateLost,
    DelegateRemains,
    RequestReplaced,
    VoidDraftApplied,
    CompromisedKeyCertified,
    WrongCertificates,
    RemovalDelayed,
    NeedlessConflict,
    RescueBlocked,
    ThiefKeepsAccess,
}

/// What anyone can observe.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct State {
    /// All must sign.
    pub owners: Vec<Key>,
    pub delegates: BTreeSet<Key>,
    pub records: BTreeSet<Text>,
    pub offer: Option<Key>,
    pub certificates: usize,
}

#[derive(Default)]
pub struct Model {
    pub state: State,
    pub faults: BTreeSet<Fault>,
    /// The number of accepted requests. The remaining numbers are its values after the last such event.
    pub version: u64,
    by_owners: u64,
    voided: u64,
    written: BTreeMap<&'static str, u64>,
    undelegated: BTreeMap<Key, u64>,
    is_blocked: bool,
}

pub fn scope(key: Key) -> &'static str {
    SCOPES.iter().find(|(other, _)| *other == key).expect("a delegated key").1
}

/// Whether the record grants nothing, even if another title's alias leads to it.
fn is_ordinary((name, text): &Text) -> bool {
    *name == TITLE && text.len() != 43
}

impl Model {
    fn is_by_owners(&self, signers: &[Key]) -> bool {
        self.state.owners.iter().all(|owner| signers.contains(owner))
    }

    fn parties(&self, signers: &[Key]) -> usize {
        usize::from(self.is_by_owners(signers)) + signers.iter().filter(|key| [LOCK, RECOVERY].contains(key)).count()
    }

    fn permits(&self, intent: &Intent, signers: &[Key]) -> bool {
        match intent {
            Intent::Add((name, _)) | Intent::Remove((name, _)) | Intent::Flood(name) => {
                let mut scopes = signers.iter().filter(|key| self.state.delegates.contains(key)).map(|key| scope(*key));
                self.is_by_owners(signers)
                    || scopes.any(|scope| scope == *name || scope == TITLE && [CHALLENGES, ALIASED].contains(name))
            }
            Intent::Order(consent) => self.state.records.contains(consent),
            Intent::Cancel | Intent::VoidDrafts => self.parties(signers) > 0,
            Intent::Rescue { .. } => self.parties(signers) > 1,
            _ => self.is_by_owners(signers),
        }
    }

    fn require(&mut self, holds: bool, fault: Fault) {
        self.faults.extend((!holds).then_some(fault));
    }

    /// Applies a request that was signed at version `seen`.
    pub fn accept(&mut self, intent: &Intent, signers: &[Key], seen: u64) {
        let (is_by_owners, is_joint) = (self.is_by_owners(signers), self.parties(signers) > 1);
        self.require(self.permits(intent, signers), Fault::Unauthorized);
        self.require(!is_by_owners || is_joint || self.voided <= seen, Fault::VoidDraftApplied);
        self.version += 1;
        if is_by_owners || is_joint {
            self.by_owners = self.version;
        }
        let written: &[&str] = match intent {
            Intent::Add((name, _)) | Intent::Remove((name, _)) => &[name],
            Intent::Flood(_) | Intent::Undelegate { .. } | Intent::VoidDrafts | Intent::Rescue { .. } => &NAMES,
            _ => &[],
        };
        self.written.extend(written.iter().map(|name| (*name, self.version)));
        if is_joint {
            self.state.offer = None;
        }
        match intent {
            Intent::Add(text) => self.state.records.extend([text.clone()]),
            Intent::Remove(text) => self.state.records.retain(|other| other != text),
            Intent::Delegate(key) if self.undelegated.get(key) <= Some(&seen) => self.state.delegates.extend([key]),
            Intent::Undelegate { key, ends_grants } => {
                self.undelegated.insert(*key, self.version);
                if self.state.delegates.remove(key) && *ends_grants {
                    let reach: &[&str] =
                        if scope(*key) == TITLE { &[CHALLENGES, ALIASED, TITLE] } else { &[scope(*key)] };
                    self.state.records.retain(|text| is_ordinary(text) || !reach.contains(&text.0));
                }
            }
            Intent::Offer(to) => {
                let replaced = self.state.offer.replace(*to);
                self.require(replaced.is_none_or(|replaced| replaced == *to), Fault::RequestReplaced);
            }
            Intent::Cancel => self.state.offer = None,
            Intent::VoidDrafts if is_by_owners => self.voided = self.version,
            Intent::Order(_) => {
                self.require(!self.is_blocked, Fault::CompromisedKeyCertified);
                self.state.certificates += 1;
            }
            Intent::ReportCompromise => (self.is_blocked, self.state.certificates) = (true, 0),
            Intent::Unblock => self.is_blocked = false,
            Intent::Rescue { delegates, kept } => {
                (self.state.owners, self.state.certificates) = (vec![NEW_OWNER], 0);
                self.state.delegates.retain(|key| delegates.contains(key));
                self.state.records.retain(|text| is_ordinary(text) || kept.contains(text));
            }
            Intent::Flood(_) | Intent::Delegate(_) | Intent::VoidDrafts => {}
        }
    }

    /// Checks that a refusal has a reason. `is_final`: the client has no stronger form of the request.
    pub fn refuse(&mut self, intent: &Intent, (signers, seen): (&[Key], u64), is_final: bool) {
        let is_undisturbed = self.is_by_owners(signers) && self.by_owners <= seen;
        match intent {
            Intent::Rescue { .. } => self.require(false, Fault::RescueBlocked),
            _ if !self.permits(intent, signers) => {}
            Intent::Undelegate { .. } => self.require(!is_undisturbed, Fault::RemovalDelayed),
            Intent::Remove(_) if is_final && is_undisturbed => self.require(false, Fault::RemovalDelayed),
            Intent::Add((name, _)) | Intent::Remove((name, _)) => {
                self.require(self.written.get(name) > Some(&seen), Fault::NeedlessConflict);
            }
            Intent::Order(_) => self.require(self.is_blocked, Fault::WrongCertificates),
            _ => {}
        }
    }

    /// Compares the replicas' state with the model's, and continues from theirs.
    pub fn compare(&mut self, found: &State) {
        let expected = std::mem::replace(&mut self.state, found.clone());
        let is_rescued = expected.owners == [NEW_OWNER];
        let excess = |fault| if is_rescued { Fault::ThiefKeepsAccess } else { fault };
        self.require(found.owners == expected.owners, Fault::Unauthorized);
        self.require(found.records.is_superset(&expected.records), Fault::RecordLost);
        self.require(found.records.is_subset(&expected.records), excess(Fault::RecordReturned));
        self.require(found.delegates.is_superset(&expected.delegates), Fault::DelegateLost);
        self.require(found.delegates.is_subset(&expected.delegates), excess(Fault::DelegateRemains));
        self.require(found.offer == expected.offer, excess(Fault::RequestReplaced));
        self.require(found.certificates == expected.certificates, excess(Fault::WrongCertificates));
    }
}
