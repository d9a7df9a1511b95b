//! Validates a secondary's proofs that names do not exist (RFC 4035 §5.4, RFC 5155 §8.4).
//!
//! A server that rebuilds the chain can get a single link wrong. Each query therefore uses a name that no link seen so far
//! covers. That visits all of a small NSEC3 chain, and a different sample of a large one in each run.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use data_encoding::BASE32_DNSSEC;
use rand_core::{OsRng, RngCore};
use tokio::time::Instant;

use super::{Verdict, is_older};
use crate::limits::{DENIAL_CANDIDATES, DENIAL_CHECK_MS, MAX_DENIAL_QUERIES};
use crate::relying::dns_response::Response;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::nsec3::Parameters;
use torrens_zone::wire::name_at;

type Fault = (Verdict, String);

/// Validated links of one chain.
#[derive(Default)]
struct Links {
    is_hashed: bool,
    /// By owner name.
    next: BTreeMap<Name, Name>,
}

pub(super) async fn check(server: SocketAddr, zone: &Name, keys: &[Vec<u8>], now: Timestamp) -> Result<(), Fault> {
    let deadline = Instant::now() + Duration::from_millis(DENIAL_CHECK_MS);
    let label = |_| format!("{:016x}", OsRng.next_u64());
    let mut names = (0..DENIAL_CANDIDATES).map(label).filter_map(|label| zone.child(label.as_bytes()).ok());
    let mut seen = Links::default();
    for _ in (0..MAX_DENIAL_QUERIES).take_while(|_| Instant::now() < deadline) {
        let Some(name) = names.find(|name| !seen.covers(name, zone)) else { break };
        let response = match Response::from_server(server, &name, Rtype::A).await {
            Some(response) if response.rrset(zone, Rtype::DNAME).is_none() => response,
            None if seen.next.is_empty() => return Err((Verdict::Withholding, format!("does not answer for {name}"))),
            // A DNAME leaves nothing to deny, and later silence may be a rate limit.
            _ => break,
        };
        let mut links = Links::validate(&response, zone, keys, now)?;
        if !links.covers(&name, zone) || response.is_name_error && !links.excludes_wildcard(zone) {
            return Err((Verdict::Forging, format!("denies {name} without a complete proof")));
        }
        seen.is_hashed = links.is_hashed;
        seen.next.append(&mut links.next);
    }
    Ok(())
}

impl Links {
    fn validate(response: &Response, zone: &Name, keys: &[Vec<u8>], now: Timestamp) -> Result<Self, Fault> {
        let is_hashed = response.of_type(Rtype::NSEC3).next().is_some();
        let (rtype, mut next) = (if is_hashed { Rtype::NSEC3 } else { Rtype::NSEC }, BTreeMap::new());
        for (owner, rdata) in response.of_type(rtype).filter(|(owner, _)| owner.is_within(zone)) {
            let Some(validity) = response.signature(owner, rtype, zone, keys) else {
                let is_opt_out = is_hashed && rdata.get(1) == Some(&1);
                let hint = if is_opt_out { "; PowerDNS does this with opt-out (docs/operators/nsec3.md)" } else { "" };
                return Err((
                    Verdict::Forging,
                    format!("denies names with an invalid {rtype} record at {owner}{hint}"),
                ));
            };
            if is_older(validity.expiration, now.seconds() as u32) {
                return Err((Verdict::Lagging, format!("the RRSIG of {owner} {rtype} has expired")));
            }
            let successor = match is_hashed {
                // The cluster uses SHA-1 without a salt.
                true => rdata.get(6..26).and_then(|hash| zone.child(BASE32_DNSSEC.encode(hash).as_bytes()).ok()),
                false => name_at(rdata, 0).map(|(name, _)| name.as_ref().to_name()),
            };
            next.extend(successor.map(|successor| (owner.clone(), successor)));
        }
        Ok(Self { is_hashed, next })
    }

    fn position(&self, name: &Name, zone: &Name) -> Name {
        let hashed = self.is_hashed.then(|| Parameters::default().owner(name.as_ref(), zone.as_ref())).flatten();
        hashed.map_or_else(|| name.clone(), |hashed| hashed.as_ref().to_name())
    }

    fn covers(&self, name: &Name, zone: &Name) -> bool {
        let at = &self.position(name, zone);
        let link = self.next.range::<Name, _>(..at).next_back().or(self.next.last_key_value());
        link.is_some_and(|(owner, next)| if owner < next { owner < at && at < next } else { owner < at || at < next })
    }

    fn excludes_wildcard(&self, zone: &Name) -> bool {
        let has_encloser = !self.is_hashed || self.next.contains_key(&self.position(zone, zone));
        has_encloser && zone.child(b"*").is_ok_and(|wildcard| self.covers(&wildcard, zone))
    }
}
