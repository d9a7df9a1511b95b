//! A replica process from start to stop.

use std::env;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::mpsc;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Poll;
use std::thread;

use anyhow::{Context, anyhow, bail};
use arc_swap::{ArcSwap, ArcSwapOption};
use rand_core::{OsRng, RngCore};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use super::core::{CoreHandle, Published, RegistryProcess, explain};
use super::halted::Unloaded;
use super::listeners::Listeners;
use super::options::Conduct;
use super::service_manager::ServiceManager;
use super::{clock, descriptors, passphrase, privileges, startup};
use crate::config::shares::ShareDirectory;
use crate::config::{ReplicaConfig, ReplicaFile, SecretBundle, custody};
use crate::http;
use crate::limits::{
    ACME_BURST_S, ACME_RATE, ACME_READ_RATE, DISK_RETRY, HANDSHAKE_RATE, MAX_ENVELOPE_CHECKS, MAX_HISTORY_READS,
    MAX_READS_WAITING, MAX_TIME_STAMPS_AT_ONCE, MAX_TIME_STAMPS_WAITING, SCRUB_PAUSE, STOP_WITHIN,
};
use crate::node::api::front::Front;
use crate::node::api::page_stats::{self, PageStats};
use crate::node::api::permits::Permits;
use crate::node::api::submitted::Submitted;
use crate::node::api::waiters::Waiters;
use crate::node::api::{Api, routes};
use crate::node::ca::tls::Tls;
use crate::node::ca::trust_bundle;
use crate::node::divergence::{self, Inbox};
use crate::node::dns::prepublication::Prepublication;
use crate::node::dns::transports::Transports;
use crate::node::dns::updates::Updates;
use crate::node::dns::{cookie_secrets, parents, primaries, secondaries, zone_checks};
use crate::node::founding::ceremony::cluster_file;
use crate::node::maintenance::backup::request_backups;
use crate::node::members::founders;
use crate::node::members::membership::{self, Membership};
use crate::node::members::superseded::FoundingShares;
use crate::node::members::{member_status, objections};
use crate::node::monitor::disk;
use crate::node::monitor::jobs::Jobs;
use crate::node::monitor::metrics::Latencies;
use crate::node::monitor::proposals;
use crate::peer::{About, Mesh, MeshConfig, MeshHandle};
use torrens_client::Cluster;
use torrens_client::tls::server_config_presenting;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::throttle::Limit;
use torrens_dns as dns;
use torrens_link::peer::Sink;
use torrens_machine::genesis::Genesis;
use torrens_machine::host::{Absence, RegistryReplica};
use torrens_machine::internal::Publisher;
use torrens_machine::storage::published;
use torrens_runtime::core_thread::{CoreThread, Parts, Stop};
use torrens_runtime::internal::DecisionMarker;
use torrens_runtime::state_service::StateService;
use torrens_store::Read;
use torrens_store::rocks::open_copy;
use torrens_zone::view::View;

/// How the process was started, beyond its [`Conduct`].
#[derive(Clone, Copy)]
struct Mode {
    /// `secrets.key` came from the service manager.
    has_credential: bool,
    purpose: Purpose,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Run,
    /// Fail if the epoch change that would admit this replica is abandoned.
    Join,
    /// Never load the state.
    ServeOnly,
}

/// Runs the replica whose files are in `home` until `stop` completes. Call this before the process starts other threads.
///
/// The passphrase of locked keys comes from `passphrase_file`, or else from the service manager or the terminal.
pub fn run(
    home: &Path,
    config: &ReplicaConfig,
    conduct: Conduct,
    passphrase_file: Option<&Path>,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    run_file(home, &config.clone().into(), conduct, passphrase_file, stop)
}

/// Like [`run`], listening on all addresses in `file`.
#[doc(hidden)]
pub fn run_file(
    home: &Path,
    file: &ReplicaFile,
    conduct: Conduct,
    passphrase_file: Option<&Path>,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    run_as(home, file, conduct, passphrase_file, Purpose::Run, stop)
}

/// Like [`run_file`], but fails if the epoch change that would admit this replica is abandoned.
#[doc(hidden)]
pub fn run_newcomer(
    home: &Path,
    file: &ReplicaFile,
    passphrase_file: Option<&Path>,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    run_as(home, file, Conduct::default(), passphrase_file, Purpose::Join, stop)
}

