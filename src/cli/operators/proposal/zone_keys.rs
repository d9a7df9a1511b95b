//! The kinds of `torrens proposal new` that manage a zone's DNSSEC keys.

use std::path::{Path, PathBuf};

use super::kinds::Context;
use crate::cli::operators::zone::keys::keys_of;
use crate::cli::support::cluster::absolute_name;
use crate::cli::support::output::Failure;
use crate::limits::ASSUMED_DS_TTL;
use torrens_client::input;
use torrens_registry::governance::Change;
use torrens_registry::governance::zone_keys::{
    AddForeignKeys, CdsPolicyChange, ConfirmDs, KeyPolicyChange, RemoveForeignKeys, RollKeyTo,
};
use torrens_registry::signing::keyring::parent::DsSet;
use torrens_registry::signing::keyring::report::Role;
use torrens_registry::signing::keyring::{CdsPolicy, KeyPolicy, Trust, ZoneAlgorithm};
use torrens_zone::master::{check_record_file, parse_seconds};
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::{Rrset, Rtype};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The replicas generate a new key, publish it, re-sign the zone and ask the parent for a new DS record.
`torrens zone keys` shows the progress.

Examples:
  torrens proposal new roll-key names.example
  torrens proposal new roll-key names.example --algorithm ecdsap256sha256
  torrens proposal new roll-key names.example --emergency")]
pub struct RollArgs {
    /// Zone whose key to replace
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Algorithm of the new key: ed25519 (15), ecdsap256sha256 (13) or ecdsap384sha384 (14) [default: the zone's current one]
    #[arg(long, value_name = "ALGORITHM")]
    algorithm: Option<ZoneAlgorithm>,
    /// The key is compromised: do not wait for caches, although resolvers may then fail for a while
    #[arg(long)]
    emergency: bool,
}

impl RollArgs {
    pub fn change(self) -> Change {
        RollKeyTo { zone: self.zone, emergency: self.emergency, algorithm: self.algorithm }.into_change()
    }
}

#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("settings").required(true).multiple(true),
    after_help = "\
An option that you omit keeps its value. `torrens zone keys` shows the current values.

Examples:
  torrens proposal new key-policy names.example --lifetime 365d
  torrens proposal new key-policy names.example --cds always
  torrens proposal new key-policy names.example --trust anchor"
)]
pub struct PolicyArgs {
    /// Zone whose key policy to change
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Age at which the key is replaced automatically, or off
    #[arg(long, group = "settings", value_name = "DURATION", value_parser = lifetime)]
    lifetime: Option<OptionalDuration>,
    /// Longest time that a change takes to reach every server of the zone, or of its parent
    #[arg(long, group = "settings", value_name = "DURATION", value_parser = duration)]
    propagation_delay: Option<u32>,
    /// How resolvers trust the key: through a DS record (parent), an RFC 5011 trust anchor (anchor), or both
    #[arg(long, group = "settings", value_name = "parent|anchor|both", value_parser = trust)]
    trust: Option<Trust>,
    /// Time that resolvers take to accept a new trust anchor
    #[arg(long, group = "settings", value_name = "DURATION", value_parser = duration)]
    hold_down: Option<u32>,
    /// How long a faulty server may replay replaced keys, or validity for as long as their signature is valid
    #[arg(long, group = "settings", value_name = "DURATION", value_parser = replay_window)]
    replay_window: Option<OptionalDuration>,
    /// Publish CDS and CDNSKEY records during rollovers and moves (auto) or always, or ask the parent to delete all DS records
    #[arg(long, group = "settings", value_name = "auto|always|delete", value_parser = cds)]
    cds: Option<CdsPolicy>,
}

#[derive(Clone, Copy, Debug)]
struct OptionalDuration(Option<u32>);

fn duration(text: &str) -> Result<u32, String> {
    parse_seconds(text).ok_or_else(|| "expected a duration such as 90m or 30d".into())
}

fn duration_or(keyword: &str, text: &str) -> Result<OptionalDuration, String> {
    let seconds = (text != keyword).then(|| duration(text).map_err(|error| format!("{error}, or {keyword}")));
    Ok(OptionalDuration(seconds.transpose()?))
}

