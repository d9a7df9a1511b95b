//! The CPU cost of answering UDP queries on a wildcard socket, relative to a socket bound to one address.
//!
//! The client and one worker share a core. The worker has the lower priority, so it finds full batches, as it does
//! under load. Rounds alternate between the sockets, so that drift affects all of them alike.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};
use rustix::time::{ClockId, clock_gettime};
use serde_json::json;
use torrens::cli::bench::broken;
use torrens::cli::{Failure, Report};
use torrens::dns::udp::UdpServer;
use torrens::dns::{Server, Settings};
use torrens::limits::UDP_BATCH;
use torrens::store::view::View;
use torrens::zone::name::Name;
use torrens::zone::rrset::{Rrset, Rtype};
use torrens::zone::signed::{SignedRrset, SignedZone};

/// Compare the CPU time per UDP query on wildcard and specific-address sockets, over loopback
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Rounds per socket; the median is reported
    #[arg(long, value_name = "N", default_value_t = 101, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Batches of 64 queries per round
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    batches: u32,
}

const IPV4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const IPV6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

/// The address to bind, the address to query, and the index of the case to compare with. The second case repeats the
/// first and shows the noise.
const CASES: [(IpAddr, IpAddr, usize); 6] = [
    (IPV4, IPV4, 0),
    (IPV4, IPV4, 0),
    (IpAddr::V4(Ipv4Addr::UNSPECIFIED), IPV4, 0),
    (IpAddr::V6(Ipv6Addr::UNSPECIFIED), IPV4, 0),
    (IPV6, IPV6, 4),
    (IpAddr::V6(Ipv6Addr::UNSPECIFIED), IPV6, 4),
];

/// `example. A`, with the DO bit.
const QUERY: &[u8] = b"\x12\x34\0\0\0\x01\0\0\0\0\0\x01\x07example\0\0\x01\0\x01\0\0\x29\x04\xd0\0\0\x80\0\0\0";

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let times = self.measure().map_err(broken)?;
        let mut text = format!("{:<11}{:<11}{:>16}{:>13}\n", "bound to", "queried", "worker ns/query", "vs specific");
        let mut rows = Vec::new();
        for (&(bound, queried, baseline), own) in CASES.iter().zip(&times) {
            let time = median(own.clone());
            let ratio = median(own.iter().zip(&times[baseline]).map(|(own, baseline)| own / baseline).collect());
            text += &format!("{bound:<11}{queried:<11}{time:>16.0}{:>+11.1} %\n", 100.0 * (ratio - 1.0));
            rows.push(json!({ "bound": bound, "queried": queried, "ns_per_query": time, "ratio": ratio }));
        }
        Ok(Report::accepted(text, json!({ "sockets": rows })))
    }

    /// The worker's nanoseconds per query, by case and round.
    fn measure(&self) -> io::Result<Vec<Vec<f64>>> {
        let mut core = CpuSet::new();
        core.set(sched_getcpu());
        sched_setaffinity(None, &core)?;
        let cases = CASES.iter().map(|&(bound, queried, _)| start(bound, queried)).collect::<io::Result<Vec<_>>>()?;
        let mut times = vec![Vec::new(); cases.len()];
        for _ in 0..self.rounds {
            for ((_, client), times) in cases.iter().zip(&mut times) {
                let before = other_threads_ns();
                (0..self.batches).try_for_each(|_| exchange_batch(client))?;
                times.push((other_threads_ns() - before) / (f64::from(self.batches) * UDP_BATCH as f64));
            }
        }
        Ok(times)
    }
}

/// Starts a server with one worker, and connects a client to it.
fn start(bound: IpAddr, queried: IpAddr) -> io::Result<(UdpServer, UdpSocket)> {
    // The worker inherits the affinity and priority of the thread that starts it.
    let starting = thread::spawn(move || {
        rustix::process::nice(19)?;
        UdpServer::start(SocketAddr::new(bound, 0), 1, &server())
    });
    let server = starting.join().expect("starting a server does not panic")?;
    let client = UdpSocket::bind((queried, 0))?;
    client.set_read_timeout(Some(Duration::from_secs(30)))?;
    client.connect((queried, server.address().port()))?;
    Ok((server, client))
}

/// A zone with one name. Lookups cost almost nothing, so the socket's share of the time is an upper bound.
fn server() -> Server {
    let apex = Name::parse("example.", None).expect("a valid name");
    let mut zone = SignedZone::new(apex.clone());
    let soa = [apex.as_wire(), apex.as_wire(), &[0; 20]].concat();
    for (rtype, rdata) in [(Rtype::SOA, soa), (Rtype::A, vec![192, 0, 2, 1])] {
        // As long as an Ed25519 RRSIG: 18 bytes, the signer's name, 64 bytes.
        zone.put(&apex, SignedRrset { rrset: Rrset::new(rtype, 3600, vec![rdata]), rrsig: Some(vec![0; 18 + 9 + 64]) });
    }
    let view = View { zones: [(apex, Arc::new(zone))].into(), ..View::default() };
    Server::new(Arc::new(ArcSwap::from_pointee(view)), Settings::new("bench", [7; 16]))
}

fn exchange_batch(client: &UdpSocket) -> io::Result<()> {
    (0..UDP_BATCH).try_for_each(|_| client.send(QUERY).map(drop))?;
    let mut reply = [0; 512];
    for _ in 0..UDP_BATCH {
        let length = client.recv(&mut reply)?;
        if length <= QUERY.len() || reply[3] & 0xf != 0 {
            return Err(io::Error::other("the server did not answer the query"));
        }
    }
    Ok(())
}

/// CPU time used so far by all other threads of this process.
fn other_threads_ns() -> f64 {
    let [process, thread] = [ClockId::ProcessCPUTime, ClockId::ThreadCPUTime].map(clock_gettime);
    (process.tv_sec - thread.tv_sec) as f64 * 1e9 + (process.tv_nsec - thread.tv_nsec) as f64
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