/// Like [`run_file`], but only serves the stored zones and CRLs.
pub fn serve_only(
    home: &Path,
    file: &ReplicaFile,
    passphrase_file: Option<&Path>,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    run_as(home, file, Conduct::default(), passphrase_file, Purpose::ServeOnly, stop)
}

fn run_as(
    home: &Path,
    file: &ReplicaFile,
    conduct: Conduct,
    passphrase_file: Option<&Path>,
    purpose: Purpose,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let config = &file.config;
    descriptors::provide(file);
    // A failure to bind is reported later, so that a second process first reports that the database is in use.
    let listeners = Listeners::bind(file);
    if let Some(user) = &config.user {
        privileges::become_user(user)?;
    }
    let credentials = env::var_os("CREDENTIALS_DIRECTORY");
    let (directory, is_locked) = (credentials.as_deref().map(Path::new), std::cell::Cell::new(false));
    let secrets = SecretBundle::of_replica(home, directory, &|| {
        is_locked.set(true);
        passphrase::find(passphrase_file, directory)
    })?;
    if !is_locked.get() && passphrase::credential(directory).is_some() {
        tracing::warn!(
            "secrets.key is not encrypted, although the service has a passphrase: run `torrens operator lock` on its directory"
        );
    }
    for leftover in custody::leftovers(home) {
        tracing::warn!("{leftover}");
    }
    if secrets.id != config.id {
        bail!(
            "{}: secrets.key belongs to peer id {}, but replica.toml has id = {}: use this member's own secrets.key, or \
             correct the id",
            home.display(),
            secrets.id.0,
            config.id.0
        );
    }
    let has_credential = credentials.is_some_and(|directory| Path::new(&directory).join("secrets.key").exists());
    let mode = Mode { has_credential, purpose };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let result = runtime.block_on(serve(home, file, listeners, secrets, conduct, mode, stop));
    runtime.shutdown_timeout(STOP_WITHIN);
    result
}

