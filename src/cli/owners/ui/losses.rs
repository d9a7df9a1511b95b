//! Finds the names that the user's keys have owned, and no longer do.

use serde::Serialize;

use super::commands::Commands;
use crate::cli::owners::title::owned;
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_client::internal::{Role, TitleSummary};
use torrens_client::report::TitleReport;
use torrens_zone::name::Name;

/// Reported until the user dismisses it.
#[derive(Serialize)]
pub(super) struct Loss {
    name: Name,
    /// `None` if the name is no longer registered.
    owner: Option<String>,
}

/// Compares the current state of a title with what this machine remembers, and remembers its owners.
pub(super) fn check(commands: &Commands, client: &Client, name: &Name, title: Option<&TitleReport>) -> Option<Loss> {
    let summary = title.map(TitleSummary::from);
    let keys = commands.keys.iter().map(|key| &key.public);
    let (owners, others): (Vec<_>, Vec<_>) =
        keys.partition(|key| summary.as_ref().is_some_and(|title| title.roles(key).contains(&Role::Owner)));
    for key in &owners {
        owned::remember(client, key, name);
    }
    let is_lost = owners.is_empty() && others.iter().any(|key| owned::is_remembered(client, key, name));
    is_lost.then(|| Loss { name: name.clone(), owner: title.map(|title| title.owner.to_string()) })
}

pub(super) fn dismiss(commands: &Commands, name: &Name) -> Result<(), Failure> {
    let client = commands.cluster.client()?;
    let forgotten = commands.keys.iter().try_for_each(|key| owned::forget(&client, &key.public, name));
    forgotten.map_err(|error| Failure::Usage(format!("cannot update the state directory: {error}")))
}
