//! Lets a command on one title, and the check for alerts after it, use the same connections.

use std::cell::RefCell;

use super::cluster::ClusterArgs;
use super::output::Failure;
use torrens_client::Client;

tokio::task_local! {
    /// The command's arguments, and its client once it has opened one.
    static COMMAND: (ClusterArgs, RefCell<Option<Client>>);
}

/// Runs `command`, and returns the client that it opened for `args`. The caller must save that client's height.
pub async fn scope<T>(args: ClusterArgs, command: impl Future<Output = T>) -> (T, Option<Client>) {
    COMMAND
        .scope((args, RefCell::default()), async { (command.await, COMMAND.with(|(_, client)| client.take())) })
        .await
}

/// Calls `open`, unless the running command already has a client for `args`.
pub fn get_or_open(args: &ClusterArgs, open: impl FnOnce() -> Result<Client, Failure>) -> Result<Client, Failure> {
    if !COMMAND.try_with(|(shared, _)| shared == args).unwrap_or(false) {
        return open();
    }
    COMMAND.with(|(_, slot)| {
        let client = slot.take().map_or_else(|| open().map(Client::for_command), Ok)?;
        Ok(slot.borrow_mut().insert(client).share())
    })
}
