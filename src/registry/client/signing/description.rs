//! Describes an operation to the people who sign it.

use std::collections::BTreeSet;
use std::fmt;

use data_encoding::HEXLOWER;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use crate::limits::MAX_CERTIFICATE_VALIDITY_S;
use crate::report::asked_for;
use crate::report::protection::in_units;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::ca::crl::{Reason, serial_text};
use torrens_registry::ca::public_key::{KeyType, check_public_key};
use torrens_registry::directory::invitation::Invitation;
use torrens_registry::directory::operation::{Action, Operation, Pass, RecordChange, Side};
use torrens_registry::directory::protection::{Delegate, KeySet, Protection};
use torrens_registry::internal::access::{AccessRequest, Condition, GrantId, Record, Removal};
use torrens_registry::internal::signed::{Endorsement, Naming, unmarked};
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rdata::{rdata_to_generic_text, rdata_to_text};
use torrens_zone::rrset::{Rrset, Rtype};

/// Describes everything that a signature on `operation.digest_to_sign(signers)` authorizes.
///
/// The result depends only on the inputs of that digest. It is printable ASCII: a summary line, then one indented line
/// per field. Only the summary is ever abridged.
pub fn describe(operation: &Operation, signers: &[PublicKey]) -> String {
    Description::of(operation, signers).to_string()
}

/// The signer who owns the title after a registration or an acceptance.
pub fn new_owner(action: &Action, signers: &[PublicKey]) -> Option<PublicKey> {
    match action {
        Action::Register | Action::RegisterWith { .. } => signers.first().copied(),
        // With two signers, the first counts as a claim code.
        Action::Accept | Action::AcceptWithCertificates => signers.get(1).or(signers.first()).copied(),
        _ => None,
    }
}

fn condition(condition: &Condition) -> String {
    let of_type = |rtype: &Option<Rtype>| rtype.map(|rtype| format!(" of type {rtype}")).unwrap_or_default();
    match condition {
        Condition::Present(name, rtype) => format!("{name} has records{}", of_type(rtype)),
        Condition::Absent(name, rtype) => format!("{name} has no records{}", of_type(rtype)),
        Condition::Equal(name, rtype, rdatas) => {
            let values: Vec<String> = rdatas.iter().map(|rdata| exact_rdata(*rtype, rdata)).collect();
            format!("{name} {rtype} is exactly {values:?}")
        }
    }
}

/// The parts of [`describe`].
#[derive(Serialize)]
pub struct Description {
    pub summary: String,
    /// Labels and values. An empty label continues the previous field.
    pub fields: Vec<(&'static str, String)>,
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary)?;
        self.fields.iter().try_for_each(|(label, value)| writeln!(f, "  {label:<15}{value}"))
    }
}

impl Description {
    pub fn of(operation: &Operation, signers: &[PublicKey]) -> Self {
        let Operation { network, zone, title, sequence, previous, valid_until, action: signed } = operation;
        let action = &*unmarked(signed);
        let request = AccessRequest::from_action(action);
        let summary = match (&request, action) {
            (Some(AccessRequest::Stolen { .. }), _) => "to set its keys and end all access that is not kept".into(),
            (None, Action::Protect { .. } | Action::ProtectWithCertificates { .. }) => {
                "to set its keys and protection".into()
            }
            _ => asked_for(signed),
        };
        let mut text = Self { summary: format!("{title}: {summary}"), fields: Vec::new() };
        if let Some(prefix) = Prefix::of_title(title) {
            text.field("Prefix", prefix);
        }
        if let Some(owner) = new_owner(action, signers) {
            text.field("New owner", owner);
        }
        match (&request, Endorsement::from_action(action)) {
            (Some(request), _) => text.access_request(request),
            (_, Some(endorsement)) => endorsement.additions().for_each(|(name, rrset)| text.addition(name, rrset)),
            _ => text.action(action),
        }
        let named = Naming::from_action(signed).map(|it| it.named()).unwrap_or_default();
        for (role, party) in ["owners", "lock", "recovery"].into_iter().zip(named.0) {
            let threshold = (party.threshold > 0).then(|| format!("{role}: threshold {}", party.threshold));
            text.list("Vouch for", party.keys.iter().map(|key| format!("{role}: {key}")).chain(threshold));
        }
        text.list("Signers", signers);
        text.field("Submit before", exact_time(*valid_until));
        text.field("Zone", zone);
        text.field("Network ID", network);
        text.field("Sequence", format_args!("{sequence}, after {previous}"));
        text
    }

