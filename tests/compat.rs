//! Compatibility of the binary with earlier releases, checked against files that those releases wrote. The package in
//! `tests/compat` checks the libraries, and its `upgrade.py` runs the old binaries. See `tests/compat/README.md`.

use std::process::Command;

use crate::support::namespace::in_namespace;
use crate::support::ports::Ports;
use crate::support::process::Run;

const RELEASES: [&str; 6] = ["5139d82", "a0e7fcb1", "b77f640c", "766affaf", "680fe25b", "e28d6614"];

/// Runs one check of `fixture.py` in the virtual environment that `.ci/setup tests` creates.
fn check(release: &str, name: &str) {
    let ports = Ports::take();
    let mut python = Command::new(concat!(env!("CARGO_TARGET_TMPDIR"), "/python/bin/python"));
    python.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat/fixture.py")]);
    Run::of(python.args([release, name, env!("CARGO_BIN_EXE_torrens"), &ports.base.to_string()])).ok();
}

#[test]
fn released_commands_and_flags_exist() {
    for release in RELEASES {
        check(release, "commands");
    }
}

#[test]
fn released_configuration_keys_exist() {
    for release in RELEASES {
        check(release, "config");
    }
}

#[test]
fn released_error_codes_metrics_and_schemas_are_documented() {
    // 5139d82 has no such list.
    for release in &RELEASES[1..] {
        check(release, "documents");
    }
}

#[test]
fn a_cluster_of_5139d82_runs_with_the_same_data_and_interfaces() {
    check("5139d82", "cluster");
}

#[test]
fn a_cluster_of_a0e7fcb1_runs_with_the_same_data_and_interfaces() {
    check("a0e7fcb1", "cluster");
}

#[test]
fn a_cluster_of_b77f640c_runs_with_the_same_data_and_interfaces() {
    check("b77f640c", "cluster");
}

#[test]
fn a_cluster_of_766affaf_runs_with_the_same_data_and_interfaces() {
    check("766affaf", "cluster");
}

#[test]
fn a_machine_that_766affaf_joined_updates_and_leaves() {
    if in_namespace("net") {
        check("766affaf", "machine");
    }
}

#[test]
fn a_cluster_of_680fe25b_runs_with_the_same_data_and_interfaces() {
    if in_namespace("net") {
        check("680fe25b", "cluster");
    }
}

#[test]
fn a_machine_that_680fe25b_joined_updates_and_leaves() {
    if in_namespace("net") {
        check("680fe25b", "machine");
    }
}

#[test]
fn a_cluster_of_e28d6614_runs_with_the_same_data_and_interfaces() {
    if in_namespace("net") {
        check("e28d6614", "cluster");
    }
}

#[test]
fn a_machine_that_e28d6614_joined_updates_and_leaves() {
    if in_namespace("net") {
        check("e28d6614", "machine");
    }
}