async fn serve(
    home: &Path,
    file: &ReplicaFile,
    listeners: anyhow::Result<Listeners>,
    secrets: SecretBundle,
    conduct: Conduct,
    mode: Mode,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let ReplicaFile { config, listen, .. } = file;
    // The first poll installs the signal handlers. It must precede the first answer, after which a signal may come.
    tokio::pin!(stop);
    if poll_fn(|context| Poll::Ready(stop.as_mut().poll(context).is_ready())).await {
        return Ok(());
    }
    let store = tokio::select! {
        biased;
        store = startup::open(home, config, &secrets, conduct.lost_disk, mode.purpose == Purpose::ServeOnly) => store?,
        () = &mut stop => return Ok(()),
    };
    write_pid(home)?;
    let genesis = Arc::new(Genesis::from_bytes(&store.genesis()?)?);
    let network = genesis.network();
    store.reader().check_network(network)?;
    startup::check_keys(home, config, &secrets, &genesis)?;
    let updates = Updates::default();
    let settings = Arc::new(dns_settings(config, &genesis, &updates)?);
    let (membership, nonces) = Membership::load(home, config, &secrets, &genesis)?;
    let owners = Arc::new(server_config_presenting(Arc::clone(&membership.api_key)));
    let shares = ShareDirectory::new(home, &secrets.identity, network);
    let jobs = Arc::new(Jobs::default());
    jobs.divergence.load(&config.data);
    let secrets = Arc::new(Mutex::new(secrets));
    #[cfg(debug_assertions)]
    let interceptor = super::interception::INTERCEPTOR.get().map(|new| new(home, &secrets, &genesis));
    #[cfg(not(debug_assertions))]
    let interceptor = None;
    #[cfg(debug_assertions)]
    torrens_machine::internal::plant_panic(
        std::fs::read_to_string(home.join("planted-panic")).unwrap_or_default().trim(),
    );
    let retired = startup::Retired::default();
    let restart = startup::restart(home, config, &secrets, conduct, &genesis, &jobs, Arc::clone(&retired));

    // Recovery reports a damaged list of zones.
    let founded = |_| genesis.zones.iter().map(|zone| zone.apex.clone()).collect();
    let apexes = published::apexes(&genesis, &store).unwrap_or_else(founded);
    let view: dns::ViewHandle = Arc::new(ArcSwap::from_pointee(View::starting(apexes)));
    // A replica that is locked out or has diverged loads its zones where no resolver sees them.
    let loading = match membership.active().is_cut_off() || jobs.divergence.has_diverged() {
        true => Arc::new(ArcSwap::new(view.swap(Arc::new(View::withheld())))),
        false => Arc::clone(&view),
    };
    let dns = dns::Server {
        view: Arc::clone(&view),
        settings,
        rate_limit: config.dns_rate_limit,
        alter: conduct.alter(),
        transfers: true,
    };
    let listeners = listeners?;
    // Queries are answered as soon as the zones are loaded, before the rest of the state.
    let udp = dns::udp::UdpServer::serve(listeners.udp, &dns)?;
    let cluster = Cluster::load(&cluster_file(home)).ok().filter(|cluster| cluster.network == network);
    let full_fingerprint = cluster.as_ref().map(Cluster::full_fingerprint);
    let fingerprint = full_fingerprint.map(|it| it.short());
    let at_start = membership.active();
    let tls = Arc::new(Tls::load(home, file, cluster.as_ref(), &at_start.configuration));
    let transports = Transports::start(config, listeners.streams, &dns, Arc::clone(&tls.certificates))?;
    let others = Some(transports.https()?);
    let rates = |limit, rate| http::Rates::new(rate, config.http.exempt.clone()).counted_as(limit);
    let acme_requests = Arc::new(rates(Limit::AcmeRequestRate, NonZeroU32::new(ACME_RATE)).with_burst(ACME_BURST_S));
    // Until the router is set, the API reports the progress of start-up.
    let opened = Arc::new(OnceLock::new());
    let halted = Arc::new(ArcSwapOption::empty());
    let mut served = JoinSet::new();
    {
        let front = Front {
            readers: http::Readers { metrics: config.http.metrics.clone(), status: config.http.status.clone() },
            jobs: Arc::clone(&jobs),
            halted: Arc::clone(&halted),
            downloads: rates(Limit::AcmeReadRate, NonZeroU32::new(ACME_READ_RATE)),
            running: Arc::clone(&opened),
        };
        let entry = http::Entry {
            handshakes: rates(Limit::TlsHandshakeRate, NonZeroU32::new(HANDSHAKE_RATE)),
            acme: Arc::clone(&acme_requests),
            proxies: config.http.proxies.clone(),
        };
        let prover = http::Prover { network, secret: Arc::clone(&membership.keys.member) };
        served.spawn(http::serve_on(
            listeners.http.listen()?,
            front,
            http::Tls { owners, others },
            entry,
            Some(prover),
        ));
    }
    tracing::info!(peer_id = config.id.0, cluster = fingerprint.as_deref(), dns = %listen.dns, "starting");
    let manager = ServiceManager::of_environment();
    let notifier = manager.clone().map(|manager| manager.while_starting(Arc::clone(&jobs)));
    let comparison = divergence::Parts {
        me: config.id,
        founders: genesis.committee.clone(),
        configurations: membership.active.subscribe(),
        data: config.data.clone(),
        view: Arc::clone(&view),
        jobs: Arc::clone(&jobs),
    };
    let mut unloaded = Unloaded {
        home,
        file,
        membership: &membership,
        comparison: &comparison,
        genesis: &genesis,
        view: &loading,
        responses: &halted,
        manager: manager.clone(),
        notifier,
    };
    let starting = async {
        match mode.purpose {
            Purpose::ServeOnly => unloaded.serve_only(store).await,
            Purpose::Run | Purpose::Join => unloaded.load(&restart, store, &jobs).await,
        }
    };
    let (store, (replica, effects)) = tokio::select! {
        started = starting => started?,
        () = &mut stop => return Ok(()),
    };
    let Unloaded { notifier, .. } = unloaded;

    clock::start(replica.machine(), genesis.created);
    let (handle, inputs) = CoreHandle::new();
    let rules = replica.machine().rules().in_force();
    let (inbox, sink) = Inbox::new(handle.peer_sink());
    let mesh = start_mesh(file, conduct, &genesis, rules, &membership, sink).await?;
    membership.names.label(&at_start.configuration, &mesh);
    mesh.introduce(About {
        height: replica.machine().progress().height,
        version: super::release::version(),
        operator: config.http.operator.clone().unwrap_or_default(),
        page: page_address(config),
    });
    let mut catalog = secondaries::Catalog::new(&config.dns_secondaries, &genesis);
    let prepublication = Prepublication::load(home, &replica.view());
    if !jobs.divergence.must_hide_zones() {
        loading.store(Arc::new(prepublication.apply(catalog.extend(replica.view(), replica.machine()))));
    }
    let (snapshot, readers) = watch::channel(Arc::new(replica.snapshot()));
    jobs.note_published(&replica);
    let reader = Arc::new(ArcSwap::from_pointee(store.reader()));
    let comparing = inbox.start(comparison, Arc::clone(&reader), mesh.clone())?;
    let (absence, is_absent) = watch::channel(replica.absence().map(Absence::from));
    let (agreed, agreed_height) = watch::channel(replica.agreed_height());
    let (signed_epoch, latest_signed_epoch) = watch::channel(0);
    let mut decision_marker = DecisionMarker::new(home);
    decision_marker.update(replica.machine());
    let process = RegistryProcess {
        decision_marker,
        catalog,
        prepublication,
        configurations: membership.active.subscribe(),
        trusted_epoch: 0,
        retired,
        publisher: Publisher::default(),
        published: Published {
            view: Arc::clone(&view),
            snapshot,
            absence,
            agreed,
            signed_epoch,
            jobs: Arc::clone(&jobs),
        },
    };
    let data = config.data.clone();
    let mut core = CoreThread::new(Parts {
        process,
        replica,
        store,
        reader: Arc::clone(&reader),
        launcher: Arc::new(move |store| restart(store, &mut |_| {})),
        shares,
        mesh: mesh.clone(),
        states: StateService::start(move |height| open_copy(&data, height), mesh.clone())?,
        handle: handle.clone(),
        scrub_pause: Some(SCRUB_PAUSE),
        interceptor,
    })?;
    core.set_retention(config.http.log_retention());
    let (ended, core_ended) = tokio::sync::oneshot::channel();
    let core = thread::Builder::new().name("core".into()).spawn(move || {
        let result = core.run(effects, inputs);
        drop(core);
        // The receiver is gone if the process is already stopping.
        let _ = ended.send(result);
    })?;

    let notifying = secondaries::notify(&config.dns_secondaries, &listen.dns, &dns, &readers);
    let following = primaries::follow(&config.primaries, &readers, &dns.settings, &handle.inputs, &jobs)?;
    let checking = zone_checks::start(config.id, &file.checks, &readers, &handle.inputs);
    let api = Api {
        me: config.id,
        network,
        known_rules: conduct.known_rules(),
        core: handle.clone(),
        waiters: Arc::new(Waiters::new(readers.clone())),
        published: readers,
        absence: is_absent,
        agreed: agreed_height,
        signed_epoch: latest_signed_epoch,
        founding_shares: FoundingShares::new(home, secrets, mode.has_credential),
        view: Arc::clone(&view),
        data: config.data.clone(),
        reader: Arc::clone(&reader),
        mesh: mesh.clone(),
        membership,
        settings: Arc::clone(&dns.settings),
        jobs,
        envelope_checks: Semaphore::new(MAX_ENVELOPE_CHECKS),
        envelopes: Mutex::default(),
        submitted: Submitted::default(),
        tls: Arc::clone(&tls),
        latencies: Latencies::default(),
        time_stamps: Permits::new(Limit::TimestampQueue, MAX_TIME_STAMPS_AT_ONCE, MAX_TIME_STAMPS_WAITING),
        history_reads: Permits::new(Limit::HistoryQueue, MAX_HISTORY_READS, MAX_READS_WAITING),
        page_stats: PageStats::new(genesis.created, config.listen.dns.to_string(), full_fingerprint),
    };
    let api = Arc::new(api);
    let mut observers = parents::observe(&file.parents, &api);
    if let Some(addresses) = cluster.as_ref().and_then(founders::from_file) {
        observers.spawn(founders::report(addresses, Arc::clone(&api)));
    }
    let (watching, stop_watching) = mpsc::sync_channel::<()>(0);
    let watcher = {
        let api = Arc::clone(&api);
        thread::Builder::new().name("page".into()).spawn(move || page_stats::run(&api, &stop_watching))?
    };
    let submissions = Arc::new(rates(Limit::SubmissionRate, config.http.submission_rate()));
    let updating = updates.serve(&api, Arc::clone(&submissions), config.http.submission_rate())?;
    opened.set(routes::router(&api, &config.http, submissions, acme_requests, nonces)).expect("set once");
    halted.store(None);
    tracing::info!(peer_id = config.id.0, cluster = fingerprint.as_deref(), dns = %listen.dns, "running");
    let mut followers = JoinSet::new();
    followers.spawn(Arc::clone(&api.waiters).dispatch());
    followers.spawn(membership::follow(Arc::clone(&api)));
    followers.spawn(member_status::follow(Arc::clone(&api)));
    followers.spawn(request_backups(Arc::clone(&api)));
    followers.spawn(objections::watch(Arc::clone(&api)));
    followers.spawn(proposals::log(Arc::clone(&api)));
    followers.spawn(trust_bundle::follow(Arc::clone(&api)));
    followers.spawn(disk::watch(config.data.clone(), Arc::clone(&api.jobs)));
    followers.spawn(tls.renew(Arc::clone(&api), at_start));
    drop(notifier);
    let notifier = manager.clone().map(|manager| manager.while_running(Arc::clone(&api), Arc::clone(&handle.steps)));
    let result = tokio::select! {
        _ = served.join_next() => Ok(()),
        () = &mut stop => Ok(()),
        error = member_status::abandonment(&api), if mode.purpose == Purpose::Join => Err(error),
        result = core_ended => match result {
            Ok(Err(error)) => Err(explain(error)),
            Ok(Ok(())) | Err(_) => Err(anyhow!("the consensus thread exited unexpectedly: see the log")),
        },
    };
    drop((notifier, api));
    if let Some(manager) = manager {
        manager.stopping();
    }
    served.shutdown().await;
    observers.shutdown().await;
    followers.shutdown().await;
    handle.stop(Stop::Clean);
    drop(watching);
    drop(updating);
    if watcher.join().is_err() {
        tracing::error!("the web page thread panicked");
    }
    drop(udp);
    drop(transports);
    drop(notifying);
    drop(following);
    drop(checking);
    mesh.shutdown().await;
    drop(comparing);
    if core.join().is_err() {
        bail!("the consensus thread panicked: see the log");
    }
    result
}

