//! A title's grants, as read from the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::authors::History;
use crate::internal::grants::{Entry, consent_text};
use crate::limits::MAX_CERTIFICATE_PAGE;
use crate::owner::Error;
use crate::owner::observer::Observer;
use crate::relying::keys::record::split;
use crate::report::TitleReport;
use crate::report::pages::ListedCertificate;
use crate::report::protection::WaitingReport;
use crate::{Client, local_time};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::consent::Consents;
use torrens_registry::ca::crl::{Serial, serial_from_text};
use torrens_registry::directory::protection::{Delegate, Protection};
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_registry::internal::access::{Access, AliasTargets, ChallengeAliases, Grant, Record, RecordKind};
use torrens_zone::case::Case;
use torrens_zone::master::check_records_with;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::rrset::Rtype;

#[derive(Clone)]
pub struct AccessList {
    /// Without its records.
    pub title: TitleReport,
    pub protection: Protection,
    pub pending: Vec<WaitingReport>,
    /// The active protocol version.
    pub version: u16,
    pub(super) now: Timestamp,
    pub(super) records: BTreeSet<(RecordKind, Record)>,
    /// The TXT records that could answer a challenge behind an alias. Most are unrelated tokens.
    pub(super) answers: Vec<Record>,
    /// Whether all `answers` count as grants, as they do after a theft.
    pub(super) lists_answers: bool,
    /// Those that are neither expired nor revoked.
    pub certificates: BTreeMap<Serial, ListedCertificate>,
    /// Where aliases led each ACME certificate's challenges, by serial number, if the replicas recorded it.
    pub(super) alias_targets: BTreeMap<String, AliasTargets>,
    /// No certificate up to this position is missing from the list.
    pub(super) reviewed: u64,
    /// Whether the records and certificates have been read. That takes many requests for a large title.
    pub(super) is_complete: bool,
    /// All records, in presentation format.
    pub(super) lines: Arc<Vec<String>>,
    /// `None` unless it is wanted.
    pub(super) history: Option<Arc<History>>,
    pub(super) observer: &'static dyn Observer,
}

impl Client {
    /// Every key, ACME account, record and certificate that can act for a title.
    pub async fn access(&self, title: &Name) -> Result<Vec<Entry>, Error> {
        let mut list = AccessList::signers(self, title, &()).await?.with_history();
        list.complete(self).await?;
        Ok(list.with_origins(&list.access().grants))
    }
}

pub fn protection_of(title: &TitleReport) -> Result<Protection, Error> {
    let Some(report) = &title.protection else { return Ok(Protection::none(title.owner)) };
    let unknown = "this release does not support the title's protection settings: upgrade torrens";
    report.meant().ok_or_else(|| Error::Invalid(unknown.into()))
}

impl AccessList {
    /// Reads the signers, with every change that a quorum has confirmed.
    pub async fn signers(client: &Client, name: &Name, observer: &'static dyn Observer) -> Result<Self, Error> {
        client.catch_up(name).await?;
        let (version, list) = tokio::join!(client.active_version(), Self::read(client, name, 0, observer));
        if let Some(list) = list? {
            return Ok(Self { version: version?, ..list });
        }
        client.confirm_read(name, None).await?;
        Err(Error::NoSuchTitle(name.clone()))
    }

    /// Makes [`Self::complete`] read the history too.
    pub fn with_history(self) -> Self {
        Self { history: self.history.or_else(|| Some(Arc::default())), ..self }
    }

    async fn read(
        client: &Client,
        name: &Name,
        version: u16,
        observer: &'static dyn Observer,
    ) -> Result<Option<Self>, Error> {
        let answer = client.title_at(name, &[]).await?;
        let Some(title) = answer.body else { return Ok(None) };
        Ok(Some(Self {
            protection: protection_of(&title)?,
            pending: title.protection.iter().flat_map(|it| it.waiting.clone()).collect(),
            title,
            version,
            now: answer.agreed_time.max(local_time()),
            records: BTreeSet::new(),
            answers: Vec::new(),
            lists_answers: false,
            certificates: BTreeMap::new(),
            alias_targets: BTreeMap::new(),
            reviewed: 0,
            is_complete: false,
            lines: Arc::default(),
            history: None,
            observer,
        }))
    }

    /// Adds the records and certificates.
    pub async fn complete(&mut self, client: &Client) -> Result<(), Error> {
        let delegates = self.protection.delegates.clone();
        self.complete_for(client, &delegates).await
    }

