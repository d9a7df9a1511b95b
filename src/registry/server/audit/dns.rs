//! DNS queries over TCP, which is not subject to response rate limiting.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::limits::AUDIT_QUERY_TIMEOUT;
use torrens_client::internal::dns::{connect_and_exchange, exchange_over_tcp, query};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::wire::{HEADER, Reader, name_at, uncompressed};

/// QR and AA, in the third byte of the header.
const AUTHORITATIVE_RESPONSE: u8 = 0x84;
const NXDOMAIN: u8 = 3;

/// What an authoritative response has at the name and type that were asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Answer {
    pub rrset: Option<Rrset>,
    pub rrsigs: Vec<Vec<u8>>,
}

pub(super) struct Connection {
    server: SocketAddr,
    stream: Option<TcpStream>,
}

impl Connection {
    pub fn new(server: SocketAddr) -> Self {
        Self { server, stream: None }
    }

    /// Returns `None` for a referral, an error code or a malformed response.
    pub async fn ask(&mut self, name: &Name, rtype: Rtype) -> io::Result<Option<Answer>> {
        Ok(read_answer(&self.exchange(&query(0, name, rtype)).await?, name, rtype))
    }

    async fn exchange(&mut self, query: &[u8]) -> io::Result<Vec<u8>> {
        // The server may have closed a connection that was used before.
        if let Some(mut stream) = self.stream.take() {
            let response = timeout(AUDIT_QUERY_TIMEOUT, exchange_over_tcp(&mut stream, query)).await;
            if let Ok(Ok(response)) = response {
                self.stream = Some(stream);
                return Ok(response);
            }
        }
        let (stream, response) =
            connect_and_exchange(self.server, query, AUDIT_QUERY_TIMEOUT).await.map_err(io::Error::other)?;
        self.stream = Some(stream);
        Ok(response)
    }
}

fn read_answer(response: &[u8], name: &Name, rtype: Rtype) -> Option<Answer> {
    let (header, body) = response.split_first_chunk::<HEADER>()?;
    let is_answer =
        header[2] & AUTHORITATIVE_RESPONSE == AUTHORITATIVE_RESPONSE && [0, NXDOMAIN].contains(&(header[3] & 0xf));
    let mut rest = Reader(body);
    if !is_answer || header[4..6] != [0, 1] || rest.question().is_err() {
        return None;
    }
    let (mut ttl, mut rdatas, mut rrsigs) = (0, Vec::new(), Vec::new());
    for _ in 0..u16::from_be_bytes([header[6], header[7]]) {
        let (owner, _) = name_at(response, response.len() - rest.0.len())?;
        let record = rest.record().ok()?;
        let end = response.len() - rest.0.len();
        if owner.as_ref() != name.as_ref() {
            continue;
        }
        if record.rtype == rtype {
            ttl = u32::from_be_bytes(record.ttl);
            rdatas.push(uncompressed(response, end - record.rdata.len(), end, rtype)?);
        } else if record.rtype == Rtype::RRSIG && record.rdata.starts_with(&rtype.0.to_be_bytes()) {
            rrsigs.push(record.rdata.to_vec());
        }
    }
    Some(Answer { rrset: (!rdatas.is_empty()).then(|| Rrset::new(rtype, ttl, rdatas)), rrsigs })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn records_are_read_back_and_a_truncated_response_is_no_answer(
            records in vec(vec(any::<u8>(), 1..60), 1..5), at in any::<usize>(), byte in any::<u8>(),
        ) {
            let name = Name::parse("www.example.", None).unwrap();
            let mut response = query(0, &name, Rtype::TXT);
            response.truncate(HEADER + name.as_wire().len() + 4);
            (response[2], response[7], response[11]) = (AUTHORITATIVE_RESPONSE, records.len() as u8 + 1, 0);
            let rrsig = vec![0, 16, 15];
            for (rtype, rdata) in records.iter().map(|rdata| (16, rdata)).chain([(46, &rrsig)]) {
                response.extend([&[0xc0, 12, 0, rtype, 0, 1, 0, 0, 0, 60, 0, rdata.len() as u8][..], rdata].concat());
            }
            let expected = Answer { rrset: Some(Rrset::new(Rtype::TXT, 60, records)), rrsigs: vec![rrsig] };
            prop_assert_eq!(read_answer(&response, &name, Rtype::TXT), Some(expected));
            let at = at % response.len();
            prop_assert_eq!(read_answer(&response[..at], &name, Rtype::TXT), None);
            response[at] = byte;
            let rrset = read_answer(&response, &name, Rtype::TXT).and_then(|answer| answer.rrset);
            prop_assert!(rrset.is_none_or(|rrset| rrset.is_canonical()));
        }
    }
}
