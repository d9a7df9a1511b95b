//! Detects that a change of records was applied to a later version of the title than it was signed for.
//!
//! Before protocol version 18, the replaced RRsets then lose whatever happened to them in between. From that version,
//! only cleared RRsets do.

use torrens_client::shell::shell_word;
use torrens_client::{Client, Confirmed};
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_zone::name::Name;

/// Like [`unguarded_warning`], but only if the protocol version lets any operation overwrite another.
pub async fn warning(client: &Client, title: &Name, sequence: u64, confirmed: &Confirmed) -> Option<String> {
    if client.protocol_version(WITH_ACCESS_CONTROL).await.is_ok_and(|version| version >= WITH_ACCESS_CONTROL) {
        return None;
    }
    unguarded_warning(client, title, sequence, confirmed).await
}

/// A warning, unless the accepted operation got the `sequence` number that it was signed with.
pub async fn unguarded_warning(client: &Client, title: &Name, sequence: u64, confirmed: &Confirmed) -> Option<String> {
    let page = client.history(title, Some(sequence.saturating_add(1))).await.ok().and_then(|page| page.body);
    let cause = match page.iter().flat_map(|page| &page.entries).find(|entry| entry.sequence == sequence) {
        Some(entry) if entry.position == confirmed.position => return None,
        Some(_) => "other operations overtook this one",
        None => "cannot check whether other operations came first",
    };
    Some(format!(
        "{cause}. Any changes that they made to the same RRsets, including withdrawals of keys, were overwritten: check \
         `torrens title history {}` from operation {sequence}",
        shell_word(&title.to_string())
    ))
}
