//! Error codes that were added after [`Refusal`] was released, which cannot gain variants.
//!
//! They travel in [`Refusal::NotIssued`], as a NUL byte, the code and optionally a space and the reason. No message of
//! the CA starts with NUL. The reason reaches the client on admission. It is removed before a refusal is stored
//! ([`Refusal::without_reason`]), so releases may word it differently.

use std::fmt;

use super::refusal::Refusal;

/// The class of a refusal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Rejection {
    AlreadySigned,
    BadApproval,
    BadProposal,
    BadStatement,
    NameReserved,
    NoSuchProposal,
    NotAuthor,
    ProposalClosed,
    ProposalExpired,
    ProposalStale,
    TooManyProposals,
    VoidExpiry,
    MissingPart,
    UpdateTooLarge,
    NotAPrefix,
    PrefixOverlap,
    SeveralZones,
    AddressNotCertified,
    CertificateKnown,
    HistoryLimit,
    RequestPending,
    JointOffer,
    OfferTooSoon,
    KeyBlocked,
    /// Unstable: the same request can be submitted again, and is never remembered as refused.
    #[doc(hidden)]
    StepTooSoon,
}

impl Rejection {
    const ALL: [Self; 25] = [
        Self::AlreadySigned,
        Self::BadApproval,
        Self::BadProposal,
        Self::BadStatement,
        Self::NameReserved,
        Self::NoSuchProposal,
        Self::NotAuthor,
        Self::ProposalClosed,
        Self::ProposalExpired,
        Self::ProposalStale,
        Self::TooManyProposals,
        Self::VoidExpiry,
        Self::MissingPart,
        Self::UpdateTooLarge,
        Self::NotAPrefix,
        Self::PrefixOverlap,
        Self::SeveralZones,
        Self::AddressNotCertified,
        Self::CertificateKnown,
        Self::HistoryLimit,
        Self::RequestPending,
        Self::JointOffer,
        Self::OfferTooSoon,
        Self::KeyBlocked,
        Self::StepTooSoon,
    ];

