//! This machine's public IP address.

use std::net::IpAddr;

use super::questions::{ask, ask_or};
use crate::cli::support::local_replica::is_local;
use crate::cli::support::output::Failure;

pub fn ask_public(default: Option<IpAddr>) -> Result<IpAddr, Failure> {
    const QUESTION: &str = "Public IP address of this machine";
    match default {
        Some(default) => ask_or(QUESTION, &default.to_string(), parse),
        None => ask(QUESTION, "--dns-address", parse),
    }
}

/// A public address that this machine lacks is either mistyped or a router's. Returns the corrected address, and the
/// value for `--listen`.
pub fn ask_nat(mut public: IpAddr) -> Result<(IpAddr, Vec<IpAddr>), Failure> {
    while !is_local(public) {
        let question = format!(
            "This machine does not have the address {public}. Press Enter to correct it or, behind NAT, type the \
             machine's own address"
        );
        let own = ask(&question, "--listen", |text| match parse(text) {
            _ if text.is_empty() => Ok(None),
            Ok(ip) if !is_local(ip) => Err(format!("this machine does not have {ip} either: see `ip address`")),
            parsed => parsed.map(Some),
        })?;
        match own {
            Some(own) => return Ok((public, vec![own])),
            None => public = ask_public(None)?,
        }
    }
    Ok((public, Vec::new()))
}

fn parse(text: &str) -> Result<IpAddr, String> {
    text.parse::<IpAddr>().map(|ip| ip.to_canonical()).map_err(|_| "expected an IPv4 or IPv6 address".to_owned())
}
