//! Pins, which tie a lookup to a name's owners.

use std::fmt;
use std::str::FromStr;

use data_encoding::BASE64URL_NOPAD;

use super::lookup::LookupError;
use crate::connecting::read::quorum::Route;
use crate::report::protection::Keys;
use crate::report::{HistoryLine, HistoryReport};
use crate::{Client, Cluster, NotConfirmed, PublicKey, escaped};
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::text::{normalize, token};
use torrens_core::time::Timestamp;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::protection::KeySet;
use torrens_registry::internal::signed::Quorum;
use torrens_zone::name::Name;

const PREFIX: &str = "torrens-pin:";
const SIGNED_PREFIX: &str = "torrens-signed-pin:";

/// Ties a lookup to a name's owners.
///
/// A *plain* pin is a digest of the title's name, its owner keys, their threshold, and the history entry with which those
/// keys took over. A [signed](Self::signed) pin demands the owners' signature for each key. Both survive a successor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pin {
    digest: [u8; 32],
    /// Set in a signed pin.
    pub(super) cluster: Option<Digest>,
}

impl Pin {
    /// A pin that admits only keys which `threshold` of these `owners` have published, even if all replicas collude.
    /// Never take the arguments from the replicas. Returns `None` if no title can have these owners.
    pub fn signed(cluster: &Cluster, owners: &[PublicKey], threshold: u8) -> Option<Self> {
        Some(Self::of_owners(cluster.network, &Quorum::from(&KeySet::new(threshold, owners.to_vec()).ok()?)))
    }

    pub fn is_signed(&self) -> bool {
        self.cluster.is_some()
    }

    pub(super) fn of_owners(cluster: Digest, owners: &Quorum) -> Self {
        Self { digest: hash("torrens v1 signed pin", &[&cluster.0, &codec::encode(owners)]).0, cluster: Some(cluster) }
    }
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cluster {
            None => write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&self.digest)),
            Some(cluster) => write!(f, "{SIGNED_PREFIX}{}", BASE64URL_NOPAD.encode(&[cluster.0, self.digest].concat())),
        }
    }
}

impl FromStr for Pin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = normalize(text);
        let pin = token::find(&text, decode)
            .map_err(|_| "the pin is incomplete: expected the whole output of `torrens key pin`")?;
        // Choosing one could replace a signed pin with an earlier plain one.
        match token::find(&text, |it| decode(it).filter(|other| *other != pin)) {
            Ok(_) => Err("the text has several pins: give only one"),
            Err(_) => Ok(pin),
        }
    }
}

fn decode(token: &str) -> Option<Pin> {
    let after = |prefix| BASE64URL_NOPAD.decode(token.strip_prefix(prefix)?.as_bytes()).ok();
    let [plain, signed] = [PREFIX, SIGNED_PREFIX].map(|prefix| after(prefix).unwrap_or_default());
    match (plain.as_chunks(), signed.as_chunks()) {
        ((&[digest], []), _) => Some(Pin { digest, cluster: None }),
        (_, (&[cluster, digest], [])) => Some(Pin { digest, cluster: Some(Digest(cluster)) }),
        _ => None,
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
        Ok((Pin { digest: hash("torrens v1 owner pin", &[title.as_wire(), &fields]).0, cluster: None }, start.1))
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
