//! Receipts ([`torrens_client::report::receipt`]) from the state as it is.
//!
//! The core has the tree and the newest signed head, the disk has the rows. Rows may have changed since that head: then
//! what was read does not fit, and another look is taken when the next head is signed. So the core does little for
//! each, and reads nothing.

use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::Api;
use super::governance::Root;
use crate::http::{Attested, NoReceipt, Unreadable};
use crate::limits::{HEAD_PATIENCE_MS, MAX_RECEIPT, MAX_RECEIPT_KEYS, MAX_RECEIPT_ROWS, RECEIPT_PAUSE_MS};
use crate::node::process::core::{Input, Request};
use torrens_client::internal::post_quantum::ATTESTED_VERSION;
use torrens_client::report::proposals::ConfigurationProof;
use torrens_client::report::receipt::{Part, Receipt, RecordsReceipt, Subject};
use torrens_core::crypto::merkle::{PAGE_ROWS, Proof};
use torrens_core::rows::Table;
use torrens_store::rocks::RocksReader;
use torrens_store::{Read, StoreError};
use torrens_zone::name::Name;

type Key = (Table, Vec<u8>);

impl Api {
    /// If there are `names`, the subject is their title and the result is a [`RecordsReceipt`].
    pub(crate) async fn receipt_with(
        &self,
        client: IpAddr,
        subject: Subject,
        names: Vec<Name>,
        attested: Attested,
    ) -> Result<String, NoReceipt> {
        let until = Instant::now() + Duration::from_millis(HEAD_PATIENCE_MS);
        loop {
            if let Some(receipt) = self.look_for_receipt(client, &subject, &names, attested).await? {
                return Ok(receipt);
            }
            if Instant::now() >= until {
                return Err(NoReceipt::NotSigned);
            }
            sleep(Duration::from_millis(RECEIPT_PAUSE_MS)).await;
        }
    }

    /// None if the newest signed head is not of what is there now.
    async fn look_for_receipt(
        &self,
        client: IpAddr,
        subject: &Subject,
        names: &[Name],
        attested: Attested,
    ) -> Result<Option<String>, NoReceipt> {
        let snapshot = self.snapshot();
        let last = match subject {
            Subject::Operation(digest) if snapshot.outcomes.get(digest).is_none() => {
                return Err(NoReceipt::UnknownOperation);
            }
            Subject::Operation(_) => None,
            Subject::Title(name) | Subject::History(name) => snapshot.directory.title(name).map(|title| title.sequence),
        };
        let mut keys = subject.keys(last);
        // The verifier's cluster file does not list an added zone.
        if let Subject::Title(name) | Subject::History(name) = subject
            && last.is_none()
            && snapshot.directory.zone_of_title(name).is_some_and(|zone| !self.membership.is_founding_zone(&zone.apex))
        {
            keys.push(ConfigurationProof::key());
        }
        if let Subject::Title(title) = subject {
            keys.extend(names.iter().map(|name| RecordsReceipt::key(title, name)));
        }
        if keys.len() > MAX_RECEIPT_KEYS {
            return Err(NoReceipt::TooLong);
        }
        let (reply, answer) = oneshot::channel();
        if self.core.inputs.try_send(Request::Prove(keys.clone(), reply).into()).is_err() {
            return Ok(None);
        }
        let Ok(Some((signed, proofs, attestations))) = answer.await else { return Ok(None) };
        let Some(signed) = Root::new(signed, attestations, attested, &self.snapshot()) else { return Ok(None) };
        let busy = NoReceipt::Unreadable(Unreadable::Busy);
        let permit = self.history_reads.take(client).await.ok_or(busy)?;
        let (reader, subject, names) = (self.reader.load_full(), subject.clone(), names.to_vec());
        let made = permit.work(move || receipt(&reader, subject, names, &keys, &signed, &proofs)).await;
        let damaged = NoReceipt::Unreadable(Unreadable::Damaged);
        made.ok_or(damaged)?.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read the data for a receipt");
            let _ = self.core.inputs.try_send(Input::Damaged(error));
            Err(damaged)
        })
    }
}

/// The receipt, if what is on the disk is under this head.
fn receipt(
    reader: &RocksReader,
    subject: Subject,
    names: Vec<Name>,
    keys: &[Key],
    root: &Root,
    proofs: &[Proof],
) -> Result<Result<Option<String>, NoReceipt>, StoreError> {
    let (mut parts, mut bytes) = (Vec::new(), 0);
    for (key, proof) in keys.iter().zip(proofs) {
        let rows = rows(reader, key)?;
        bytes += rows.iter().map(Vec::len).sum::<usize>();
        if bytes > MAX_RECEIPT_ROWS {
            return Ok(Err(NoReceipt::TooLong));
        }
        let part = Part::new(rows, proof);
        if !part.is_under(&root.chained.signed.head.root, key) {
            return Ok(Ok(None));
        }
        parts.push(part);
    }
    let of_names = parts.split_off(parts.len().saturating_sub(names.len()));
    let mut receipt = Receipt::with_chain(subject, &root.chained, parts);
    if root.is_attested() {
        receipt.version = ATTESTED_VERSION;
        receipt.head = root.to_bytes();
    }
    let text = match names.is_empty() {
        true => receipt.to_text(),
        false => RecordsReceipt::new(receipt, names.into_iter().zip(of_names)).to_text(),
    };
    Ok(if text.len() > MAX_RECEIPT { Err(NoReceipt::TooLong) } else { Ok(Some(text)) })
}

fn rows(reader: &RocksReader, (table, key): &Key) -> Result<Vec<Vec<u8>>, StoreError> {
    if *table != Table::History {
        return Ok(reader.get(*table, key)?.into_iter().collect());
    }
    // All rows of a page have the key of the first one, but for the last byte.
    let page = reader.page(*table, &key[..key.len() - 1], None, PAGE_ROWS as usize)?;
    Ok(page.into_iter().map(|(_, value)| value).collect())
}
