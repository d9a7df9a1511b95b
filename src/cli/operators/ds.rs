//! `torrens ds`: the records that a zone's parent should publish, and trust anchors for resolvers.

pub(crate) mod waiting;

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use self::waiting::Waiting;
use super::delegation::ds_warnings;
use crate::cli::support::cluster::{
    CLUSTER_FILE, absolute_name, client_with_default_state, file_or_default, load, unknown_zone, zone_named,
};
use crate::cli::support::output::{Failure, Report, readable};
use crate::limits::DNSKEY_TTL;
use torrens_client::NotConfirmed;
use torrens_client::cluster::Zone;
use torrens_registry::governance::Configuration;
use torrens_registry::signing::keyring::report::{KeysReport, Role, Work};
use torrens_registry::signing::keyring::{CdsPolicy, KeyRing, Trust};
use torrens_zone::name::Name;

/// How long to wait for the replicas before falling back to the cluster file.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens ds --cluster cluster.toml
  torrens ds names.example. --cluster cluster.toml >> db.example
  torrens ds names.example. --dnskey --cluster cluster.toml > names.example.key
  torrens ds names.example. --resolver bind --cluster cluster.toml > anchors.conf

These DS records break a zone that another provider still serves: `torrens status` guides such a move.
Once the parent delegates to the cluster, publish exactly these records there; the parent may
use a different TTL. The records change during a key rollover. If the replicas do not answer, the command
warns and prints the key in the cluster file, which is the zone's first one. It fails instead if it knows
that the keys have changed. It also warns about each approved change that waits for its notice period.")]
pub struct Args {
    /// Zone to print [default: all zones of the cluster]
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Option<Name>,
    /// Cluster file with the zones' public keys [default: the one saved by `torrens trust add`]
    #[arg(long, value_name = "FILE", env = CLUSTER_FILE)]
    cluster: Option<PathBuf>,
    /// Print DNSKEY records instead of DS records
    #[arg(long)]
    dnskey: bool,
    /// Print resolver configuration with trust anchors that follow rollovers (RFC 5011)
    #[arg(long, value_name = "RESOLVER", conflicts_with_all = ["dnskey", "offline"])]
    resolver: Option<Resolver>,
    /// Print the keys in the cluster file without asking the replicas
    #[arg(long)]
    offline: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Resolver {
    Bind,
    Unbound,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let cluster = load(&file_or_default(self.cluster.as_deref())?)?;
        let client = client_with_default_state(cluster.clone())?.with_timeout(TIMEOUT);
        let mut waiting = Waiting::default();
        // Replicas that are too old to roll keys answer `None`.
        let answer: Result<_, NotConfirmed> = async {
            if self.offline {
                return Ok(None);
            }
            waiting = Waiting::read(&client).await?;
            client.zone_keys(None).await
        }
        .await;
        let (is_silent, current) = match answer {
            Err(error) if self.resolver.is_some() => return Err(error.into()),
            answer => (answer.is_err(), answer.ok().flatten()),
        };
        if current.is_none() {
            let saved = client.configuration();
            let changed =
                saved.and_then(|saved| changed_zone(&cluster.zones, saved.configuration(), self.zone.as_ref()));
            if let Some(warning) = self.check_fallback(changed, is_silent)? {
                eprintln!("warning: {warning}");
            }
        }
        let is_current = current.is_some();
        let source = if is_current { "replicas" } else { "cluster-file" };
        let mut zones = match (current, &self.zone) {
            (Some(zones), _) => zones,
            (None, Some(name)) => vec![first_key(zone_named(&cluster, name)?)?],
            (None, None) => cluster.zones.iter().map(first_key).collect::<Result<_, _>>()?,
        };
        if let Some(name) = &self.zone {
            let known = zones.iter().map(|report| &report.zone);
            let at = known.clone().position(|zone| zone == name).ok_or_else(|| unknown_zone(name, known))?;
            zones = vec![zones.swap_remove(at)];
        }
        zones.iter().try_for_each(|report| self.check_keys(report))?;
        let mut warnings = Vec::new();
        if is_current && self.resolver.is_none() {
            warnings = ds_warnings(&client, &zones).await;
        }
        for report in &mut zones {
            if self.resolver.is_none() {
                waiting.add_foreign_keys(report);
                warnings.extend(parent_warning(report));
            }
            warnings.extend(waiting.describe(report));
        }
        warnings.iter().for_each(|warning| eprintln!("warning: {}", readable(warning)));
        let text: String = match self.resolver {
            Some(Resolver::Bind) => bind_conf(&zones),
            Some(Resolver::Unbound) => unbound_conf(&zones),
            None => {
                let lines = zones.iter().flat_map(if self.dnskey { dnskey_lines } else { ds_lines });
                lines.map(|line| line + "\n").collect()
            }
        };
        let zones: Vec<Value> = zones.iter().map(|report| to_json(report, &waiting)).collect();
        let mut json = json!({ "source": source, "zones": zones, "warnings": warnings });
        if self.resolver.is_some() {
            json["configuration"] = text.as_str().into();
        }
        Ok(Report::accepted(text, json))
    }

