//! Recognizes the predecessor's members among a successor's founders.
//!
//! They have new keys, so only their addresses identify them: the host of the API and the IP address for DNS. Members
//! that share both must also keep their API ports. A name in the predecessor's state must match too.

use std::net::IpAddr;

use torrens_ceremony::Card;
use torrens_client::Cluster;
use torrens_core::committee::ReplicaId;
use torrens_machine::internal::Returning;
use torrens_registry::governance::Member;

/// `HOST:PORT` of the API, and the IP address for DNS.
type Addresses<'a> = (&'a str, IpAddr);

/// `founding` is the predecessor's cluster file, which has the addresses that no proposal has changed.
pub(super) fn returning(members: &[Member], founding: &Cluster, cards: &[Card]) -> Vec<Returning> {
    let old: Vec<(&Member, Addresses)> = members.iter().filter_map(|it| Some((it, addresses(it, founding)?))).collect();
    let before: Vec<Addresses> = old.iter().map(|(_, addresses)| *addresses).collect();
    let after: Vec<Addresses> = cards.iter().map(|card| (&*card.facts.http, card.facts.dns.ip())).collect();
    let recognize = |(seat, card): (u8, &Card)| {
        let (member, _) = old[counterpart(after[usize::from(seat)], &before, &after)?];
        let has_same_name = member.name.as_ref().is_none_or(|name| *name == card.facts.name);
        has_same_name.then(|| Returning { member: member.clone(), seat: ReplicaId(seat), link_key: card.link })
    };
    (0..=u8::MAX).zip(cards).filter_map(recognize).collect()
}

fn addresses<'a>(member: &'a Member, founding: &'a Cluster) -> Option<Addresses<'a>> {
    let founder = member.founding_seat().and_then(|seat| founding.replicas.get(seat.index()));
    let api = member.http.as_deref().or(founder.map(|it| &*it.api))?;
    Some((api, member.service.or(founder.map(|it| it.dns))?.ip()))
}

/// The index in `before` of the only member that `own`, which is one of `after`, can be.
fn counterpart(own: Addresses, before: &[Addresses], after: &[Addresses]) -> Option<usize> {
    [false, true].into_iter().find_map(|with_port| {
        let key = |(api, dns): Addresses| {
            let (host, port) = api.rsplit_once(':').unwrap_or((api, ""));
            (host.trim_end_matches('.').to_ascii_lowercase(), with_port.then(|| port.to_owned()), dns)
        };
        let only = |all: &[Addresses]| {
            let mut matching = (0..all.len()).filter(|&at| key(all[at]) == key(own));
            matching.next().filter(|_| matching.next().is_none())
        };
        only(after).and(only(before))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_founder_continues_only_the_member_with_its_addresses() {
        let at = |api: &'static str, host: u8| (api, IpAddr::from([192, 0, 2, host]));
        let before = [at("a.example:1", 1), at("b.example:1", 2), at("b.example:2", 2)];
        for (after, expected) in [
            (vec![at("A.example.:9", 1)], Some(0)),
            (vec![at("a.example:1", 9)], None),
            (vec![at("c.example:1", 1)], None),
            (vec![at("a.example:8", 1), at("a.example:9", 1)], None),
            (vec![at("b.example:2", 2)], Some(2)),
            (vec![at("b.example:9", 2)], None),
        ] {
            assert_eq!(counterpart(after[0], &before, &after), expected, "{after:?}");
        }
    }
}