pub(super) fn dns_settings(
    config: &ReplicaConfig,
    genesis: &Genesis,
    updates: &Updates,
) -> anyhow::Result<dns::Settings> {
    let mut cookie_secret = [0; 16];
    OsRng.fill_bytes(&mut cookie_secret);
    let mut settings = dns::Settings::new(&config.id.to_string(), cookie_secret);
    secondaries::configure(&config.dns_secondaries, genesis, &mut settings)?;
    settings.primaries = primaries::heard(&config.primaries);
    settings.exempt.clone_from(&config.dns_exempt);
    if let Some(file) = &config.dns_cookie_secrets {
        settings.cookies = ArcSwap::from_pointee(cookie_secrets::read(file)?);
    }
    settings.updates = Some(updates.taking());
    Ok(settings)
}

/// The URL of the web page: the configured one, or else the API's listen address unless that is a wildcard.
fn page_address(config: &ReplicaConfig) -> String {
    let listen = Some(config.listen.http).filter(|address| !address.ip().is_unspecified());
    let own = || listen.map(|address| format!("http://{address}/"));
    config.http.page.clone().or_else(own).unwrap_or_default()
}

/// Writes the pid file. The database must be locked first, so that a second process cannot overwrite the file. On a full
/// disk, the file is written once there is space.
fn write_pid(home: &Path) -> anyhow::Result<()> {
    let path = home.join("pid");
    let write = |path: &Path| std::fs::write(path, format!("{}\n", std::process::id()));
    match write(&path) {
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            tokio::spawn(async move {
                while write(&path).is_err() {
                    tokio::time::sleep(DISK_RETRY).await;
                }
            });
            Ok(())
        }
        written => written.with_context(|| format!("cannot write {}", path.display())),
    }
}

pub(super) async fn start_mesh(
    file: &ReplicaFile,
    conduct: Conduct,
    genesis: &Genesis,
    rules: u16,
    membership: &Membership,
    events: Sink,
) -> anyhow::Result<MeshHandle> {
    let config = &file.config;
    let mesh = MeshConfig {
        me: config.id,
        link_key: SecretKey::from_seed(&membership.active().link_key.seed()),
        listen: config.listen.peers,
        // Links to these peers would need no proof of a member key.
        peers: Vec::new(),
        network: genesis.network(),
        rules,
        link_delay: conduct.link_delay(),
    };
    let mesh = Mesh::start_thread_at(file.listen.peers.clone(), mesh, events).await?;
    membership.update(&mesh);
    Ok(mesh)
}
