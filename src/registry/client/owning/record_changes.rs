//! Checks of record changes that depend on the cluster's state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use crate::connecting::read::escaped;
use crate::report::StatusReport;
use crate::report::pages::{RecordPage, owner_of};
use crate::{Client, NotConfirmed};
use torrens_registry::directory::rules::WITH_RDATA_CASE;
use torrens_zone::delegation::{blocked_wildcards, hidden};
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// With more delegations or names than these, reading the whole title takes fewer requests.
const FEW_DELEGATIONS: usize = 16;
const FEW_NAMES: usize = 1024;

impl Client {
    /// Unstable: the directory for this cluster's record journals, if the client saves state.
    #[doc(hidden)]
    pub fn journal_folder(&self) -> Option<PathBuf> {
        self.seen.beside("journal")
    }

    /// Unstable: the largest TTL that `zone` serves, if the replicas report their signing policy.
    #[doc(hidden)]
    pub async fn max_ttl(&self, zone: &Name) -> Result<Option<u32>, NotConfirmed> {
        let vote = |status: StatusReport| {
            let zone = status.cluster.zones.into_iter().find(|status| status.zone == *zone);
            Some((zone.and_then(|zone| zone.terms?.policy).map(|policy| policy.now.max_ttl), status.cluster.rules))
        };
        let (max_ttl, version) = self.read("/v1/status".into(), vote).await?.body;
        self.version.fetch_max(version, Ordering::Relaxed);
        Ok(max_ttl)
    }

    /// Converts names in RDATA to lower case, if the cluster's protocol version requires it.
    #[doc(hidden)]
    pub async fn adapt_case(&self, rrsets: impl Iterator<Item = &mut Rrset>) -> Result<(), NotConfirmed> {
        let affected: Vec<&mut Rrset> = rrsets.filter(|rrset| rrset.has_uppercase()).collect();
        if !affected.is_empty() && self.protocol_version(WITH_RDATA_CASE).await? < WITH_RDATA_CASE {
            affected.into_iter().for_each(|rrset| *rrset = rrset.to_lowercase().into_owned());
        }
        Ok(())
    }

    /// After the RRsets `set` were committed: a warning for each delegation that hides one of them, or that is one of
    /// them and hides other records, and for each host that they take away from a wildcard.
    #[doc(hidden)]
    pub async fn occlusion_warnings(&self, title: &Name, set: &BTreeSet<(Name, Rtype)>) -> Vec<String> {
        let lines = self.records_around(title, set).await.map_err(|error| error.to_string());
        let records = match lines.and_then(|lines| parse_records(&lines, title, 0).map_err(|error| error.to_string())) {
            Ok(records) => records,
            Err(error) => return vec![format!("cannot check whether a delegation hides records: {error}")],
        };
        let mut by_cut = BTreeMap::<&Name, Vec<String>>::new();
        for (cut, (name, rrset)) in hidden(&records) {
            if set.contains(&(cut.clone(), Rtype::NS)) || set.contains(&(name.clone(), rrset.rtype)) {
                by_cut.entry(cut).or_default().push(format!("{name} {}", rrset.rtype));
            }
        }
        let warning = |(cut, hidden): (&Name, Vec<String>)| {
            let (shown, others) = hidden.split_at(hidden.len().min(3));
            let (shown, others) = (shown.join(", "), if others.is_empty() { "" } else { " and more" });
            format!("the delegation of {cut} hides {shown}{others} from resolvers: delete {cut} NS to serve them")
        };
        let blocked = blocked_wildcards(&records, set.iter().map(|(name, _)| name));
        let others =
            if blocked.len() > 1 { format!(" (and {} more like it)", blocked.len() - 1) } else { String::new() };
        let blocked = blocked.first().map(|(host, wildcard)| {
            format!("{wildcard} does not answer for {host}, which has records at or below it: give it its own address{others}")
        });
        by_cut.into_iter().map(warning).chain(blocked).collect()
    }

    /// The records at these names, their ancestors and the wildcards beside them, and a page of those below each
    /// delegation.
    async fn records_around(&self, title: &Name, set: &BTreeSet<(Name, Rtype)>) -> Result<Vec<String>, NotConfirmed> {
        let cuts: Vec<Name> = set.iter().filter(|key| key.1 == Rtype::NS).map(|key| key.0.clone()).collect();
        if cuts.len() > FEW_DELEGATIONS || set.len() > FEW_NAMES {
            return Ok(self.title(title).await?.body.map(|title| title.records).unwrap_or_default());
        }
        let mut owners: Vec<Name> =
            set.iter().flat_map(|(name, _)| std::iter::successors(Some(name.clone()), Name::parent)).collect();
        owners.extend(Vec::from_iter(owners.iter().filter_map(|name| name.parent()?.child(b"*").ok())));
        let mut lines = self.title_at(title, &owners).await?.body.map(|title| title.records).unwrap_or_default();
        for cut in cuts {
            let vote = |page: Option<RecordPage>| {
                let mut lines = page.map(|page| page.records).unwrap_or_default();
                lines.retain(|line| Name::parse(owner_of(line), None).is_ok_and(|name| name.is_within(&cut)));
                Some(lines)
            };
            let path = format!("/v1/titles/{}/records?from={}", escaped(title), escaped(&cut));
            let page = self.read_if_supported(path, vote).await?;
            lines.extend(page.map(|page| page.body).unwrap_or_default());
        }
        Ok(lines)
    }
}
