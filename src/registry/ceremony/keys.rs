//! What a member deals, and what all dealings make: the genesis, and this member's shares.

use std::collections::BTreeMap;

use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::authority::{self, AuthorityDealing};
use super::certification::Uncertified;
use super::plan::{NO_DEALER, Plan};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::bls::dealing::PublicKeys;
use torrens_core::crypto::bls::{HeadPublic, SealingPublic};
use torrens_core::crypto::coin::CoinPublic;
use torrens_core::crypto::dealing::{
    Checked, Complaint, Dealing, DealtKey, Edwards, Group, Ristretto, Suite, TransportKey, TransportSecret, add_up,
    add_up_shares, deal_with,
};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ecdsa::{EcdsaPublic, EcdsaSecret, P256};
use torrens_core::crypto::frost::FrostPublic;
use torrens_core::crypto::lsss::{Field, Sharing};
use torrens_core::crypto::p256::short;
use torrens_core::crypto::shoup::RsaPublic;
use torrens_machine::authorities::{AuthorityPublic, DealtRsa, EcdsaAuthorities, RootPublic};
use torrens_machine::genesis::{FoundingKeys, Genesis, GenesisZone};
use torrens_registry::ca::root::AuthorityError;
use torrens_registry::signing::keyring::{Algorithm, ZoneAlgorithm};
use torrens_registry::signing::keys::{founding_issuer, founding_tsa};
use torrens_zone::name::Name;

/// Which of the keys that are made together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Key {
    Coin,
    Heads,
    Sealing,
    /// Of the plan's zones, by place. The two places after them are for the unused Ed25519 key and the TSA's key.
    Zone(u16),
    Authority,
    /// Of the root above that authority.
    Root,
}

/// The keys that one member deals.
const DEALT: [Key; 2] = [Key::Authority, Key::Root];

/// The genesis has an Ed25519 key for every zone. Zones with an ECDSA key list this one, whose shares are discarded.
fn unused_key(plan: &Plan) -> Key {
    Key::Zone(plan.zones.len() as u16)
}

pub(crate) fn tsa_key(plan: &Plan) -> Key {
    Key::Zone(plan.zones.len() as u16 + 1)
}

fn zone_keys(plan: &Plan) -> impl Iterator<Item = (Key, ZoneAlgorithm)> {
    (0..).map(Key::Zone).zip(plan.zones.iter().map(|(zone, _)| ZoneAlgorithm::of_zone(zone)))
}

/// The keys of [`Bundle::signing`], in order.
fn signing_keys(plan: &Plan) -> Vec<(Key, Algorithm)> {
    let mut keys: Vec<_> = zone_keys(plan).filter_map(|(key, algorithm)| Some((key, algorithm.released()?))).collect();
    if zone_keys(plan).any(|(_, algorithm)| algorithm != ZoneAlgorithm::Ed25519) {
        keys.push((unused_key(plan), Algorithm::Ed25519));
    }
    if plan.authority_dealer == NO_DEALER {
        keys.extend([Key::Authority, Key::Root, tsa_key(plan)].map(|key| (key, Algorithm::EcdsaP256Sha256)));
    }
    keys
}

/// The keys that [`super::p384`] generates, in the order of a member's dealings.
pub(crate) fn p384_keys(plan: &Plan) -> Vec<Key> {
    let zones = zone_keys(plan).filter(|(_, algorithm)| *algorithm == ZoneAlgorithm::EcdsaP384Sha384);
    [Key::Authority, Key::Root, tsa_key(plan)].into_iter().chain(zones.map(|(key, _)| key)).collect()
}

/// The index of a key in [`Bundle::signing`], and its algorithm.
fn find(plan: &Plan, key: Key) -> Option<(usize, Algorithm)> {
    signing_keys(plan).into_iter().enumerate().find_map(|(at, (it, algorithm))| (it == key).then_some((at, algorithm)))
}

/// All that a member deals.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Bundle {
    coin: Dealing,
    heads: Dealing,
    sealing: Dealing,
    /// The keys that sign zones and, without a dealer, certificates.
    signing: Vec<Dealing>,
    /// From the plan's dealer of them: of the authority that signs, and then of the root if there is one. Encoded as an
    /// option if there is none, which is what it was before rules of version 12.
    authorities: Vec<AuthorityDealing>,
}