    async fn complete_for(&mut self, client: &Client, delegates: &[Delegate]) -> Result<(), Error> {
        if self.is_complete {
            return Ok(());
        }
        let (name, progress) = (&self.title.name, self.observer.progress(None));
        progress.set_message(format!("reading the records and certificates of {name}"));
        let history =
            async { Ok(if self.history.is_some() { Some(History::read(client, &self.title).await) } else { None }) };
        let (title, (mut certificates, mut targets), history) =
            tokio::try_join!(client.title(name), client.certificates_with_targets(name), history)?;
        if title.body.as_ref().is_some_and(|title| title.omitted > 0) {
            return Err(Error::Invalid(format!("the replicas are too old to list all records of {name}")));
        }
        self.reviewed = certificates.iter().map(|it| it.line.position).max().unwrap_or(0);
        // Pages are ordered by expiry, so a certificate that was ordered between two of them can be missing.
        if certificates.len() >= MAX_CERTIFICATE_PAGE {
            (certificates, targets) = client.certificates_with_targets(name).await?;
            certificates.retain(|it| it.line.position <= self.reviewed);
        }
        self.records = title.body.iter().flat_map(granting_records).collect();
        let aliases = self.aliases();
        let is_delegated = |name: &Name, rtype: Rtype| ChallengeAliases::is_delegated(delegates, name, rtype);
        self.records.retain(|(_, it)| !is_delegated(&it.name, it.rtype));
        let delegated = title.body.iter().flat_map(|it| &it.records).filter_map(|line| parse_if(line, is_delegated));
        self.records.extend(delegated.filter_map(|it| Some((aliases.delegated_kind(&it)?, it))));
        let texts =
            title.body.iter().flat_map(|it| &it.records).filter_map(|line| parse_if(line, |_, it| it == Rtype::TXT));
        self.answers = texts.filter(ChallengeAliases::is_possible_answer).collect();
        self.list_answers_if(self.lists_answers);
        let valid = certificates.into_iter().filter(|it| it.line.revoked.is_none());
        self.certificates = valid.filter_map(|it| Some((serial_from_text(&it.line.serial)?, it))).collect();
        self.alias_targets = targets;
        (self.lines, self.history) = (Arc::new(title.body.map(|it| it.records).unwrap_or_default()), history);
        self.is_complete = true;
        Ok(())
    }

    /// After a theft, every possible answer is a grant, because the thief could write at any name.
    pub(super) fn list_answers_if(&mut self, is_theft: bool) {
        self.lists_answers |= is_theft;
        if is_theft {
            for answer in std::mem::take(&mut self.answers) {
                self.records.remove(&(RecordKind::Referral, answer.clone()));
                self.records.insert((RecordKind::Challenge, answer));
            }
        }
    }

    /// Reads the same parts again.
    pub(super) async fn reread(&self, client: &Client) -> Result<Self, Error> {
        let Some(mut list) = Self::read(client, &self.title.name, self.version, self.observer).await? else {
            return Ok(self.released());
        };
        if self.is_complete {
            list.history.clone_from(&self.history);
            // What a removed delegate left must not be reported as deleted.
            list.complete_for(client, &self.protection.delegates).await?;
        }
        list.list_answers_if(self.lists_answers);
        Ok(list)
    }

    pub fn access(&self) -> Access {
        let mut access = Access::new(&self.protection, self.title.offered_to, []);
        access.grants.retain(|_| !self.protection.is_of_nobody());
        access.grants.extend(self.records.iter().map(|(kind, record)| Grant::Record(*kind, record.clone())));
        access.grants.extend(self.certificates.keys().copied().map(Grant::Certificate));
        access
    }

    pub(super) fn has_post_quantum_key(&self) -> bool {
        self.protection.has_post_quantum_key() || self.title.offered_to.is_some_and(|key| key.is_post_quantum())
    }

    /// Fails if the cluster does not yet accept the requests that `option` needs.
    pub fn require_access_control(&self, option: &str) -> Result<(), Error> {
        match self.version {
            WITH_ACCESS_CONTROL.. => Ok(()),
            version => Err(Error::Invalid(format!(
                "{option} needs protocol version {WITH_ACCESS_CONTROL}, but the cluster runs version {version}. Until \
                 it is upgraded, end access with `torrens title rekey`, `title protect --no-delegates`, `key withdraw`, \
                 `title allow-acme --remove` and `cert revoke`"
            ))),
        }
    }

