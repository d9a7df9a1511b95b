//! Orders that ACME clients finalized ([`torrens_registry::ca::acme`]): whether their accounts may have these certificates, by the
//! state as it is then.

use std::sync::Arc;

use super::{Executed, Machine, Moment};
use crate::authorizations::Authorizations;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::coin::CoinValue;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::consent::{self, Consents};
use torrens_registry::ca::acme::{Account, Finalization};
use torrens_registry::ca::{self, Issuable};
use torrens_registry::directory::Directory;
use torrens_registry::directory::decide::check_certificate;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rrsets::Rrsets;
use torrens_registry::directory::rules::{WITH_ACME, WITH_CHALLENGES, WITH_LONG_LIVES, WITH_ONE_SIDED_CERTIFICATES};
use torrens_registry::directory::title::Title;
use torrens_registry::protocol::outcome::{Accepted, Outcome};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

impl Machine {
    pub(super) fn execute_order(
        &mut self,
        finalization: &Finalization,
        digest: Digest,
        carrier: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        self.execute_once((digest, finalization.order().until), carrier, moment, executed, |machine, executed| {
            machine.judge_order(finalization, &moment.coin, executed)
        })
    }

    /// The title that the order is for, if it was not finalized before and the account may order.
    pub(crate) fn check_order(&self, finalization: &Finalization, now: Timestamp) -> Result<&Arc<Title>, Refusal> {
        let order = finalization.order();
        if self.certificates.of_order(&order.digest()).is_some() {
            return Err(Refusal::OrderFinalized);
        }
        self.account_keys.check(finalization.account(), finalization.key())?;
        self.check_account(finalization.account(), &order.names, (now, order.until))
    }

    /// The title that these names are of, if the account may order for all of them at `now`, in an order that ends at
    /// `until`.
    pub(super) fn check_account(
        &self,
        account: &Account,
        names: &[Name],
        times: (Timestamp, Timestamp),
    ) -> Result<&Arc<Title>, Refusal> {
        let (title, mut refusals) = judge_account((&self.directory, &self.authorizations), account, names, times)?;
        refusals.next().map_or(Ok(title), Err)
    }

    /// The title for which a certificate would be signed now: all that [`Self::judge_order`] asks for. Strangers send
    /// orders, and what is refused only after it was ordered is its carrier's to answer for.
    #[doc(hidden)]
    pub fn would_finalize(&self, finalization: &Finalization, now: Timestamp) -> Result<&Arc<Title>, Refusal> {
        let title = self.check_order(finalization, now)?;
        self.ordered(finalization, title, &CoinValue::UNKNOWN)?;
        Ok(title)
    }

    /// How many certificates of a title wait for their signature.
    #[doc(hidden)]
    pub fn certificates_waiting(&self, title: &Name) -> usize {
        self.certificates.waiting_of(title)
    }

    /// What is to be signed for an order that the account may have finalized.
    fn ordered(&self, finalization: &Finalization, title: &Title, coin: &CoinValue) -> Result<Issuable, Refusal> {
        let (order, public_key, title_expires) =
            (finalization.order(), finalization.public_key(), title.published_until());
        check_certificate(&self.directory, title, public_key, &order.names)?;
        let (names, days, uses) = (&*order.names, order.days, order.uses);
        let request = ca::Request { title: &title.name, names, public_key, days, uses, title_expires };
        self.certificate(&request, coin)
    }

    fn judge_order(
        &mut self,
        finalization: &Finalization,
        coin: &CoinValue,
        executed: &mut Executed,
    ) -> Result<Accepted, Refusal> {
        let title = Arc::clone(self.check_order(finalization, self.progress.agreed_time)?);
        let issuable = self.ordered(finalization, &title, coin)?;
        self.have_signed(issuable, title.name.clone(), executed);
        let account = finalization.account().thumbprint();
        let order = finalization.order().digest();
        executed.rows.push(self.certificates.note_order(order, account, self.progress.position + 1));
        Ok(Accepted { certificate: true, ..self.accept(&title.name) })
    }
}

/// The first rules that know such an order. By earlier ones, it cannot be read.
#[doc(hidden)]
pub fn since_rules(finalization: &Finalization) -> u16 {
    match (finalization.key(), finalization.order().days) {
        _ if finalization.order().uses.is_some() => WITH_ONE_SIDED_CERTIFICATES,
        (Some(_), _) => WITH_CHALLENGES,
        (None, Some(_)) => WITH_LONG_LIVES,
        (None, None) => WITH_ACME,
    }
}

/// The title that these names are of, and a refusal for each that the account may not order for: its owner does not let
/// it, and it has met no challenge for an order that ends at `until`. Each is looked for when it is asked for:
/// strangers have long names.
pub fn judge_account<'d>(
    (directory, authorizations): (&'d Directory, &Authorizations),
    account: &Account,
    names: &[Name],
    (now, until): (Timestamp, Timestamp),
) -> Result<(&'d Arc<Title>, impl Iterator<Item = Refusal>), Refusal> {
    let first = names.first().ok_or(Refusal::WrongNumberOfNames { names: 0 })?;
    let title = title_of(directory, first).ok_or_else(|| Refusal::NoSuchTitle { name: first.clone() })?;
    title.check_published()?;
    let consents = title.records.once(|records| Consents::read(consent_texts(records)));
    let places = consents.of(account, (&title.zone, &title.name), now);
    let thumbprint = account.thumbprint();
    let may_order = move |name: &Name| {
        title_of(directory, name).is_some_and(|other| other.name == title.name)
            && (places.include(name) || authorizations.get(&title.name, name, &thumbprint, until).is_some())
    };
    let refused = names.iter().filter(move |name| !may_order(name));
    Ok((title, refused.map(|name| not_allowed(title, name, account))))
}

pub fn not_allowed(title: &Title, name: &Name, account: &Account) -> Refusal {
    Refusal::AccountNotAllowed { name: name.clone(), title: title.name.clone(), account: account.uri(&title.zone) }
}

/// The title that a name, or those that it stands for, belong to.
pub(super) fn title_of<'d>(directory: &'d Directory, name: &Name) -> Option<&'d Arc<Title>> {
    let covered = if name.is_wildcard() { name.parent()? } else { name.clone() };
    directory.title_in(&directory.zone_of_title(&covered)?.apex, &covered)
}

/// The texts of the TXT records at a name of the title: each one's strings together (RFC 7208 §3.3 does it likewise).
pub(super) fn texts(title: &Title, at: &Name) -> Vec<Vec<u8>> {
    let of_type = title.records.at(at).iter().filter(|((_, rtype), _)| *rtype == Rtype::TXT);
    of_type.flat_map(|(_, rrset)| rrset.rdatas()).map(|rdata| joined(rdata)).collect()
}

/// Those of all records that let accounts order, wherever they stand in the title.
fn consent_texts(records: &Rrsets) -> impl Iterator<Item = (Name, Vec<u8>)> {
    let is_consent = |at: &Name, rtype: Rtype| rtype == Rtype::TXT && consent::is_place(at);
    let of_consent = records.iter().filter(move |((at, rtype), _)| is_consent(at, *rtype));
    of_consent.flat_map(|((at, _), rrset)| rrset.rdatas().iter().map(move |rdata| (at.clone(), joined(rdata))))
}

fn joined(mut rdata: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    while let Some((&length, rest)) = rdata.split_first() {
        let (string, rest) = rest.split_at_checked(length.into()).unwrap_or((rest, &[]));
        text.extend_from_slice(string);
        rdata = rest;
    }
    text
}
