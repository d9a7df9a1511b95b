//! When each member's approval key last signed, in `torrens status`.

use serde_json::json;

use super::sections::Section;
use crate::cli::support::output::{date, table};
use torrens_client::diagnosis::Trouble;
use torrens_client::health::MemberNames;
use torrens_client::internal::{Intent, Problem};
use torrens_client::report::proposals::{ConfigurationReport, MemberReport};
use torrens_core::committee::ReplicaId;

pub(super) fn section(ConfigurationReport { members, .. }: &ConfigurationReport, names: &MemberNames) -> Section {
    let is_pending = |member: &MemberReport| member.previous_approval_key.is_some();
    let row = |member: &MemberReport| {
        [names.annotate(&ReplicaId(member.id).to_string()), member.approval_key_signed.map_or("-".into(), date)]
    };
    let object =
        |it: &MemberReport| json!({ "replica": it.id, "signed": it.approval_key_signed, "pending": is_pending(it) });
    let trouble = |member: &MemberReport| Trouble {
        replica: Some(ReplicaId(member.id)),
        what: "has a new approval key that has never signed, so its old one is still valid".into(),
        remedy:
            "sign with it: `torrens proposal prove-key --approval-key FILE`. If it was mistyped, register the right \
                 one with `torrens proposal new approval-key`"
                .into(),
    };
    let text = match members.iter().any(|member| member.approval_key_signed.is_some()) {
        true => format!("\nApproval keys:\n{}", table(["member", "last signed"], members.iter().map(row))),
        false => String::new(),
    };
    let warning = |member: &MemberReport| Problem::warning(trouble(member), Some(Intent::propose("approval-key")));
    let troubles = members.iter().filter(|member| is_pending(member)).map(warning).collect();
    Section { key: "approval_keys", json: members.iter().map(object).collect(), text, troubles }
}
