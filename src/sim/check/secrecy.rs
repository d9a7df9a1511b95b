//! Nobody reads what is sealed before its place in the order is fixed.

use std::collections::BTreeMap;

use super::{Checker, Sight};
use torrens_core::rows::Table;

#[derive(Default)]
pub struct Secrecy {
    /// By ticket: the row that a correct replica wrote first, which has the envelope in it.
    ordered: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Checker for Secrecy {
    fn name(&self) -> &'static str {
        "secrecy"
    }

    fn see(&mut self, sight: &Sight<'_>) -> Result<(), String> {
        match sight {
            Sight::Wrote { rows, .. } => {
                for row in rows.iter().filter(|row| row.table == Table::Sealed) {
                    if let Some(value) = &row.value {
                        self.ordered.entry(row.key.clone()).or_insert_with(|| value.clone());
                    }
                }
                Ok(())
            }
            Sight::Read { envelope } => {
                let holds = |row: &Vec<u8>| row.windows(envelope.len()).any(|part| part == *envelope);
                if self.ordered.values().any(holds) {
                    return Ok(());
                }
                Err("a sealed operation was decrypted before any replica had ordered it".into())
            }
            _ => Ok(()),
        }
    }
}
