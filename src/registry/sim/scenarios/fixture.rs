//! The state machine's test fixture, and the keys that only the driver needs.

use std::sync::{Arc, OnceLock};

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::ecdsa::{self, EcdsaPublic, EcdsaSecret};
use torrens_core::crypto::shoup::RsaPublic;
pub use torrens_machine::fixture::*;

use torrens_machine::authorities::{AuthorityPublic, RootPublic};
use torrens_machine::genesis::{FoundingKeys, Genesis};
use torrens_order::OrderPublic;
use torrens_registry::ca::renewal::{Founded, Founding, FoundingFacts};
use torrens_registry::signing::Signer;
use torrens_registry::signing::keys::{KeyShare, founding_issuer, founding_tsa};
use torrens_registry::signing::policy::Policy;

const SMALL_ZONE: &str =
    "$ORIGIN names.example.\n$TTL 300\n@ SOA ns host 7 3600 600 86400 60\n@ NS ns\nns A 192.0.2.3\n";

/// A cluster with a small zone, whose genesis `change` has edited.
pub fn with_genesis(policy: Policy, change: impl FnOnce(&mut Genesis)) -> Fixture {
    with_records("", policy, change)
}

/// Like [`with_genesis`], with more lines in the zone file.
pub(super) fn with_records(lines: &str, policy: Policy, change: impl FnOnce(&mut Genesis)) -> Fixture {
    let mut fixture = deal(&[(&[SMALL_ZONE, lines].concat(), policy)]);
    change(Arc::make_mut(&mut fixture.genesis));
    let Genesis { committee, identities, coin, .. } = Genesis::clone(&fixture.genesis);
    fixture.public = Arc::new(OrderPublic::new(committee, fixture.genesis.network(), 0, identities, coin).unwrap());
    fixture
}

/// A cluster that was founded with protocol version 14.
pub fn version_14_fixture() -> &'static Fixture {
    static FIXTURE: OnceLock<Fixture> = OnceLock::new();
    FIXTURE.get_or_init(|| with_genesis(Policy::default(), |genesis| genesis.rules = 14))
}

/// The root, issuer and TSA keys of [`dealerless_fixture`].
pub fn founding_ca_keys() -> [(EcdsaPublic, Vec<EcdsaSecret>); 3] {
    let mut rng = ChaCha20Rng::seed_from_u64(35);
    [(); 3].map(|()| ecdsa::testing::deal(&Committee::new(4).unwrap(), &mut rng))
}

/// A cluster whose CA has only P-256 keys.
pub fn dealerless_fixture() -> &'static Fixture {
    static FIXTURE: OnceLock<Fixture> = OnceLock::new();
    FIXTURE.get_or_init(|| {
        with_genesis(Policy { heartbeat: None, ..Policy::default() }, |genesis| {
            use_p256_ca(genesis, &[]);
        })
    })
}

/// Replaces the CA with one that has the [`founding_ca_keys`].
pub(super) fn use_p256_ca(genesis: &mut Genesis, root_crl_urls: &[String]) {
    let [root, issuer, tsa] = founding_ca_keys();
    let founding = Founding::new(&FoundingFacts {
        root_key: &root.0.spki_der(),
        issuer_key: &issuer.0.spki_der(),
        tsa_key: Some(&tsa.0.spki_der()),
        zones: &[genesis.zones[0].apex.clone()],
        created: genesis.created,
        root_crl_urls,
    })
    .unwrap();
    let by_root: Vec<_> =
        founding.root_messages().iter().map(|tbs| ecdsa::testing::sign(&root.0, &root.1, tbs)).collect();
    let by_issuer = ecdsa::testing::sign(&issuer.0, &issuer.1, founding.tsa_message().unwrap());
    let Founded { certified, tsa: tsa_certificate } = founding.finish(&by_root, Some(&by_issuer)).unwrap();
    genesis.authority = AuthorityPublic { key: RsaPublic::absent(), certificate: certified.issuing };
    genesis.root = Some(RootPublic { certificate: certified.root, list: certified.list });
    let keys = [(founding_issuer(), issuer.0), (founding_tsa(), tsa.0)].into();
    genesis.set_founding_keys(FoundingKeys { keys, tsa_certificate });
}

/// [`Fixture::signer`], with the P-256 shares if the cluster is [`dealerless_fixture`].
pub fn signer(fixture: &Fixture, id: ReplicaId, boot: u64) -> Signer {
    let mut signer = fixture.signer(id, boot);
    if !fixture.genesis.has_dealer() {
        let [_, issuer, tsa] = founding_ca_keys();
        for (label, (_, mut shares)) in [(founding_issuer(), issuer), (founding_tsa(), tsa)] {
            signer.set_share(label, Some(KeyShare::P256(shares.swap_remove(id.index()))));
        }
    }
    signer
}