    fn field(&mut self, label: &'static str, value: impl fmt::Display) {
        self.fields.push((label, value.to_string()));
    }

    fn list(&mut self, mut label: &'static str, values: impl IntoIterator<Item: fmt::Display>) {
        for value in values {
            self.field(std::mem::take(&mut label), value);
        }
    }

    fn action(&mut self, action: &Action) {
        match action {
            Action::Set { changes } => changes.iter().for_each(|change| self.record_change(change)),
            Action::RegisterWith { pass } => self.pass(pass),
            Action::IssueCertificate { public_key, names } => self.certificate(public_key, names, None, None),
            Action::IssueCertificateFor { public_key, names, days } => {
                self.certificate(public_key, names, Some(*days), None);
            }
            Action::IssueOneSidedCertificate { public_key, names, days, side } => {
                self.certificate(public_key, names, *days, Some(*side));
            }
            Action::RevokeCertificate { serial: _, reason } => match Reason::of_code(*reason) {
                Some(reason) => self.field("Reason", reason),
                None => self.field("Reason", format_args!("unknown code {reason}")),
            },
            Action::Protect { protection } | Action::ProtectWithCertificates { protection } => {
                self.protection(protection);
            }
            Action::Release => self.field("Effect", "its records are deleted, and others can register the name"),
            // The summary shows every field of these.
            Action::Transfer { to: _ }
            | Action::Notarise { digest: _ }
            | Action::CancelOf { party: _ }
            | Action::Register
            | Action::Accept
            | Action::AcceptWithCertificates
            | Action::Cancel
            | Action::Complete
            | Action::CompleteWithCertificates
            | Action::Renew => {}
        }
        match action {
            Action::Accept | Action::Release => self.field("Certificates", "revoked"),
            Action::Protect { .. } | Action::Complete => self.field(
                "Certificates",
                "revoked if a current quorum of owners loses control (key removed or threshold raised)",
            ),
            _ if action.keeps_certificates() => self.field("Certificates", "stay valid"),
            _ => {}
        }
    }

    fn access_request(&mut self, request: &AccessRequest) {
        match request {
            AccessRequest::Remove(Removal {
                records,
                delegates,
                kept,
                certificates,
                reviewed,
                accounts,
                added,
                replaced_ttls,
                conditions,
                cleared,
            }) => {
                self.list("Only if", conditions.iter().map(condition));
                let record = |it: &Record| format!("{} {} {}", it.name, it.rtype, exact_rdata(it.rtype, &it.rdata));
                self.list("Delete record", records.iter().map(record));
                for (name, rtype, retained) in cleared {
                    self.field("Clear RRset", format_args!("{name} {rtype}, including what delegates add meanwhile"));
                    self.list("Except", retained.iter().map(|rdata| exact_rdata(*rtype, rdata)));
                }
                added.iter().for_each(|(name, rrset)| self.addition(name, rrset));
                let ttls = replaced_ttls
                    .iter()
                    .filter(|it| !it.0.is_root())
                    .map(|(name, rtype, ttl)| format!("{name} {rtype}, if it is still {ttl}"));
                self.list("Change TTL", ttls);
                self.list("Remove account", accounts.iter().map(|account| account.escape_default().to_string()));
                let delegate = |key| format!("{key}, with the published keys and ACME records that it can set");
                self.list("Undelegate", delegates.iter().map(delegate));
                let later = reviewed.map(|at| format!("what the removed grants authorized after position {at}"));
                self.list("Revoke", certificates.iter().map(serial_text).chain(later));
                self.kept(kept);
            }
            AccessRequest::VoidDrafts => self.field("Effect", "earlier drafts that need no other keys become invalid"),
            AccessRequest::UnblockKeys(keys) => {
                self.field("Effect", "these compromised keys can be certified again");
                self.list("TLS key", keys.iter().map(|key| format!("SHA-256 {key}")));
            }
            AccessRequest::Stolen { protection, kept } => {
                self.protection(protection);
                self.field("Effect", "published keys, ACME accounts, certificates, offers, drafts and requests end");
                self.kept(kept);
            }
        }
    }

    fn addition(&mut self, name: &Name, rrset: &Rrset) {
        let values = rrset.rdatas().iter().map(|rdata| exact_rdata(rrset.rtype, rdata));
        let values = values.chain(rrset.rdatas().is_empty().then(|| "(only the TTL)".into()));
        self.list("Add record", values.map(|value| format!("{name} {} {} {value}", rrset.ttl, rrset.rtype)));
    }

