//! What a member deals, and what all dealings make: the genesis, and this member's shares.

use std::collections::BTreeMap;

use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::authority::{self, AuthorityDealing};
use super::plan::Plan;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::bls::dealing::PublicKeys;
use torrens_core::crypto::bls::{HeadPublic, SealingPublic};
use torrens_core::crypto::coin::CoinPublic;
use torrens_core::crypto::dealing::{
    self, Checked, Complaint, Dealing, DealtKey, Edwards, Group, Ristretto, TransportSecret, add_up, add_up_shares,
};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::frost::FrostPublic;
use torrens_core::crypto::lsss::Sharing;
use torrens_core::crypto::shoup::RsaPublic;
use torrens_machine::authorities::{AuthorityPublic, DealtRsa, RootPublic};
use torrens_machine::genesis::{Genesis, GenesisZone};
use torrens_registry::ca::root::AuthorityError;
use torrens_zone::name::Name;

/// Which of the keys that are made together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Key {
    Coin,
    Heads,
    Sealing,
    /// Of the plan's zones, by place.
    Zone(u16),
    Authority,
    /// Of the root above that authority.
    Root,
}

/// The keys that one member deals.
const DEALT: [Key; 2] = [Key::Authority, Key::Root];

/// All that a member deals.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Bundle {
    coin: Dealing,
    heads: Dealing,
    sealing: Dealing,
    zones: Vec<Dealing>,
    /// From the plan's dealer of them: of the authority that signs, and then of the root if there is one. Encoded as an
    /// option if there is none, which is what it was before rules of version 12.
    authorities: Vec<AuthorityDealing>,
}

#[cfg(test)]
impl Bundle {
    /// What a liar deals: one member's share of one key is another one.
    pub fn spoil(&mut self, key: Key, member: ReplicaId) {
        match key {
            Key::Coin => self.coin.spoil(member.index()),
            Key::Heads => self.heads.spoil(member.index()),
            Key::Sealing => self.sealing.spoil(member.index()),
            Key::Zone(at) => self.zones[usize::from(at)].spoil(member.index()),
            Key::Authority => self.authorities[0].spoil(member),
            Key::Root => self.authorities[1].spoil(member),
        }
    }
}

/// A member's shares of all keys, as key bundles have them.
pub struct Shares {
    pub coin: Zeroizing<Vec<u8>>,
    pub heads: Zeroizing<Vec<u8>>,
    pub sealing: Zeroizing<Vec<u8>>,
    pub authority: Zeroizing<Vec<u8>>,
    pub root: Option<RootShare>,
    pub zones: BTreeMap<Name, Zeroizing<Vec<u8>>>,
}

/// A member's share of the root's key, for the drawer: with what it takes to sign, since the genesis has no more of
/// that key than the certificate.
pub struct RootShare {
    pub key: RsaPublic,
    pub share: Zeroizing<Vec<u8>>,
}

/// Why dealings make no keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// Everybody sees it.
    Dealer { dealer: ReplicaId, what: String },
    /// To be shown to everybody.
    Complaint { dealer: ReplicaId, key: Key, complaint: Box<Complaint> },
    /// The dealings cancel each other out, or the plan makes no genesis: nobody's fault.
    Nothing(String),
}

/// Names one dealing: of which plan, which key, and whose.
fn place(plan: &Plan, key: Key, dealer: ReplicaId) -> Digest {
    hash("torrens v1 ceremony dealing", &[&plan.digest.0, &codec::encode(&key), &[dealer.0]])
}

/// Everything that the member `me` deals; `authorities` are the keys that their dealer made, and nobody else has any.
pub fn deal(
    plan: &Plan,
    me: ReplicaId,
    authorities: &[DealtRsa],
    rng: &mut impl CryptoRngCore,
) -> Result<Bundle, AuthorityError> {
    let (committee, members) = (&plan.committee, plan.transport_keys());
    let place = |key| place(plan, key, me);
    let authorities = authority::deal(
        authorities,
        &members,
        &DEALT.map(place),
        (&plan.apexes(), plan.created, plan.rules),
        &mut *rng,
    )?;
    let zone =
        |at| dealing::deal::<Edwards>(&FrostPublic::sharing(committee), &members, &place(Key::Zone(at)), &mut *rng);
    let zones = (0..plan.zones.len() as u16).map(zone).collect();
    Ok(Bundle {
        coin: dealing::deal::<Ristretto>(&CoinPublic::sharing(committee), &members, &place(Key::Coin), rng),
        heads: dealing::deal::<PublicKeys>(&HeadPublic::sharing(committee), &members, &place(Key::Heads), rng),
        sealing: dealing::deal::<PublicKeys>(&SealingPublic::sharing(committee), &members, &place(Key::Sealing), rng),
        zones,
        authorities,
    })
}

