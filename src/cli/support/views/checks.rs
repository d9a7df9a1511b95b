//! Formats health checks for `torrens status` and `torrens check`.

use serde_json::{Value, json};

use crate::cli::support::output::table;
use torrens_client::health::Check;

pub(in crate::cli) fn text(checks: &[Check]) -> String {
    let row = |check: &Check| {
        [check.level.as_str().to_owned(), check.replica_list(), format!("{} {}", check.subject.name, check.detail)]
    };
    format!("\nChecks:\n{}", table(["result", "replicas", "check"], checks.iter().map(row)))
}

pub(in crate::cli) fn to_json(checks: &[Check]) -> Value {
    let object = |check: &Check| {
        json!({
            "subject": check.subject.name,
            "result": check.level.as_str(),
            "detail": check.detail,
            "expires": check.expires,
            "replicas": check.replicas.iter().map(|id| id.0).collect::<Vec<_>>(),
        })
    };
    checks.iter().map(object).collect()
}