    fn kept(&mut self, ids: &BTreeSet<GrantId>) {
        self.list("Keep", ids.iter().map(|id| format!("the grant with digest {}", HEXLOWER.encode(&id.0))));
    }

    fn record_change(&mut self, change: &RecordChange) {
        match change {
            RecordChange::Delete { name, rtype } => self.field("Delete RRset", format_args!("{name} {rtype}")),
            RecordChange::Put { name, rrset } => {
                let values = rrset.rdatas().iter().map(|rdata| exact_rdata(rrset.rtype, rdata));
                let values = values.chain(rrset.rdatas().is_empty().then(|| "(no records)".into()));
                self.list("Replace RRset", values.map(|value| format!("{name} {} {} {value}", rrset.ttl, rrset.rtype)));
            }
        }
    }

    fn pass(&mut self, pass: &Pass) {
        match pass {
            Pass::Work(work) => self.field("Proof of work", work),
            Pass::WorkSince { beacon, work } => {
                self.field("Proof of work", format_args!("{work}, for the challenge of {}", exact_time(*beacon)));
            }
            // The registry's signature can only make the operation invalid.
            Pass::Invitation(Invitation { key, until, signature: _ }) => {
                self.field("Invitation", format_args!("{key}, expires {}", exact_time(*until)));
            }
        }
    }

    fn certificate(&mut self, public_key: &[u8], names: &[Name], days: Option<u8>, side: Option<Side>) {
        let name = |name: &Name| match Prefix::address_of(name) {
            Some(address) => format!("{name} ({address})"),
            None => name.to_string(),
        };
        self.list("Names", names.iter().map(name));
        let key_type = match check_public_key(public_key).map(|key| key.key_type()) {
            Ok(KeyType::Rsa) => "RSA",
            Ok(KeyType::P256) => "P-256",
            Ok(KeyType::P384) => "P-384",
            Err(_) => "invalid",
        };
        self.field("TLS key", format_args!("{key_type}, SHA-256 {}", HEXLOWER.encode(&Sha256::digest(public_key))));
        let lifetime = match days {
            Some(days) => in_units(u32::from(days) * 86_400),
            None => format!("the default, up to {} days", MAX_CERTIFICATE_VALIDITY_S / 86_400),
        };
        self.field("Lifetime", lifetime);
        let purpose = match side {
            Some(Side::Server) => "server authentication only",
            Some(Side::Client) => "client authentication only",
            None => "server and client authentication",
        };
        self.field("Purpose", purpose);
    }

    fn protection(&mut self, protection: &Protection) {
        let Protection { owners, lock, recovery, locks_records, delay, delegates } = protection;
        self.key_set("Owners", Some(owners));
        self.key_set("Lock", lock.as_ref());
        self.key_set("Recovery", recovery.as_ref());
        self.field("Lock records", if *locks_records { "yes" } else { "no" });
        self.field("Delay", delay.map_or_else(|| "no unilateral changes".into(), in_units));
        if delegates.is_empty() {
            self.field("Delegates", "none");
        }
        let delegate = |Delegate { key, name, types }: &Delegate| {
            let types: Vec<String> = types.iter().map(ToString::to_string).collect();
            let types = if types.is_empty() { "all records".into() } else { types.join(", ") };
            format!("{key} may set {types} at and below {name}")
        };
        self.list("Delegates", delegates.iter().map(delegate));
    }

    fn key_set(&mut self, label: &'static str, set: Option<&KeySet>) {
        let Some(set) = set else { return self.field(label, "none") };
        self.field(label, format_args!("{} of {} must sign", set.needed(), set.keys().len()));
        self.list("", set.keys());
    }
}

/// The presentation form, followed by the bytes if it does not determine them, as with the case of some names.
fn exact_rdata(rtype: Rtype, rdata: &[u8]) -> String {
    let text = rdata_to_text(rtype, rdata);
    match parse_records(&[format!("@ {rtype} {text}")], &Name::root(), 300).as_deref() {
        Ok([(_, parsed)]) if parsed.rdatas() == [rdata] => text,
        _ => format!("{text} ; {}", rdata_to_generic_text(rdata)),
    }
}

/// RFC 3339, with milliseconds unless they are zero.
fn exact_time(time: Timestamp) -> String {
    match time.0 % 1000 {
        0 => time.to_string(),
        milliseconds => format!("{}.{milliseconds:03}Z", time.to_string().trim_end_matches('Z')),
    }
}
