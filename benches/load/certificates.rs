//! `cargo bench --bench load -- certificates`

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use indicatif::ProgressBar;
use rand_core::OsRng;
use serde_json::{Value, json};
use torrens::ca::certificate::assemble;
use torrens::ca::crl::Reason;
use torrens::ca::{self, Place, Request};
use torrens::cli::bench::network::deal;
use torrens::cli::bench::start::Process;
use torrens::cli::bench::{bar, broken, round};
use torrens::cli::output::{Failure, Report};
use torrens::codec;
use torrens::committee::{ReplicaId, ReplicaSet};
use torrens::config::{ReplicaConfig, SecretBundle};
use torrens::crypto::coin::CoinValue;
use torrens::crypto::digest::Digest;
use torrens::crypto::shoup::RsaSecret;
use torrens::limits::{BENCH_PORT_BASE, ROWS_AT_A_TIME};
use torrens::order::{BlockRef, Commit};
use torrens::replica::certificates::Certificate;
use torrens::replica::genesis::Genesis;
use torrens::replica::machine::Machine;
use torrens::replica::published;
use torrens::replica::revocations::Revoked;
use torrens::rows::{Row, Table};
use torrens::store::rocks::RocksStore;
use torrens::store::tree::StateTree;
use torrens::store::{Batch, Durability, Read, Store};
use torrens::time::Timestamp;
use torrens::zone::master::parse_zone;
use torrens::zone::name::Name;

/// Measure a replica's memory use with many certificates, and CRL cost with 1 % and 100 % of them revoked
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Fills one replica's database, starts the replica and reports its resident memory. The CRL is built in an empty commit
and signed with f + 1 shares of the CA key, sequentially.

A release build needs minutes to generate the CA's RSA primes. This build uses fixed primes and is otherwise as fast:
  cargo bench --profile release --config profile.release.package.torrens.debug-assertions=true \\
      --bench load -- certificates")]
pub struct Args {
    /// Number of valid certificates, each for a different name
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    certificates: u64,
}

const ZONE: &str = "$ORIGIN names.example.\n$TTL 1h\n@ SOA ns host 1 3h 1h 2w 5m\n NS ns\nns A 192.0.2.53\n";
/// SubjectPublicKeyInfo of the base point of P-256.
const KEY: &str = "3059301306072a8648ce3d020106082a8648ce3d030107034200046b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4\
                   a13945d898c2964fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5";

/// A network of four whose replicas are not running, and all that is in the database of the first.
pub struct Network {
    folder: PathBuf,
    pub genesis: Genesis,
    pub tree: StateTree,
}

/// What a list takes.
struct List {
    bytes: usize,
    built: Duration,
    signed: Duration,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let folder = std::env::temp_dir().join(format!("torrens-bench-certificates-{}", std::process::id()));
        let measured = {
            let folder = folder.clone();
            tokio::task::spawn_blocking(move || self.measure(&folder)).await.map_err(broken)?
        };
        // What could not be measured may not have made it.
        let _ = fs::remove_dir_all(&folder);
        measured.map_err(|error| broken(format!("{error:#}")))
    }

    fn measure(&self, folder: &Path) -> anyhow::Result<Report> {
        let bar = bar(self.certificates);
        bar.enable_steady_tick(Duration::from_millis(200));
        let mut network = Network::deal(folder, BENCH_PORT_BASE, &bar)?;
        let mut figures = vec![json!({ "certificates": 0, "resident_mib": network.resident_mib()? })];
        bar.set_message("certificates");
        let (certificates, revoked) = self.rows(&network.genesis, &bar)?;
        network.write(certificates)?;
        let mut unlisted = revoked.into_iter();
        for part in [0, self.certificates / 100, self.certificates] {
            network.write(unlisted.by_ref().take(part as usize).collect())?;
            bar.set_message(format!("{part} revoked"));
            let List { bytes, built, signed } = network.list()?;
            let ms = |time: Duration| round(time.as_secs_f64() * 1000.0, 1.0);
            figures.push(json!({
                "certificates": self.certificates, "revoked": part, "resident_mib": network.resident_mib()?,
                "list_bytes": bytes, "list_built_ms": ms(built), "list_signed_ms": ms(signed),
            }));
        }
        bar.finish_and_clear();
        let line = |figures: &Value| format!("{figures}\n");
        Ok(Report::accepted(figures.iter().map(line).collect::<String>(), json!(figures)))
    }

    /// So many certificates, and what is there of each once it is revoked.
    fn rows(&self, genesis: &Genesis, bar: &ProgressBar) -> anyhow::Result<(Vec<Row>, Vec<Row>)> {
        let authority = genesis.signing_authority()?;
        let public_key = data_encoding::HEXLOWER.decode(KEY.as_bytes())?;
        let mut rows = (Vec::new(), Vec::new());
        for number in 0..self.certificates {
            bar.inc(1);
            // Far from what is to be ordered.
            let position = (1 << 40) + number;
            let title = Name::parse(&format!("name{number}"), Some(&genesis.zones[0].apex))?;
            let names = [title.clone()];
            let request = Request {
                title: &title,
                names: &names,
                public_key: &public_key,
                days: None,
                uses: None,
                title_expires: None,
            };
            let place = Place { coin: &[7; 32], position, agreed_time: genesis.created };
            let issued = ca::issue(&authority, &request, &place)?;
            let (serial, expires) = (issued.serial().to_vec(), issued.not_after());
            let der = assemble(issued.tbs(), &[7; 256]);
            rows.0.push(Certificate::issued(title.clone(), expires, der).row(position));
            let revoked = Revoked { title, at: genesis.created, reason: Reason::CessationOfOperation, expires };
            rows.1.push(Row::put(Table::Revoked, serial, codec::encode(&revoked)));
        }
        Ok(rows)
    }
}

