//! Checks that the resolver validates each zone, and that the root store has each root.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use hickory_proto::op::{Message, ResponseCode};
use rand_core::{OsRng, RngCore};
use tokio::time::{Instant, sleep};

use super::compat;
use super::exchange::{Transport, exchange};
use super::files::{Resolver, Settings};
use super::limits::{SELF_TEST_PAUSE, SELF_TEST_TIMEOUT};
use super::offer::Offer;
use torrens_client::internal::root_bundle::certificates;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

const BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";
/// A query's header after its ID: the flags RD and AD (RFC 6840 §5.7), and one question.
const HEADER: [u8; 10] = [0x01, 0x20, 0, 1, 0, 0, 0, 0, 0, 0];
const CLASS_IN: [u8; 2] = [0, 1];

pub(super) async fn run(settings: &Settings, offer: &Offer) -> Result<()> {
    if settings.roots {
        let trusted = certificates(&String::from_utf8_lossy(&fs::read(BUNDLE).context(BUNDLE)?));
        for root in &offer.roots {
            ensure!(trusted.contains(&root.certificate), "root {} is missing from {BUNDLE}", root.number);
        }
    }
    compat::check_route(settings, offer)?;
    let Some((unit, address)) = settings.resolver.service() else { return Ok(()) };
    let server = SocketAddr::from((address, 53));
    let is_in_front = settings.takes_over() && settings.resolver == Resolver::SystemdResolved;
    if is_in_front {
        // systemd-resolved answers this itself, so the check needs no network.
        let name = Name::parse("1.0.0.127.in-addr.arpa.", None)?;
        let context = "the private Unbound cannot pass other domains to systemd-resolved";
        patiently(async || ask(server, &name, Rtype::PTR, Transport::Udp).await.map(drop)).await.context(context)?;
    }
    let validator = if is_in_front { "the private Unbound" } else { unit };
    for zone in &offer.zones {
        // Over UDP, another listener at the same address could receive the programs' queries.
        let transport = if is_in_front { Transport::Udp } else { Transport::Tcp };
        let validate = async || {
            let response = ask(server, &zone.name, Rtype::SOA, transport).await?;
            ensure!(response.metadata.authentic_data, "the answer is not authenticated");
            Ok(())
        };
        if let Err(error) = patiently(validate).await {
            bail!(
                "{validator} does not validate {}: {error:#}. Check this machine's clock, its access to the replicas' \
                 DNS ports, and `journalctl -u {unit} -u 'torrens-trust-*'`",
                zone.name
            );
        }
    }
    Ok(())
}

async fn patiently(check: impl AsyncFn() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + SELF_TEST_TIMEOUT;
    loop {
        match check().await {
            Err(_) if Instant::now() < deadline => sleep(SELF_TEST_PAUSE).await,
            result => return result,
        }
    }
}

/// Fails unless the response has an answer.
async fn ask(resolver: SocketAddr, name: &Name, rtype: Rtype, transport: Transport) -> Result<Message> {
    let id = (OsRng.next_u32() as u16).to_be_bytes();
    let query = [&id[..], &HEADER, name.as_wire(), &rtype.0.to_be_bytes(), &CLASS_IN].concat();
    let response = Message::from_vec(&exchange(resolver, &query, transport).await.context("no response")?)?;
    let code = response.metadata.response_code;
    let has_answer = !response.answers.is_empty() || response.metadata.truncation;
    ensure!(code == ResponseCode::NoError && has_answer, "no {rtype} record ({})", code.to_str());
    Ok(response)
}
