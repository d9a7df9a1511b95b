//! Reads a title's records and certificates, which may need several replies.
//!
//! The client votes on each page separately. A page covers a range of owner names, so a change elsewhere in the title
//! does not split the vote. If the title changes between pages, the client starts again once. The second pass runs to
//! the end, so a busy title can still be listed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use crate::connecting::read::escaped;
use crate::limits::{MAX_LISTING_PASSES, MAX_OWNER_QUERY, MAX_OWNERS_PER_READ};
use crate::owning::access_state::PageWithTargets;
use crate::report::pages::{CertificateCursor, ListedCertificate, RecordPage, TitleSlice, owner_of};
use crate::report::{CertificateLine, TitleReport};
use crate::{Agreed, Client, NotConfirmed};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::ca::crl::{Serial, serial_text};
use torrens_registry::internal::access::AliasTargets;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;

/// Certificates, and their recorded alias targets by serial number.
type WithTargets = (Vec<ListedCertificate>, BTreeMap<String, AliasTargets>);

/// A title that was read in one or more parts.
#[doc(hidden)]
pub struct Listing {
    pub title: Agreed<Option<TitleReport>>,
    /// Whether some records are newer than the title's `sequence` and `head`.
    pub changed: bool,
}

/// How the title in a later reply relates to the title in the first one.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Version {
    Same,
    Changed,
    /// The name was released, and perhaps registered again.
    Replaced,
}

impl Version {
    /// Returns `None` for an older version: the replica is behind.
    fn of(first: &TitleReport, since: Timestamp, sequence: u64, head: Digest) -> Option<Self> {
        let version = match (since == first.since, head == first.head) {
            (true, true) => Self::Same,
            (true, false) => Self::Changed,
            (false, _) => Self::Replaced,
        };
        ((since, sequence) >= (first.since, first.sequence)).then_some(version)
    }
}

/// What replicas must agree on in each reply after the first.
#[derive(Clone, PartialEq, Debug)]
struct Part {
    version: Version,
    records: Vec<String>,
    next: Option<Name>,
    /// Nonzero if a replica of an earlier release could not supply all requested names.
    omitted: u64,
}

impl Part {
    const RELEASED: Self = Self { version: Version::Replaced, records: Vec::new(), next: None, omitted: 0 };

    /// Adds the part to `title`. Returns whether the pass can continue.
    fn append_to(&mut self, title: &mut TitleReport, changed: &mut bool, may_change: bool) -> bool {
        title.records.append(&mut self.records);
        title.omitted = title.omitted.max(self.omitted);
        *changed |= self.version == Version::Changed;
        self.version != Version::Replaced && (may_change || !*changed)
    }
}

impl Client {
    /// The title with all its records, or `None` if the name is not registered.
    ///
    /// A large title is read in pages. If it keeps changing meanwhile, the records at each owner name are still
    /// complete, and at least as new as the title's `sequence`. `omitted` is nonzero only if the replicas are too old to serve pages.
    pub async fn title(&self, name: &Name) -> Result<Agreed<Option<TitleReport>>, NotConfirmed> {
        Ok(self.list_title(name, None).await?.title)
    }

    /// Like [`Self::title`], but reads only the records at `owners`. Pass none to get the title's keys and sequence
    /// number.
    pub async fn title_at(&self, name: &Name, owners: &[Name]) -> Result<Agreed<Option<TitleReport>>, NotConfirmed> {
        Ok(self.list_title(name, Some(owners)).await?.title)
    }

    /// [`Self::title`] or, with `owners`, [`Self::title_at`].
    #[doc(hidden)]
    pub async fn list_title(&self, name: &Name, owners: Option<&[Name]>) -> Result<Listing, NotConfirmed> {
        for pass in 0..MAX_LISTING_PASSES {
            let listing = match owners {
                Some(owners) => self.read_owners(name, owners, pass > 0).await?,
                None => self.read_pages(name, pass > 0).await?,
            };
            if let Some(listing) = listing {
                return Ok(listing);
            }
        }
        Err(self.not_confirmed(format!("{name} was released repeatedly while its records were being read")))
    }