#[cfg(test)]
impl Bundle {
    /// What a liar deals: one member's share of one key is another one.
    pub fn spoil(&mut self, plan: &Plan, key: Key, member: ReplicaId) {
        if let Some((at, _)) = find(plan, key) {
            return self.signing[at].spoil(member.index());
        }
        match key {
            Key::Coin => self.coin.spoil(member.index()),
            Key::Heads => self.heads.spoil(member.index()),
            Key::Sealing => self.sealing.spoil(member.index()),
            Key::Zone(_) => panic!("the plan has no {key:?}"),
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
    /// Of a dealer's RSA key; otherwise empty.
    pub authority: Zeroizing<Vec<u8>>,
    /// Of a dealer's RSA key. For an ECDSA root, see [`crate::Ceremony::take_root_share`].
    pub root: Option<RootShare>,
    /// By zone, and for the ECDSA keys of the issuing CA and the TSA by label.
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
pub(crate) fn place(plan: &Plan, key: Key, dealer: ReplicaId) -> Digest {
    hash("torrens v1 ceremony dealing", &[&plan.digest.0, &codec::encode(&key), &[dealer.0]])
}

/// Everything that the member `me` deals; `authorities` are the keys that their dealer made, and nobody else has any.
pub fn deal(
    plan: &Plan,
    me: ReplicaId,
    authorities: &[DealtRsa],
    rng: &mut impl CryptoRngCore,
) -> Result<Bundle, AuthorityError> {
    let (suite, committee, members) = (plan.suite(), &plan.committee, plan.transport_keys());
    let place = |key| place(plan, key, me);
    let authorities = authority::deal_with(
        suite,
        authorities,
        &members,
        &DEALT.map(place),
        (&plan.apexes(), plan.created, plan.rules),
        &mut *rng,
    )?;
    let signing = signing_keys(plan).into_iter().map(|(key, algorithm)| match algorithm {
        Algorithm::Ed25519 => deal_with::<Edwards>(suite, &FrostPublic::sharing(committee), &members, &place(key), rng),
        Algorithm::EcdsaP256Sha256 => {
            deal_with::<P256>(suite, &EcdsaPublic::sharing(committee), &members, &place(key), rng)
        }
    });
    let signing = signing.collect();
    Ok(Bundle {
        coin: deal_with::<Ristretto>(suite, &CoinPublic::sharing(committee), &members, &place(Key::Coin), rng),
        heads: deal_with::<PublicKeys>(suite, &HeadPublic::sharing(committee), &members, &place(Key::Heads), rng),
        sealing: deal_with::<PublicKeys>(
            suite,
            &SealingPublic::sharing(committee),
            &members,
            &place(Key::Sealing),
            rng,
        ),
        signing,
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

/// What all dealings make.
pub(crate) struct Draft {
    /// Lacks the CA unless the plan has a dealer.
    pub genesis: Genesis,
    pub shares: Shares,
    /// The keys of a P-256 CA.
    pub uncertified: Option<Uncertified<P256>>,
}

/// What all members' dealings make under a plan with a dealer. Other plans need the rounds of a [`crate::Ceremony`].
pub fn assemble(
    plan: &Plan,
    me: ReplicaId,
    secret: &TransportSecret,
    bundles: &Bundles,
) -> Result<(Genesis, Shares), Flaw> {
    match draft(plan, me, secret, bundles)? {
        Draft { .. } if plan.is_post_quantum() => Err(nothing(&"only a ceremony collects the post-quantum keys")),
        Draft { genesis, shares, .. } if plan.dealer().is_some() => Ok((genesis, shares)),
        Draft { .. } => Err(nothing(&"without a dealer, the members must sign the CA's certificates together")),
    }
}

fn nothing(error: &dyn std::fmt::Display) -> Flaw {
    Flaw::Nothing(error.to_string())
}

pub(crate) const CANCELLED: &str = "the members' key contributions cancel each other out";

pub(crate) fn draft(plan: &Plan, me: ReplicaId, secret: &TransportSecret, bundles: &Bundles) -> Result<Draft, Flaw> {
    let (committee, assembly) = (&plan.committee, Assembly { plan, me, secret, bundles });
    for (&dealer, bundle) in bundles {
        let authorities = if plan.dealer() == Some(dealer) { plan.authority_keys() } else { 0 };
        if bundle.signing.len() != signing_keys(plan).len() || bundle.authorities.len() != authorities {
            return Err(Flaw::Dealer {
                dealer,
                what: "sent shares for a different set of keys than the plan requires".into(),
            });
        }
    }
    let (authority, root, mut dealt) = match plan.dealer() {
        Some(dealer) => assembly.authorities(dealer)?,
        None => (AuthorityPublic { key: RsaPublic::absent(), certificate: Vec::new() }, None, Vec::new()),
    };
    let root_share = root.is_some().then(|| dealt.pop()).flatten().map(|(key, share)| RootShare { key, share });
    let authority_share = dealt.pop().map(|(_, share)| share).unwrap_or_default();
    let (coin, coin_shares) =
        assembly.key::<Ristretto>(Key::Coin, &CoinPublic::sharing(committee), |bundle| &bundle.coin)?;
    let (heads, head_shares) =
        assembly.key::<PublicKeys>(Key::Heads, &HeadPublic::sharing(committee), |bundle| &bundle.heads)?;
    let (sealing, sealing_shares) =
        assembly.key::<PublicKeys>(Key::Sealing, &SealingPublic::sharing(committee), |bundle| &bundle.sealing)?;
    let unused = find(plan, unused_key(plan)).map(|_| assembly.ed25519(unused_key(plan))).transpose()?;
    let (mut zones, mut zone_shares, mut founding) = (Vec::new(), BTreeMap::new(), FoundingKeys::default());
    for (key, (file, policy)) in (0..).map(Key::Zone).zip(&plan.zones) {
        let (key, share) = match (&unused, ZoneAlgorithm::of_zone(file)) {
            // A later round generates its key.
            (Some((unused, _)), ZoneAlgorithm::EcdsaP384Sha384) => {
                zones.push(GenesisZone::new(file.clone(), unused.clone(), *policy));
                continue;
            }
            (Some((unused, _)), ZoneAlgorithm::EcdsaP256Sha256) => {
                let (key, share) = assembly.p256_zone(key)?;
                founding.keys.insert(file.apex.clone(), key);
                (unused.clone(), share)
            }
            _ => assembly.ed25519(key)?,
        };
        zone_shares.insert(file.apex.clone(), share);
        zones.push(GenesisZone::new(file.clone(), key, *policy));
    }
    let uncertified =
        (plan.authority_dealer == NO_DEALER).then(|| assembly.uncertified(&mut zone_shares)).transpose()?;
    let mut genesis = Genesis {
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
    if let Some(founders) = crate::internal::founders(plan) {
        genesis.set_founders(&founders);
    }
    genesis.set_founding_keys(founding);
    if plan.dealer().is_some() {
        // All that a replica asks of it when it starts.
        Genesis::from_bytes(&genesis.to_bytes()).map_err(|error| nothing(&error))?;
    }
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
    Ok(Draft { genesis, shares, uncertified })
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
            let dealing = of(bundle).check_with::<G>(self.plan.suite(), sharing, &place(self.plan, key, dealer));
            let dealing: Checked<G> = dealing.map_err(|error| Flaw::Dealer {
                dealer,
                what: format!("sent an invalid dealing for key {key:?}: {error}"),
            })?;
            let share = dealing.open(sharing, self.me, self.secret);
            shares.push(share.map_err(|complaint| Flaw::Complaint { dealer, key, complaint })?);
            checked.push(dealing);
        }
        Ok((add_up(&checked).ok_or_else(|| nothing(&CANCELLED))?, add_up_shares::<G>(&shares)))
    }

    fn signing_key<G: Group>(&self, key: Key, sharing: &Sharing) -> Result<(DealtKey, Zeroizing<Vec<u8>>), Flaw> {
        let (at, _) = find(self.plan, key).expect("one of the plan's keys");
        self.key::<G>(key, sharing, |bundle| &bundle.signing[at])
    }

    fn ed25519(&self, key: Key) -> Result<(FrostPublic, Zeroizing<Vec<u8>>), Flaw> {
        let committee = &self.plan.committee;
        let (key, share) = self.signing_key::<Edwards>(key, &FrostPublic::sharing(committee))?;
        Ok((FrostPublic::from_dealt(committee, &key).map_err(|error| nothing(&error))?, share))
    }

    fn p256(&self, key: Key) -> Result<(EcdsaPublic, Zeroizing<Vec<u8>>), Flaw> {
        let committee = &self.plan.committee;
        let (key, share) = self.signing_key::<P256>(key, &EcdsaPublic::sharing(committee))?;
        Ok((EcdsaPublic::from_dealt(committee, &key).ok_or_else(|| nothing(&CANCELLED))?, share))
    }

    /// A P-256 key that fits into `cluster.toml` ([`short`]). Adding a constant to every Shamir share adds it to the key.
    fn p256_zone(&self, key: Key) -> Result<(EcdsaPublic, Zeroizing<Vec<u8>>), Flaw> {
        let committee = &self.plan.committee;
        let (dealt, share) = self.signing_key::<P256>(key, &EcdsaPublic::sharing(committee))?;
        let shifted = || {
            let offset = Field::from_u64(short::offset(&EcdsaPublic::from_dealt(committee, &dealt)?.point())?);
            let step = P256::generate(&offset);
            let shift = |point: &Vec<u8>| Some(P256::encode(&P256::plus(&P256::decode(point)?, &step)));
            let key = DealtKey { key: shift(&dealt.key)?, rows: dealt.rows.iter().map(shift).collect::<Option<_>>()? };
            let share = P256::scalar_from_bytes(share.as_slice().try_into().ok()?)?;
            let share = add_up_shares::<P256>(&[vec![share].into(), vec![offset].into()]);
            Some((EcdsaPublic::from_dealt(committee, &key)?, share))
        };
        shifted().ok_or_else(|| nothing(&CANCELLED))
    }

    /// The CA's keys without a dealer. Adds this member's shares of those that its replica signs with to `online`.
    fn uncertified(&self, online: &mut BTreeMap<Name, Zeroizing<Vec<u8>>>) -> Result<Uncertified<P256>, Flaw> {
        let (issuer, issuer_share) = self.p256(Key::Authority)?;
        let (root, root_share) = self.p256(Key::Root)?;
        let (tsa, tsa_share) = self.p256(tsa_key(self.plan))?;
        let secret =
            |share: &[u8], key| EcdsaSecret::from_bytes(self.me, share, key).ok_or_else(|| nothing(&CANCELLED));
        let (root_secret, issuer_secret) = (secret(&root_share, &root)?, secret(&issuer_share, &issuer)?);
        online.extend([(founding_issuer(), issuer_share), (founding_tsa(), tsa_share)]);
        Ok(Uncertified { keys: EcdsaAuthorities { root, issuer, tsa }, root: root_secret, issuer: issuer_secret })
    }

    /// The certificate authorities, and each of their keys with this member's share.
    fn authorities(&self, dealer: ReplicaId) -> Result<(AuthorityPublic, Option<RootPublic>, Vec<DealtShare>), Flaw> {
        let wrong = |what: String| Flaw::Dealer { dealer, what: format!("sent an invalid CA key: {what}") };
        let (dealings, mut dealt) = (&self.bundles[&dealer].authorities, Vec::new());
        for (dealing, key) in dealings.iter().zip(DEALT) {
            let place = place(self.plan, key, dealer);
            dealing.check_with(self.plan.suite(), &self.plan.committee, &place).map_err(wrong)?;
            let share = dealing.open_with(self.plan.suite(), self.me, self.secret, &place);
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
        &(suite, place, member, transport, complaint): &(Suite, Digest, ReplicaId, &TransportKey, &Complaint),
    ) -> bool {
        let checked = dealing.and_then(|dealing| dealing.check_with::<G>(suite, sharing, &place).ok());
        checked.is_some_and(|checked| checked.is_just(sharing, member, transport, complaint))
    }
    let (Some(bundle), Some(card)) = (bundles.get(&dealer), plan.members.get(member.index())) else {
        return member;
    };
    let (committee, transport, place) = (&plan.committee, &card.transport, place(plan, key, dealer));
    let about = (plan.suite(), place, member, transport, complaint);
    let is_just = match (key, find(plan, key)) {
        (_, Some((at, Algorithm::Ed25519))) => {
            is_just::<Edwards>(bundle.signing.get(at), &FrostPublic::sharing(committee), &about)
        }
        (_, Some((at, Algorithm::EcdsaP256Sha256))) => {
            is_just::<P256>(bundle.signing.get(at), &EcdsaPublic::sharing(committee), &about)
        }
        (Key::Coin, None) => is_just::<Ristretto>(Some(&bundle.coin), &CoinPublic::sharing(committee), &about),
        (Key::Heads, None) => is_just::<PublicKeys>(Some(&bundle.heads), &HeadPublic::sharing(committee), &about),
        (Key::Sealing, None) => {
            is_just::<PublicKeys>(Some(&bundle.sealing), &SealingPublic::sharing(committee), &about)
        }
        (Key::Zone(_), None) => false,
        (Key::Authority | Key::Root, None) => {
            let dealing = bundle.authorities.get(usize::from(key == Key::Root));
            dealing.is_some_and(|dealing| dealing.is_just_with(plan.suite(), member, transport, complaint, &place))
        }
    };
    if is_just { dealer } else { member }
}
