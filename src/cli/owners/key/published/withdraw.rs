//! `torrens key withdraw`

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::{Inventory, open_title, purpose, refuse_primary};
use crate::cli::owners::title::set::Mode;
use crate::cli::support::edit::{EditError, Input, Notice};
use crate::cli::support::operation::OwnerArgs;
use crate::cli::support::output::{Failure, Report};
use torrens_client::edit::Edit;
use torrens_client::internal::keys::{Fingerprint, Key, KeyRecord, Purpose, Slot};
use torrens_client::internal::some_of;
use torrens_registry::internal::access::Withdrawal;
use torrens_zone::prefix::Titles;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::Rrset;

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("selection").required(true).multiple(true))]
#[command(after_help = "\
Once this command succeeds, no `torrens key lookup` returns the keys. Resolvers may cache SSHFP and
TLSA records until their TTL ends. If you no longer have a key's file, `torrens key list` shows its
fingerprint. Zone files and the agent do not restore a withdrawn key; `torrens key publish` does.

Examples:
  torrens key withdraw alice.names.example --key alice.key --for ssh-user id_ed25519.pub
  torrens key withdraw alice.names.example --key alice.key --for ssh-user --all
  torrens key withdraw alice.names.example --key alice.key --subdomains \\
      --fingerprint SHA256:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// Withdraw the keys only for this purpose [default: every purpose]
    #[arg(long = "for", value_name = "PURPOSE", value_parser = purpose())]
    purpose: Option<Purpose>,
    /// Withdraw TLS keys only for this port [default: every port]
    #[arg(long)]
    port: Option<u16>,
    /// File with the public keys or certificates to withdraw
    #[arg(value_name = "PUBLIC_FILE", group = "selection")]
    files: Vec<PathBuf>,
    /// Withdraw the key with this fingerprint; repeat for several
    #[arg(long = "fingerprint", value_name = "FINGERPRINT", group = "selection")]
    fingerprints: Vec<Fingerprint>,
    /// Withdraw all keys at NAME itself
    #[arg(long, group = "selection", conflicts_with_all = ["files", "fingerprints"])]
    all: bool,
    /// Also withdraw the keys at names below NAME
    #[arg(long)]
    subdomains: bool,
    #[command(flatten)]
    mode: Mode,
}

/// A key to withdraw: what the user called it, and the fingerprints under which records can list it.
struct Wanted<'a> {
    label: String,
    fingerprints: Vec<Fingerprint>,
    file: Option<&'a PathBuf>,
}

impl Wanted<'_> {
    fn matches(&self, record: &KeyRecord) -> bool {
        record.fingerprint().is_some_and(|fingerprint| self.fingerprints.contains(&fingerprint))
    }
}

