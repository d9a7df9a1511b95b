//! What readers see follows from what was ordered.
//!
//! - Zones with equal serials are identical on all replicas.
//! - A speculative version has the published serial, and otherwise the content of the next version.
//! - Every operation has the same outcome everywhere, and only submitted operations take effect.
//! - An independent model executes the operations by position. It must reach the same outcomes, and in the end every replica
//!   must serve the model's addresses.

use std::collections::{BTreeMap, BTreeSet};

use super::{Checker, Seats, Sight};
use crate::adversary::spenders::title_of;
use crate::operation::{Act, Submitted, next_key};
use crate::plan::Plan;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_machine::machine::Snapshot;
use torrens_registry::protocol::outcome::Outcome;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::{NodeRef, SignedZone};
use torrens_zone::view::View;

#[derive(Default)]
pub struct Served {
    /// The seats that a Byzantine replica has had in any epoch.
    byzantine: ReplicaSet,
    has_proposals: bool,
    /// The sealing key may be replaced, after which envelopes for the old one are refused.
    has_epochs: bool,
    apexes: BTreeSet<Name>,
    zones: BTreeMap<(Name, u32), (ReplicaId, Digest)>,
    /// Like `zones`, without the SOA and ZONEMD records and the bytes of signatures.
    contents: BTreeMap<(Name, u32), (ReplicaId, Digest)>,
    outcomes: BTreeMap<Digest, Outcome>,
    submitted: BTreeMap<Digest, Submitted>,
    /// The requests that the model does not cover.
    scripted: BTreeSet<Digest>,
    /// The operation in each envelope.
    envelopes: BTreeMap<Digest, Digest>,
}

