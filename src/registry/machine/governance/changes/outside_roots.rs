//! The proposals that put an issuer under an outside root. Like the other changes of the CA, they have no notice period.

use super::authorities::not_before_any;
use super::{Kind, invalid};
use crate::ca::issuers::TimeStampRoot;
use crate::limits::CRL_PREPUBLICATION_S;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::ca::outside::subject_text;
use torrens_registry::governance::Preview;
use torrens_registry::governance::authorities::{
    AuthoritySet, Coverage, Installed, Issuer, IssuerCertificate, IssuerChain, IssuerCsr, IssuerStatus,
};
use torrens_registry::internal::{ChainContext, ChainInstallation, ChainOutcome};

impl Kind for IssuerCsr {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        let mut set = machine.authorities().clone();
        let issuer = IssuerCsr::apply(self, &mut set)? as usize;
        let info =
            set.request_info_in(machine.rules.in_force(), &set.issuers[issuer], &Coverage::of(&machine.directory));
        info.transpose().map(drop).map_err(|error| error.to_string())
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        machine.stop_signing_request(executed);
        machine.apply_to_authorities(executed, |set, _| IssuerCsr::apply(self, set));
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let issuer = match IssuerCsr::apply(self, &mut snapshot.authorities().clone()) {
            Ok(issuer) => issuer,
            Err(reason) => return invalid(&reason),
        };
        let (mut preview, coverage) = (Preview::default(), Coverage::of(&snapshot.directory));
        preview.add(format!("a CSR for the key of issuer {issuer}"));
        coverage.requested_zones().iter().for_each(|zone| preview.add(format!("constrained to names in {zone}")));
        coverage.ranges.iter().for_each(|range| preview.add(format!("constrained to addresses in {range}")));
        preview.note("`torrens cert issuer-csr` fetches it. Nothing else changes until `issuer-chain` is approved.");
        preview
    }
}

impl Kind for IssuerChain {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        ChainInstallation::from(self.clone()).check(machine, now)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        Kind::apply(&ChainInstallation::from(self.clone()), machine, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        ChainInstallation::from(self.clone()).preview(snapshot)
    }
}

fn context(machine: &Machine, now: Timestamp) -> ChainContext<'_> {
    ChainContext {
        version: machine.rules.in_force(),
        coverage: Coverage::of(&machine.directory),
        crl_urls: &machine.configuration().crl_urls,
        time_stamp_root: machine.issuers.time_stamp_root.0,
        now,
    }
}

impl Kind for ChainInstallation {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        let context = context(machine, machine.judging_time(now, &self.chain.certificates));
        ChainInstallation::apply(self, &mut machine.authorities().clone(), &context).map(drop)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let (mut next, now) = (machine.authorities().clone(), machine.core.progress.agreed_time);
        let Ok(outcome) = ChainInstallation::apply(self, &mut next, &context(machine, now)) else { return };
        let Installed { issuer, is_new_root, replaces, .. } = outcome.installed;
        executed.rows.extend(machine.issuers.time_stamp_root.set(outcome.time_stamp_root));
        if next.signing_request() != machine.authorities().signing_request() {
            machine.stop_signing_request(executed);
        }
        machine.change_authorities(executed, |set| *set = next);
        if issuer == machine.authorities().active().number {
            // A CRL ends with the certificate under which it was signed.
            machine.revocations.outdate(issuer, &mut executed.rows);
            if !self.chain.is_alternate {
                machine.change_schedule(executed, |schedule| _ = schedule.replaced.insert(issuer, now));
            }
        } else if replaces.is_some() && is_new_root && !self.chain.is_alternate {
            // The clients of a new root have no CRL of the cluster that they would have to refresh.
            machine.change_schedule(executed, |schedule| schedule.exempt = Some(issuer));
        }
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (before, mut set) = (snapshot.authorities(), snapshot.authorities().clone());
        let context = ChainContext {
            version: snapshot.rules.in_force(),
            coverage: Coverage::of(&snapshot.directory),
            crl_urls: &snapshot.configuration().crl_urls,
            time_stamp_root: snapshot.attachment::<TimeStampRoot>().0,
            now: not_before_any(snapshot.progress.agreed_time, &self.chain.certificates),
        };
        let outcome = match ChainInstallation::apply(self, &mut set, &context) {
            Ok(outcome) => outcome,
            Err(reason) => return invalid(&reason),
        };
        let effects = Effects { before, after: set, context, outcome, is_alternate: self.chain.is_alternate };
        let mut preview = Preview::default();
        effects.describe_chain(&mut preview);
        effects.describe_rollover(&mut preview);
        effects.describe_default(&mut preview);
        effects.describe_time_stamps(&mut preview);
        preview
    }
}

/// A trial installation. The preview reads it with the functions that select the served chains.
struct Effects<'a> {
    before: &'a AuthoritySet,
    after: AuthoritySet,
    context: ChainContext<'a>,
    outcome: ChainOutcome,
    is_alternate: bool,
}