fn lifetime(text: &str) -> Result<OptionalDuration, String> {
    duration_or("off", text)
}

fn replay_window(text: &str) -> Result<OptionalDuration, String> {
    duration_or("validity", text)
}

fn trust(text: &str) -> Result<Trust, String> {
    let found = [Trust::Parent, Trust::Anchor, Trust::Both].into_iter().find(|trust| trust.to_string() == text);
    found.ok_or_else(|| "expected parent, anchor or both".into())
}

fn cds(text: &str) -> Result<CdsPolicy, String> {
    let found = [CdsPolicy::Auto, CdsPolicy::Always, CdsPolicy::Delete].into_iter().find(|cds| cds.to_string() == text);
    found.ok_or_else(|| "expected auto, always or delete".into())
}

impl PolicyArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let report = keys_of(context.client, &self.zone).await?;
        let current = report.policy;
        let policy = KeyPolicy {
            lifetime: self.lifetime.map_or(current.lifetime, |lifetime| lifetime.0),
            propagation_delay: self.propagation_delay.unwrap_or(current.propagation_delay),
            trust: self.trust.unwrap_or(current.trust),
            hold_down: self.hold_down.unwrap_or(current.hold_down),
            replay_window: self.replay_window.map_or(current.replay_window, |window| window.0),
        };
        let keys = KeyPolicyChange { zone: self.zone, policy };
        Ok(match self.cds.filter(|cds| *cds != report.cds) {
            Some(cds) => Change::CdsPolicy(CdsPolicyChange { keys, cds }),
            None => Change::KeyPolicy(keys),
        })
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Use this if the replicas cannot query the parent themselves. Check that every server of the parent
returns the same records. Ask those servers and not a resolver, which shows a lower TTL.

Example:
  dig @ns.example +norecurse +noall +answer names.example DS > parent.ds
  torrens proposal new confirm-ds names.example parent.ds")]