impl Checker for Served {
    fn name(&self) -> &'static str {
        "served"
    }

    fn enter_epoch(&mut self, _: u64, seats: &Seats) {
        self.byzantine = self.byzantine.union(seats.byzantine);
    }

    fn scripted(&mut self, request: Digest) {
        self.scripted.insert(request);
    }

    fn forget_after(&mut self, position: u64) {
        self.outcomes.retain(|_, outcome| outcome.position <= position);
        (self.zones, self.contents) = Default::default();
    }

    fn see(&mut self, sight: &Sight<'_>) -> Result<(), String> {
        match sight {
            Sight::Submitted(submitted) => {
                self.envelopes.extend(submitted.envelope.map(|envelope| (envelope, submitted.digest)));
                self.submitted.insert(submitted.digest, (*submitted).clone());
            }
            Sight::Exposed { by, snapshot, view } => {
                self.zones(*by, view)?;
                self.outcomes(*by, snapshot)?;
            }
            Sight::Final { by, snapshot, view } => {
                self.zones(*by, view)?;
                self.outcomes(*by, snapshot)?;
                self.model(*by, view)?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// What the model knows of a title.
struct Title {
    owner: [u8; 32],
    sequence: u64,
    www: Option<u8>,
}

impl Served {
    pub fn new(plan: &Plan, has_epochs: bool) -> Self {
        Self { has_proposals: has_epochs || plan.has_proposals(), has_epochs, ..Self::default() }
    }

    /// Whether a Byzantine replica registered this title for itself.
    fn is_byzantine(&self, title: &Name) -> bool {
        title.parent().is_some_and(|zone| self.byzantine.iter().any(|id| title_of(id, &zone) == *title))
    }

    fn zones(&mut self, by: ReplicaId, view: &View) -> Result<(), String> {
        for (apex, zone) in &view.zones {
            let Some(serial) = zone.serial() else { return Err(format!("{by} serves {apex} without a serial")) };
            self.apexes.insert(apex.clone());
            let nodes: Vec<&[u8]> = zone.nodes().map(NodeRef::as_bytes).collect();
            let digest = hash("torrens simulated zone", &nodes);
            let (first, expected) = *self.zones.entry((apex.clone(), serial)).or_insert((by, digest));
            if expected != digest {
                return Err(format!("{by} and {first} serve different zones {apex} with serial {serial}"));
            }
            self.contents(by, apex, serial, zone)?;
        }
        for (apex, zone) in &view.early {
            let published = view.zones.get(apex).and_then(|zone| zone.serial());
            let serial = published
                .filter(|_| zone.serial() == published)
                .ok_or("precomputed answers have a different serial")?;
            self.contents(by, apex, serial.wrapping_add(1), zone)?;
        }
        Ok(())
    }

    /// All replicas show the same content for this version, whether it is speculative or published.
    fn contents(&mut self, by: ReplicaId, apex: &Name, serial: u32, zone: &SignedZone) -> Result<(), String> {
        let mut records = Vec::new();
        for node in zone.nodes() {
            let is_versions = |rtype| [Rtype::SOA, Rtype::ZONEMD].contains(&rtype) && node.owner() == apex.as_ref();
            for rrset in node.rrsets().filter(|rrset| !is_versions(rrset.rtype)) {
                let is_signed: &[u8] = if rrset.rrsig().is_some() { b"signed" } else { b"unsigned" };
                records.extend([node.owner().as_wire(), rrset.wire(false), is_signed]);
            }
        }
        let digest = hash("torrens simulated content", &records);
        let (first, expected) = *self.contents.entry((apex.clone(), serial)).or_insert((by, digest));
        if expected != digest {
            return Err(format!("{by} and {first} serve different records for version {serial} of {apex}"));
        }
        Ok(())
    }

    fn outcomes(&mut self, by: ReplicaId, snapshot: &Snapshot) -> Result<(), String> {
        for digest in snapshot.outcomes.digests() {
            let outcome = snapshot.outcomes.get(&digest).ok_or("a listed outcome is missing")?;
            let is_opened = |inside: &&Digest| {
                !self.has_epochs || outcome.result.is_ok() || snapshot.outcomes.get(inside) == Some(outcome)
            };
            if let Some(inside) = self.envelopes.get(&digest).filter(is_opened) {
                if snapshot.outcomes.get(inside) != Some(outcome) {
                    return Err(format!(
                        "{by} has different outcomes for sealed operation {digest} and for its plaintext"
                    ));
                }
                continue;
            }
            // Byzantine replicas make operations too, which may change only their own titles.
            // The outcomes of operators' actions and of replicas' statements name the root or an apex. The
            // scenario with prefixes checks its own operations.
            let is_governance = |name: &Name| {
                self.has_proposals && (name.is_root() || Prefix::of_name(name).is_some() || self.apexes.contains(name))
            };
            let is_harmless = outcome
                .result
                .as_ref()
                .ok()
                .is_none_or(|accepted| self.is_byzantine(&accepted.title) || is_governance(&accepted.title));
            if !self.submitted.contains_key(&digest) && !self.scripted.contains(&digest) && !is_harmless {
                return Err(format!("{by} executed operation {digest}, which no client submitted"));
            }
            let first = self.outcomes.entry(digest).or_insert_with(|| outcome.clone());
            if first != outcome {
                return Err(format!("{by} has {outcome:?} for {digest}, another has {first:?}"));
            }
        }
        Ok(())
    }

    /// Executes all operations on the model, and compares the result with what `by` serves.
    fn model(&self, by: ReplicaId, view: &View) -> Result<(), String> {
        // Byzantine replicas' sealed operations have the same outcome under a second digest that the checker does not know.
        let mut seen = BTreeMap::new();
        let is_copy = |seen: &mut BTreeMap<u64, Outcome>, digest: &Digest, outcome: &Outcome| {
            !self.submitted.contains_key(digest)
                && seen.insert(outcome.position, outcome.clone()).is_some_and(|first| first == *outcome)
        };
        let outcomes: Vec<_> =
            self.outcomes.iter().filter(|(digest, outcome)| !is_copy(&mut seen, digest, outcome)).collect();
        let ordered: BTreeMap<u64, (Option<&Submitted>, bool)> = outcomes
            .iter()
            .copied()
            .map(|(digest, outcome)| (outcome.position, (self.submitted.get(digest), outcome.result.is_ok())))
            .collect();
        let misplaced = |position: &u64| outcomes.iter().filter(|(_, it)| it.position == *position).count() != 1;
        if ordered.len() != outcomes.len() || !ordered.keys().copied().eq(1..=ordered.len() as u64) {
            let position = (1..).find(misplaced).expect("the outcomes are finite");
            let found: Vec<_> = outcomes.iter().filter(|(_, it)| it.position == position).collect();
            return Err(format!("position {position} of {} has the outcomes {found:?}", outcomes.len()));
        }
        let mut titles: BTreeMap<&Name, Title> = BTreeMap::new();
        for (position, (submitted, accepted)) in ordered {
            let Some(submitted) = submitted else { continue };
            if decide(&mut titles, submitted) != accepted {
                return Err(format!("position {position}, {:?}: accepted is {accepted}", submitted.act));
            }
        }
        for (name, title) in titles {
            let shown = address(view, name);
            if shown != title.www {
                return Err(format!("{by} serves www.{name} {shown:?}, but the ordered value is {:?}", title.www));
            }
        }
        Ok(())
    }
}

/// Applies the operation if it is valid. Returns whether it was.
fn decide<'a>(titles: &mut BTreeMap<&'a Name, Title>, submitted: &'a Submitted) -> bool {
    let Submitted { title, owner, act, sequence, .. } = submitted;
    match (titles.get_mut(title), act) {
        (None, Act::Register) => {
            titles.insert(title, Title { owner: *owner, sequence: 0, www: None });
            true
        }
        (_, Act::Register) => false,
        (Some(found), _) if found.owner == *owner && found.sequence + 1 == *sequence => {
            found.sequence = *sequence;
            match act {
                Act::Set(last) => found.www = Some(*last),
                Act::Rekey(number) => found.owner = next_key(*number).public().0,
                _ => {}
            }
            true
        }
        _ => false,
    }
}

/// The last octet of the address of the title's `www`.
pub(crate) fn address(view: &View, title: &Name) -> Option<u8> {
    let www = Name::parse("www", Some(title)).ok()?;
    let set = view.zone_for(&www)?.rrset(&www, Rtype::A)?;
    set.rdatas().next()?.last().copied()
}