impl Effects<'_> {
    fn issuer(&self) -> &Issuer {
        &self.after.issuers[self.outcome.installed.issuer as usize]
    }

    fn awaited(&self, issuer: &Issuer) -> Vec<u32> {
        self.after.awaited_outside_roots_in(self.context.version, issuer, self.context.now)
    }

    fn describe_chain(&self, preview: &mut Preview) {
        let (Installed { root, is_new_root, excess, uncovered, chain, .. }, set) =
            (&self.outcome.installed, &self.after);
        if *is_new_root {
            preview.add(format!("outside root {root}"));
            preview.note(
                "The root joins the trust bundle. Its holder can forge any certificate that it permits, without the \
                 cluster. Compare its hash with the one that your clients trust.",
            );
        }
        if let Some(cause) = &self.outcome.incompatibility {
            preview.note(format!(
                "Torrens clients and agents from before protocol version 17 can fail to get certificates, CRLs and \
                 timestamps: {cause}."
            ));
        }
        if let Some(excess) = excess {
            preview.note(format!(
                "The issuer's certificate permits {excess}. An attacker with the cluster's key could use that."
            ));
        }
        uncovered.iter().for_each(|what| preview.note(format!("The chain does not permit all {what}.")));
        if chain.is_for_any_purpose {
            preview.note("The chain has no extended key usage, so the cluster's key could also certify mail or code.");
        }
        let has_subject = |it: &IssuerCertificate| subject_text(&it.certificate.der).as_ref() == chain.subjects.first();
        let unretired = set.issuers.iter().filter(|it| it.status != IssuerStatus::Retired);
        let mut other_keys = unretired.filter(|it| it.key != self.issuer().key);
        if let Some(other) = other_keys.find(|it| it.certificates.iter().any(has_subject)) {
            preview.note(format!(
                "Issuer {} has the same subject and another key. Where rustls checks CRLs, it rejects the certificates of \
                 one of the two: prefer the subject in the CSR.",
                other.number
            ));
        }
    }

    fn describe_rollover(&self, preview: &mut Preview) {
        let Installed { issuer, is_new_root, replaces, .. } = self.outcome.installed;
        if let Some((model, part)) = replaces {
            let is_complete = self.issuer().requests.is_empty() && self.awaited(self.issuer()).is_empty();
            let hours = CRL_PREPUBLICATION_S / 3600;
            let when = if is_new_root && is_complete { "at once".into() } else { format!("after up to {hours} hours") };
            let chains = match is_complete {
                true => "Its certificates have only this chain, and existing ones do not gain it",
                false => "Other roots must certify it first. Existing certificates do not gain this chain",
            };
            preview.note(format!(
                "The CA has changed the {part} of issuer {model}, so the new issuer {issuer} takes over with the same \
                 key, {when}. {chains}."
            ));
        }
        for root in self.issuer().requests.iter().map(|request| request.root) {
            preview.note(format!(
                "The holders of root {root} must certify issuer {issuer}, starting with `torrens root request`."
            ));
        }
        let Some(pending) = self.after.pending() else { return };
        for root in self.awaited(pending) {
            preview.note(format!(
                "Issuer {} waits for a chain from root {root}. Have the current CSR from `torrens cert issuer-csr` signed \
                 with its subject and key identifier, or leave that root with `retire-root {root}`.",
                pending.number
            ));
        }
    }

    fn describe_default(&self, preview: &mut Preview) {
        let (Installed { issuer, root, chain, .. }, now) = (&self.outcome.installed, self.context.now);
        let default = self.after.default_root(self.issuer(), now).unwrap_or(*root);
        let expects_others = !self.issuer().requests.is_empty() || !self.awaited(self.issuer()).is_empty();
        let is_default = default == *root && !(self.is_alternate && expects_others);
        let was_default = self.before.default_root(self.before.active(), now) == Some(*root);
        let role = if is_default { "the default" } else { "an alternate" };
        preview.add(format!("{role} chain for issuer {issuer} under root {root}, until {}", chain.lifetime.not_after));
        let others = self.before.trusted_roots().filter(|it| it.number != *root);
        let others = Vec::from_iter(others.map(|it| it.number.to_string())).join(" or ");
        if was_default && !is_default {
            preview.note(format!(
                "Servers get another chain when they renew. Clients that trust only root {root} then reject them."
            ));
        } else if is_default && !was_default && !others.is_empty() {
            preview.note(format!(
                "Servers get this chain when they renew. Clients that trust only root {others} then reject them."
            ));
        }
        if is_default && self.is_alternate {
            preview.note("The issuer has no other default chain, so this one is served despite --alternate.");
        } else if !is_default && !self.is_alternate {
            preview
                .note(format!("Root {default} stays the default until its chain is proposed again with --alternate."));
        }
    }

    fn describe_time_stamps(&self, preview: &mut Preview) {
        let (Installed { root, chain, .. }, now) = (&self.outcome.installed, self.context.now);
        let chosen = self.outcome.time_stamp_root;
        let old = TimeStampRoot(self.context.time_stamp_root).chain(self.before, self.before.active(), now);
        let served = TimeStampRoot(chosen).chain(&self.after, self.issuer(), now).map_or(*root, |it| it.root);
        // A chain that the issuer has yet to get can take precedence.
        let awaited = chosen.filter(|it| *it == served || self.awaited(self.issuer()).contains(it));
        let requested = self.issuer().requests.first().map(|it| it.root).filter(|_| self.after.is_outside(served));
        let new = awaited.or(requested).unwrap_or(served);
        preview.note(match old.map(|it| it.root).filter(|old| *old != new) {
            Some(old) => format!(
                "Timestamps move to the chain of root {new}. Verifiers that trust only root {old}, and Torrens clients \
                 that know only that root, then reject them."
            ),
            None if new == *root => "Timestamps carry this chain.".into(),
            None => {
                format!("Timestamps keep the chain of root {new}, which their verifiers must trust; see --timestamps.")
            }
        });
        if new == *root && !chain.issuer.allows_time_stamping() {
            preview.note("The chain lacks the purpose timeStamping, so Go and GnuTLS reject timestamps under it.");
        }
    }
}
