//! Runs the system's programs, independently of the caller's `PATH`.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) fn has_program(name: &str) -> bool {
    PATH.split(':').any(|directory| Path::new(directory).join(name).exists())
}

pub(super) fn run(program: &str, arguments: &[&str]) -> Result<()> {
    output(program, arguments).map(drop)
}

pub(super) fn output(program: &str, arguments: &[&str]) -> Result<String> {
    filter(program, arguments, Stdio::null())
}

pub(super) fn filter(program: &str, arguments: &[&str], input: Stdio) -> Result<String> {
    let environment = [("PATH", PATH), ("SYSTEMD_COLORS", "0"), ("DEBIAN_FRONTEND", "noninteractive")];
    let output = Command::new(program).args(arguments).envs(environment).stdin(input).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let command = format!("{program} {}", arguments.join(" "));
    ensure!(output.status.success(), "`{}` failed: {}", command.trim(), String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