    /// One pass over all records. Returns `None` if it must start again.
    async fn read_pages(&self, name: &Name, may_change: bool) -> Result<Option<Listing>, NotConfirmed> {
        let route = format!("/v1/titles/{}", escaped(name));
        let first: Agreed<Option<TitleReport>> = self.read(route.clone(), Some).await?;
        let Some(mut title) = first.body.clone().filter(|title| title.omitted > 0) else {
            return Ok(Some(Listing { title: first, changed: false }));
        };
        // The first reply may end in the middle of a name, so the pages start at that name.
        let last = last_owner(&title).unwrap_or_else(|| name.clone());
        let text = last.to_string();
        title.records.retain(|record| owner_of(record) != text);
        title.omitted = 0;
        let (mut next, mut changed) = (Some(last), false);
        while let Some(from) = next {
            let vote = |page: Option<RecordPage>| {
                let Some(RecordPage { since, sequence, head, records, next }) = page else {
                    return Some(Part::RELEASED);
                };
                Some(Part { version: Version::of(&title, since, sequence, head)?, records, next, omitted: 0 })
            };
            let path = format!("{route}/records?from={}", escaped(&from));
            let Some(Agreed { body: mut part, .. }) = self.read_if_supported(path, vote).await? else {
                return Ok(Some(Listing { title: first, changed: false }));
            };
            if !part.append_to(&mut title, &mut changed, may_change) {
                return Ok(None);
            }
            next = part.next;
        }
        Ok(Some(Listing { title: Agreed { body: Some(title), ..first }, changed }))
    }

    /// One pass over the records at `owners`. Returns `None` if it must start again.
    async fn read_owners(
        &self,
        name: &Name,
        owners: &[Name],
        may_change: bool,
    ) -> Result<Option<Listing>, NotConfirmed> {
        let owners: BTreeSet<&Name> = owners.iter().filter(|owner| Titles::Prefixes.covers(name, owner)).collect();
        let owners: Vec<&Name> = owners.into_iter().collect();
        let (path, asked) = owner_query(name, &owners);
        let vote = |slice: Option<TitleSlice>| Some(slice.map(|slice| restrict(slice, asked)));
        let Agreed { height, agreed_time, body } = self.read(path, vote).await?;
        let listing = |body, changed| Some(Listing { title: Agreed { height, agreed_time, body }, changed });
        let Some(TitleSlice { mut title, next }) = body else { return Ok(listing(None, false)) };
        let (mut rest, mut changed) = (&owners[answered(asked, next.as_ref())..], false);
        while !rest.is_empty() {
            let (path, asked) = owner_query(name, rest);
            let vote = |slice: Option<TitleSlice>| {
                let Some(slice) = slice else { return Some(Part::RELEASED) };
                let TitleSlice { title: later, next } = restrict(slice, asked);
                let version = Version::of(&title, later.since, later.sequence, later.head)?;
                Some(Part { version, records: later.records, next, omitted: later.omitted })
            };
            let mut part = self.read(path, vote).await?.body;
            if !part.append_to(&mut title, &mut changed, may_change) {
                return Ok(None);
            }
            rest = &rest[answered(asked, part.next.as_ref())..];
        }
        Ok(listing(Some(title), changed))
    }

    /// The records at the title's first owner name that is `from` or follows it in canonical order.
    #[doc(hidden)]
    pub async fn first_records_from(&self, name: &Name, from: &Name) -> Result<Vec<String>, NotConfirmed> {
        let path = format!("/v1/titles/{}/records?from={}&limit=1", escaped(name), escaped(from));
        let vote = |page: Option<RecordPage>| Some(page.map(|page| page.records).unwrap_or_default());
        if let Some(agreed) = self.read_if_supported(path, vote).await? {
            return Ok(agreed.body);
        }
        let records = self.title(name).await?.body.map(|title| title.records).unwrap_or_default();
        let owner = |record: &String| Name::parse(owner_of(record), None).ok();
        let first = records.iter().filter_map(owner).find(|owner| owner >= from);
        Ok(records.into_iter().filter(|record| owner(record) == first).collect())
    }

    /// All unexpired and pending certificates of a title, in order of expiry. A certificate that is issued or expires
    /// during a long listing may be missing; every other one is listed once.
    pub async fn certificates(&self, title: &Name) -> Result<Agreed<Vec<CertificateLine>>, NotConfirmed> {
        let Agreed { height, agreed_time, body: (body, _) } = self.read_certificates(title, "").await?;
        Ok(Agreed { height, agreed_time, body: body.into_iter().map(|listed| listed.line).collect() })
    }

