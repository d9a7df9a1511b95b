//! Lets a replica of a failed cluster announce its successor's DNSSEC keys.
//!
//! Resolvers cache the DNSKEY RRset, so they must see the new key before they see its signatures (RFC 6781 §4.1.1.1). A
//! cluster without a quorum cannot change its zones, but an [`Introduction`] is a DNSKEY RRset with both keys that the old
//! key has signed. The replica answers queries with it. Transfers keep the zone that the cluster published.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use crate::node::process::clock;
use torrens_client::files::file;
use torrens_core::text::token;
use torrens_core::time::Timestamp;
use torrens_registry::governance::introduction::Introduction;
use torrens_registry::signing::policy::unfold;
use torrens_registry::signing::rrsig::{key_tag, validity_of, verify_with_dnskey};
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::{SignedRrset, SignedZone};
use torrens_zone::view::View;

/// The results of `torrens zone introduce`, one line per zone, in the replica's directory.
const FILE: &str = "introduction.txt";

pub(crate) struct Prepublication(Vec<Introduction>);

impl Prepublication {
    /// Reads the file, if there is one, and logs what it does to `view`. No problem with it keeps the replica from serving.
    pub fn load(home: &Path, view: &View) -> Self {
        let path = home.join(FILE);
        if path.metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            return Self(Vec::new());
        }
        let text = file::read(&path).inspect_err(|error| tracing::warn!("{error}")).unwrap_or_default();
        let mut introductions = Vec::new();
        // Each part has at most one token, so a damaged one is reported even if others are valid.
        let starts = text.match_indices("torrens-").map(|(at, _)| at).skip(1);
        let parts = [0].into_iter().chain(starts.clone()).zip(starts.chain([text.len()]));
        for part in parts.map(|(start, end)| text[start..end].trim()).filter(|part| !part.is_empty()) {
            let Some(introduction) = token::find(part, Introduction::parse).ok().filter(|it| it.verify().is_some())
            else {
                tracing::warn!(
                    "{}: invalid introduction: copy the result of `torrens zone introduce` again",
                    path.display()
                );
                continue;
            };
            let (zone, key) = (&introduction.zone, key_tag(&introduction.new_key));
            match introduce(view, &introduction) {
                Ok(introduced) => {
                    let ttl = introduced.rrset(zone, Rtype::DNSKEY).map_or(0, |dnskeys| dnskeys.ttl);
                    tracing::info!(%zone, key, "announcing the successor's key: wait {ttl} s before the first switch");
                }
                Err(why) => tracing::warn!(%zone, key, "cannot announce the successor's key: {why}"),
            }
            introductions.push(introduction);
        }
        Self(introductions)
    }

    pub fn apply(&self, mut view: View) -> View {
        for introduction in &self.0 {
            if let Ok(zone) = introduce(&view, introduction) {
                view.early.insert(introduction.zone.clone(), Arc::new(zone));
            }
        }
        view
    }
}

/// The zone with the introduction in place of its DNSKEY RRset, if it still validates then.
fn introduce(view: &View, introduction: &Introduction) -> Result<SignedZone, &'static str> {
    let Introduction { zone: apex, old_key, new_key, rrsig } = introduction;
    let absent = "this replica does not serve the zone";
    let zone = view.early.get(apex).or_else(|| view.zones.get(apex)).ok_or(absent)?;
    let (soa, dnskeys) = zone.rrset(apex, Rtype::SOA).zip(zone.rrset(apex, Rtype::DNSKEY)).ok_or(absent)?;
    let soa_rrsig = soa.rrsigs().find(|rrsig| verify_with_dnskey(apex, &soa.rrset(), rrsig, apex, old_key));
    check(introduction, dnskeys.rdatas(), soa_rrsig, clock::now())?;
    let mut rrset = Introduction::rrset(old_key, new_key);
    rrset.ttl = rrset.ttl.min(dnskeys.ttl);
    let mut zone = SignedZone::clone(zone);
    zone.put(apex, SignedRrset { rrset, rrsig: Some(rrsig.clone()) });
    Ok(zone)
}

/// `published` is the zone's DNSKEY RRset, and `soa_rrsig` the signature of its SOA record by the introduction's old key.
fn check<'a>(
    introduction: &Introduction,
    mut published: impl Iterator<Item = &'a [u8]>,
    soa_rrsig: Option<&[u8]>,
    now: Timestamp,
) -> Result<(), &'static str> {
    // During a rollover or with another signer, the DS record or some RRSIGs can depend on a key that would disappear.
    if published.any(|key| key != introduction.old_key && key != introduction.new_key) {
        return Err(
            "the zone has other keys, which resolvers may need. Switch without the announcement: resolvers can \
                    then fail until their cached DNSKEY RRset expires",
        );
    }
    let soa_rrsig = soa_rrsig.ok_or("the introduction is from a key that does not sign this zone")?;
    // A cluster without a quorum publishes nothing more, so this is not checked again.
    let end = |rrsig| validity_of(rrsig).map_or(0, |validity| unfold(validity.expiration, now));
    if end(&introduction.rrsig) < end(soa_rrsig).max(now.seconds()) {
        return Err(
            "the introduction expires before the zone does. Run `torrens zone introduce` again with more --days",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_zone::name::Name;

    /// RRSIG RDATA (RFC 4034 §3.1) with this expiration, the root as its signer and an empty signature.
    fn rrsig(expiration: u32) -> Vec<u8> {
        [&[0; 8][..], &expiration.to_be_bytes(), &[0; 7]].concat()
    }

    #[test]
    fn a_key_is_announced_only_if_the_zone_stays_valid_for_as_long() {
        let (old, new, other) = (&[1][..], &[2][..], &[3][..]);
        let introduction = Introduction {
            zone: Name::parse("example.", None).unwrap(),
            old_key: old.into(),
            new_key: new.into(),
            rrsig: rrsig(900),
        };
        let refusal = |published: &[&[u8]], soa: Option<u32>, now: u64| {
            let (soa, now) = (soa.map(rrsig), Timestamp(0).later_by(now));
            check(&introduction, published.iter().copied(), soa.as_deref(), now).err().unwrap_or_default()
        };
        assert_eq!(refusal(&[old], Some(800), 100), "");
        assert_eq!(refusal(&[old, new], Some(800), 100), "");
        assert!(refusal(&[old, other], Some(800), 100).contains("other keys"));
        assert!(refusal(&[new], None, 100).contains("does not sign"));
        assert!(refusal(&[old], Some(1000), 100).contains("expires before"));
        assert!(refusal(&[old], Some(800), 1000).contains("expires before"));
    }
}
