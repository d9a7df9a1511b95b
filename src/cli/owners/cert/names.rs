//! Determines the names that a certificate covers, and the title that must request it.

use std::str::FromStr;

use crate::cli::support::cluster::title_name;
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

/// A name as typed after `--san`.
#[derive(Clone, Debug)]
pub enum AltName {
    /// `@`
    Title,
    /// One label without a trailing dot, which is relative to the title.
    Label(Name),
    /// Longer names are never relative, so a misspelt title is refused rather than certified as a subdomain.
    Absolute(Name),
}

impl FromStr for AltName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "@" {
            return Ok(Self::Title);
        }
        let name = title_name(text)?;
        Ok(if name.label_count() == 1 && !text.ends_with('.') { Self::Label(name) } else { Self::Absolute(name) })
    }
}

impl AltName {
    pub fn resolve(&self, title: &Name) -> Result<Name, Failure> {
        match self {
            Self::Title => Ok(title.clone()),
            Self::Label(label) if label != title => {
                let text = format!("{label}{title}");
                Name::parse(&text, None).map_err(|error| Failure::Usage(format!("{text}: {error}")))
            }
            Self::Label(name) | Self::Absolute(name) => Ok(name.clone()),
        }
    }
}

/// The title that contains a host or address. If none can, returns `host`, for which an operation reports the cause.
pub(super) async fn title_of(client: &Client, host: &Name) -> Result<Name, Failure> {
    client.refresh_unless_title(host).await;
    Ok(client.title_of(host).await?.unwrap_or_else(|_| host.clone()))
}

/// The title that contains `host` unless a zone was added since the client's last request. It sends no request.
pub(super) fn known_title_of(client: &Client, host: &Name) -> Option<Name> {
    client.cluster().title_of(host).ok().filter(|_| Prefix::of_name(host).is_none())
}

/// Returns `host` and `others` without duplicates. A prefix stands for no address of its own.
pub async fn covered(client: &Client, title: &Name, host: &Name, others: &[AltName]) -> Result<Vec<Name>, Failure> {
    let others = others.iter().map(|name| name.resolve(title)).collect::<Result<Vec<_>, _>>()?;
    let held = client.prefix_of(title).await?.and(Prefix::of_title(title));
    let range = held.and(Prefix::of_title(host)).filter(|prefix| !prefix.is_address());
    let mut names = Vec::new();
    for name in range.is_none().then(|| host.clone()).into_iter().chain(others) {
        if let Some(label) = name.false_a_label() {
            return Err(Failure::Usage(format!("{name}: {label} starts with xn-- but is not a valid IDNA label")));
        }
        if !names.contains(&name) {
            names.push(name);
        }
    }
    if let Some(prefix) = range.or(held) {
        check_addresses(prefix, &names)?;
    }
    Ok(names)
}

fn check_addresses(prefix: Prefix, names: &[Name]) -> Result<(), Failure> {
    let is_held = |name: &&Name| Prefix::address_of(name).is_some_and(|address| prefix.contains(address.into()));
    match names.iter().find(|name| !is_held(name)) {
        Some(name) => {
            let shown = Prefix::of_title(name).map_or_else(|| name.to_string(), |other| other.to_string());
            Err(Failure::Usage(format!("--san: {shown} is not a single address in {prefix}")))
        }
        None if names.is_empty() => {
            Err(Failure::Usage(format!("name the addresses to certify, as in --san {}", prefix.last())))
        }
        None => Ok(()),
    }
}
