//! Updates that owners sign with SIG(0) (RFC 2931, RFC 3007): the message itself is the ordered item, as `nsupdate -k`
//! sent it, and every replica judges it by its own state when it is executed. So nobody need believe the replica that
//! it was given to.
//!
//! The signer is the owner of a KEY record: the title's name, or one beneath it. Which keys of the title may sign,
//! algorithm and tag say ([`SignedUpdate::signer`]): those of its owners, and those that are for some records
//! ([`super::super::protection`]). What they may change is as by [`Action::Set`](super::super::operation::Action::Set).
//!
//! What owners sign as operations has 32 bytes, and a message with its signature's data has more: none passes for the
//! other.
//!
//! # Replays
//!
//! A message names no sequence number, so it could be done again. Two things stop that, whoever brings it:
//!
//! - A message has one encoding ([`crate::zone::sig0`]) and so one digest, which is known as long as the signature
//!   holds (`replica::outcome`): the same bytes are one operation, with one outcome, however often and to whomever they
//!   are sent.
//! - It holds from inception to expiration, in agreed time, and that may be no longer than [`MAX_SIG0_VALIDITY_S`].
//!
//! That is of messages that were ordered. One that was kept back was not, and could undo what its signer has done
//! since. So there is a third rule: an inception may lie no more than [`SIG0_BEHIND_S`] before the latest of those that
//! the same key had accepted for the title (`replica::inceptions`).
//!
//! - It may lie *some* time before: machines that share a key have clocks of their own, and one that is a second late
//!   would be refused whenever it came right after the other. (By rules before [`WITH_CLOCKS_APART`] it is.)
//! - It may be *no longer* than clients wait. `nsupdate` sends a message for twelve seconds and gives it up then. Two
//!   that were signed less than ten seconds apart were under way together, and either order is as good; one that was
//!   given up before the next was signed is void when that is accepted.
//! - It is the *latest* inception, not the last one's: or a row of messages, each a little older, would lead back.
//!
//! What is left: a message that was never ordered, and that its signer has given up, can still be ordered while its
//! signature holds, if the same key had nothing accepted since, or sent that within ten seconds. A prerequisite says
//! what must be so then.
//!
//! # What an update sees
//!
//! What the DNS shows. Of a title in its redemption period nothing is published ([`super::super::expiry`]):
//! prerequisites find no records there, and what its own keys sign is refused until it is renewed.
//!
//! # Deviations
//!
//! - RFC 2931 §3.1: the message is signed for any replica of the network, and for no other receiver: the zone's name
//!   says which.
//! - RFC 3007 §3.1: there is no update policy beside the law of titles. §2: who sent TSIG has no key that replicas
//!   know.
//! - Inception may lie [`SIG0_FUDGE_S`] ahead: agreed time is a little late, and clients' clocks are not those of
//!   replicas.

use std::sync::Arc;

use super::{Records, Scope, UpdateFault, apply, check, names};
use crate::crypto::digest::Digest;
use crate::crypto::ed25519::{PublicKey, Signature};
use crate::directory::Directory;
use crate::directory::apply::Change;
use crate::directory::decide::{Context, decide_records};
use crate::directory::operation::SignedOperation;
use crate::directory::primary::ZoneSource;
use crate::directory::publish::owner_key;
use crate::directory::refusal::Refusal;
use crate::directory::rules::WITH_CLOCKS_APART;
use crate::directory::state::ZoneRegistry;
use crate::directory::title::Title;
use crate::limits::{MAX_SIG0_KEYS, MAX_SIG0_VALIDITY_S, MAX_SIGNED_UPDATE, SIG0_BEHIND_S, SIG0_FUDGE_S};
use crate::time::Timestamp;
use crate::zone::name::Name;
use crate::zone::rrset::Rtype;
use crate::zone::sig0::{Sig0, key_tag};
use crate::zone::update::{self, Update};
use crate::zone::wire::Rcode;

/// What such an operation begins with, where others have the digest of a network.
const MARK: &[u8; 32] = b"torrens: DNS UPDATE with SIG(0) ";

