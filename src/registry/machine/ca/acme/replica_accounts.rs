//! Carries a member's HTTPS consents over to its next link key.
//!
//! A replica's ACME account key is its link key. It normally moves the account to a new key itself, which needs the old
//! key and an unexpired certificate. So that it keeps HTTPS without them, the state notes at every change of a link key
//! which names authorize the old account. Those records then authorize the member's current account instead.
//!
//! No title changes, and operators gain nothing in owners' titles. A consent is carried only for the exact name of its
//! record, in a title that the registry key alone controls. It ends with that record, or when the title gets another
//! owner or a protection.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::account_keys::{AccountKeys, Holder};
use super::consents;
use super::orders::title_of;
use crate::limits::{MAX_CARRIED_CONSENTS, MAX_EARLIER_ACCOUNTS};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::Account;
use torrens_registry::directory::Directory;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules::WITH_CARRIED_CONSENTS;
use torrens_registry::directory::title::Title;
use torrens_registry::governance::{Member, Preview};
use torrens_zone::name::Name;

/// The key of the row in [`Table::Meta`].
pub(crate) const ROW: &[u8] = b"replica-accounts";

/// The members whose link key has changed, by peer id.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaAccounts(pub BTreeMap<ReplicaId, ReplicaAccount>);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaAccount {
    link_key: PublicKey,
    /// Oldest first.
    earlier: Vec<Account>,
    carried: BTreeMap<Name, Consent>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Consent {
    /// The account in the record.
    account: Account,
    /// The registry key when it was first carried.
    owner: PublicKey,
}

/// The state that decides which consents are carried.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub accounts: &'a ReplicaAccounts,
    pub directory: &'a Directory,
    pub keys: &'a AccountKeys,
    pub now: Timestamp,
}

impl ReplicaAccounts {
    /// Returns `None` if the row is damaged.
    pub fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Arc<Self>> {
        meta.get(ROW).map_or(Some(Self::default()), |row| codec::decode(row, usize::MAX).ok()).map(Arc::new)
    }
}

impl ReplicaAccount {
    pub fn names(&self) -> impl Iterator<Item = &Name> {
        self.carried.keys()
    }
}

impl<'a> Context<'a> {
    /// The entry of `member` after its link key has changed to `link_key`.
    pub fn carry(self, member: &Member, link_key: PublicKey, registry: PublicKey) -> ReplicaAccount {
        let known = self.accounts.0.get(&member.peer_id);
        let (mut earlier, mut carried) = known.map(|it| (it.earlier.clone(), it.carried.clone())).unwrap_or_default();
        carried.retain(|name, consent| self.is_valid(name, consent));
        if let Some(account) = self.account_of(&member.link_key) {
            let consent = Consent { account: account.clone(), owner: registry };
            for name in self.directory.names_with_consents(registry) {
                if carried.len() < MAX_CARRIED_CONSENTS && self.is_valid(&name, &consent) {
                    carried.entry(name).or_insert_with(|| consent.clone());
                }
            }
            earlier.retain(|other| *other != account);
            earlier.push(account);
            if earlier.len() > MAX_EARLIER_ACCOUNTS {
                earlier.remove(0);
            }
        }
        ReplicaAccount { link_key, earlier, carried }
    }

    /// `Some(true)` if a consent for `name` was carried to this account, and `Some(false)` if one was carried away from it.
    pub fn verdict(self, account: &Account, name: &Name) -> Option<bool> {
        let of_member = |entry: &ReplicaAccount| {
            let consent = entry.carried.get(name)?;
            let is_current = self.account_of(&entry.link_key).as_ref() == Some(account);
            ((is_current || consent.account == *account) && self.is_valid(name, consent)).then_some(is_current)
        };
        self.accounts.0.values().filter_map(of_member).max()
    }

    pub fn account_of(self, link_key: &PublicKey) -> Option<Account> {
        let own = Account::of_ed25519(link_key);
        match self.keys.holder(&own) {
            Holder::Itself => Some(own),
            Holder::Account(account) => Some(account),
            Holder::Nobody => None,
        }
    }