/// All members' bundles.
pub type Bundles = BTreeMap<ReplicaId, Bundle>;

struct Assembly<'a> {
    plan: &'a Plan,
    me: ReplicaId,
    secret: &'a TransportSecret,
    bundles: &'a Bundles,
}

/// What all dealings make. They are of all members.
pub fn assemble(
    plan: &Plan,
    me: ReplicaId,
    secret: &TransportSecret,
    bundles: &Bundles,
) -> Result<(Genesis, Shares), Flaw> {
    let (committee, assembly) = (&plan.committee, Assembly { plan, me, secret, bundles });
    let nothing = |error: &dyn std::fmt::Display| Flaw::Nothing(error.to_string());
    for (&dealer, bundle) in bundles {
        let authorities = if dealer == plan.authority_dealer { plan.authority_keys() } else { 0 };
        if bundle.zones.len() != plan.zones.len() || bundle.authorities.len() != authorities {
            return Err(Flaw::Dealer {
                dealer,
                what: "sent shares for a different set of keys than the plan requires".into(),
            });
        }
    }
    let (authority, root, mut dealt) = assembly.authorities()?;
    let root_share = root.is_some().then(|| dealt.pop()).flatten().map(|(key, share)| RootShare { key, share });
    let (_, authority_share) = dealt.remove(0);
    let (coin, coin_shares) =
        assembly.key::<Ristretto>(Key::Coin, &CoinPublic::sharing(committee), |bundle| &bundle.coin)?;
    let (heads, head_shares) =
        assembly.key::<PublicKeys>(Key::Heads, &HeadPublic::sharing(committee), |bundle| &bundle.heads)?;
    let (sealing, sealing_shares) =
        assembly.key::<PublicKeys>(Key::Sealing, &SealingPublic::sharing(committee), |bundle| &bundle.sealing)?;
    let (mut zones, mut zone_shares) = (Vec::new(), BTreeMap::new());
    for (at, (file, policy)) in plan.zones.iter().enumerate() {
        let sharing = FrostPublic::sharing(committee);
        let (key, share) = assembly.key::<Edwards>(Key::Zone(at as u16), &sharing, |bundle| &bundle.zones[at])?;
        let key = FrostPublic::from_dealt(committee, &key).map_err(|error| nothing(&error))?;
        zone_shares.insert(file.apex.clone(), share);
        zones.push(GenesisZone::new(file.clone(), key, *policy));
    }
    let genesis = Genesis {
        rules: plan.rules,
        created: plan.created,
        committee: committee.clone(),
        identities: plan.members.iter().map(|card| card.identity).collect(),
        links: plan.members.iter().map(|card| card.link).collect(),
        coin: CoinPublic::from_dealt(committee, &coin).map_err(|error| nothing(&error))?,
        heads: HeadPublic::from_dealt(committee, &heads).map_err(|error| nothing(&error))?,
        sealing: SealingPublic::from_dealt(committee, &sealing).map_err(|error| nothing(&error))?,
        zones,
        registry: plan.registry,
        authority,
        crl_urls: plan.crl_urls(),
        root,
    };
    // All that a replica asks of it when it starts.
    Genesis::from_bytes(&genesis.to_bytes()).map_err(|error| nothing(&error))?;
    let with_index = |shares: Zeroizing<Vec<u8>>| {
        let mut bytes = Zeroizing::new(Vec::with_capacity(1 + shares.len()));
        bytes.push(me.0);
        bytes.extend_from_slice(&shares);
        bytes
    };
    let shares = Shares {
        coin: with_index(coin_shares),
        heads: with_index(head_shares),
        sealing: with_index(sealing_shares),
        authority: authority_share,
        root: root_share,
        zones: zone_shares,
    };
    Ok((genesis, shares))
}