/// Flags of KEY records that `dnssec-keygen` makes: for an entity or a host, a user, a zone (RFC 2535 §3.1.2). They are
/// in the tag.
const FLAGS: [[u8; 2]; 3] = [[2, 0], [0, 0], [1, 0]];

/// An update that somebody signed; whoever it was.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SignedUpdate {
    update: Update,
    sig0: Sig0,
    digest: Digest,
}

/// What an update comes to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decided {
    /// The title of the key that signed, as it was.
    pub title: Arc<Title>,
    pub signer: PublicKey,
    /// None if all is so already.
    pub change: Option<Change>,
}

impl SignedUpdate {
    /// Whether ordered bytes are to be one.
    pub fn is_meant(bytes: &[u8]) -> bool {
        bytes.starts_with(MARK)
    }

    /// A message as it is ordered.
    pub fn to_bytes(message: &[u8]) -> Vec<u8> {
        [MARK, message].concat()
    }

    /// What [`Self::to_bytes`] made; any bytes give a result. It takes no state, and verifies nothing.
    pub fn read(bytes: &[u8]) -> Result<Self, update::Refusal> {
        let refuse = |rcode, why: &str| Err(update::Refusal::new(rcode, why));
        let Some(message) = bytes.strip_prefix(MARK) else { return refuse(Rcode::FORMERR, "not a DNS UPDATE message") };
        if message.len() > MAX_SIGNED_UPDATE {
            return refuse(Rcode::FORMERR, "the update is too large: split it, or send it through `torrens agent`");
        }
        // A reply, or another opcode.
        if message.get(2).is_none_or(|flags| flags >> 3 != update::UPDATE) {
            return refuse(Rcode::FORMERR, "not a DNS UPDATE request");
        }
        let update = update::read(message)?;
        let at = match update.signature {
            Some(update::Signature::Sig0(at)) => at,
            Some(update::Signature::Tsig(_)) => {
                return refuse(Rcode::NOTAUTH, "replicas do not accept TSIG: sign with the title's key using SIG(0)");
            }
            None => return refuse(Rcode::REFUSED, "the update is not signed: pass the title's key to `nsupdate -k`"),
        };
        let Some(sig0) = Sig0::read(message, at) else {
            return refuse(Rcode::FORMERR, "the signature is not a valid SIG(0) record (RFC 2931 §3)");
        };
        if sig0.expiration.checked_sub(sig0.inception).is_none_or(|length| length > MAX_SIG0_VALIDITY_S) {
            return refuse(Rcode::NOTAUTH, "the signature's validity period is empty or longer than ten minutes");
        }
        Ok(Self { update, sig0, digest: SignedOperation::digest_of_bytes(bytes) })
    }

    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Apex of the zone that it names.
    pub fn zone(&self) -> &Name {
        &self.update.zone
    }

    /// The name right below the zone that the signer's lies in, which is the title's.
    pub fn title(&self) -> Option<Name> {
        self.sig0.signer.suffix(self.zone().label_count() + 1)
    }

    /// Seconds since 1970 from which the signature holds.
    pub fn inception(&self) -> u32 {
        self.sig0.inception
    }

    /// The last agreed time at which it may be accepted.
    pub fn valid_until(&self) -> Timestamp {
        Timestamp(1000 * u64::from(self.sig0.expiration))
    }

    pub fn is_too_early(&self, now: Timestamp) -> bool {
        u64::from(self.sig0.inception) > now.seconds() + u64::from(SIG0_FUDGE_S)
    }