    /// The grants that an owner can have made: delegations, records and certificates.
    pub fn reach_of_owners(&self) -> BTreeSet<Grant> {
        let is_swept = |grant: &Grant| match grant {
            Grant::Signer { .. } | Grant::Offer(_) => false,
            Grant::Record(kind, _) => kind.is_grant(),
            Grant::Delegate(_) | Grant::Certificate(_) => true,
        };
        self.access().grants.into_iter().filter(is_swept).collect()
    }

    /// The records that a delegated key can have written, and the certificates that it can have obtained with them.
    pub fn reach_of_delegate(&self, key: &PublicKey) -> BTreeSet<Grant> {
        let access = self.access();
        let reached: BTreeSet<&Record> = access.within_reach(self.version, Titles::Prefixes, key).into_iter().collect();
        let (inside, outside): (Vec<_>, Vec<_>) = self.records.iter().partition(|(_, it)| reached.contains(it));
        let consents = Consents::read(outside.iter().filter_map(|(_, it)| Some((it.name.clone(), consent_text(it)?))));
        let scope = self.aliases().scope(self.protection.delegates.iter().filter(|it| it.key == *key));
        let certificates = self.certificates.iter().filter(|(_, certificate)| {
            let Some(account) = certificate.line.thumbprint() else { return false };
            let authorized = consents.of_thumbprint(account, (&self.title.zone, &self.title.name), self.now);
            let is_aliased = scope.includes_target(self.alias_targets.get(&certificate.line.serial));
            let Some(names) = &certificate.names else {
                return !authorized.include(&self.title.name) && (is_aliased || scope.includes_any_host());
            };
            let names: Vec<Name> = names.iter().filter_map(|it| subject_name(it)).collect();
            !names.iter().all(|name| authorized.include(name))
                && (is_aliased || names.iter().any(|name| scope.includes(name)))
        });
        let records = inside.into_iter().map(|(kind, record)| Grant::Record(*kind, record.clone()));
        records.chain(certificates.map(|(serial, _)| Grant::Certificate(*serial))).collect()
    }

    /// Describes grants of this list, grouped by kind.
    pub fn entries<'a>(&self, grants: impl IntoIterator<Item = &'a Grant>) -> Vec<Entry> {
        let mut entries: Vec<Entry> = grants.into_iter().map(|grant| self.entry(grant)).collect();
        entries.sort();
        entries
    }

    pub fn entry(&self, grant: &Grant) -> Entry {
        Entry::of(grant, &self.protection, self.version, || self.aliases(), &self.certificates)
    }

    fn aliases(&self) -> ChallengeAliases {
        ChallengeAliases::new(self.records.iter().map(|(_, record)| record))
    }
}

/// The domain name for a certificate's host, wildcard or address.
pub(super) fn subject_name(host: &str) -> Option<Name> {
    match host.parse::<IpAddr>() {
        Ok(address) => Some(Prefix::from(address).title()),
        Err(_) => Name::parse(host, None).ok(),
    }
}

/// The title's records that grant access or hand control to another server.
pub fn granting_records(title: &TitleReport) -> impl Iterator<Item = (RecordKind, Record)> {
    let cnames = title.records.iter().filter_map(|line| parse_if(line, |_, rtype| rtype == Rtype::CNAME));
    let aliases = ChallengeAliases::new(&cnames.collect::<Vec<_>>());
    title.records.iter().filter_map(move |line| granting_record(line, &aliases))
}

/// Reads a line of a title's report. Returns `None` for a record that grants nothing.
pub fn granting_record(line: &str, aliases: &ChallengeAliases) -> Option<(RecordKind, Record)> {
    let record = parse_if(line, |name, rtype| RecordKind::of(name, rtype).is_some() || aliases.is_target(name))?;
    Some((aliases.kind(&record.name, record.rtype, &record.rdata)?, record))
}

fn parse_if(line: &str, is_selected: impl Fn(&Name, Rtype) -> bool) -> Option<Record> {
    let (name, rtype, data) = split(line)?;
    is_selected(&name, rtype).then_some(())?;
    let text = format!(". 0 IN {rtype} {data}");
    let parsed = check_records_with(Case::Preserved, &[text], &Name::root(), 0).ok();
    // A record that this release cannot parse is still listed.
    let rdata = parsed.and_then(|(rrsets, _)| rrsets.first()?.1.rdatas().first().cloned()).unwrap_or_default();
    Some(Record { name, rtype, rdata })
}