impl Network {
    pub fn deal(folder: &Path, port_base: u16, bar: &ProgressBar) -> anyhow::Result<Self> {
        let zone = parse_zone(ZONE, "names.example.zone", None, &mut |_| Err("nothing to include".into()))?;
        deal(folder, zone, port_base, &|what| bar.set_message(what.to_owned()))?;
        let genesis = Genesis::from_bytes(&fs::read(folder.join("replica-0/genesis"))?)?;
        let (_, rows) = Machine::genesis(&genesis)?;
        let mut network = Self { folder: folder.into(), genesis, tree: StateTree::default() };
        network.write(rows)?;
        Ok(network)
    }

    pub fn store(&self) -> anyhow::Result<RocksStore> {
        Ok(RocksStore::open_any(&self.folder.join("replica-0/data"))?)
    }

    pub fn write(&mut self, rows: Vec<Row>) -> anyhow::Result<()> {
        let mut store = self.store()?;
        rows.iter().for_each(|row| self.tree.apply(row));
        for rows in rows.chunks(ROWS_AT_A_TIME) {
            store.commit(Batch { rows: rows.to_vec(), ..Batch::default() }, Durability::Lazy)?;
        }
        let local = self.tree.local_sums().into();
        Ok(store.commit(Batch { local, ..Batch::default() }, Durability::Sync)?)
    }

    /// Of a replica with this database.
    pub fn resident_mib(&self) -> anyhow::Result<u64> {
        Ok(self.start()?.1)
    }

    /// Returns the replica once it has loaded its state, and its resident MiB.
    pub fn start(&self) -> anyhow::Result<(Process, u64)> {
        let home = self.folder.join("replica-0");
        let config = ReplicaConfig::read(&home.join("replica.toml"))?;
        let mut replica = Process::start(crate::binary(), &home)?;
        let mib = replica.resident(config.listen.http)? / 1024;
        Ok((replica, mib))
    }

    /// The state as a replica reads it at its start.
    pub fn machine(&self) -> anyhow::Result<Machine> {
        let store = self.store()?;
        let zones = published::read(&self.genesis, &store, &mut || {})?.view.zones;
        let table = |table| store.scan(table, &[]).expect("it was just written");
        Machine::load(&self.genesis, zones, table)?.context("the database is empty")
    }

    /// The next list, as every replica begins it and f + 1 sign it.
    fn list(&self) -> anyhow::Result<List> {
        let (mut machine, genesis) = (self.machine()?, &self.genesis);
        let commit = empty_commit(1, genesis.created);
        let began = Instant::now();
        let executed = machine.execute(&commit);
        let built = began.elapsed();
        let rows = executed.rows.iter().filter(|row| row.table == Table::Revoked);
        let list = rows.filter_map(|row| row.value.as_deref()).max_by_key(|value| value.len());
        let list = list.context("no CRL is due")?;
        let (key, mut shares, began) = (&genesis.authority.key, BTreeMap::new(), Instant::now());
        for replica in ["replica-0", "replica-1"] {
            let secrets = SecretBundle::read(&self.folder.join(replica).join("secrets.key"))?;
            let share = RsaSecret::from_bytes(&secrets.rsa_share)?;
            shares.insert(secrets.id, share.unproven_share(key, list, &mut OsRng)?);
        }
        let signature = key.combine_unproven(list, &shares).context("the signature shares belong to another key")?;
        let bytes = assemble(list, &signature).len();
        Ok(List { bytes, built, signed: began.elapsed() })
    }
}

/// A commit whose blocks carry nothing.
pub fn empty_commit(height: u64, agreed_time: Timestamp) -> Commit {
    Commit {
        height,
        leader: BlockRef { round: height, author: ReplicaId(0), digest: Digest::ZERO },
        round: height,
        coin: CoinValue([7; 32]),
        agreed_time,
        blocks: Vec::new(),
        alive: ReplicaSet::first(4),
        rows: Vec::new(),
    }
}
