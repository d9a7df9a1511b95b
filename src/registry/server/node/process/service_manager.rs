//! Reports readiness, status and liveness to the service manager.
//!
//! systemd's protocol, sd_notify(3) and sd_watchdog_enabled(3): datagrams of lines `NAME=value` to the socket that
//! `$NOTIFY_SOCKET` names. Without that variable nobody listens, and nothing is said.

use std::env;
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::http::Backend;
use crate::limits::{MAX_JOBS_SHOWN, RETRY_INTERVAL, SERVICE_MANAGER_TIMEOUT, SERVICE_STATUS_INTERVAL};
use crate::node::api::Api;
use crate::node::monitor::jobs::Jobs;
use torrens_client::report::jobs::Job;

pub struct ServiceManager {
    socket: UnixDatagram,
    address: SocketAddr,
    /// Time without a sign of life after which it kills the replica and starts another.
    watchdog: Option<Duration>,
}

impl ServiceManager {
    /// The one that the environment names, if it wants to hear anything.
    pub fn of_environment() -> Option<Arc<Self>> {
        let name = env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty())?;
        let variable = |name| env::var(name).ok();
        let watchdog = watchdog(variable("WATCHDOG_USEC"), variable("WATCHDOG_PID"));
        let manager = Self::at(&name, watchdog);
        let manager = manager.inspect_err(|error| {
            tracing::warn!(?name, %error, "NOTIFY_SOCKET is unusable: the service manager will not be notified that the replica is \
                 running");
        });
        manager.ok().map(Arc::new)
    }

    fn at(name: &OsStr, watchdog: Option<Duration>) -> io::Result<Self> {
        let address = match name.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
            [b'/', ..] => SocketAddr::from_pathname(name)?,
            _ => {
                return Err(io::Error::new(
                    io::ErrorKind::Unsupported,
                    "neither an absolute path nor an abstract socket name",
                ));
            }
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SERVICE_MANAGER_TIMEOUT))?;
        Ok(Self { socket, address, watchdog })
    }

    /// Reports the progress of start-up until the tasks are dropped.
    pub fn while_starting(self: Arc<Self>, jobs: Arc<Jobs>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        tasks.spawn(self.report_status(move || status(Err("starts".into()), 0, &jobs.list())));
        tasks
    }

    /// Reports readiness, and then the status and liveness until the tasks are dropped.
    pub fn while_running(self: Arc<Self>, api: Arc<Api>, steps: Arc<AtomicU64>) -> JoinSet<()> {
        self.notify("READY=1");
        let mut tasks = JoinSet::new();
        if let Some(watchdog) = self.watchdog {
            tasks.spawn(Arc::clone(&self).ping_watchdog(watchdog / 2, steps));
        }
        tasks.spawn(self.report_status(move || status(api.ready(), api.snapshot().progress.height, &api.jobs())));
        tasks
    }

    /// Keeps the service manager from restarting a replica that serves without a core thread.
    pub fn while_halted(self: Arc<Self>, status: &str) -> JoinSet<()> {
        self.notify(&format!("READY=1\nSTATUS={status}"));
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            while let Some(watchdog) = self.watchdog {
                self.notify("WATCHDOG=1");
                sleep(watchdog / 2).await;
            }
        });
        tasks
    }

    pub fn stopping(&self) {
        self.notify("STOPPING=1\nSTATUS=stops");
    }

    async fn report_status(self: Arc<Self>, status: impl Fn() -> String) {
        let mut said = String::new();
        loop {
            let status = status();
            if status != said {
                self.notify(&format!("STATUS={status}"));
                said = status;
            }
            sleep(SERVICE_STATUS_INTERVAL).await;
        }
    }

    /// Each ping waits for a step of the core thread, so a stuck thread trips the watchdog.
    async fn ping_watchdog(self: Arc<Self>, interval: Duration, steps: Arc<AtomicU64>) {
        loop {
            sleep(interval).await;
            let seen = steps.load(Ordering::Relaxed);
            while steps.load(Ordering::Relaxed) == seen {
                sleep(RETRY_INTERVAL.min(interval / 2)).await;
            }
            self.notify("WATCHDOG=1");
        }
    }

    /// Sends to the address each time, because the service manager may have replaced its socket.
    fn notify(&self, lines: &str) {
        if let Err(error) = self.socket.send_to_addr(lines.as_bytes(), &self.address) {
            tracing::warn!(%error, lines, "cannot notify the service manager");
        }
    }
}

/// The watchdog's timeout, if it applies to this process and not to its parent.
fn watchdog(microseconds: Option<String>, pid: Option<String>) -> Option<Duration> {
    let is_ours = pid.is_none_or(|pid| pid.parse() == Ok(std::process::id()));
    let microseconds = microseconds?.parse().ok().filter(|&microseconds| microseconds > 0 && is_ours)?;
    Some(Duration::from_micros(microseconds))
}

