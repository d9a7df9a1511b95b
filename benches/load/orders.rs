//! `cargo bench --bench load -- orders`

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use data_encoding::BASE64URL_NOPAD;
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};
use torrens::cli::bench::network::{Network, pids};
use torrens::cli::bench::owner::{Owner, Title};
use torrens::cli::bench::start::Process;
use torrens::cli::bench::usage::{Cpu, is_running};
use torrens::cli::bench::{bar, broken, round};
use torrens::cli::output::{Failure, Report, table};
use torrens::client::Cluster;
use torrens::crypto::ed25519::SecretKey;
use torrens::limits::{BENCH_PORT_BASE, MAX_SANS};

/// Measure the CPU time that junk ACME orders take, within and over the rate limit
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The attacker uses one thread and one connection, and sends as fast as it gets replies. It owns one name, uses keys that
sign quickly, and reads only the nonce of each reply. The table compares the CPU time of this process with that of all
four replicas. The last rows cover a client prefix that is over its rate limit, and a flood that starts under the limit.

Example:
  cargo bench --bench load -- orders")]
pub struct Args {
    /// Seconds per row
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    seconds: u64,
    /// First port of the testbed
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

/// Nobody's share counts there.
const EXEMPT: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// In a network each.
const STRANGERS: [Ipv4Addr; 4] = [
    Ipv4Addr::new(127, 9, 0, 1),
    Ipv4Addr::new(127, 9, 1, 1),
    Ipv4Addr::new(127, 9, 2, 1),
    Ipv4Addr::new(127, 9, 3, 1),
];

struct Kind {
    name: &'static str,
    from: Ipv4Addr,
    names: fn(&str) -> Vec<String>,
    is_signed: bool,
    /// Whether the network has had its share before.
    is_beyond: bool,
}

const KINDS: [Kind; 8] = [
    Kind { name: "for an unregistered name", names: |_| vec!["nobody.names.example".into()], ..FOR_HIS_OWN },
    FOR_HIS_OWN,
    Kind { name: "for 100 names of 110 labels", names: long_names, ..FOR_HIS_OWN },
    Kind { name: "invalid signature", is_signed: false, ..FOR_HIS_OWN },
    Kind { name: "over the rate limit", from: STRANGERS[0], is_beyond: true, ..FOR_HIS_OWN },
    Kind {
        name: "over the limit, invalid signature",
        from: STRANGERS[1],
        is_signed: false,
        is_beyond: true,
        ..FOR_HIS_OWN
    },
    Kind { name: "flood from the first request", from: STRANGERS[2], ..FOR_HIS_OWN },
    Kind { name: "flood with invalid signatures", from: STRANGERS[3], is_signed: false, ..FOR_HIS_OWN },
];

const FOR_HIS_OWN: Kind = Kind {
    name: "for the attacker's name",
    from: EXEMPT,
    names: |own| vec![own.into()],
    is_signed: true,
    is_beyond: false,
};

fn long_names(own: &str) -> Vec<String> {
    let deep = "a.".repeat(110 - own.split('.').count() - 1);
    (0..MAX_SANS).map(|number| format!("{number}.{deep}{own}")).collect()
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        crate::on_testbed(self.port_base, async |network| self.measure(network).await).await
    }

    async fn measure(&self, network: &Network) -> Result<Report, Failure> {
        let file = network.cluster_file();
        let cluster = Arc::new(Cluster::load(&file)?);
        let zone = cluster.zones[0].clone();
        let name = zone.name.child(format!("stranger-{:08x}", OsRng.next_u32()).as_bytes()).expect("a short label");
        let mut title = Title::new(name.clone(), SecretKey::generate(&mut OsRng));
        let mut owner = Owner::new(Arc::clone(&cluster), zone).await.map_err(broken)?;
        owner.register(&mut title).await.map_err(broken)?;
        let api = cluster.replicas[0].api.parse::<SocketAddr>().map_err(broken)?;
        let (args, folder) = (self.clone(), file.parent().expect("a file in a directory").to_path_buf());
        let rows = move || -> anyhow::Result<Vec<Row>> {
            let _replica = restart_with_limits(&folder, api)?;
            let pids: Vec<u32> = pids(&folder, crate::REPLICAS).into_iter().flatten().collect();
            let bar = bar(KINDS.len() as u64);
            let row = |kind: &'static Kind| {
                bar.set_message(kind.name);
                let row = args.row(kind, &name.to_host(), api, &pids);
                bar.inc(1);
                row
            };
            let rows = KINDS.iter().map(row).collect::<anyhow::Result<_>>()?;
            bar.finish_and_clear();
            Ok(rows)
        };
        let rows = tokio::task::spawn_blocking(rows).await.map_err(broken)?.map_err(broken)?;
        let text =
            table(["orders", "per second", "attacker µs", "replicas µs", "first status"], rows.iter().map(Row::cells));
        Ok(Report::accepted(text, json!({ "rows": rows.iter().map(Row::json).collect::<Vec<_>>() })))
    }

    fn row(&self, kind: &'static Kind, own: &str, api: SocketAddr, pids: &[u32]) -> anyhow::Result<Row> {
        let mut stranger = Stranger::new(kind, api)?;
        let body = json!({ "identifiers": (kind.names)(own).iter().map(|name| json!({ "type": "dns", "value": name })).collect::<Vec<_>>() });
        let payload = BASE64URL_NOPAD.encode(body.to_string().as_bytes());
        let status = stranger.order(&payload, kind.is_signed)?;
        // What his network may have at once is soon used up.
        while kind.is_beyond && stranger.order(&payload, kind.is_signed)? != 429 {}
        let ours = || pids.iter().map(|pid| Cpu::of(*pid)).sum::<Cpu>();
        let (began, his, our) = (Instant::now(), Cpu::of_this_process(), ours());
        let mut orders = 0;
        while began.elapsed() < Duration::from_secs(self.seconds) {
            stranger.order(&payload, kind.is_signed)?;
            orders += 1;
        }
        let each = |cpu: Cpu| cpu.total() as f64 / f64::from(orders);
        let (his, ours) = (each(Cpu::of_this_process() - his), each(ours() - our));
        Ok(Row { kind, status, per_second: f64::from(orders) / began.elapsed().as_secs_f64(), his, ours })
    }
}