impl Assembly<'_> {
    /// One key from everybody's dealings of it, and this member's shares.
    fn key<G: Group>(
        &self,
        key: Key,
        sharing: &Sharing,
        of: impl Fn(&Bundle) -> &Dealing,
    ) -> Result<(DealtKey, Zeroizing<Vec<u8>>), Flaw> {
        let (mut checked, mut shares) = (Vec::new(), Vec::new());
        for (&dealer, bundle) in self.bundles {
            let dealing = of(bundle).check::<G>(sharing, &place(self.plan, key, dealer));
            let dealing: Checked<G> = dealing.map_err(|error| Flaw::Dealer {
                dealer,
                what: format!("sent an invalid dealing for key {key:?}: {error}"),
            })?;
            let share = dealing.open(sharing, self.me, self.secret);
            shares.push(share.map_err(|complaint| Flaw::Complaint { dealer, key, complaint })?);
            checked.push(dealing);
        }
        let nothing = || Flaw::Nothing("the members' key contributions cancel each other out".into());
        Ok((add_up(&checked).ok_or_else(nothing)?, add_up_shares::<G>(&shares)))
    }

    /// The certificate authorities, and each of their keys with this member's share.
    fn authorities(&self) -> Result<(AuthorityPublic, Option<RootPublic>, Vec<DealtShare>), Flaw> {
        let dealer = self.plan.authority_dealer;
        let wrong = |what: String| Flaw::Dealer { dealer, what: format!("sent an invalid CA key: {what}") };
        let (dealings, mut dealt) = (&self.bundles[&dealer].authorities, Vec::new());
        for (dealing, key) in dealings.iter().zip(DEALT) {
            let place = place(self.plan, key, dealer);
            dealing.check(&self.plan.committee, &place).map_err(wrong)?;
            let share = dealing.open(self.me, self.secret, &place);
            let share = share.map_err(|complaint| Flaw::Complaint { dealer, key, complaint })?;
            dealt.push((dealing.key().clone(), share));
        }
        let made = authority::certified(dealings, (&self.plan.apexes(), self.plan.created, self.plan.rules));
        let (authority, root) = made.map_err(|error| wrong(error.to_string()))?;
        Ok((authority, root, dealt))
    }
}

type DealtShare = (RsaPublic, Zeroizing<Vec<u8>>);

/// Who is to blame for a complaint: the dealer, or who complains.
pub fn judge(
    plan: &Plan,
    bundles: &Bundles,
    member: ReplicaId,
    (dealer, key, complaint): (ReplicaId, Key, &Complaint),
) -> ReplicaId {
    fn is_just<G: Group>(
        dealing: Option<&Dealing>,
        sharing: &Sharing,
        place: &Digest,
        judged: impl Fn(&Checked<G>) -> bool,
    ) -> bool {
        dealing.is_some_and(|dealing| dealing.check::<G>(sharing, place).is_ok_and(|checked| judged(&checked)))
    }
    let (Some(bundle), Some(card)) = (bundles.get(&dealer), plan.members.get(member.index())) else {
        return member;
    };
    let (committee, transport, place) = (&plan.committee, &card.transport, place(plan, key, dealer));
    let coin = CoinPublic::sharing(committee);
    let (heads, sealing, zone) =
        (HeadPublic::sharing(committee), SealingPublic::sharing(committee), FrostPublic::sharing(committee));
    let is_just = match key {
        Key::Coin => is_just::<Ristretto>(Some(&bundle.coin), &coin, &place, |it| {
            it.is_just(&coin, member, transport, complaint)
        }),
        Key::Heads => is_just::<PublicKeys>(Some(&bundle.heads), &heads, &place, |it| {
            it.is_just(&heads, member, transport, complaint)
        }),
        Key::Sealing => is_just::<PublicKeys>(Some(&bundle.sealing), &sealing, &place, |it| {
            it.is_just(&sealing, member, transport, complaint)
        }),
        Key::Zone(at) => is_just::<Edwards>(bundle.zones.get(usize::from(at)), &zone, &place, |it| {
            it.is_just(&zone, member, transport, complaint)
        }),
        Key::Authority | Key::Root => {
            let dealing = bundle.authorities.get(usize::from(key == Key::Root));
            dealing.is_some_and(|dealing| dealing.is_just(member, transport, complaint, &place))
        }
    };
    if is_just { dealer } else { member }
}
