//! `torrens proposal new reserved-names`

use crate::cli::support::cluster::absolute_name;
use torrens_registry::directory::operator_names::RESERVED_BY_DEFAULT;
use torrens_registry::governance::Change;
use torrens_registry::governance::reserved_names::ReservedNamesChange;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Registering a reserved name requires the registry's signature. Existing titles are unaffected.
`torrens proposal settings` lists the reserved names.

Examples:
  torrens proposal new reserved-names names.example --defaults
  torrens proposal new reserved-names names.example admin login --remove autoconfig")]
pub struct Args {
    /// Zone whose reserved names to change
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Label to reserve, such as wpad
    #[arg(value_name = "LABEL", required_unless_present_any = ["defaults", "remove"])]
    add: Vec<String>,
    /// Reserve the names that a new cluster reserves: wpad, isatap, autodiscover and others
    #[arg(long)]
    defaults: bool,
    /// Release this label; may be repeated
    #[arg(long, value_name = "LABEL")]
    remove: Vec<String>,
}

impl Args {
    pub fn change(self) -> Change {
        let defaults = RESERVED_BY_DEFAULT.into_iter().filter(|_| self.defaults);
        let add = self.add.iter().map(String::as_str).chain(defaults).map(str::to_ascii_lowercase).collect();
        let remove = self.remove.iter().map(|label| label.to_ascii_lowercase()).collect();
        Change::ReservedNames(ReservedNamesChange { zone: self.zone, add, remove })
    }
}
