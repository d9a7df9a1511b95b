//! What the applied proposals say about the shares of each root.

use std::collections::BTreeMap;

use torrens_client::{Client, NotConfirmed};
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_registry::ca::lifetime::Lifetime;
use torrens_registry::governance::Change;
use torrens_registry::internal::RootSigners;

#[derive(Default)]
pub(super) struct RootHistory {
    /// The latest recorded resharing of each root that has had one.
    pub resharings: BTreeMap<u32, Resharing>,
    signings: Vec<RootSigners>,
}

#[derive(Clone, Copy)]
pub(super) struct Resharing {
    pub recorded: Timestamp,
    pub sharing: Option<[u8; 20]>,
}

impl RootHistory {
    pub async fn read(client: &Client) -> Result<Self, NotConfirmed> {
        let (mut history, mut before) = (Self::default(), None);
        loop {
            let page = client.proposal_history(before).await?;
            for detail in &page.proposals {
                let (root, sharing) = match detail.proposal(&client.cluster().network).map(|it| it.change) {
                    Some(Change::RootReshared(change)) => (change.root, None),
                    Some(Change::RootSharing(change)) => (change.reshared.root, Some(change.sharing)),
                    Some(Change::RootSigners(signing)) => {
                        history.signings.push(signing);
                        continue;
                    }
                    _ => continue,
                };
                history.resharings.entry(root).or_insert(Resharing { recorded: detail.report.since, sharing });
            }
            before = page.next;
            if before.is_none() {
                return Ok(history);
            }
        }
    }

    /// The date of the latest CRL that this holder signed with a current share. `checked` is the sharing of its last check.
    pub fn last_signed(&self, root: u32, holder: ReplicaId, checked: Option<[u8; 20]>) -> Option<Timestamp> {
        let is_current = |sharing| match self.resharings.get(&root) {
            Some(resharing) => resharing.sharing == Some(sharing),
            None => checked.is_none_or(|checked| checked == sharing),
        };
        let own = self.signings.iter().filter(|it| it.root == root && it.holders.contains(holder));
        let documents = own.filter(|it| is_current(it.sharing)).flat_map(|it| &it.signed.documents);
        documents.filter_map(|der| Some(Lifetime::of_crl(der)?.not_before)).max()
    }
}
