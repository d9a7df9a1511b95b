//! `torrens proposal new add-member`, `remove-member`, `replace-member`, `structure`, `refresh`, `refresh-schedule` and
//! `cancel-epoch`

use std::path::{Path, PathBuf};

use super::kinds::Context;
use super::member::check_addresses;
use crate::cli::support::output::Failure;
use torrens_ceremony::Card;
use torrens_client::report::proposals::MemberReport;
use torrens_core::committee::ReplicaId;
use torrens_registry::directory::rules::WITH_POST_QUANTUM_KEYS;
use torrens_registry::directory::terms::Period;
use torrens_registry::governance::Change;
use torrens_registry::governance::epochs::{CancelEpoch, EpochChange, RefreshSchedule};
use torrens_registry::limits::{MAX_TRANSITION_S, TRANSITION_DEFAULT_S};
use torrens_registry::signing::keys::KeyNumber;
use torrens_server::config::{member, structure};
use torrens_zone::master::parse_seconds;

#[derive(Debug, clap::Args)]
pub(super) struct Deadline {
    /// Abandon the change unless it completes this long after its approval [default: 1d]
    #[arg(long, value_name = "PERIOD", value_parser = within)]
    within: Option<u32>,
}

#[derive(Debug, clap::Args)]
struct Options {
    /// The failure structure of the next epoch, over its seats [default: a threshold that tolerates as many faults as it
    /// can, or the current structure if the number of members stays]
    #[arg(long, value_name = "FILE")]
    structure: Option<PathBuf>,
    #[command(flatten)]
    deadline: Deadline,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each newcomer makes its card with `torrens operator new`, and runs `torrens operator join` once the proposal is approved.
Compare each card's fingerprint with its operator before you approve. Newcomers take the next seats, in this order.

Example:
  torrens proposal new add-member archive.card library.card museum.card")]
pub struct AddArgs {
    /// Output of `torrens operator new`, or a file that contains it
    #[arg(value_name = "CARD", required = true)]
    cards: Vec<String>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The members need not cooperate or be running. At least four must remain. The members with the highest seats move into the
gaps; the proposal shows which.

Example:
  torrens proposal new remove-member 1 4 6")]
pub struct RemoveArgs {
    /// Seat of the member, as `torrens status` shows it
    #[arg(value_name = "ID", required = true)]
    members: Vec<u8>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The member need not cooperate or be running. The newcomer takes its seat. An operator who has lost secrets.key makes a new
card and joins in the same way.

Example:
  torrens proposal new replace-member 2 archive.card")]
pub struct ReplaceArgs {
    /// Seat of the member, as `torrens status` shows it
    #[arg(value_name = "ID")]
    member: u8,
    /// Output of `torrens operator new`, or a file that contains it
    #[arg(value_name = "CARD")]
    card: String,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
FILE has the format of `torrens network plan --structure`, and lists the members by seat.

Example:
  echo 'threshold = { n = 7, f = 1 }' > structure.toml
  torrens proposal new structure structure.toml")]
pub struct StructureArgs {
    /// The new failure structure
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    deadline: Deadline,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Every member gets new shares of the same keys, and new block and link keys. Old shares are useless together with new ones.

Examples:
  torrens proposal new refresh
  torrens proposal new refresh --replace-keys")]
pub struct RefreshArgs {
    /// Also replace the keys themselves, because enough old shares may have been stolen. Zones need new DS records
    #[arg(long)]
    replace_keys: bool,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens proposal new refresh-schedule 30d
  torrens proposal new refresh-schedule off")]
pub struct ScheduleArgs {
    /// Time from the end of one epoch change to the next refresh
    #[arg(value_name = "PERIOD|off", value_parser = schedule)]
    schedule: RefreshSchedule,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The current epoch continues as it was.

Example:
  torrens proposal new cancel-epoch")]
pub struct CancelArgs {}

fn within(text: &str) -> Result<u32, String> {
    let seconds = parse_seconds(text).filter(|seconds| (1..=MAX_TRANSITION_S).contains(seconds));
    seconds.ok_or_else(|| format!("expected a period such as 12h, of at most {}", Period(MAX_TRANSITION_S)))
}

fn schedule(text: &str) -> Result<RefreshSchedule, &'static str> {
    let interval = (text != "off").then(|| parse_seconds(text).ok_or("expected a period such as 30d, or `off`"));
    Ok(RefreshSchedule { interval: interval.transpose()? })
}

impl Deadline {
    pub(super) fn seconds(&self) -> u32 {
        self.within.unwrap_or(TRANSITION_DEFAULT_S)
    }

