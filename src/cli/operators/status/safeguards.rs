//! The zones' safeguards and the records that a secondary rejects, in `torrens status`.

use serde_json::json;

use super::sections::{Read, Section};
use torrens_client::Client;
use torrens_client::diagnosis::Trouble;
use torrens_client::internal::{Intent, Problem, Rank, SafeguardsReport};
use torrens_registry::internal::UnportableRrset;

pub(super) async fn section(client: &Client) -> Read {
    let report = SafeguardsReport::read(client).await?;
    let lines: String = report.zones.iter().map(|(zone, safeguards)| format!("  {zone}: {safeguards}\n")).collect();
    let text = if lines.is_empty() { lines } else { format!("\nSafeguards:\n{lines}") };
    let mut troubles: Vec<Problem> = report.unportable.iter().map(trouble).collect();
    if report.truncated {
        let what = format!("secondaries reject more RRsets than these {}", report.unportable.len());
        troubles.push(Problem::new(Rank::Warning, None, what, "have them removed, and run `torrens status` again"));
    }
    Ok((report != SafeguardsReport::default()).then(|| Section {
        key: "safeguards",
        json: json!(report),
        text,
        troubles,
    }))
}

fn trouble(UnportableRrset { zone, title, name, rtype, reason }: &UnportableRrset) -> Problem {
    let remedy = match title {
        Some(title) => {
            format!("ask the owner of {title} to replace it, or to remove it with `torrens title set --delete`")
        }
        None => "remove it with `torrens proposal new apex`, or at the zone's primary if it has one".into(),
    };
    let what = format!("{name} {rtype} can keep secondaries from loading {zone}: {reason}");
    Problem::warning(Trouble { replica: None, what, remedy }, title.is_none().then(|| Intent::propose("apex")))
}
