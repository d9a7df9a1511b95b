//! Checks the reference pages in `docs/` against the code. The checks are in `tests/reference/`.

use std::process::Command;

use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/reference");

/// Runs a Python test class in the virtual environment that `.ci/setup tests` creates.
fn unittest(class: &str) -> Command {
    let mut command = Command::new(concat!(env!("CARGO_TARGET_TMPDIR"), "/python/bin/python"));
    command.current_dir(SCRIPTS).args(["-B", "-m", "unittest", class]);
    command
}

#[test]
fn routes_actions_and_vectors_match_the_code() {
    Run::of(&mut unittest("manual.Api")).ok();
}

#[test]
fn generated_tables_are_current() {
    Run::of(&mut unittest("generated.Tables")).ok();
}

#[test]
fn the_generator_corrects_outdated_tables() {
    Run::of(&mut unittest("generated.Generator")).ok();
}

#[test]
fn configuration_keys_and_defaults_match_the_code() {
    Run::of(&mut unittest("manual.Configuration")).ok();
}

#[test]
fn the_cryptography_specification_matches_the_code() {
    Run::of(&mut unittest("manual.Cryptography")).ok();
}

#[test]
fn the_python_verifier_accepts_recorded_root_sessions_and_rejects_altered_ones() {
    Run::of(&mut unittest("root_sessions.Vectors")).ok();
}

#[test]
fn every_guarantee_names_checks_that_exist() {
    Run::of(&mut unittest("guarantees.Checks")).ok();
}

#[test]
fn the_audit_scope_matches_the_code() {
    Run::of(&mut unittest("audit_scope.Lists")).ok();
}

#[test]
fn quoted_output_occurs_in_the_source() {
    Run::of(&mut unittest("outputs.Wording")).ok();
}

#[test]
fn markdown_links_resolve() {
    Run::of(&mut unittest("manual.Links")).ok();
}

#[test]
fn python_client_works_and_replies_match_openapi() {
    let policy = format!("{SCRIPTS}/policy.toml");
    let bed = Testbed::start_with_https(&["--policy", policy.as_str()]);
    bed.pass("apex names.example", &["@ TXT applied"]);
    let open = bed.propose("apex names.example", &["@ TXT open"]);
    Run::of(unittest("live.Api").env("TORRENS_CLUSTER", bed.path("cluster.toml")).env("TORRENS_PROPOSAL", open)).ok();
}

#[test]
fn the_python_verifier_accepts_the_receipt_vectors_and_rejects_doctored_ones() {
    Run::of(unittest("receipts.Vectors").arg("receipts.PostQuantum").env("TORRENS", env!("CARGO_BIN_EXE_torrens")))
        .ok();
}

#[test]
#[ignore = "long"]
fn the_python_verifier_reads_fresh_receipts() {
    let policy = format!("{SCRIPTS}/policy.toml");
    // The stored vectors have the receipt formats of a cluster with curve keys.
    let curves = std::env::var_os("TORRENS_WRITE_VECTORS").map(|_| CURVES);
    let bed = Testbed::start(&[&["--policy", &policy], curves.as_slice()].concat());
    let mut python = unittest("receipts.Live");
    Run::of(python.env("TORRENS", env!("CARGO_BIN_EXE_torrens")).env("TORRENS_CLUSTER", bed.path("cluster.toml"))).ok();
}

#[test]
fn the_python_verifier_agrees_on_generated_deeds() {
    Run::of(unittest("owner_signatures.Generated").env("TORRENS", env!("CARGO_BIN_EXE_torrens"))).ok();
}

#[test]
fn the_python_verifier_agrees_on_fresh_deeds_and_signed_pins() {
    let bed = Testbed::start(&[]);
    let mut python = unittest("owner_signatures.Live");
    Run::of(python.env("TORRENS", env!("CARGO_BIN_EXE_torrens")).env("TORRENS_CLUSTER", bed.path("cluster.toml"))).ok();
}
