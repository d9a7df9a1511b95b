//! Arbitrary bytes as messages between an inviter and its invitees. Shared with the `invitation` fuzz target.

use torrens::config::member::read_card;
use torrens_server::internal::{Roster, fuzz_invitation};

/// Returns the number of accepted requests.
pub fn invitation(bytes: &[u8]) -> usize {
    let (home, inviter) = (tempfile::tempdir().unwrap(), include_str!("../fuzz/corpus/text_file/card"));
    let roster = Roster::open(home.path(), read_card(inviter.lines().next().unwrap()).unwrap(), 4, &[]).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(fuzz_invitation(roster, bytes))
}