    /// The title that the signer's name lies in, and the key of it that signed. The cheap checks come first.
    pub fn signer<'d>(&self, directory: &'d Directory) -> Result<(&'d Arc<Title>, PublicKey), Refusal> {
        let zone = self.registry(directory)?;
        let title = directory.title_in(&zone.apex, &self.sig0.signer).filter(|title| title.is_held());
        let unknown = || UpdateFault::NoSuchKey(self.sig0.signer.clone());
        let title = title.ok_or_else(unknown)?;
        let delegates = title.protected.iter().flat_map(|protected| &protected.protection.delegates);
        let keys = title.owners().iter().copied().chain(delegates.map(|delegate| delegate.key));
        let meant: Vec<PublicKey> = keys.filter(|key| self.may_mean(key)).take(MAX_SIG0_KEYS).collect();
        let first = *meant.first().ok_or_else(unknown)?;
        let signer = meant.into_iter().find(|key| self.is_signed_by(key));
        signer.map(|signer| (title, signer)).ok_or(Refusal::BadSignature { signer: first })
    }

    fn registry<'d>(&self, directory: &'d Directory) -> Result<&'d ZoneRegistry, UpdateFault> {
        let zone = directory.zones().get(&self.update.zone).filter(|zone| zone.source == ZoneSource::Titles);
        zone.ok_or_else(|| UpdateFault::NoSuchZone(self.update.zone.clone()))
    }

    /// Whether algorithm and tag are those of a KEY record with this key.
    fn may_mean(&self, key: &PublicKey) -> bool {
        let mut rdata = owner_key(key).rdatas()[0].clone();
        rdata[3] == self.sig0.algorithm
            && FLAGS.iter().any(|flags| {
                rdata[..2].copy_from_slice(flags);
                key_tag(&rdata) == self.sig0.key_tag
            })
    }

    fn is_signed_by(&self, key: &PublicKey) -> bool {
        let signature = <[u8; 64]>::try_from(self.sig0.signature.as_slice()).map(Signature::from_bytes);
        signature.is_ok_and(|signature| key.verify(&self.sig0.signed, &signature))
    }

    /// Judges it. `latest` gives the latest inception of a title's updates that a key signed, as far as it matters.
    pub fn decide(
        &self,
        directory: &Directory,
        latest: impl FnOnce(&Name, &PublicKey) -> Option<u32>,
        context: Context,
    ) -> Result<Decided, Refusal> {
        let (valid_until, now) = (self.valid_until(), context.now);
        if valid_until < now {
            return Err(Refusal::Expired { valid_until, now });
        }
        let (title, signer) = self.signer(directory)?;
        let sees_published = context.rules >= WITH_CLOCKS_APART;
        let behind = if context.rules >= WITH_CLOCKS_APART { SIG0_BEHIND_S } else { 0 };
        if latest(&title.name, &signer).is_some_and(|latest| self.sig0.inception < latest.saturating_sub(behind)) {
            return Err(UpdateFault::Superseded.into());
        }
        if sees_published {
            title.check_published()?;
        }
        let apex = &self.update.zone;
        let scope = Scope::of(&self.update, apex, |name| {
            name == apex
                || !directory.zones().contains_key(name)
                    && directory.zone_of_title(name).is_some_and(|zone| zone.apex == *apex)
        })?;
        if let Some(other) = scope.changed.as_ref().filter(|changed| **changed != title.name) {
            return Err(Refusal::WrongOwner { name: other.clone(), signer });
        }
        let records = self.records(directory, &scope, |title| !sees_published || title.is_published());
        check(&self.update.prerequisites, &records)?;
        let changes = apply(&self.update.changes, apex, &records)?.changes;
        let change = match changes.is_empty() {
            true => None,
            false => Some(decide_records(title, changes, (signer, self.digest), context)?),
        };
        Ok(Decided { title: Arc::clone(title), signer, change })
    }

    /// All that it may ask for or change: what stands at the names in it. A label of the registry can have thousands of
    /// others.
    fn records(&self, directory: &Directory, scope: &Scope, is_seen: impl Fn(&Title) -> bool) -> Records {
        let mut records = Records::new();
        let names = names(&self.update);
        let titles = scope.titles.iter().filter_map(|name| directory.title(name));
        for title in titles.filter(|title| is_seen(title)) {
            let within = names.iter().filter(|name| name.is_within(&title.name));
            records.extend(within.flat_map(|name| title.records.at(name).iter().cloned()));
            records.insert((title.name.clone(), Rtype::KEY), title.owner_keys());
        }
        let apex = &self.update.zone;
        if let Some(zone) = directory.zones().get(apex).filter(|_| names.contains(apex)) {
            let known = zone.records.iter().filter(|(rtype, _)| [Rtype::SOA, Rtype::NS].contains(rtype));
            records.extend(known.map(|(rtype, rrset)| ((apex.clone(), *rtype), rrset.clone())));
        }
        records
    }
}
