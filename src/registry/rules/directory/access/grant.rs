//! The definition of access to a title. Replicas and clients share it, so a change needs a new protocol version.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Serial;
use super::challenges::ChallengeAliases;
use crate::directory::protection::{Delegate, Party, Protection};
use crate::directory::rrsets::{is_challenge, is_consent};
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::{Rrset, Rtype};

const SSHFP: Rtype = Rtype(44);
const TLSA: Rtype = Rtype(52);

/// What the records of an RRset grant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RecordKind {
    Login,
    HostKey,
    SigningKey,
    TlsKey,
    /// A persistent authorization of an ACME account.
    Consent,
    /// An answer to an ACME challenge.
    Challenge,
    /// A CNAME, DNAME or NS record that lets another name or server answer ACME challenges.
    ChallengeAlias,
    /// Any other NS, DNAME or DS record, or an alias or wildcard that can answer for a key or challenge.
    /// It hands control elsewhere, but is never deleted automatically.
    Referral,
}

impl RecordKind {
    /// Returns `None` for records that give nobody access, unless an [alias](ChallengeAliases::kind) leads to them.
    pub fn of(name: &Name, rtype: Rtype) -> Option<Self> {
        Some(match (name.labels().next()?, rtype) {
            (b"_ssh-user", Rtype::TXT) => Self::Login,
            (b"_ssh-host", Rtype::TXT) | (_, SSHFP) => Self::HostKey,
            (b"_signing", Rtype::TXT) => Self::SigningKey,
            (_, TLSA) => Self::TlsKey,
            _ if is_consent(name) => Self::Consent,
            (_, Rtype::CNAME | Rtype::DNAME | Rtype::NS) if is_challenge(name) => Self::ChallengeAlias,
            _ if is_challenge(name) => Self::Challenge,
            (_, Rtype::NS | Rtype::DNAME | Rtype::DS) => Self::Referral,
            ([b'_', ..] | b"*", Rtype::CNAME) | (b"*", Rtype::TXT) => Self::Referral,
            _ => return None,
        })
    }

    pub fn is_published_key(self) -> bool {
        matches!(self, Self::Login | Self::HostKey | Self::SigningKey | Self::TlsKey)
    }

    pub fn is_acme(self) -> bool {
        matches!(self, Self::Consent | Self::Challenge | Self::ChallengeAlias)
    }

    /// Whether such records are deleted with the key that could write them.
    pub fn is_grant(self) -> bool {
        self != Self::Referral
    }

    /// Whether it is a grant, and not one that every renewal of a certificate writes and deletes.
    pub fn is_lasting_grant(self) -> bool {
        self.is_grant() && self != Self::Challenge
    }

    pub fn noun(self) -> &'static str {
        match self {
            Self::Login => "a login key",
            Self::HostKey => "an SSH host key",
            Self::SigningKey => "a signing key",
            Self::TlsKey => "a TLS key",
            Self::Consent => "an ACME consent",
            Self::Challenge => "an answer to an ACME challenge",
            Self::ChallengeAlias => "an alias of ACME challenges",
            Self::Referral => "a referral",
        }
    }
}

/// One record, whatever its TTL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Record {
    pub name: Name,
    pub rtype: Rtype,
    #[serde(with = "codec::bytes")]
    pub rdata: Vec<u8>,
}

impl Record {
    pub fn id(&self) -> GrantId {
        GrantId::of_record(&self.name, self.rtype, &self.rdata)
    }
}

/// Identifies a record or certificate that a request keeps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct GrantId(#[serde(with = "hex_in_json")] pub [u8; 32]);

impl GrantId {
    pub fn of_record(name: &Name, rtype: Rtype, rdata: &[u8]) -> Self {
        Self(hash("torrens v1 kept record", &[name.as_wire(), &rtype.0.to_be_bytes(), rdata]).0)
    }

    pub fn of_certificate(serial: &Serial) -> Self {
        Self(hash("torrens v1 kept certificate", &[serial]).0)
    }
}