    /// Like [`Self::certificates`], with each certificate's host names unless the replicas are too old to list them.
    #[doc(hidden)]
    pub async fn certificates_with_names(&self, title: &Name) -> Result<Vec<ListedCertificate>, NotConfirmed> {
        Ok(self.certificates_with_targets(title).await?.0)
    }

    /// Unstable: like [`Self::certificates_with_names`], with the recorded alias targets by serial number.
    #[doc(hidden)]
    pub async fn certificates_with_targets(&self, title: &Name) -> Result<WithTargets, NotConfirmed> {
        Ok(self.read_certificates(title, "&names=true").await?.body)
    }

    /// The title's unexpired certificate with this serial number.
    #[doc(hidden)]
    pub async fn find_certificate(
        &self,
        title: &Name,
        serial: &Serial,
    ) -> Result<Option<CertificateLine>, NotConfirmed> {
        let serial = serial_text(serial);
        let (listed, _) = self.read_certificates(title, &format!("&serial={serial}")).await?.body;
        Ok(listed.into_iter().map(|listed| listed.line).find(|line| line.serial == serial))
    }

    /// Reads all pages for these query parameters. Replicas of earlier releases return the whole list instead.
    async fn read_certificates(&self, title: &Name, parameters: &str) -> Result<Agreed<WithTargets>, NotConfirmed> {
        let route = format!("/v1/titles/{}/certificates", escaped(title));
        let (mut from, mut all, mut targets) = (CertificateCursor::default(), Vec::new(), BTreeMap::new());
        loop {
            let path = format!("{route}/page?from={from}{parameters}");
            let page: Option<Agreed<PageWithTargets>> = self.read_if_supported(path, Some).await?;
            let Some(Agreed { height, agreed_time, body }) = page else { break };
            all.extend(body.page.certificates);
            targets.extend(body.alias_targets);
            match body.page.next {
                Some(next) => from = next,
                None => return Ok(Agreed { height, agreed_time, body: (all, targets) }),
            }
        }
        let unnamed = |line| ListedCertificate { line, names: None };
        self.read(route, |lines: Vec<CertificateLine>| {
            Some((lines.into_iter().map(unnamed).collect(), BTreeMap::new()))
        })
        .await
    }
}

/// The request for as many of `owners` as fit in one, and those owners.
pub(crate) fn owner_query<'a>(title: &Name, owners: &'a [&'a Name]) -> (String, &'a [&'a Name]) {
    // The empty value selects no name, which a missing parameter cannot express.
    let mut path = format!("/v1/titles/{}?owner=", escaped(title));
    let mut count = 0;
    for owner in owners.iter().take(MAX_OWNERS_PER_READ) {
        let owner = escaped(owner);
        if count > 0 && path.len() + owner.len() > MAX_OWNER_QUERY {
            break;
        }
        let _ = write!(path, "{}{owner}", if count > 0 { "&owner=" } else { "" });
        count += 1;
    }
    (path, &owners[..count])
}

/// How many of the names in a request its reply covers.
pub(crate) fn answered(asked: &[&Name], next: Option<&Name>) -> usize {
    next.map_or(asked.len(), |next| asked.partition_point(|owner| *owner < next))
}

fn last_owner(title: &TitleReport) -> Option<Name> {
    Name::parse(owner_of(title.records.last()?), None).ok()
}

/// Reduces a reply to the requested names. Replicas of earlier releases ignore the query and return the title's first
/// records; after this step, their replies match those of current replicas. `omitted` remains nonzero only if such a
/// reply ends before the requested names do.
pub(crate) fn restrict(mut slice: TitleSlice, asked: &[&Name]) -> TitleSlice {
    let title = &mut slice.title;
    let last = last_owner(title);
    if slice.next.is_some() || asked.iter().all(|owner| last.as_ref().is_some_and(|last| *owner < last)) {
        title.omitted = 0;
    }
    let asked: BTreeSet<String> = asked.iter().map(ToString::to_string).collect();
    title.records.retain(|record| asked.contains(owner_of(record)));
    slice
}

#[cfg(test)]
mod tests;
