//! Issues each certificate into a new directory, so that the page chooses no path and no file is overwritten.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::commands::Line;
use crate::cli::support::output::{Failure, Report};
use torrens_client::input::InputError;
use torrens_client::internal::durable;

/// Leaves room for a number within the 255 bytes of a file name.
const MAX_STEM: usize = 200;

#[derive(Deserialize)]
pub(super) struct Order {
    /// Further names.
    san: Vec<String>,
    days: Option<String>,
    /// In PEM. Without it, a key is generated.
    csr: Option<String>,
}

impl Order {
    pub(super) async fn issue(self, line: Line, host: &str, parent: &Path) -> Result<Report, Failure> {
        let unwritable = |error| InputError::new(parent, None, format!("cannot be written: {error}"));
        let directory = new_directory(parent, host).map_err(unwritable)?;
        let csr_file = directory.join("request.csr");
        let line = match &self.csr {
            Some(csr) => {
                durable::create(&csr_file, csr.as_bytes(), 0o600).map_err(unwritable)?;
                line.option("csr", &csr_file)
            }
            None => line.option("new-key", directory.join("tls.key")),
        };
        let line = self.san.iter().fold(line, |line, name| line.option("san", name));
        let result = line.optional("days", self.days).option("out", directory.join("chain.pem")).run().await;
        let _ = fs::remove_file(csr_file);
        // This succeeds only if the command left neither a key nor a certificate.
        let _ = fs::remove_dir(directory);
        result
    }
}

/// Creates `HOST-N`, with the first free number.
fn new_directory(parent: &Path, host: &str) -> io::Result<PathBuf> {
    let portable = |c: char| if c.is_ascii_alphanumeric() || ".-".contains(c) { c } else { '_' };
    let stem: String = host.trim_matches('.').chars().take(MAX_STEM).map(portable).collect();
    durable::create_dir_all(parent, 0o700)?;
    for number in 1..u32::MAX {
        let directory = parent.join(format!("{stem}-{number}"));
        match DirBuilder::new().mode(0o700).create(&directory) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => return created.and_then(|()| durable::sync(parent)).map(|()| directory),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}