    /// Decides whether to print the keys in the cluster file, and returns the warning for that. `changed` is a zone that
    /// is known to have other keys by now.
    fn check_fallback(&self, changed: Option<Name>, is_silent: bool) -> Result<Option<String>, Failure> {
        match changed {
            Some(zone) if self.offline => Ok(Some(format!(
                "the keys of {zone} have changed since the cluster file was written. Do not publish these records."
            ))),
            Some(zone) => Err(Failure::NotConfirmed(format!(
                "the replicas do not answer, and the keys of {zone} have changed since the cluster file was written: \
                 try again when `torrens status` succeeds"
            ))),
            None => Ok(is_silent.then(|| {
                "the replicas do not answer, so these are the keys in the cluster file. Do not publish them if a key \
                 has been rolled since, or if the zone is moving between operators."
                    .into()
            })),
        }
    }

    /// Refuses output that would break validation, or let an attacker sign.
    fn check_keys(&self, report: &KeysReport) -> Result<(), Failure> {
        let zone = &report.zone;
        if report.lists_compromised_key() {
            return Err(Failure::NotConfirmed(format!(
                "the key of {zone} is compromised, and its successor is not published yet: see `torrens zone keys \
                 {zone}`, and try again"
            )));
        }
        if self.resolver.is_some() && report.policy.trust == Trust::Parent {
            return Err(Failure::Usage(format!(
                "rollovers of {zone} do not follow RFC 5011, so they would break these trust anchors: first pass \
                 `torrens proposal new key-policy {zone} --trust both`, or `--trust anchor` if it has no DS record"
            )));
        }
        Ok(())
    }
}

/// What an operator must know before changing the parent's DS records.
pub(crate) fn parent_warning(report: &KeysReport) -> Option<String> {
    let zone = &report.zone;
    if report.cds == CdsPolicy::Delete {
        return Some(format!("{zone} has the key policy `--cds delete`, so its parent should publish no DS record."));
    }
    report.has_unknown_signer().then(|| {
        format!(
            "the parent of {zone} lists only keys that the cluster does not know. If another operator still serves \
             the zone, replacing those DS records breaks it: first pass `torrens proposal new add-foreign-key`."
        )
    })
}

/// A zone whose keys in `saved` are not those in the cluster file. With `only`, other zones are ignored.
fn changed_zone(original: &[Zone], saved: &Configuration, only: Option<&Name>) -> Option<Name> {
    let has_changed = |name: &&Name| {
        let first = original.iter().find(|zone| zone.name == **name);
        let first = first.and_then(Zone::anchor).map(|key| vec![key.dnskey()]);
        first.as_ref() != saved.zones.get(*name).map(|zone| &zone.dnskeys)
    };
    let names = original.iter().map(|zone| &zone.name).chain(saved.zones.keys());
    names.filter(|name| only.is_none_or(|only| only == *name)).find(has_changed).cloned()
}

fn first_key(zone: &Zone) -> Result<KeysReport, Failure> {
    let name = &zone.name;
    let key = zone.anchor().ok_or_else(|| {
        Failure::NotConfirmed(format!("the cluster file has no key for {name}: only the replicas can provide it"))
    })?;
    Ok(KeyRing::new(name.clone(), name.clone(), key.dnskey()).report(&Work::default()))
}

fn ds_lines(report: &KeysReport) -> Vec<String> {
    report.ds.iter().map(|ds| format!("{} {DNSKEY_TTL} IN DS {ds}", report.zone)).collect()
}

/// Omits revoked keys. The report lists them without their REVOKE flag for as long as they sign.
fn anchors(report: &KeysReport) -> impl Iterator<Item = &String> {
    report.dnskey.iter().filter(|dnskey| {
        let mut revoked = report.keys.iter().filter(|key| key.role == Role::Revoked);
        !revoked.any(|key| key.record.rsplit(' ').next() == dnskey.rsplit(' ').next())
    })
}

fn dnskey_lines(report: &KeysReport) -> Vec<String> {
    anchors(report).map(|dnskey| format!("{} {DNSKEY_TTL} IN DNSKEY {dnskey}", report.zone)).collect()
}

fn bind_conf(zones: &[KeysReport]) -> String {
    let lines = zones.iter().flat_map(|report| {
        let keys = anchors(report).filter_map(|dnskey| dnskey.rsplit_once(' '));
        keys.map(|(fields, key)| format!("  \"{}\" initial-key {fields} \"{key}\";\n", report.zone))
    });
    format!("trust-anchors {{\n{}}};\n", lines.collect::<String>())
}

