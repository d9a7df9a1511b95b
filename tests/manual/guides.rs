//! Runs the procedures in `tests/drills/guides.py` and `p384.py`.

use std::process::Command;

use crate::support::process::Run;

fn follow(module: &str) {
    let folder = tempfile::tempdir().unwrap();
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/tests")).args(["-B", "-m", module]);
    Run::of(python.arg(folder.path()).arg(env!("CARGO_BIN_EXE_torrens"))).ok();
}

#[test]
fn the_guides_print_the_output_that_they_show() {
    follow("drills.guides");
}

#[test]
#[ignore = "long"]
fn no_connection_fails_while_the_ca_moves_to_p384() {
    follow("drills.p384");
}

#[test]
#[ignore = "long"]
fn a_cluster_migrates_to_post_quantum_keys() {
    follow("drills.post_quantum");
}
