//! Finds the keys that former members could use, and starts their replacement.

use crate::ca::issuers::label;
use crate::governance::changes::kind;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::{AuthoritySet, Issuer, IssuerKey, IssuerStatus, RollIssuer};
use torrens_registry::governance::epochs::{Epochal, Exposure, Held, KeyExposure, KeyRange};
use torrens_registry::internal::KeyOwner;
use torrens_registry::signing::keyring::KeyRing;
use torrens_registry::signing::keys::KeyNumber;

/// The issuer that still needs the RSA key.
pub(crate) fn rsa_issuer(set: &AuthoritySet) -> Option<&Issuer> {
    set.issuers.iter().find(|issuer| issuer.key == IssuerKey::Rsa && issuer.status != IssuerStatus::Retired)
}

fn number_of(issuer: &Issuer) -> Option<KeyNumber> {
    KeyNumber::from_label(&label(issuer.key)?)
}

impl Snapshot {
    pub(crate) fn held(&self) -> Held<'_> {
        let keys =
            KeyRange { next_key: self.keys().next_number(), next_offline_key: self.authorities().roots.len() as u32 };
        let (membership, committee) = (&self.configuration().membership, self.rules.committee());
        Held { membership, committee, exposure: &self.epochs().exposure, keys }
    }
}

impl Machine {
    /// Starts a new issuer if the newest one is exposed, or has the RSA key, which newcomers get no share of.
    pub(crate) fn replace_exposed_keys(&mut self, has_other_members: bool, executed: &mut Executed) {
        let (set, exposure) = (self.authorities(), &self.core.epochs.exposure);
        let newest = set.pending().unwrap_or(set.active());
        if exposure.is_exposed(number_of(newest)) || has_other_members && newest.key == IssuerKey::Rsa {
            let change = Change::RollIssuer(RollIssuer { keep_key: false });
            // If no root can certify one, the key stays listed as exposed.
            if let Ok(roll) = kind(&change).and_then(|it| it.check(self, self.core.progress.agreed_time).map(|()| it)) {
                roll.apply(self, executed);
            }
        }
        if self.core.epochs.exposure.exposed.is_some() {
            self.change_epochs(executed, |epochs| epochs.is_replacing_keys = true);
        }
    }

    /// Starts a rollover in each zone that has an exposed key, as soon as its ring allows one.
    pub(crate) fn roll_exposed_zone_keys(&mut self, executed: &mut Executed) {
        let is_exposed = |label| self.core.epochs.exposure.is_exposed(KeyNumber::from_label(&label));
        let rings = self.zones.iter().map(|(apex, zone)| (apex, zone.key_ring()));
        let exposed: Vec<_> = rings.filter(|(_, ring)| ring.labels().into_iter().any(is_exposed)).collect();
        if exposed.is_empty() {
            return self.change_epochs(executed, |epochs| epochs.is_replacing_keys = false);
        }
        let rolled = exposed.into_iter().filter(|(_, ring)| !ring.is_rolling()).filter_map(|(apex, ring)| {
            let mut ring = KeyRing::clone(ring);
            ring.roll(false).ok().map(|()| (apex.clone(), ring))
        });
        for (apex, ring) in rolled.collect::<Vec<_>>() {
            self.set_key_ring(&apex, ring, executed);
        }
    }
}

/// The keys that are still trusted and of which former members have shares under `exposure`.
pub(crate) fn keys_in_use(snapshot: &Snapshot, exposure: &Exposure) -> Vec<(KeyExposure, KeyOwner)> {
    let mut keys = Vec::new();
    let mut add = |key: String, owner: KeyOwner, exposed: bool, holders: usize, remedy: &str| {
        let (former_holders, remedy) = ((!exposed).then_some(holders), exposed.then(|| remedy.to_owned()));
        keys.extend((exposed || holders > 0).then_some((KeyExposure { key, exposed, former_holders, remedy }, owner)));
    };
    let mut add_number = |key, owner, number, remedy| {
        add(key, owner, exposure.is_exposed(number), exposure.former_holders(number), remedy)
    };
    for key in ["the state root key", "the sealing key"] {
        add_number(key.into(), KeyOwner::default(), snapshot.epochs().head_key_number, "an epoch change replaces it");
    }
    for (apex, ring) in snapshot.key_rings() {
        for key in ring.key_set().key_signers {
            let remedy = "a rollover replaces it, which `torrens zone keys` shows";
            let owner = KeyOwner { zone: Some(apex.clone()), ..KeyOwner::default() };
            add_number(format!("key {} of {apex}", key.tag), owner, KeyNumber::from_label(&key.label), remedy);
        }
    }
    let set = snapshot.authorities();
    let is_trusted = |issuer: &&Issuer| {
        issuer.revoked.is_none() && set.expires(issuer).is_some_and(|end| end > snapshot.progress.agreed_time)
    };
    for issuer in set.issuers.iter().filter(is_trusted) {
        let remedy = match issuer.status {
            IssuerStatus::Superseded | IssuerStatus::Retired => "revoke it with `torrens proposal new revoke-issuer`",
            _ => "have the root certify the next issuer with `torrens root sign`, then revoke this one",
        };
        let owner = KeyOwner { issuer: Some(issuer.number), ..KeyOwner::default() };
        add_number(format!("the key of issuer {}", issuer.number), owner, number_of(issuer), remedy);
    }
    for root in set.trusted_roots().filter(|root| !set.is_outside(root.number)) {
        let groups = exposure.watched.iter().filter(|group| root.number < group.keys.next_offline_key);
        let holders = groups.map(|group| group.departed().len()).max().unwrap_or(0);
        // `exposure` assumes that newcomers hold every root. The snapshot knows better, except about a future epoch.
        let known = snapshot.departed_founders(root).filter(|_| *exposure == snapshot.epochs().exposure);
        let (holders, suffice) = known.unwrap_or((holders, true));
        let remedy =
            "if those members held its shares, replace it, starting with `torrens root request DIR --new-root`";
        add(
            format!("the key of root {}", root.number),
            KeyOwner { root: Some(root.number), ..KeyOwner::default() },
            suffice && exposure.is_offline_key_exposed(root.number),
            holders,
            remedy,
        );
    }
    keys
}
