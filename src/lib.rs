//! Torrens: a DNS registry and certificate authority that no single party controls.
//!
//! Two ways in: owners submit signed operations ([`client`], [`http`], [`dns::update`]); resolvers and TLS
//! clients read what follows from them ([`dns`], [`ca`]). Between them lies one total order of operations, made by
//! `n = 3f + 1` replicas that do not trust each other.
//!
//! Owners give an operation to f + 1 replicas, which put it into signed blocks of a directed acyclic graph. The graph
//! alone decides the order: leaders are drawn by a common coin after the fact, so there is none to stop or to delay on
//! purpose, and no timeout to tune. Every replica executes the same operations. What changes is signed under keys of
//! which each replica has a share and f + 1 make a signature: FROST Ed25519 (RFC 9591) for DNSSEC, Shoup's threshold
//! RSA for certificates. Who signs, and with which nonces, is decided by the order too, so all replicas publish the
//! same bytes.
//!
//! ```text
//! owner ─ operation ─▶ http ─▶ replica ─▶ order (DAG, coin) ─▶ Commit ─▶ directory (pure) ─▶ signing: what is due
//!                                ▲                                                             │
//!                                └────────── signature shares ride in later blocks ◀───────────┘
//!                                                                                              ▼
//! resolver ◀─ dns::answer(&View, &Query) ◀─ View: immutable zones at a height ◀─ RRset + threshold RRSIG
//! ```
//!
//! Follow one update. An owner's client posts it: `http::api::submit`, [`replica::admission::check`],
//! `Replica::submit`, where it waits (`Pool::add`). The next block takes it (`Replica::payload`, `Order::propose`), is
//! made durable and then sent (`Shell::perform`). Others take that in (`Order::receive`) until the graph commits a
//! leader (`Order::advance`), and what it leads to is executed: `Machine::execute`, [`directory::decide::decide`],
//! `Directory::apply`. The zone gathers what changed and begins a version (`ZoneMachine::gather`,
//! `ZoneMachine::start`); the scheduler assigns who signs what (`Scheduler::step`), shares come in the next blocks
//! (`Signer::sign`). Whoever has received all of them answers questions from the version (`ZoneMachine::foresee`); once
//! they are ordered it is published (`ZoneMachine::publish`): the shell gives readers another
//! [`View`](store::view::View).
//!
//! Follow one query. `dns::udp::serve` reads a batch, `dns::respond` parses each ([`dns::query::parse`]),
//! [`dns::answer()`] finds the zone and the place of the name in it (`dns::lookup::place`) and writes records and
//! proofs as they were signed.
//!
//! Imports go downwards only (`tests/layers.rs` checks it): `cli → node, sim → agent → client → http → dns, peer →
//! ceremony → replica → store → order | directory, ca, signing → zone → crypto → committee, codec, limits, rows, time`.
//!
//! | module | what it is |
//! |---|---|
//! | [`limits`], [`committee`], [`codec`], [`rows`], [`time`] | every bound; quorums and kernels; canonical bytes; rows to store; agreed time |
//! | `text` | decoding of user-supplied text: encodings, line endings, wrapping, PEM |
//! | `net` | listening sockets for IPv4 and IPv6 |
//! | [`access`] | networks of clients, as operators write them |
//! | [`mutants`] | planted bugs, in test builds only: what the simulators have to find |
//! | [`crypto`] | schemes only: coin, FROST, threshold RSA, BLS12-381 (heads, sealing), Ed25519, P-256 in hardware, digests, the state root and proofs to it. `crypto/powers` is a crate of its own, which debug builds optimise |
//! | [`zone`] | DNS data: names, RRsets, RDATA, master files, signed zones |
//! | [`order`] | the DAG, its commit rule, coin-drawn leaders, start-up and recovery |
//! | [`directory`] | the law of titles: operations and DNS updates, who may register and for how long, who may change what, what a zone publishes; the version of the rules |
//! | `throttle`, `metrics` | token bucket, fair queue and rejection counters of local limits; OpenMetrics encoding |
//! | [`ca`] | certificates from state: authorize, build, lint; what ACME clients order; lists of revoked ones; time-stamps |
//! | [`signing`] | which signature is due, who signs it, shares → signature; zone versions, renewals |
//! | [`store`] | RocksDB and memory behind one trait; the root over all rows; the [`View`](store::view::View) that readers see |
//! | [`replica`] | the whole node as a value: inputs → effects; the replicated state machine; votes on registries' zones |
//! | [`ceremony`] | how the members of a new network make its keys together, before there is an order |
//! | [`peer`], [`dns`], [`http`] | links between replicas; answers to resolvers; the owners' API, the page, RDAP, ACME |
//! | [`client`] | for owners: submit, vote, believe no single replica |
//! | [`agent`] | a DNS server on an owner's machine, for tools that speak RFC 2136 |
//! | [`sim`] | whole replicas under virtual time: one seed, one universe |
//! | [`node`], [`config`] | the shell: threads, disk, clock, what deals and joins; its files |
//! | [`cli`] | one file for each command |
//!
//! Invariants, each with the module that argues it: a replica's own block is durable before anybody sees it ([`store`],
//! [`replica`]); commits are a function of the graph ([`order`]); whatever is ordered has an answer and nothing panics
//! on it ([`replica::machine`]); a nonce answers once ([`signing`]); only linted bytes are signed as certificates
//! ([`ca`]); zones that are transferred under equal serials are equal to the byte ([`replica::zones`]); a head is
//! signed only when it is durable ([`replica::heads`]), and nothing that is not under a signed root becomes state
//! ([`replica::sync`]).
//!
//! Functional core: `zone`, `order`, `directory`, `ca`, `signing`, `replica`, `ceremony` take values and give values;
//! they have no clock, socket, disk, thread or hash-map order. Start reading at [`order`], then [`directory`], then
//! [`replica`].

pub mod cli;
pub mod limits;
#[cfg(feature = "server")]
#[path = "facade/replica.rs"]
pub mod replica;

pub use torrens_agent as agent;
#[cfg(feature = "server")]
pub use torrens_ceremony as ceremony;
pub use torrens_client as client;
pub use torrens_core::{codec, committee, crypto, mutants, rows, time};
pub use torrens_dns as dns;
pub use torrens_order as order;
pub use torrens_registry::{ca, directory, signing};
#[cfg(feature = "server")]
pub use torrens_server::{config, http, node, peer};
#[cfg(feature = "server")]
pub use torrens_sim as sim;
#[cfg(feature = "server")]
pub use torrens_store as store;
pub use torrens_zone as zone;
pub use torrens_zone::access;