    /// The stable error code. It is part of the replicated state.
    pub fn code(&self) -> &'static str {
        match self {
            Self::AlreadySigned => "already-signed",
            Self::BadApproval => "bad-approval",
            Self::BadProposal => "bad-proposal",
            Self::BadStatement => "bad-statement",
            Self::NameReserved => "name-reserved",
            Self::NoSuchProposal => "no-such-proposal",
            Self::NotAuthor => "not-author",
            Self::ProposalClosed => "proposal-closed",
            Self::ProposalExpired => "proposal-expired",
            Self::ProposalStale => "proposal-stale",
            Self::TooManyProposals => "too-many-proposals",
            Self::VoidExpiry => "void-expiry",
            Self::MissingPart => "missing-part",
            Self::UpdateTooLarge => "update-too-large",
            Self::NotAPrefix => "not-a-prefix",
            Self::PrefixOverlap => "prefix-overlap",
            Self::SeveralZones => "several-zones",
            Self::AddressNotCertified => "address-not-certified",
            Self::CertificateKnown => "certificate-known",
            Self::HistoryLimit => "history-limit",
            Self::RequestPending => "request-pending",
            Self::JointOffer => "joint-offer",
            Self::OfferTooSoon => "offer-too-soon",
            Self::KeyBlocked => "key-blocked",
            Self::StepTooSoon => "step-too-soon",
        }
    }

    /// The message if no reason is known.
    fn summary(self) -> &'static str {
        match self {
            Self::AlreadySigned => "this member has already approved the proposal or withdrawn from it",
            Self::BadApproval => "the signature was not made with the member's approval key",
            Self::BadProposal => "the change is not valid in the current state: propose it again to see the reason",
            Self::BadStatement => "the replica's statement is not valid in the current state",
            Self::NameReserved => "the zone's operators have reserved this name: choose another",
            Self::NoSuchProposal => "the cluster has no such proposal: `torrens proposal list` shows the current ones",
            Self::NotAuthor => "only the author can withdraw an open proposal",
            Self::ProposalClosed => "the proposal is no longer open",
            Self::ProposalExpired => "the proposal has expired: propose the change again",
            Self::ProposalStale => "the setting has changed since the proposal was made: propose the change again",
            Self::TooManyProposals => "this member has too many proposals: withdraw some, or ask another member",
            Self::MissingPart => "a part of the update is not staged, or has expired: send the update again",
            Self::UpdateTooLarge => "the changed RRsets exceed the limit of 1 MiB per update: split the update",
            Self::NotAPrefix => "the titles of this zone are address prefixes, and this is not the name of one",
            Self::PrefixOverlap => "the prefix overlaps a registered prefix: choose addresses that are free",
            Self::SeveralZones => {
                "the prefix consists of several reverse zones: set NS and DS records for each of them"
            }
            Self::AddressNotCertified => {
                "a prefix gets certificates only for its addresses, in ranges that the operators have enabled and the \
                 CA's chain permits"
            }
            Self::CertificateKnown => "the cluster already has a record of this certificate",
            Self::HistoryLimit => {
                "the title has reached the zone's `history-per-day`, which `torrens status` shows: retry later, or ask \
                 the operators to raise it. Records can still be removed. A report of a theft, or the removal of an \
                 owner, works if it keeps only delegates: omit other `--keep` options, and pass `--keep-own=no` if it applies"
            }
            Self::StepTooSoon => {
                "changes of the title's keys have reached the zone's `history-per-day`, so each must wait up to 20 \
                 seconds after the previous one"
            }
            Self::RequestPending => {
                "this would replace a pending request: complete that first, or cancel it with `torrens title cancel`"
            }
            Self::JointOffer => "the offer was signed jointly: sign with a second key to cancel or replace it",
            Self::OfferTooSoon => "an offer was cancelled less than an hour ago: wait, or sign with a second key",
            Self::KeyBlocked => "this key was revoked as compromised: generate a new key",
            Self::VoidExpiry => {
                "consensus time was set back, and this request or its invitation may have been used before: make a new \
                 one, and if that fails too, ask the operators"
            }
        }
    }

    /// A refusal of this class, with a plain sentence that gives the reason.
    pub fn because(self, reason: impl fmt::Display) -> Refusal {
        Refusal::NotIssued { reason: format!("\0{} {reason}", self.code()) }
    }

    /// The class and message that `text` encodes, or `None` if it is a message of the CA.
    pub(super) fn decode(text: &str) -> Option<(Self, &str)> {
        let text = text.strip_prefix('\0')?;
        let (code, reason) = text.split_once(' ').map_or((text, None), |(code, reason)| (code, Some(reason)));
        let class = Self::ALL.into_iter().find(|class| class.code() == code)?;
        Some((class, reason.unwrap_or(class.summary())))
    }
}

impl From<Rejection> for Refusal {
    fn from(class: Rejection) -> Self {
        Self::NotIssued { reason: format!("\0{}", class.code()) }
    }
}

impl Refusal {
    /// Unstable: whether the request only has to wait, and must not be remembered as refused.
    #[doc(hidden)]
    pub fn is_too_soon(&self) -> bool {
        self.code() == Rejection::StepTooSoon.code()
    }

    /// The form in which the refusal is stored under the state root.
    #[doc(hidden)]
    #[must_use]
    pub fn without_reason(self) -> Self {
        let Self::NotIssued { reason } = &self else { return self };
        let class = Rejection::decode(reason).map(|(class, _)| class);
        class.map_or(self, Self::from)
    }
}

/// The message of [`Refusal::NotIssued`].
pub(super) fn message(text: &str) -> String {
    Rejection::decode(text).map_or_else(|| format!("certificate not issued: {text}"), |(_, reason)| reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_shown_but_not_stored() {
        for class in Rejection::ALL {
            let refusal = class.because("one wording");
            assert_eq!((refusal.code(), refusal.to_string()), (class.code(), "one wording".into()));
            let stored = refusal.without_reason();
            assert_eq!(stored, class.because("another wording").without_reason());
            assert_eq!((stored.code(), stored.to_string()), (class.code(), class.summary().into()));
        }
    }

    #[test]
    fn refusals_of_the_ca_are_unchanged() {
        let refusal = Refusal::NotIssued { reason: "bad-proposal is no host name".into() };
        assert_eq!(refusal.clone().without_reason(), refusal);
        assert_eq!(refusal.code(), "not-issued");
        assert_eq!(refusal.to_string(), "certificate not issued: bad-proposal is no host name");
    }
}
