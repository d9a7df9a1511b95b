//! Forced recoveries, and how to accept one.

use std::path::Path;

use crate::cli::support::cluster::{ClusterArgs, JOINED_CLUSTER, JOINED_STATE};
use crate::cli::support::output::{Report, date};
use torrens_client::Recovery;
use torrens_client::seen::folder_of_user;
use torrens_client::shell::shell_word;

pub fn describe(recoveries: &[Recovery]) -> String {
    let describe = |Recovery { decision, epoch, approved_by, kept_height, kept_time, .. }: &Recovery| {
        let seats: Vec<String> = approved_by.iter().map(ToString::to_string).collect();
        let approvers = if seats.is_empty() { "not recorded".into() } else { seats.join(", ") };
        format!(
            "A forced recovery started epoch {epoch}:\n  decision   {decision}\n  approvals  {approvers}\n  \
             given up   all changes after {} (height {kept_height})\n",
            date(*kept_time)
        )
    };
    recoveries.iter().map(describe).collect()
}

/// The result of a command that waits for `recovery` to be accepted. Without `args`, it used a joined machine's state.
pub fn refusal(recovery: &Recovery, args: Option<&ClusterArgs>) -> Report {
    let cluster = args.map_or_else(|| format!(" --cluster {}", JOINED_CLUSTER), ClusterArgs::explicit_option);
    let state = args.and_then(|args| args.state.clone().or_else(folder_of_user));
    let command = match state.filter(|state| state != Path::new(JOINED_STATE)) {
        Some(state) => {
            format!("torrens trust accept-recovery{cluster} --state {}", shell_word(&state.to_string_lossy()))
        }
        None => format!("sudo torrens trust accept-recovery{cluster}"),
    };
    let message =
        format!("{recovery}. It may have restored withdrawn keys. To review and accept it, run:\n  {command}");
    Report::refused("recovery-not-accepted", &message)
}