/// Unbound keeps each trust anchor in a file that it rewrites.
fn unbound_conf(zones: &[KeysReport]) -> String {
    let anchor = |KeysReport { zone, .. }: &KeysReport| {
        let stem = if zone.is_root() { "root.".into() } else { zone.to_string() };
        let stem = stem.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "_");
        let file = format!("/var/lib/unbound/torrens-{stem}key");
        format!(
            "  # Unbound must be able to replace this file. Create it with:\n  #   torrens ds {zone} --dnskey > {file}\n  \
             auto-trust-anchor-file: \"{file}\"\n"
        )
    };
    format!("server:\n{}", zones.iter().map(anchor).collect::<String>())
}

fn to_json(report: &KeysReport, waiting: &Waiting) -> Value {
    let (ds, dnskey) = (ds_lines(report), dnskey_lines(report));
    json!({
        "zone": report.zone.to_string(),
        "ds": ds.first(),
        "dnskey": dnskey.first(),
        "ds_records": ds,
        "dnskey_records": dnskey,
        "waiting": waiting.to_json(&report.zone),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::support::output::Exit;
    use torrens_core::crypto::ed25519::PublicKey;
    use torrens_registry::governance::ZoneConfiguration;
    use torrens_registry::signing::policy::Policy;
    use torrens_registry::signing::rrsig::{dnskey_text, ds_text};

    fn zone(name: &str, key: u8) -> Zone {
        Zone { name: Name::parse(name, None).unwrap(), dnskey: [key; 32] }
    }

    fn args() -> Args {
        Args { zone: None, cluster: None, dnskey: false, resolver: None, offline: false }
    }

    #[test]
    fn the_cluster_file_is_no_fallback_for_a_zone_whose_keys_are_known_to_have_changed() {
        let published = |zone: Zone| {
            let dnskeys = vec![zone.anchor().unwrap().dnskey()];
            (zone.name, ZoneConfiguration::new(Policy::default().source, dnskeys))
        };
        let original = [zone("same.", 1), zone("rolled.", 2), zone("removed.", 3)];
        let current = [zone("same.", 1), zone("rolled.", 4), zone("added.", 5)].map(published);
        let saved = Configuration::new(Vec::new(), current.into(), Vec::new(), PublicKey([0; 32]));
        let changed = |name: &str| changed_zone(&original, &saved, Some(&zone(name, 0).name));
        assert!(["rolled.", "removed.", "added."].into_iter().all(|name| changed(name).is_some()));
        assert_eq!(changed_zone(&original, &saved, None), changed("rolled."));

        let offline = Args { offline: true, ..args() };
        assert_eq!(args().check_fallback(changed("rolled."), true).unwrap_err().exit(), Exit::NotConfirmed);
        assert!(offline.check_fallback(changed("rolled."), false).unwrap().unwrap().contains("have changed"));
        assert!(args().check_fallback(changed("same."), true).unwrap().unwrap().contains("do not answer"));
        assert_eq!(offline.check_fallback(changed("same."), false), Ok(None));
    }

    #[test]
    fn compromised_keys_and_anchors_that_a_rollover_would_break_are_refused() {
        let (mut report, bind) =
            (first_key(&zone("a.", 1)).unwrap(), Args { resolver: Some(Resolver::Bind), ..args() });
        assert_eq!(args().check_keys(&report), Ok(()));
        assert_eq!(bind.check_keys(&report).unwrap_err().exit(), Exit::Usage);
        report.policy.trust = Trust::Both;
        assert_eq!(bind.check_keys(&report), Ok(()));
        report.keys[0].compromised = true;
        assert_eq!(args().check_keys(&report).unwrap_err().exit(), Exit::NotConfirmed);
    }

    #[test]
    fn the_first_key_is_printed_as_in_the_trust_directory() {
        let zone = Zone { name: Name::parse("names.example.", None).unwrap(), dnskey: [0xab; 32] };
        let (report, key) = (first_key(&zone).unwrap(), PublicKey(zone.dnskey));
        assert_eq!(ds_lines(&report), [ds_text(&zone.name, &key, DNSKEY_TTL)]);
        assert_eq!(dnskey_lines(&report), [dnskey_text(&zone.name, &key, DNSKEY_TTL)]);
        let base64 = data_encoding::BASE64.encode(&zone.dnskey);
        let expected = format!("trust-anchors {{\n  \"names.example.\" initial-key 257 3 15 \"{base64}\";\n}};\n");
        assert_eq!(bind_conf(&[report]), expected);
    }

    #[test]
    fn a_revoked_key_is_no_trust_anchor() {
        let report = |byte| first_key(&Zone { name: Name::parse("names.example.", None).unwrap(), dnskey: [byte; 32] });
        let new = report(1).unwrap();
        let mut rolling = report(2).unwrap();
        rolling.keys[0].role = Role::Revoked;
        rolling.keys[0].record = rolling.keys[0].record.replacen("257", "385", 1);
        rolling.dnskey.extend(new.dnskey.clone());
        assert_eq!((dnskey_lines(&rolling), bind_conf(&[rolling])), (dnskey_lines(&new), bind_conf(&[new])));
    }
}
