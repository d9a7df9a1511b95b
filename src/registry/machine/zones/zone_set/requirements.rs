//! The checks of a proposed zone's records that depend on the protocol version.

use std::sync::Arc;

use crate::limits::MAX_PREVIEWED_IMPORT_LINES;
use torrens_registry::directory::rules::{
    WITH_EXACT_IMPORTS, WITH_PORTABLE_RECORDS, WITH_POST_QUANTUM_KEYS, WITH_RDATA_CASE,
};
use torrens_registry::governance::Preview;
use torrens_registry::governance::zones::content::decode;
use torrens_registry::internal::Safeguards;
use torrens_registry::internal::post_quantum::imports_post_quantum_key;
use torrens_zone::internal::{Import, check_portable_zone};
use torrens_zone::master::ZoneFile;
use torrens_zone::prefix::Titles;
use torrens_zone::records::RecordsError;
use torrens_zone::rrset::Rrset;

/// Computed once per upload, because another version can be activated before the zone is approved.
#[derive(Clone, Default)]
pub(crate) struct Requirements {
    has_uppercase: bool,
    has_post_quantum_key: bool,
    unportable: Option<RecordsError>,
    /// For a zone of prefixes, its titles or the first reason to refuse it.
    import: Option<Arc<Result<Preview, String>>>,
}

impl Requirements {
    pub fn of(content: &[u8]) -> Self {
        let Some(mut file) = decode(content) else { return Self::default() };
        let import = (Titles::of_file(&file) == Titles::Prefixes).then(|| Arc::new(preview_import(&file)));
        for setting in [Titles::RTYPE, Safeguards::RTYPE] {
            file.records.remove(&(file.apex.clone(), setting));
        }
        Self {
            has_uppercase: file.records.values().any(Rrset::has_uppercase),
            has_post_quantum_key: imports_post_quantum_key(&file),
            unportable: check_portable_zone(&file).err(),
            import,
        }
    }

    /// The prefixes that the import makes.
    pub fn titles(&self, rules: u16) -> Result<Preview, String> {
        let import = self.import.as_deref().filter(|_| rules >= WITH_EXACT_IMPORTS);
        import.cloned().unwrap_or_else(|| Ok(Preview::default()))
    }

    pub fn check(&self, rules: u16) -> Result<(), String> {
        if self.has_uppercase && rules < WITH_RDATA_CASE {
            return Err(format!("upper-case names in record data need protocol version {WITH_RDATA_CASE}"));
        }
        if self.has_post_quantum_key && rules < WITH_POST_QUANTUM_KEYS {
            return Err(format!("post-quantum owner keys need protocol version {WITH_POST_QUANTUM_KEYS}"));
        }
        self.titles(rules)?;
        match &self.unportable {
            Some(error) if rules >= WITH_PORTABLE_RECORDS => Err(error.to_string()),
            _ => Ok(()),
        }
    }
}

fn preview_import(file: &ZoneFile) -> Result<Preview, String> {
    let Import { titles, warnings, .. } =
        Import::of(file).map_err(|errors| errors.into_iter().next().unwrap_or_default())?;
    let mut preview = Preview::default();
    titles.iter().take(MAX_PREVIEWED_IMPORT_LINES).for_each(|title| preview.add(format_args!("title {title}")));
    warnings.iter().take(MAX_PREVIEWED_IMPORT_LINES).for_each(|warning| preview.note(format!("Warning: {warning}.")));
    if titles.len().max(warnings.len()) > MAX_PREVIEWED_IMPORT_LINES {
        preview.note(format!(
            "The import has {} titles and {} warnings, and only the first are shown. `torrens zone check` lists all of \
             them from the proposer's file.",
            titles.len(),
            warnings.len()
        ));
    }
    Ok(preview)
}
