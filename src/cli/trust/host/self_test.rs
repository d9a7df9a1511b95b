//! Checks that the resolver validates each zone, and that the root store has each root.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use hickory_proto::op::{Message, ResponseCode};
use rand_core::{OsRng, RngCore};
use tokio::time::{Instant, sleep};

use super::exchange::{Transport, exchange};
use super::files::{Resolver, Settings};
use super::limits::{SELF_TEST_PAUSE, SELF_TEST_TIMEOUT};
use super::offer::Offer;
use super::route;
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
    if settings.resolver == Resolver::SystemdResolved {
        route::check_global(&offer.routed_domains())?;
    }
    let Some((unit, address)) = settings.resolver.service() else { return Ok(()) };
    for zone in &offer.zones {
        let deadline = Instant::now() + SELF_TEST_TIMEOUT;
        while let Err(error) = validate((address, 53).into(), &zone.name).await {
            ensure!(
                Instant::now() < deadline,
                "{unit} does not validate {}: {error:#}. Check this machine's clock, its access to the replicas' DNS \
                 ports, and `journalctl -u {unit} -u 'torrens-trust-*'`",
                zone.name
            );
            sleep(SELF_TEST_PAUSE).await;
        }
    }
    Ok(())
}

async fn validate(resolver: SocketAddr, zone: &Name) -> Result<()> {
    let id = (OsRng.next_u32() as u16).to_be_bytes();
    let query = [&id[..], &HEADER, zone.as_wire(), &Rtype::SOA.0.to_be_bytes(), &CLASS_IN].concat();
    let response = exchange(resolver, &query, Transport::Tcp).await.context("no response")?;
    let response = Message::from_vec(&response)?;
    let code = response.metadata.response_code;
    ensure!(code == ResponseCode::NoError && !response.answers.is_empty(), "no SOA record ({})", code.to_str());
    ensure!(response.metadata.authentic_data, "the answer is not authenticated");
    Ok(())
}
