//! Tokens that users pass as an argument or in a file: cards, drafts, approvals and invitations.

use std::path::Path;

use super::output::Failure;
use crate::limits::MAX_CONFIG_FILE;
use torrens_client::input::fingerprint::Malformed;
use torrens_client::input::{self, InputError};
use torrens_core::text::{decode_lossy, normalize, token};

impl From<Malformed> for Failure {
    fn from(error: Malformed) -> Self {
        Self::Usage(error.to_string())
    }
}

/// Finds a token in another command's output, given as text or as the path of a file.
pub(crate) fn find<T>(text_or_path: &str, what: &str, parse: impl FnMut(&str) -> Option<T>) -> Result<T, Failure> {
    let path = Path::new(text_or_path);
    let is_file = path.exists();
    let text = if is_file { decode_lossy(&input::read_up_to(path, MAX_CONFIG_FILE)?) } else { normalize(text_or_path) };
    token::find(&text, parse).map_err(|token::NotFound { line }| {
        let cause = match line {
            Some(_) => format!("no {what}: the token is truncated, changed or of another kind"),
            None if is_file => format!("no {what} in this file"),
            None => format!("no {what} in this argument, and no such file"),
        };
        InputError::new(path, line.filter(|_| is_file), cause).into()
    })
}
