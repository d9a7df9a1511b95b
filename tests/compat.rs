//! Compatibility with earlier releases, checked against files that those releases wrote. `make compat` runs the longer
//! test with the old binary. See `tests/compat/README.md`.

#[rustfmt::skip]
#[path = "compat/surface/rust_members.rs"]
mod rust_members;
#[rustfmt::skip]
#[path = "compat/surface/rust_paths.rs"]
mod rust_paths;

use std::process::Command;

use crate::support::ports::Ports;
use crate::support::process::Run;

/// Runs one check of `fixture.py` in the virtual environment that `make test` creates.
fn check(name: &str) {
    let ports = Ports::take();
    let mut python = Command::new(concat!(env!("CARGO_TARGET_TMPDIR"), "/python/bin/python"));
    python.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat/fixture.py")]);
    Run::of(python.args([name, env!("CARGO_BIN_EXE_torrens"), &ports.base.to_string()])).ok();
}

#[test]
fn released_commands_and_flags_exist() {
    check("commands");
}

#[test]
fn released_configuration_keys_exist() {
    check("config");
}

#[test]
fn a_cluster_written_by_the_release_runs_with_the_same_data_and_interfaces() {
    check("cluster");
}

/// A type alias of a generic enum would pass the generated lists, but not these imports.
#[test]
fn variants_of_released_enums_can_be_imported() {
    use torrens::replica::pool::Kind::{self, Envelope, Operation};
    use torrens::signing::KeyId::{self, Authority, Zone};

    let (kind, key): (Kind, KeyId) = (Envelope { seen_at: None }, Authority);
    assert!(!matches!(kind, Operation { .. }) && !matches!(key, Zone(_)));
}
