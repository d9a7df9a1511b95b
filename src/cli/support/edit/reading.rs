//! Reads the records that an edit depends on, and adds what it reads to the journal.

use super::EditError;
use super::journal::Journal;
use super::records::{self, Records};
use crate::cli::support::operation::missing_title;
use crate::cli::support::output::Failure;
use torrens_client::report::TitleReport;
use torrens_client::{Client, Listing};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// A title with at most this many RRsets fits in one reply, so it is always read whole.
pub(super) const SMALL_TITLE: u64 = 512;

/// Some or all records of a title.
pub(super) struct View {
    pub title: TitleReport,
    pub agreed_time: Timestamp,
    pub records: Records,
}

impl View {
    /// Reads the records at `owners`, or all.
    pub(super) async fn read(
        client: &Client,
        name: &Name,
        owners: Option<&[Name]>,
        journal: &mut Journal,
    ) -> Result<Self, EditError> {
        let answer = client.list_title(name, owners).await?.title;
        let Some(title) = answer.body else { return Err(missing_title(client, name).await?.into()) };
        let records = records::from_lines(&title.records)?;
        journal.observe(&title, answer.agreed_time, &records, owners);
        Ok(Self { title, agreed_time: answer.agreed_time, records })
    }

    /// Fails if the replicas are too old to list all records that were asked for.
    pub(super) fn require_complete(&self) -> Result<(), Failure> {
        match self.title.omitted {
            0 => Ok(()),
            omitted => Err(Failure::Usage(format!(
                "the replicas omit {omitted} RRsets of {}: ask the operators to upgrade them",
                self.title.name
            ))),
        }
    }
}

/// Reads a whole title.
pub async fn read(client: &Client, name: &Name) -> Result<(TitleReport, Records), EditError> {
    let mut journal = Journal::open_if_free(client, name);
    let view = View::read(client, name, None, &mut journal).await?;
    journal.save();
    journal.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    view.require_complete()?;
    Ok((view.title, view.records))
}

/// Adds the result of [`Client::list_title`] to the title's journal, if that can be written.
pub fn remember(client: &Client, listing: &Listing, owners: Option<&[Name]>) {
    if let Some(title) = &listing.title.body
        && owners.is_none_or(|owners| !owners.is_empty())
        && let Ok(records) = records::from_lines(&title.records)
    {
        let mut journal = Journal::open_if_free(client, &title.name);
        journal.observe(title, listing.title.agreed_time, &records, owners);
        journal.save();
    }
}
