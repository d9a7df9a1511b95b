//! Messages for refusals by the limits on certificates and ACME. A stored [`Refusal`] has no field for a limit's value.

use super::acme::{account_keys, authorizations};
use super::certificates::{Limit, most_for_pools, most_stored};
use crate::limits::{
    AUTHORIZATIONS_PER_CERTIFICATE, CERTIFICATES_PER_KEY_CHANGE, FEW_QUEUED_CERTIFICATES, MAX_CERTIFICATES_OF_NAMES,
    MAX_QUEUED_CERTIFICATES, MAX_WAITING_CERTIFICATES, MAX_WAITING_CERTIFICATES_PER_TITLE, POOL_PER_FREE_CERTIFICATE,
    STORED_PER_CERTIFICATE,
};
use crate::machine::Snapshot;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{WITH_CERTIFICATE_POOLS, WITH_CERTIFICATE_QUEUE, WITH_FREE_RENEWALS};
use torrens_zone::name::Name;

impl Snapshot {
    /// The message for a refusal. For a limit on certificates or ACME, it names the limit, its value and who can raise
    /// it. `names` are those of the requested certificate, or empty if they are unknown.
    #[doc(hidden)]
    pub fn explain(&self, refusal: &Refusal, names: &[Name]) -> String {
        let (now, rules) = (self.progress.agreed_time, self.rules.in_force());
        let quota = |title: &Name| self.directory.quota(title, now, rules);
        let upgrade = format!("The operators can raise it by activating protocol version {WITH_CERTIFICATE_QUEUE}");
        let by_quota = |title: &Name, limit: usize, unit: &str, ratio: String| match rules >= WITH_CERTIFICATE_QUEUE {
            true => format!(
                "{refusal}. The limit is {limit}{unit}: {ratio} in the title's quota. The zone's registry can raise the \
                 quota with `torrens registry quota {title} --certificates N`"
            ),
            false => format!("{refusal}. The limit is {limit}{unit}. {upgrade}"),
        };
        match refusal {
            Refusal::TooManyCertificates { title, until } => {
                match self.certificates.limit_reached(title, names, quota(title), rules) {
                    Limit::SameNames if rules >= WITH_CERTIFICATE_POOLS => format!(
                        "{title} can have {} unexpired certificates outside its reserve, and one set of names at most \
                         {POOL_PER_FREE_CERTIFICATE} times as many as remain free: reuse one, or retry after {until}. \
                         The zone's registry can raise the quota with `torrens registry quota {title} --certificates N`",
                        most_for_pools(quota(title))
                    ),
                    Limit::SameNames if rules >= WITH_FREE_RENEWALS => format!(
                        "{title} has reached the limit of {MAX_CERTIFICATES_OF_NAMES} unexpired certificates for the same set \
                     of names: reuse one, or retry after {until}. This limit cannot be raised"
                    ),
                    Limit::Stored => {
                        let limit = most_stored(quota(title));
                        let ratio = format!("{STORED_PER_CERTIFICATE} for each certificate");
                        by_quota(title, limit, ", including renewed and revoked ones", ratio)
                    }
                    _ => self.directory.explain(refusal, title, now, rules),
                }
            }
            Refusal::CertificatesOfTitleWait { title } => {
                let queued = rules >= WITH_CERTIFICATE_QUEUE;
                let limit =
                    if queued { quota(title).certificates as usize } else { MAX_WAITING_CERTIFICATES_PER_TITLE };
                by_quota(title, limit, "", "one for each certificate".into())
            }
            Refusal::CertificatesWait if rules >= WITH_CERTIFICATE_QUEUE => format!(
                "{refusal}. It holds {MAX_QUEUED_CERTIFICATES} certificates, and half of it is reserved for titles with \
                 fewer than {FEW_QUEUED_CERTIFICATES} in it. This limit cannot be raised"
            ),
            Refusal::CertificatesWait => {
                format!("{refusal}. The limit is {MAX_WAITING_CERTIFICATES} certificates. {upgrade}")
            }
            Refusal::TooManyAuthorizations { title, .. } => {
                let ratio = format!("{AUTHORIZATIONS_PER_CERTIFICATE} for each certificate");
                by_quota(title, authorizations::limit(quota(title)), "", ratio)
            }
            Refusal::TooManyKeyChanges { title, .. } => {
                let ratio = format!("one for every {CERTIFICATES_PER_KEY_CHANGE} certificates");
                by_quota(title, account_keys::limit(quota(title)), " in 30 days", ratio)
            }
            _ => refusal.to_string(),
        }
    }
}