    fn is_valid(self, name: &Name, consent: &Consent) -> bool {
        let Some(title) = self.consenting_title(name, &consent.account) else { return false };
        title.owner == consent.owner && title.protected.is_none() && !self.keys.is_deactivated(&consent.account)
    }

    /// The title of the host `name`, if its records authorize the account for that name.
    fn consenting_title(self, name: &Name, account: &Account) -> Option<&'a Title> {
        let title = &**title_of(self.directory, name).filter(|_| !name.is_wildcard())?;
        let has_titles = self.directory.zones().get(&title.zone)?.source == ZoneSource::Titles;
        let consents = consents::for_names(title, std::slice::from_ref(name));
        (has_titles && consents.of(account, (&title.zone, &title.name), self.now).include(name)).then_some(title)
    }
}

impl Machine {
    /// Refuses a link key whose account already has consents. A `member` proposal does not prove possession of the key,
    /// so the member could otherwise take them along at its next change of keys.
    pub(crate) fn check_link_key(&self, key: &PublicKey, now: Timestamp) -> Result<(), String> {
        if self.rules.in_force() < WITH_CARRIED_CONSENTS {
            return Ok(());
        }
        let context = self.validator().carrying(now);
        let Some(account) = context.account_of(key) else { return Ok(()) };
        let mut names = self.directory.names_with_consents(self.configuration().registry);
        match names.find(|name| context.consenting_title(name, &account).is_some()) {
            Some(name) => {
                Err(format!("{key} is the key of an ACME account for {name}: run `torrens operator link-key`"))
            }
            None => Ok(()),
        }
    }

    /// Follows a change of the configuration, which had the members `before`.
    pub(crate) fn carry_consents(&mut self, before: &[Member], executed: &mut Executed) {
        if self.rules.in_force() < WITH_CARRIED_CONSENTS {
            return;
        }
        let (configuration, context) =
            (self.configuration(), self.validator().carrying(self.core.progress.agreed_time));
        let entry = |member: &Member| {
            let entry = match before.iter().find(|old| old.peer_id == member.peer_id)? {
                old if old.link_key != member.link_key => context.carry(old, member.link_key, configuration.registry),
                _ => context.accounts.0.get(&member.peer_id)?.clone(),
            };
            Some((member.peer_id, entry))
        };
        let accounts = ReplicaAccounts(configuration.members.iter().filter_map(entry).collect());
        if accounts != *self.replica_accounts {
            executed.rows.push(Row::put(Table::Meta, ROW, codec::encode(&accounts)));
            self.replica_accounts = Arc::new(accounts);
        }
    }
}

impl Snapshot {
    /// Tells the approvers of a new link key for `member` which names it will be authorized for.
    pub(crate) fn note_carried_consents(&self, member: &Member, preview: &mut Preview) {
        if self.rules.in_force() < WITH_CARRIED_CONSENTS {
            return;
        }
        let entry = self.carrying().carry(member, member.link_key, self.configuration().registry);
        let (hosts, peer) = (entry.names().map(Name::to_host).collect::<Vec<_>>().join(", "), member.peer_id.0);
        if !hosts.is_empty() {
            preview.note(format!("The new link key of peer {peer} takes over its right to certificates for {hosts}."));
        }
    }

    /// Unstable: the names whose consents the member has carried over, each with the thumbprint in its record.
    #[doc(hidden)]
    pub fn carried_consents(&self, peer_id: ReplicaId) -> BTreeMap<Name, String> {
        let context = self.carrying();
        let all = context.accounts.0.get(&peer_id).into_iter().flat_map(|entry| &entry.carried);
        let valid = all.filter(|(name, consent)| context.is_valid(name, consent));
        valid.map(|(name, consent)| (name.clone(), consent.account.thumbprint())).collect()
    }

    /// Unstable: whether the records of `name` authorize an earlier account of the member.
    #[doc(hidden)]
    pub fn had_consent(&self, peer_id: ReplicaId, name: &Name) -> bool {
        let context = self.carrying();
        let mut earlier = context.accounts.0.get(&peer_id).into_iter().flat_map(|entry| &entry.earlier);
        earlier.any(|account| context.consenting_title(name, account).is_some())
    }

    fn carrying(&self) -> Context<'_> {
        self.validator().carrying(self.progress.agreed_time)
    }
}
