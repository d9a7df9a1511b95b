//! A DNS response with the records of all its sections, for referrals and denials. Nothing in it is validated.

use std::net::SocketAddr;

use rand_core::{OsRng, RngCore};

use super::dns_query::{query, send};
use torrens_registry::signing::rrsig::{Validity, key_tag, signer_of, validity_of, verify_with_dnskey};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::wire::{CLASS_IN, HEADER, Reader, name_at, uncompressed};

/// In the third byte of the header (RFC 1035 §4.1.1).
const RESPONSE: u8 = 0x80;
const AUTHORITATIVE: u8 = 0x04;
const RECURSION_DESIRED: u8 = 0x01;
const NXDOMAIN: u8 = 3;

pub struct Response {
    pub is_authoritative: bool,
    pub is_name_error: bool,
    records: Vec<Record>,
}

struct Record {
    owner: Name,
    rtype: Rtype,
    ttl: u32,
    rdata: Vec<u8>,
}

impl Response {
    /// Returns `None` unless the server responds with NOERROR or NXDOMAIN.
    pub async fn from_server(server: SocketAddr, name: &Name, rtype: Rtype) -> Option<Self> {
        Self::parse(&send(server, &query(OsRng.next_u32() as u16, name, rtype)).await?)
    }

    /// Like [`Self::from_server`], with recursion.
    pub async fn from_resolver(resolver: SocketAddr, name: &Name, rtype: Rtype) -> Option<Self> {
        let mut query = query(OsRng.next_u32() as u16, name, rtype);
        query[2] |= RECURSION_DESIRED;
        Self::parse(&send(resolver, &query).await?)
    }

    pub fn parse(message: &[u8]) -> Option<Self> {
        let (header, body) = message.split_first_chunk::<HEADER>()?;
        let code = header[3] & 0xf;
        if header[2] & RESPONSE == 0 || ![0, NXDOMAIN].contains(&code) || header[4..6] != [0, 1] {
            return None;
        }
        let count: usize = header[6..].as_chunks().0.iter().map(|it| usize::from(u16::from_be_bytes(*it))).sum();
        let (mut rest, mut records) = (Reader(body), Vec::new());
        rest.question().ok()?;
        for _ in 0..count {
            let owner = name_at(message, message.len() - rest.0.len())?.0.as_ref().to_name();
            let record = rest.record().ok()?;
            let end = message.len() - rest.0.len();
            if record.class == CLASS_IN {
                let rdata = uncompressed(message, end - record.rdata.len(), end, record.rtype)?;
                records.push(Record { owner, rtype: record.rtype, ttl: u32::from_be_bytes(record.ttl), rdata });
            }
        }
        Some(Self { is_authoritative: header[2] & AUTHORITATIVE != 0, is_name_error: code == NXDOMAIN, records })
    }

    /// The owner and data of each record of this type.
    pub fn of_type(&self, rtype: Rtype) -> impl Iterator<Item = (&Name, &[u8])> {
        self.records.iter().filter(move |it| it.rtype == rtype).map(|it| (&it.owner, &it.rdata[..]))
    }

    pub fn rrset(&self, owner: &Name, rtype: Rtype) -> Option<Rrset> {
        let records = self.records.iter().filter(|it| it.rtype == rtype && it.owner == *owner);
        let ttl = records.clone().map(|it| it.ttl).max()?;
        Some(Rrset::new(rtype, ttl, records.map(|it| it.rdata.clone()).collect()))
    }

    /// The validity period of a correct signature over this RRset by one of the zone's `keys`.
    pub fn signature(&self, owner: &Name, rtype: Rtype, zone: &Name, keys: &[Vec<u8>]) -> Option<Validity> {
        let mut rrset = self.rrset(owner, rtype)?;
        self.of_type(Rtype::RRSIG).filter(|(name, _)| *name == owner).find_map(|(_, rrsig)| {
            // Servers lower the TTLs in a denial (RFC 9077), so the original one counts.
            rrset.ttl = u32::from_be_bytes(*rrsig.get(4..)?.first_chunk()?);
            validity_of(rrsig).filter(|_| keys.iter().any(|key| verify_with_dnskey(owner, &rrset, rrsig, zone, key)))
        })
    }

    /// The validity period of a signature over this RRset that names `key`. The signature is not verified.
    pub fn claimed_signature(&self, owner: &Name, rtype: Rtype, key: &[u8]) -> Option<Validity> {
        let signer = (*key.get(3)?, key_tag(key));
        let is_by_key = |rrsig: &[u8]| rrsig.starts_with(&rtype.0.to_be_bytes()) && signer_of(rrsig) == Some(signer);
        let (_, rrsig) = self.of_type(Rtype::RRSIG).find(|(name, rrsig)| *name == owner && is_by_key(rrsig))?;
        validity_of(rrsig)
    }
}