    /// A change that adds and removes nobody.
    fn change(&self, structure: Option<&Path>) -> Result<EpochChange, Failure> {
        let committee =
            structure.map(structure::read).transpose().map_err(|error| Failure::Usage(error.to_string()))?;
        Ok(EpochChange { committee, within: self.seconds(), ..EpochChange::default() })
    }
}

impl Options {
    async fn change(&self, remove: &[u8], cards: &[String], context: &Context<'_>) -> Result<Change, Failure> {
        let remove: Vec<ReplicaId> = remove.iter().copied().map(ReplicaId).collect();
        let mut cards: Vec<Card> =
            cards.iter().map(|card| read_card(card, &remove, context)).collect::<Result<_, _>>()?;
        // Replicas of earlier releases cannot read a card with a post-quantum key.
        let has_keys = cards.iter().any(|card| card.post_quantum_key().is_some());
        if has_keys && context.client.active_version().await? < WITH_POST_QUANTUM_KEYS {
            cards = cards.into_iter().map(Card::without_post_quantum_key).collect();
            eprintln!("note: in this cluster, a card has the fingerprint that `torrens operator card` prints last");
        }
        let add = cards.iter().map(Card::to_string).collect();
        Ok(Change::Epoch(EpochChange { remove, add, ..self.deadline.change(self.structure.as_deref())? }))
    }
}

/// A newcomer may take over the addresses of a member that leaves.
fn read_card(argument: &str, leaving: &[ReplicaId], context: &Context<'_>) -> Result<Card, Failure> {
    let card = member::read_card(argument).map_err(|error| Failure::Usage(error.to_string()))?;
    let is_same = |member: &MemberReport| member.approval_key == card.identity || member.link_key == card.link;
    // The replicas refuse a member's own card, with a more helpful reason than its addresses.
    if !context.members.iter().any(is_same) {
        let addresses = [card.facts.dns.to_string(), card.facts.http.clone(), card.facts.peers.clone()];
        check_addresses(context.client.cluster(), leaving, &addresses)
            .map_err(|error| Failure::Usage(format!("the card of {}: {error}", card.facts.name)))?;
    }
    Ok(card)
}

impl AddArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        self.options.change(&[], &self.cards, context).await
    }
}

impl RemoveArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        self.options.change(&self.members, &[], context).await
    }
}

impl ReplaceArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        self.options.change(&[self.member], &[self.card], context).await
    }
}

impl StructureArgs {
    pub(super) fn change(self) -> Result<Change, Failure> {
        self.deadline.change(Some(&self.file)).map(Change::Epoch)
    }
}

impl RefreshArgs {
    pub(super) fn change(self) -> Result<Change, Failure> {
        let change = self.options.deadline.change(self.options.structure.as_deref())?;
        Ok(Change::Epoch(EpochChange { replace_keys: self.replace_keys, ..change }))
    }
}

impl ScheduleArgs {
    pub(super) fn change(self) -> Change {
        Change::RefreshSchedule(self.schedule)
    }
}

impl CancelArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let transition = context.client.epoch_report().await?.and_then(|report| report.transition);
        let transition = transition.ok_or_else(|| Failure::Usage("no epoch change is in progress".into()))?;
        Ok(Change::CancelEpoch(CancelEpoch { transition: KeyNumber(transition.number) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_are_checked() {
        assert_eq!(within("2h"), Ok(7200));
        assert!(["0", "31d", "soon", ""].iter().all(|text| within(text).is_err()));
        assert_eq!(schedule("off"), Ok(RefreshSchedule { interval: None }));
        assert_eq!(schedule("30d"), Ok(RefreshSchedule { interval: Some(30 * 86_400) }));
        assert!(schedule("never").is_err());
    }
}
