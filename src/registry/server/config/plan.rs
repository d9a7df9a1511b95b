//! `plan.toml`: a network that is to be, as its members read and run it. `torrens network plan` writes it, and all
//! members need the same text. [`read`] undoes changes to encoding, line endings and wrapping before it hashes the text.
//!
//! ```toml
//! rules = 8                    # version of the rules that it begins with
//! created = 1800000000         # seconds since 1970: when the network's time begins
//! registry = "ed25519:BASE64"  # owner of the titles that the zones bring; a post-quantum key is followed by its halves
//! authority-dealer = 0         # the member that deals RSA keys for the CA, or none: 254 for P-384 (from version 20), 255 for P-256
//! structure = "threshold = { n = 4, f = 1 }"  # as structure.toml
//! policy = ""                  # as policy.toml
//!
//! [[member]]
//! card = "torrens-member:…"
//!
//! [[zone]]
//! name = "names.example."
//! records = "…"                # a master file without includes
//! ```

pub(crate) mod registry;
mod returning;
pub(crate) mod succession;
#[doc(hidden)]
pub mod successor;

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use toml::Spanned;
use zeroize::Zeroizing;

use self::registry::RegistryKey;
use super::policy::AssignError;
use super::{ConfigError, policy, structure};
use crate::limits::MAX_PLAN;
use torrens_ceremony::plan::{NO_DEALER, NO_DEALER_P384};
use torrens_ceremony::{Card, Plan, addresses};
use torrens_client::files::file;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::digest::fingerprint;
use torrens_core::text::{self, layout};
use torrens_core::time::Timestamp;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules::{
    WITH_P384, WITH_PORTABLE_RECORDS, WITH_POST_QUANTUM_KEYS, WITH_PROPOSALS, WITH_QUOTAS, WITH_RDATA_CASE,
};
use torrens_registry::internal::post_quantum::imports_post_quantum_key;
use torrens_zone::internal::check_portable_zone;
use torrens_zone::master::{Checked, ZoneFile, check_zone, import_zone};
use torrens_zone::name::Name;
use torrens_zone::records::PROTECTION_KEY;
use torrens_zone::rrset::Rtype;

/// The file as it is written.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Written {
    pub rules: u16,
    pub created: u64,
    pub registry: String,
    /// Always present, so that earlier releases read far enough to name the protocol version that they lack.
    pub authority_dealer: u8,
    pub structure: String,
    #[serde(default)]
    pub policy: String,
    pub member: Vec<Member>,
    pub zone: Vec<Zone>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    pub card: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Zone {
    pub name: String,
    pub records: String,
}

impl From<&ZoneFile> for Zone {
    fn from(zone: &ZoneFile) -> Self {
        Self { name: zone.apex.to_string(), records: zone.to_text() }
    }
}

impl Written {
    pub fn to_toml(&self) -> String {
        toml::to_string_pretty(self).expect("strings, numbers and tables are TOML")
    }

    /// Validates a new plan and returns it with the text to write.
    #[doc(hidden)]
    pub fn build(self) -> Result<(Plan, String), Invalid> {
        let text = self.to_toml();
        if text.len() as u64 > MAX_PLAN {
            return Err(Part::Whole.invalid(
                None,
                format!("the plan would be {} bytes; the maximum is {MAX_PLAN}: start with smaller zones", text.len()),
            ));
        }
        // First, because members that all have 127.0.1.1 would otherwise be reported as duplicates.
        addresses::check_cluster(&self.cards()?).map_err(|cause| Part::Whole.invalid(None, cause))?;
        Ok((self.meant(&text)?, text))
    }

    fn cards(&self) -> Result<Vec<Card>, Invalid> {
        let parse = |(at, member): (usize, &Member)| {
            Card::parse(&member.card).map_err(|error| Part::Member(at).invalid(None, format!("member {at}: {error}")))
        };
        self.member.iter().enumerate().map(parse).collect()
    }

