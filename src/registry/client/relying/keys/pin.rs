//! Pins, which tie a lookup to one period of ownership.

use std::fmt;
use std::str::FromStr;

use data_encoding::BASE64URL_NOPAD;

use super::lookup::LookupError;
use crate::connecting::read::quorum::Route;
use crate::report::protection::Keys;
use crate::report::{HistoryLine, HistoryReport};
use crate::{Client, NotConfirmed, escaped};
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::time::Timestamp;
use torrens_registry::directory::primary::ZoneSource;
use torrens_zone::name::Name;

const PREFIX: &str = "torrens-pin:";

/// A digest of a title's name, its owner keys, their threshold, and the history entry with which those keys took over.
///
/// Keys that lose the title and regain it do so with another entry. A successor cluster keeps the entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pin([u8; 32]);

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&self.0))
    }
}

impl FromStr for Pin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let decode = |text: &str| BASE64URL_NOPAD.decode(text.as_bytes()).ok()?.try_into().ok().map(Self);
        text.trim().strip_prefix(PREFIX).and_then(decode).ok_or("expected the whole output of `torrens key pin`")
    }
}

/// The sequence number, time and digest of a history entry. Releases may word its event differently.
type Entry = (u64, Timestamp, Digest);

fn entry(line: &HistoryLine) -> Entry {
    (line.sequence, line.time, line.digest)
}

impl Client {
    /// The pin for `owners`, which must have been read before this call, and the time at which they took over.
    pub(super) async fn pin_for(&self, title: &Name, owners: &Keys) -> Result<(Pin, Timestamp), LookupError> {
        let path = format!("/v1/titles/{}/tenure", escaped(title));
        let vote = |line: Option<HistoryLine>| Some(line.as_ref().map(entry));
        let start = match self.read_quorum_of(&path, Route::Optional, vote).await? {
            Some(start) => start.body,
            None => self.tenure_from_history(title).await?,
        };
        let start = start.ok_or_else(|| LookupError::NoOwner(title.clone()))?;
        let fields = codec::encode(&(start, owners.needed, &owners.keys));
        Ok((Pin(hash("torrens v1 owner pin", &[title.as_wire(), &fields]).0), start.1))
    }

    /// For replicas of earlier releases. The preceding quorum read has set the height below which replies are ignored.
    async fn tenure_from_history(&self, title: &Name) -> Result<Option<Entry>, NotConfirmed> {
        let mut zones = self.settings().await?.into_iter().flat_map(|settings| settings.zones);
        if zones.any(|zone| zone.source == ZoneSource::Primary && title.parent() == Some(zone.zone)) {
            return Ok(None);
        }
        let mut before = u64::MAX;
        while before > 0 {
            let path = format!("/v1/titles/{}/history?before={before}", escaped(title));
            let vote = |page: Option<HistoryReport>| {
                Some(page.map(|page| page.entries.iter().rfind(|it| it.changes_owner()).map(entry).ok_or(page.omitted)))
            };
            match self.read_if_supported(path, vote).await?.and_then(|agreed| agreed.body) {
                Some(Ok(start)) => return Ok(Some(start)),
                Some(Err(older)) => before = older,
                None => break,
            }
        }
        Ok(None)
    }
}
