//! Warns an owner that a change of owner keys stops pinned key lookups.

use torrens_client::shell::shell_word;
use torrens_registry::directory::protection::KeySet;
use torrens_zone::name::Name;

/// Prints a warning if the owner keys or their threshold differ. Returns what it printed, for the JSON output.
pub fn warn_of_pins(name: &Name, before: &KeySet, after: &KeySet) -> Vec<String> {
    if before == after {
        return Vec::new();
    }
    let warning = format!(
        "when this change takes effect, pinned key lookups of {name} will refuse, and logins that use them will fail. \
         Each such machine then needs a new pin from `torrens key pin {}`",
        shell_word(&name.to_string())
    );
    tracing::warn!("{warning}");
    vec![warning]
}