/// One way in which somebody can act for a title.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Grant {
    /// A key of a party, of which `needed` must sign.
    Signer {
        party: Party,
        key: PublicKey,
        needed: u8,
    },
    Delegate(Delegate),
    /// The key that can accept the title.
    Offer(PublicKey),
    Record(RecordKind, Record),
    Certificate(Serial),
}

impl Grant {
    /// Returns `None` for a key, which a request keeps by listing it in its protection.
    pub fn id(&self) -> Option<GrantId> {
        match self {
            Self::Record(_, record) => Some(record.id()),
            Self::Certificate(serial) => Some(GrantId::of_certificate(serial)),
            Self::Signer { .. } | Self::Delegate(_) | Self::Offer(_) => None,
        }
    }
}

/// All access to a title.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Access {
    pub grants: BTreeSet<Grant>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Difference {
    pub added: Vec<Grant>,
    pub removed: Vec<Grant>,
}

impl Access {
    /// Everything except the certificates, which the caller adds.
    pub fn new<'a>(
        protection: &Protection,
        offered_to: Option<PublicKey>,
        records: impl IntoIterator<Item = (&'a (Name, Rtype), &'a Rrset)>,
    ) -> Self {
        let mut grants: BTreeSet<Grant> = protection.delegates.iter().cloned().map(Grant::Delegate).collect();
        grants.extend(offered_to.map(Grant::Offer));
        for (party, set) in protection.sets() {
            grants.extend(set.keys().iter().map(|&key| Grant::Signer { party, key, needed: set.needed() }));
        }
        let records = records.into_iter().flat_map(|((name, rtype), rrset)| {
            rrset.rdatas().iter().map(|rdata| Record { name: name.clone(), rtype: *rtype, rdata: rdata.clone() })
        });
        let records: Vec<Record> = records.collect();
        let aliases = ChallengeAliases::new(&records);
        let grant = |it: Record| {
            let kind = if ChallengeAliases::is_delegated(&protection.delegates, &it.name, it.rtype) {
                aliases.delegated_kind(&it)
            } else {
                aliases.kind(&it.name, it.rtype, &it.rdata)
            };
            Some(Grant::Record(kind?, it))
        };
        grants.extend(records.into_iter().filter_map(grant));
        Self { grants }
    }

    pub fn difference(&self, after: &Self) -> Difference {
        Difference {
            added: after.grants.difference(&self.grants).cloned().collect(),
            removed: self.grants.difference(&after.grants).cloned().collect(),
        }
    }

    /// The records that are deleted with this delegated key, unless they are kept.
    pub fn within_reach(&self, rules: u16, titles: Titles, key: &PublicKey) -> Vec<&Record> {
        let delegations = self.grants.iter().filter_map(|grant| match grant {
            Grant::Delegate(delegate) if delegate.key == *key => Some(delegate),
            _ => None,
        });
        let delegations: Vec<&Delegate> = delegations.collect();
        let records = self.grants.iter().filter_map(|grant| match grant {
            Grant::Record(kind, record) if kind.is_grant() => Some(record),
            _ => None,
        });
        records.filter(|it| delegations.iter().any(|by| by.sweeps(rules, titles, &it.name, it.rtype))).collect()
    }
}

pub(super) mod hex_in_json {
    use data_encoding::HEXLOWER;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(id: &(impl AsRef<[u8]> + Serialize), serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            HEXLOWER.encode(id.as_ref()).serialize(serializer)
        } else {
            id.serialize(serializer)
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>, T: Deserialize<'de> + TryFrom<Vec<u8>>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        if !deserializer.is_human_readable() {
            return Deserialize::deserialize(deserializer);
        }
        let bytes = HEXLOWER.decode(String::deserialize(deserializer)?.as_bytes()).map_err(D::Error::custom)?;
        bytes.try_into().map_err(|_| D::Error::custom(format!("expected {} hexadecimal digits", 2 * size_of::<T>())))
    }
}
