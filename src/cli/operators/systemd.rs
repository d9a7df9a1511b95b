//! Controls the package's services.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

pub const REPLICA: &str = "torrens-replica.service";

pub fn property(unit: &str, name: &str) -> Result<String> {
    run("systemctl", &["show", "--value", "--property", name, unit])
}

pub fn run(program: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{program} {}` failed: {}", arguments.join(" "), errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().into())
}
