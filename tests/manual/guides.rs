//! Runs the table of procedures in `tests/drills/guides.py`.

use std::process::Command;

use crate::support::process::Run;

#[test]
fn the_guides_print_the_output_that_they_show() {
    let folder = tempfile::tempdir().unwrap();
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/tests")).args(["-B", "-m", "drills.guides"]);
    Run::of(python.arg(folder.path()).arg(env!("CARGO_BIN_EXE_torrens"))).ok();
}
