use super::Kind;
use crate::limits::{MAX_CERTIFICATE_DAYS, MAX_CRL_URLS};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_ISSUER_CRL_URLS;
use torrens_registry::governance::Preview;
use torrens_registry::governance::crl_urls::CrlUrlsChange;

impl Kind for CrlUrlsChange {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        CrlUrlsChange::check(self, MAX_CRL_URLS)?;
        if machine.rules.in_force() >= WITH_ISSUER_CRL_URLS {
            machine.authorities().clone().request_crl_urls(&self.urls, now)?;
        }
        Ok(())
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        machine.change_member_hosts(executed, |state| state.crl_urls_follow = false);
        machine.configure(executed, |configuration| configuration.crl_urls.clone_from(&self.urls));
        if machine.rules.in_force() >= WITH_ISSUER_CRL_URLS {
            let now = machine.core.progress.agreed_time;
            machine.apply_to_authorities(executed, |set, _| set.request_crl_urls(&self.urls, now));
        }
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        preview.note("Each URL must serve the CRL that replicas publish at /ca.crl. The cluster does not check that.");
        preview
            .note("Later issuers and the roots use the same URLs with a suffix: /ca-1.crl, /ca-root-0.crl and so on.");
        note_crl_urls(snapshot, &self.urls, &mut preview);
        if snapshot.directory.member_hosts().crl_urls_follow {
            preview.note("The CRL URLs stop following the member list.");
        }
        preview
    }
}

/// Shows the change to these URLs, and the root signatures that it needs.
pub(crate) fn note_crl_urls(snapshot: &Snapshot, urls: &[String], preview: &mut Preview) {
    let before = &snapshot.configuration().crl_urls;
    before.iter().filter(|url| !urls.contains(url)).for_each(|url| preview.remove(url));
    urls.iter().filter(|url| !before.contains(url)).for_each(|url| preview.add(url));
    if before.iter().any(|url| !urls.contains(url)) {
        preview.note(format!(
            "Existing certificates keep the old URLs: keep those working for {MAX_CERTIFICATE_DAYS} days."
        ));
    }
    if snapshot.rules.in_force() >= WITH_ISSUER_CRL_URLS {
        let requested = snapshot.authorities().clone().request_crl_urls(urls, snapshot.progress.agreed_time);
        for (issuer, root) in requested.unwrap_or_default() {
            preview.note(format!(
                "Issuer {issuer} needs a certificate with these URLs. As after `roll-issuer --keep-key`, the holders \
                 of root {root} must sign it, starting with a new `torrens root request`. Keep the old URLs working \
                 until {MAX_CERTIFICATE_DAYS} days after that."
            ));
        }
    }
}