pub struct ConfirmArgs {
    /// Zone that waits for its parent
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// File with all DS records that the parent serves for the zone; may be empty after `key-policy --cds delete`
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

impl ConfirmArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let text = input::read_text(&self.file)?;
        // A file with only comments is not empty: that is how dig reports a timeout.
        let set = if text.trim().is_empty() && keys_of(context.client, &self.zone).await?.cds == CdsPolicy::Delete {
            DsSet::new(0, Vec::new())
        } else {
            let rrset = parse_rrset(&text, &self.zone, Rtype::DS).map_err(|what| in_file(&self.file, &what))?;
            DsSet::new(rrset.ttl, rrset.rdatas().to_vec())
        };
        Ok(Change::ConfirmDs(ConfirmDs { zone: self.zone, set }))
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
This lets the cluster and another operator serve the zone together while it moves in or out. The holder of
a foreign key can sign any record, so the change waits for the zone's notice period. Keys that the zone
already publishes are skipped.

Example:
  dig @ns.other.example +norecurse +noall +answer names.example DNSKEY > other.keys
  torrens proposal new add-foreign-key names.example other.keys")]
pub struct AddForeignArgs {
    /// Zone that moves
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// File with the other operator's DNSKEY records, such as a K*.key file of BIND
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
}

impl AddForeignArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let mut dnskeys = Vec::new();
        for file in &self.files {
            let rrset = parse_rrset(&input::read_text(file)?, &self.zone, Rtype::DNSKEY);
            dnskeys.extend_from_slice(rrset.map_err(|what| in_file(file, &what))?.rdatas());
        }
        dnskeys.sort();
        dnskeys.dedup();
        let known = keys_of(context.client, &self.zone).await?.keys;
        let mut withdrawn = known.iter().filter(|key| key.foreign && key.role == Role::Retiring);
        if let Some(key) = withdrawn.find(|key| dnskeys.iter().any(|it| key.record == rdata_to_text(Rtype::DNSKEY, it)))
        {
            return Err(Failure::Usage(format!(
                "key {} is being withdrawn: add it again once `torrens zone keys {}` no longer lists it, or have the other \
                 operator use new keys",
                key.tag, self.zone
            )));
        }
        dnskeys.retain(|rdata| !known.iter().any(|key| key.record == rdata_to_text(Rtype::DNSKEY, rdata)));
        if dnskeys.is_empty() {
            return Err(Failure::Usage(format!("{} already has all of these keys", self.zone)));
        }
        Ok(Change::AddForeignKeys(AddForeignKeys { zone: self.zone, dnskeys }))
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Propose this once resolvers no longer query the other operator's servers.

Example:
  torrens proposal new remove-foreign-key names.example 31406 8125")]
pub struct RemoveForeignArgs {
    /// Zone that has moved in
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Key tag, as `torrens zone keys` shows it
    #[arg(value_name = "TAG", required = true)]
    tags: Vec<u16>,
    /// The keys are compromised: remove them without waiting for caches
    #[arg(long)]
    emergency: bool,
}

impl RemoveForeignArgs {
    pub fn change(self) -> Change {
        Change::RemoveForeignKeys(RemoveForeignKeys { zone: self.zone, tags: self.tags, emergency: self.emergency })
    }
}

fn in_file(path: &Path, what: &str) -> Failure {
    Failure::Usage(format!("{}: {what}", path.display()))
}

/// Parses a file that holds one RRset of this type at the apex, and nothing else.
fn parse_rrset(text: &str, zone: &Name, rtype: Rtype) -> Result<Rrset, String> {
    // An error message could quote the secret.
    if text.contains("PrivateKey:") || text.contains("PRIVATE KEY") {
        return Err("this is a private key: give the public key's file".into());
    }
    // The other sections of dig's output have the servers' NS and address records.
    let answer = text.split_once(";; ANSWER SECTION:").and_then(|(_, rest)| rest.split("\n;; ").next());
    let (rrsets, _) = check_record_file(answer.unwrap_or(text), "", zone, ASSUMED_DS_TTL).map_err(|errors| {
        errors.iter().map(|error| format!("line {}: {}", error.line, error.message)).collect::<Vec<_>>().join("; ")
    })?;
    match &rrsets[..] {
        [(owner, rrset)] if owner == zone && rrset.rtype == rtype => Ok(rrset.clone()),
        _ => {
            let other = rrsets.iter().find(|(owner, rrset)| owner != zone || rrset.rtype != rtype);
            let found = other.map_or_else(|| "none".into(), |(owner, rrset)| format!("{} for {owner}", rrset.rtype));
            Err(format!("expected only {rtype} records for {zone}, but found {found}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_must_hold_only_the_zones_records() {
        let zone = Name::parse("names.example.", None).unwrap();
        let parse = |text: &str| parse_rrset(text, &zone, Rtype::DNSKEY).map(|rrset| rrset.rdatas().len());
        let key = "; a comment\nnames.example. IN DNSKEY 257 3 15 AAAAAAAAAAAAAAAAAAAAAAAAAAAA AAAAAAAAAAAAAAA=\n";
        assert_eq!(parse(&(key.to_owned() + &key.replace("257", "256"))), Ok(2));
        let signature =
            "names.example. 60 IN RRSIG DNSKEY 15 2 60 20300101000000 20200101000000 1 names.example. AAAA\n";
        for written in [
            key.replace("example. IN", "example IN"),
            format!("{key}{signature}"),
            key.replace("257 3 15 ", "257 3 15 (\r\n ").replace('=', "= ) ; KSK; alg = ED25519"),
            format!(";; ANSWER SECTION:\n{key}\n;; AUTHORITY SECTION:\nnames.example. 60 IN NS ns.example.\n"),
        ] {
            assert_eq!(parse(&written), Ok(1), "{written}");
        }
        for (other, found) in [
            ("", "none"),
            (&key.replace("names.", "www.names."), "DNSKEY for www.names.example."),
            (&format!("{key}@ A 192.0.2.1\n"), "A for names.example."),
        ] {
            let error = format!("expected only DNSKEY records for names.example., but found {found}");
            assert_eq!(parse(other), Err(error));
        }
        assert!(parse("@ DNSKEY 257 3").unwrap_err().starts_with("line 1: "));
        assert!(parse("PrivateKey: c2VjcmV0").unwrap_err().starts_with("this is a private key"));
    }
}