/// One line. Running jobs take precedence over the reason why the replica is not ready.
fn status(ready: Result<(), String>, height: u64, jobs: &[Job]) -> String {
    let jobs = jobs.iter().take(MAX_JOBS_SHOWN).map(ToString::to_string);
    let parts: Vec<String> = match ready {
        Ok(()) => [format!("participating, height {height}")].into_iter().chain(jobs).collect(),
        Err(why) if jobs.len() == 0 => vec![why],
        Err(_) => jobs.collect(),
    };
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_client::report::jobs::Kind;

    /// A service manager, and what it has heard since it was last asked.
    fn listening(name: &str) -> (Arc<ServiceManager>, impl Fn() -> Vec<String> + use<>) {
        let manager = ServiceManager::at(OsStr::new(name), None).unwrap();
        let socket = UnixDatagram::bind_addr(&manager.address).unwrap();
        socket.set_nonblocking(true).unwrap();
        let heard = move || {
            let mut buffer = [0; 1024];
            let messages = std::iter::from_fn(|| socket.recv(&mut buffer).ok().map(|length| buffer[..length].to_vec()));
            messages.map(|message| String::from_utf8(message).unwrap()).collect()
        };
        (Arc::new(manager), heard)
    }

    fn listening_somewhere() -> (Arc<ServiceManager>, impl Fn() -> Vec<String> + use<>) {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        listening(&format!("@torrens-test-{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed)))
    }

    #[test]
    fn the_service_manager_is_reached_by_path_and_by_abstract_name() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let (by_path, heard) = listening(path.to_str().unwrap());
        by_path.notify("READY=1");
        assert_eq!(heard(), ["READY=1"]);
        let (by_name, heard) = listening_somewhere();
        by_name.stopping();
        assert_eq!(heard(), ["STOPPING=1\nSTATUS=stops"]);
        assert!(ServiceManager::at(OsStr::new("vsock:2:1"), None).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_core_thread_stops_the_watchdog_pings() {
        let (manager, heard) = listening_somewhere();
        let steps = Arc::new(AtomicU64::new(7));
        let life = tokio::spawn(manager.ping_watchdog(Duration::from_secs(30), Arc::clone(&steps)));
        for _ in 0..2 {
            sleep(Duration::from_secs(600)).await;
            assert!(heard().is_empty(), "it stands still");
            steps.fetch_add(1, Ordering::Relaxed);
            sleep(Duration::from_secs(1)).await;
            assert_eq!(heard(), ["WATCHDOG=1"]);
        }
        life.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn an_unchanged_status_is_sent_once() {
        let (manager, heard) = listening_somewhere();
        let height = Arc::new(AtomicU64::new(1));
        let status = {
            let height = Arc::clone(&height);
            move || status(Ok(()), height.load(Ordering::Relaxed), &[])
        };
        let telling = tokio::spawn(manager.report_status(status));
        sleep(10 * SERVICE_STATUS_INTERVAL).await;
        assert_eq!(heard(), ["STATUS=participating, height 1"]);
        height.store(2, Ordering::Relaxed);
        sleep(2 * SERVICE_STATUS_INTERVAL).await;
        assert_eq!(heard(), ["STATUS=participating, height 2"]);
        telling.abort();
    }

    #[test]
    fn the_status_lists_jobs_or_else_why_the_replica_is_not_ready() {
        let copying = Job { kind: Kind::Copying, zone: None, done: 2 << 20, total: 5 << 20 };
        let copying = std::slice::from_ref(&copying);
        let absent = || Err("too few have answered".to_string());
        assert_eq!(status(absent(), 9, &[]), "too few have answered");
        assert_eq!(status(absent(), 9, copying), "copying the state: 2.00 MiB of 5.00 MiB, 40 %");
        assert_eq!(
            status(Ok(()), 9, copying),
            "participating, height 9; copying the state: 2.00 MiB of 5.00 MiB, 40 %"
        );
    }

    #[test]
    fn only_the_watched_process_pings_the_watchdog() {
        let text = |text: &str| Some(text.to_string());
        let own = std::process::id().to_string();
        assert_eq!(watchdog(text("2000000"), None), Some(Duration::from_secs(2)));
        assert_eq!(watchdog(text("2000000"), Some(own)), Some(Duration::from_secs(2)));
        for (time, pid) in [(None, None), (text("0"), None), (text("soon"), None), (text("2000000"), text("1"))] {
            assert_eq!(watchdog(time, pid), None);
        }
    }
}
