//! `torrens trust forward`: passes the private Unbound's queries for other domains to systemd-resolved.
//!
//! Unbound cannot ask systemd-resolved directly, for two reasons:
//!
//! - A validating Unbound sets the DO bit, and systemd-resolved 257 passes invalid answers to such a client.
//! - systemd-resolved stays silent if its server does. Unbound would count that against the forwarder as a whole, so one
//!   unreachable VPN, or an earlier network, would make all other names fail.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use hickory_proto::op::Message;
use tokio::time::{sleep, timeout};

use super::aliases::Aliases;
use super::exchange::{Transport, exchange};
use super::limits::{FORWARD_PAUSE, MAX_FORWARDED, QUERY_TIMEOUT};
use super::service::{serve, server_failure};
use crate::cli::support::output::{Failure, Report};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
torrens-trust-forwarder.service runs this command. It clears the DO and CD bits, flattens an alias that leaves a VPN's
domains, and answers SERVFAIL if the server is silent.

Example:
  torrens trust forward --listen 127.0.0.56:53 127.0.0.55:53")]
pub struct Forward {
    /// Loopback address to listen on. Only queries from 127.0.0.1 are answered
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: SocketAddr,
    /// Address of systemd-resolved
    #[arg(value_name = "SERVER")]
    server: SocketAddr,
}

impl Forward {
    pub async fn run(self) -> Result<Report, Failure> {
        let aliases = Aliases::default();
        let resolve = move |query, transport| {
            let aliases = aliases.clone();
            async move {
                let response = resolve(self.server, query, transport).await?;
                Ok(aliases.flatten(&response).await.unwrap_or(response))
            }
        };
        Err(serve(self.listen, Ipv4Addr::LOCALHOST.into(), MAX_FORWARDED, resolve).await)
    }
}

/// After SERVFAIL Unbound asks again, and so still gets the answer of a slow server.
async fn resolve(server: SocketAddr, query: Vec<u8>, transport: Transport) -> io::Result<Vec<u8>> {
    let plain = without_dnssec_bits(&query)?;
    let ask = async {
        loop {
            match exchange(server, &plain, transport).await {
                Ok(response) => return response,
                // systemd-resolved may be restarting.
                Err(_) => sleep(FORWARD_PAUSE).await,
            }
        }
    };
    timeout(QUERY_TIMEOUT, ask).await.or_else(|_| server_failure(&query))
}

/// Unbound sets CD when it repeats a lookup that has failed validation, such as one for an alias of a cluster's name.
fn without_dnssec_bits(query: &[u8]) -> io::Result<Vec<u8>> {
    let mut message = Message::from_vec(query).map_err(io::Error::other)?;
    message.metadata.checking_disabled = false;
    if let Some(edns) = &mut message.edns {
        edns.set_dnssec_ok(false);
    }
    message.to_vec().map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::ResponseCode;
    use tokio::net::UdpSocket;

    use super::*;

    /// A query for `WwW.org. A`, with the DO bit.
    const QUERY: &[u8] =
        b"\x12\x34\x01\0\0\x01\0\0\0\0\0\x01\x03WwW\x03org\0\0\x01\0\x01\0\0\x29\x04\xd0\0\0\x80\0\0\0";

    #[test]
    fn only_do_and_cd_change() {
        let mut expected = QUERY.to_vec();
        expected[QUERY.len() - 4] = 0;
        assert_eq!(without_dnssec_bits(QUERY).unwrap(), expected);
        let mut checking_disabled = QUERY.to_vec();
        checking_disabled[3] = 0x10;
        assert_eq!(without_dnssec_bits(&checking_disabled).unwrap(), expected);
        assert!((0..QUERY.len()).all(|length| without_dnssec_bits(&QUERY[..length]).is_err()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_server_gives_a_failure() {
        let silent = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let response = resolve(silent.local_addr().unwrap(), QUERY.to_vec(), Transport::Udp).await.unwrap();
        let metadata = Message::from_vec(&response).unwrap().metadata;
        assert_eq!((metadata.id, metadata.response_code), (0x1234, ResponseCode::ServFail));
    }
}