    fn meant(self, text: &str) -> Result<Plan, Invalid> {
        let members = self.cards()?;
        let mut zones = Vec::new();
        for (at, zone) in self.zone.iter().enumerate() {
            zones.push(
                zone.parse(self.rules)
                    .map_err(|(line, cause)| Part::Zone(at).invalid(line, format!("zone {}: {cause}", zone.name)))?,
            );
        }
        let policies = policy::parse_located(&self.policy)
            .map_err(|(line, cause)| Part::Policy.invalid(line, format!("policy: {cause}")))?;
        let committee = parse_structure(&self.structure)?;
        let registry = RegistryKey::parse(&self.registry, self.rules);
        let registry = registry.map_err(|cause| Part::Registry.invalid(None, cause))?;
        let mut zones = policies.assign(zones).map_err(|error| match &error {
            AssignError::NoSuchZone(zone) => Part::Policy.invalid(policy::line_of_zone(&self.policy, zone), &error),
            AssignError::TitleTooLarge { .. } => Part::Whole.invalid(None, &error),
        })?;
        policy::safeguards::drop_unsupported(&mut zones, self.rules);
        policy::check_denial(&zones, self.rules)
            .and_then(|()| policy::check_titles(&zones, self.rules))
            .and_then(|()| policy::check_algorithms(&zones, &committee, self.rules))
            .map_err(|cause| Part::Policy.invalid(None, format!("policy: {cause}")))?;
        // Earlier protocol versions have fixed limits.
        for (zone, policy) in zones.iter().filter(|_| self.rules < WITH_QUOTAS) {
            if policy::initial_quota(zone).is_some() {
                return Err(Part::Policy.invalid(None, format!("policy: quotas need protocol version {WITH_QUOTAS}")));
            }
            if policy.source == ZoneSource::Titles {
                zone.check_titles()
                    .map_err(|error| Part::Whole.invalid(None, format!("zone {}: {error}", zone.apex)))?;
            }
        }
        let has_protection = |zone: &ZoneFile| {
            let keys = zone.records.values().filter(|rrset| rrset.rtype == Rtype::KEY);
            keys.flat_map(|rrset| rrset.rdatas()).any(|rdata| rdata.starts_with(PROTECTION_KEY))
        };
        if let Some((zone, _)) = zones.iter().find(|(zone, _)| self.rules < WITH_PROPOSALS && has_protection(zone)) {
            let cause = format!("zone {}: exported protections need protocol version {WITH_PROPOSALS}", zone.apex);
            return Err(Part::Whole.invalid(None, cause));
        }
        if self.rules < WITH_POST_QUANTUM_KEYS && zones.iter().any(|(zone, _)| imports_post_quantum_key(zone)) {
            let cause = format!("post-quantum owner keys need protocol version {WITH_POST_QUANTUM_KEYS}");
            return Err(Part::Whole.invalid(None, cause));
        }
        let registry = registry.mark(&mut zones).map_err(|cause| Part::Registry.invalid(None, cause))?;
        let plan = Plan {
            digest: Plan::digest_of(text),
            rules: self.rules,
            created: Timestamp(self.created.saturating_mul(1000)),
            committee,
            members,
            registry,
            zones,
            authority_dealer: authority_dealer(self.authority_dealer, self.rules),
        };
        plan.check().map_err(|error| Part::Whole.invalid(None, error))?;
        Ok(plan)
    }
}

/// An author who lowers `rules` gets the curve of that version, and each founder must allow the version.
fn authority_dealer(written: u8, rules: u16) -> ReplicaId {
    match ReplicaId(written) {
        NO_DEALER_P384 if rules < WITH_P384 => NO_DEALER,
        dealer => dealer,
    }
}

/// Parses the `structure` of a plan.
#[doc(hidden)]
pub fn parse_structure(text: &str) -> Result<Committee, Invalid> {
    structure::parse_located(text).map_err(|(line, cause)| Part::Structure.invalid(line, format!("structure: {cause}")))
}

impl Zone {
    fn parse(&self, version: u16) -> Result<ZoneFile, file::LineError> {
        let apex = Name::parse(&self.name, None).map_err(|error| (None, error.to_string()))?;
        let mut no_includes = |_: &str| Err("$INCLUDE is not allowed in a plan".to_owned());
        // Every release must derive the same genesis from a plan of a released version.
        let read = if version >= WITH_RDATA_CASE { import_zone } else { check_zone };
        let Checked { zone, errors, .. } = read(&self.records, &self.name, Some(apex.clone()), &mut no_includes);
        let file = zone.ok_or_else(|| (errors.iter().next().map(|first| first.line), errors.to_string()))?;
        if version >= WITH_PORTABLE_RECORDS {
            check_portable_zone(&file).map_err(|error| (None, error.to_string()))?;
        }
        if file.apex == apex { Ok(file) } else { Err((None, format!("its records belong to zone {}", file.apex))) }
    }
}

/// The part of a plan that an error concerns.
#[derive(Clone, Copy)]
#[doc(hidden)]
pub enum Part {
    Whole,
    Registry,
    Structure,
    Policy,
    Member(usize),
    Zone(usize),
}