/// The first replica, which counts what one network asks for, on this machine too.
fn restart_with_limits(folder: &Path, api: SocketAddr) -> anyhow::Result<Process> {
    let home = folder.join("replica-0");
    let config = home.join("replica.toml");
    fs::write(&config, fs::read_to_string(&config)?.replace("127.0.0.0/8", "127.0.0.1/32"))?;
    let pid = pids(folder, 1)[0].ok_or_else(|| anyhow::anyhow!("the first replica is not running"))?;
    std::process::Command::new("kill").arg(pid.to_string()).status()?;
    while is_running(pid) {
        std::thread::sleep(Duration::from_millis(20));
    }
    let mut replica = Process::start(Path::new(crate::TORRENS), &home)?;
    replica.resident(api)?;
    Ok(replica)
}

struct Stranger {
    key: SecretKey,
    from: Ipv4Addr,
    api: SocketAddr,
    connection: Option<BufReader<TcpStream>>,
    nonce: String,
    account: String,
}

impl Stranger {
    fn new(kind: &Kind, api: SocketAddr) -> anyhow::Result<Self> {
        let key = SecretKey::generate(&mut OsRng);
        let account = String::new();
        let mut stranger = Self { key, from: kind.from, api, connection: None, nonce: String::new(), account };
        stranger.exchange("HEAD /acme/new-nonce", "")?;
        let jwk = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64URL_NOPAD.encode(&stranger.key.public().0) });
        let status = stranger.post("new-account", json!({ "jwk": jwk }), &BASE64URL_NOPAD.encode(b"{}"), true)?;
        anyhow::ensure!(!stranger.account.is_empty(), "account creation failed with status {status}");
        Ok(stranger)
    }

    /// The status of the answer.
    fn order(&mut self, payload: &str, is_signed: bool) -> anyhow::Result<u16> {
        self.post("new-order", json!({ "kid": self.account }), payload, is_signed)
    }

    fn post(&mut self, path: &str, mut header: Value, payload: &str, is_signed: bool) -> anyhow::Result<u16> {
        header["alg"] = "EdDSA".into();
        header["nonce"] = self.nonce.as_str().into();
        header["url"] = format!("http://{}/acme/{path}", self.api).into();
        let protected = BASE64URL_NOPAD.encode(header.to_string().as_bytes());
        let signature =
            if is_signed { self.key.sign(format!("{protected}.{payload}").as_bytes()).to_bytes() } else { [7; 64] };
        let signature = BASE64URL_NOPAD.encode(&signature);
        let body = format!(r#"{{"protected":"{protected}","payload":"{payload}","signature":"{signature}"}}"#);
        self.exchange(&format!("POST /acme/{path}"), &body)
    }

    fn exchange(&mut self, request: &str, body: &str) -> anyhow::Result<u16> {
        let head = format!(
            "{request} HTTP/1.1\r\nHost: {}\r\nContent-Type: application/jose+json\r\nContent-Length: {}\r\n\r\n",
            self.api,
            body.len()
        );
        let mut stream = match self.connection.take() {
            Some(stream) => stream,
            None => BufReader::new(connect(self.from, self.api)?),
        };
        stream.get_mut().write_all(format!("{head}{body}").as_bytes())?;
        let (mut status, mut length, mut stays, mut line) = (0, 0, true, String::new());
        while line != "\r\n" {
            line.clear();
            anyhow::ensure!(stream.read_line(&mut line)? > 0, "the replica closed the connection");
            let (field, value) = line.trim_end().split_once(": ").unwrap_or_default();
            match field {
                "" if status == 0 => {
                    status = line.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0)
                }
                "replay-nonce" => self.nonce = value.into(),
                "content-length" if !request.starts_with("HEAD") => length = value.parse()?,
                "location" if self.account.is_empty() => self.account = value.into(),
                "connection" => stays = value != "close",
                _ => {}
            }
        }
        stream.read_exact(&mut vec![0; length])?;
        self.connection = stays.then_some(stream);
        Ok(status)
    }
}

fn connect(from: Ipv4Addr, to: SocketAddr) -> anyhow::Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::new(IpAddr::V4(from), 0).into())?;
    socket.connect(&to.into())?;
    socket.set_tcp_nodelay(true)?;
    Ok(socket.into())
}

struct Row {
    kind: &'static Kind,
    /// Of the first answer: later ones may be that it is too much.
    status: u16,
    per_second: f64,
    /// Microseconds of CPU time for one order.
    his: f64,
    ours: f64,
}

impl Row {
    fn cells(&self) -> [String; 5] {
        let whole = |figure: f64| round(figure, 1.0).to_string();
        let Self { kind, status, per_second, his, ours } = self;
        [kind.name.into(), whole(*per_second), whole(*his), whole(*ours), status.to_string()]
    }

    fn json(&self) -> Value {
        let Self { kind, status, per_second, his, ours } = self;
        json!({ "orders": kind.name, "per_second": per_second, "his_us": his, "our_us": ours, "status": status })
    }
}