impl Args {
    pub async fn run(&self) -> Result<Report, EditError> {
        if self.port.is_some() && self.purpose != Some(Purpose::Tls) {
            return Err(Failure::Usage("--port applies only to --for tls".into()).into());
        }
        let owner = open_title(&self.owner).await?;
        let published = Inventory::read(&owner.client, &owner.name).await?;
        let wanted = self.wanted(&published)?;
        let is_wanted = |record: &KeyRecord| wanted.iter().any(|key| key.matches(record));
        let (mut selected, others): (Vec<_>, Vec<_>) =
            published.0.iter().cloned().partition(|it| self.covers(&it.slot, self.subdomains));
        selected.retain(|record| self.all || is_wanted(record));
        let (present, absent): (Vec<_>, Vec<_>) =
            wanted.iter().partition(|key| selected.iter().any(|it| key.matches(it)));
        let mut others_in_files = Vec::new();
        for Wanted { label, file, .. } in absent {
            if file.is_some() && present.iter().any(|it| it.file == *file) {
                others_in_files.push(label.clone());
                continue;
            }
            let label = file.map_or_else(|| label.clone(), |file| format!("a key of {}", file.display()));
            // After a preview, a delegated key must not save the other keys by deleting one.
            if self.mode.only_if.is_some() && !selected.is_empty() {
                tracing::warn!("{label} is already gone, so this request does not list it as withdrawn");
                continue;
            }
            let purpose = self.purpose.map(|it| format!(" for {}", it.as_str())).unwrap_or_default();
            let (name, keys) = (&self.owner.name, published.text());
            let is_below = others.iter().any(|it| is_wanted(it) && self.covers(&it.slot, true));
            let hint = if is_below { " A subdomain does: name that, or add --subdomains." } else { "" };
            let message =
                format!("nothing was changed, because {name} does not publish {label}{purpose}.{hint}\n{keys}");
            return Ok(Report::refused("no-such-key", message.trim_end()));
        }
        let line = |it: &KeyRecord| format!("{} {} {}", it.slot.owner, it.rtype, rdata_to_text(it.rtype, &it.rdata));
        let listed = selected.iter().map(line).collect();
        refuse_primary(&owner, "delete", listed).await?;

        let withdrawn: BTreeSet<Fingerprint> = selected.iter().filter_map(KeyRecord::fingerprint).collect();
        let copies =
            others.iter().filter(|it| is_wanted(it) || it.fingerprint().is_some_and(|it| withdrawn.contains(&it)));
        let warning = |it: &KeyRecord| format!("the same key stays published in {} {}", it.slot.owner, it.rtype);
        let warnings = copies.map(warning).chain(self.subdomain_warning(&others));
        let warnings = warnings.map(|message| Notice::new("key-remains", message));
        let unpublished = (!others_in_files.is_empty()).then(|| {
            let keys = some_of(&others_in_files, others_in_files.len());
            Notice::new("key-not-published", format!("{} does not publish these other keys: {keys}", self.owner.name))
        });
        let warnings = warnings.chain(unpublished).collect();
        let remove = |edit: Edit, it: KeyRecord| edit.remove(it.slot.owner, Rrset::new(it.rtype, 0, vec![it.rdata]));
        let edit = if self.all {
            Inventory(selected).deletion()
        } else {
            selected.into_iter().fold(Edit::default().withdrawing(Withdrawal::All), remove)
        };
        let keys = Vec::from_iter(wanted.iter().filter_map(|key| Some(key.fingerprints.first()?.to_string())));
        let selection = (&self.owner.name, self.purpose.map(Purpose::as_str), self.port, self.subdomains, keys);
        Ok(self
            .mode
            .run(&owner, Ok(Input::from(edit).selected_by(&selection).warn(warnings)), |applied| applied.report(""))
            .await?)
    }

    /// A warning if `--all` leaves keys that `--subdomains` would withdraw.
    fn subdomain_warning(&self, remaining: &[KeyRecord]) -> Option<String> {
        let name = &remaining.iter().find(|it| self.all && self.covers(&it.slot, true))?.slot.name;
        Some(format!("keys stay published at subdomains, such as {name}: add --subdomains to withdraw them too"))
    }

    fn covers(&self, Slot { name, purpose, owner }: &Slot, subdomains: bool) -> bool {
        (*name == self.owner.name || subdomains && Titles::Prefixes.covers(&self.owner.name, name))
            && self.purpose.is_none_or(|only| only == *purpose)
            && self.port.is_none_or(|port| owner.labels().next() == Some(format!("_{port}").as_bytes()))
    }

    fn wanted(&self, published: &Inventory) -> Result<Vec<Wanted<'_>>, Failure> {
        let mut wanted = Vec::new();
        for file in &self.files {
            let keys = Key::load(file)?.into_iter();
            wanted.extend(keys.map(|key| Wanted {
                label: key.label(),
                fingerprints: key.fingerprints(),
                file: Some(file),
            }));
        }
        for given in &self.fingerprints {
            // `ssh-keygen -r` also makes an SSHFP record with SHA-1, which must go too.
            let mut known = published.0.iter().filter_map(KeyRecord::ssh_key).map(|key| key.fingerprints());
            let fingerprints = known.find(|both| both.contains(given)).map_or_else(|| vec![given.clone()], Vec::from);
            wanted.push(Wanted { label: given.to_string(), fingerprints, file: None });
        }
        Ok(wanted)
    }
}