impl Part {
    fn invalid(self, line: Option<usize>, cause: impl ToString) -> Invalid {
        Invalid { part: self, line, cause: cause.to_string() }
    }
}

/// Why a plan is invalid.
#[doc(hidden)]
pub struct Invalid {
    pub part: Part,
    /// The line within `part`.
    pub line: Option<usize>,
    pub cause: String,
}

impl Invalid {
    /// Locates the error in the text of the whole plan.
    fn line_in(&self, text: &str) -> Option<usize> {
        #[derive(Deserialize)]
        struct Spans {
            registry: Spanned<String>,
            structure: Spanned<String>,
            policy: Option<Spanned<String>>,
            member: Vec<BTreeMap<String, Spanned<String>>>,
            zone: Vec<BTreeMap<String, Spanned<String>>>,
        }
        let spans: Spans = file::parse_toml(text).ok()?;
        let span = match self.part {
            Part::Whole => return None,
            Part::Registry => spans.registry.span(),
            Part::Structure => spans.structure.span(),
            Part::Policy => spans.policy?.span(),
            Part::Member(at) => spans.member.get(at)?.get("card")?.span(),
            Part::Zone(at) => spans.zone.get(at)?.get("records")?.span(),
        };
        let is_multi_line = text.get(span.clone())?.lines().next().is_some_and(layout::is_toml_delimiter);
        Some(file::line_of(text, &span) + self.line.filter(|_| is_multi_line).unwrap_or(0))
    }
}

/// Reads a plan. A copy of a generated plan has the digest of the original even if its whitespace changed in transit.
/// In a plan with a hand-edited layout, only encoding and line endings may change.
pub fn read(path: &Path) -> Result<Plan, ConfigError> {
    let bytes = file::read_bytes(path, MAX_PLAN, |_| Ok(()))?;
    let received = text::decode(&bytes).map_err(|error| ConfigError::from_text(path, error))?;
    let (written, text) = restore(path, &received).map_err(|(line, what)| ConfigError::new(path, line, what))?;
    let plan = written.meant(&text).map_err(|error| ConfigError::new(path, error.line_in(&received), error.cause))?;
    if let Ok(raw) = str::from_utf8(&bytes)
        && raw != *text
        && file::parse_toml::<Written>(raw).is_ok()
    {
        let earlier = fingerprint(&Plan::digest_of(raw));
        tracing::warn!(
            "{}: ignored changes to encoding, line endings or whitespace; earlier releases give this copy the \
             fingerprint {earlier}",
            path.display()
        );
    }
    Ok(plan)
}

/// Parses a plan and returns it with the text to hash.
///
/// A repair counts only if it yields exactly what [`Written::to_toml`] generates. The smallest repair comes first,
/// because an embedded policy may have trailing whitespace of its own.
fn restore(path: &Path, received: &str) -> Result<(Written, Zeroizing<String>), file::LineError> {
    let generated = |text: Zeroizing<String>| {
        let written: Written = file::parse_toml(&text).ok()?;
        (written.to_toml() == *text).then_some((written, text))
    };
    if let Some(plan) = generated(layout::trim_document(received)).or_else(|| generated(layout::trim(received))) {
        return Ok(plan);
    }
    match file::parse_toml(received) {
        Ok(written) => {
            tracing::warn!(
                "{}: the plan was edited after it was generated; comments and blank lines affect its fingerprint",
                path.display()
            );
            Ok((written, received.to_owned().into()))
        }
        Err(error) => {
            let plan = generated(layout::trim_document(&rejoin(received))).ok_or(error)?;
            tracing::warn!("{}: rejoined wrapped lines; compare the fingerprint with the sender's", path.display());
            Ok(plan)
        }
    }
}

/// Undoes line wrapping in a generated plan, where every record starts with `NAME. TTL IN`.
fn rejoin(text: &str) -> Zeroizing<String> {
    let mut in_records = false;
    layout::rejoin(text, |line| {
        if in_records && !layout::is_toml_delimiter(line) {
            let words: Vec<&str> = line.splitn(4, ' ').collect();
            return matches!(words[..], [name, ttl, "IN", ..] if name.ends_with('.') && ttl.parse::<u32>().is_ok());
        }
        in_records = line.starts_with("records = ");
        layout::starts_toml_line(line)
    })
}

/// Writes a new plan, and gives it as all members will read it. Nothing is written that they would refuse.
pub fn write(path: &Path, written: Written) -> Result<Plan, ConfigError> {
    let (plan, text) = written.build().map_err(|error| ConfigError::new(path, None, error.cause))?;
    file::write_new(path, text.as_bytes(), 0o644)?;
    Ok(plan)
}
