//! Lists the titles in which a key has a role.
//!
//! A quorum must agree on each page and its cursor, so Byzantine and lagging replicas can neither omit a title nor end
//! the list early.

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use crate::connecting::read::quorum::Route;
use crate::limits::{KEY_PAGE_TEXT_UNIT, MAX_KEY_PAGE};
use crate::report::expiry::ExpiryReport;
use crate::report::protection::{Keys, ProtectionReport, WaitingReport};
use crate::report::{TitleReport, as_optional_text, as_text};
use crate::{Agreed, Client, NotConfirmed, escaped};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_zone::name::Name;

/// A key's relation to a title. Stronger roles sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Role {
    Owner,
    Lock,
    Recovery,
    Delegate,
    /// A pending request would make the key an owner.
    PendingOwner,
    /// The title is offered to the key.
    Offered,
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Lock => "lock",
            Self::Recovery => "recovery",
            Self::Delegate => "delegate",
            Self::PendingOwner => "pending-owner",
            Self::Offered => "offered",
        }
    }

    /// Whether the key already has rights over the title.
    pub fn is_current(self) -> bool {
        self <= Self::Delegate
    }
}

/// Who controls a title, and until when. Record changes do not affect it, so a busy title does not split a vote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TitleSummary {
    pub name: Name,
    #[serde(with = "as_text")]
    pub owner: PublicKey,
    pub since: Timestamp,
    #[serde(with = "as_optional_text", default, skip_serializing_if = "Option::is_none")]
    pub offered_to: Option<PublicKey>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protection: Option<Box<ProtectionReport>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiry: Option<ExpiryReport>,
}

impl From<&TitleReport> for TitleSummary {
    fn from(title: &TitleReport) -> Self {
        let TitleReport { owner, since, offered_to, expiry, .. } = *title;
        Self { name: title.name.clone(), owner, since, offered_to, protection: title.protection.clone(), expiry }
    }
}

impl TitleSummary {
    /// The pending requests.
    pub fn requests(&self) -> &[WaitingReport] {
        self.protection.as_deref().map_or(&[], |protection| &protection.waiting)
    }

    /// The roles of `key`, strongest first.
    pub fn roles(&self, key: &PublicKey) -> Vec<Role> {
        let (text, protection) = (key.to_string(), self.protection.as_deref());
        let is_in = |set: Option<&Keys>| set.is_some_and(|set| set.keys.contains(&text));
        let is_owner = self.owner == *key || is_in(protection.map(|it| &it.owners));
        let roles = [
            (Role::Owner, is_owner),
            (Role::Lock, is_in(protection.and_then(|it| it.lock.as_ref()))),
            (Role::Recovery, is_in(protection.and_then(|it| it.recovery.as_ref()))),
            (Role::Delegate, protection.is_some_and(|it| it.delegates.iter().any(|delegate| delegate.key == text))),
            (Role::PendingOwner, !is_owner && self.requests().iter().any(|request| is_in(request.owners.as_ref()))),
            (Role::Offered, self.offered_to == Some(*key)),
        ];
        roles.into_iter().filter_map(|(role, applies)| applies.then_some(role)).collect()
    }

    /// How much of a page it fills. Anyone can name a key in a title, and must not be able to make its page unreadable.
    fn weight(&self) -> usize {
        let text: usize = self.requests().iter().filter_map(|it| it.protection.as_ref()).map(String::len).sum();
        1 + self.protection.as_ref().map_or(0, |it| it.delegates.len()) + text / KEY_PAGE_TEXT_UNIT
    }
}

/// Consecutive titles of a key, in canonical order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyPage {
    pub titles: Vec<TitleSummary>,
    /// The name at which the next page starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Name>,
}

impl KeyPage {
    pub fn new(directory: &Directory, key: &PublicKey, from: &Name) -> Self {
        let (mut titles, mut weight) = (Vec::new(), 0);
        for title in directory.candidates_for_key(key, from) {
            if weight >= MAX_KEY_PAGE {
                return Self { titles, next: Some(title.name.clone()) };
            }
            let summary = TitleSummary::from(&TitleReport::header(title));
            weight += summary.weight();
            if !summary.roles(key).is_empty() {
                titles.push(summary);
            }
        }
        Self { titles, next: None }
    }
}

impl Client {
    /// Unstable: all titles in which `key` has a role, or `None` if the replicas are too old to list them. `progress`
    /// gets the number read so far, before each further page.
    #[doc(hidden)]
    pub async fn titles_of_key(
        &self,
        key: &PublicKey,
        progress: impl Fn(usize),
    ) -> Result<Option<Agreed<Vec<TitleSummary>>>, NotConfirmed> {
        let (mut from, mut all) = (Name::root(), Vec::new());
        loop {
            let path = format!("/v1/keys/{}/titles?from={}", HEXLOWER.encode(&key.0), escaped(&from));
            let page = self.read_quorum_of(&path, Route::Optional, Some::<KeyPage>).await?;
            let Some(Agreed { height, agreed_time, body: page }) = page else { return Ok(None) };
            all.extend(page.titles);
            let Some(next) = page.next else {
                self.remember(height, false).await;
                return Ok(Some(Agreed { height, agreed_time, body: all }));
            };
            from = next;
            progress(all.len());
        }
    }
}
