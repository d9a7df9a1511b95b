//! Moves 127.0.0.53 from systemd-resolved to the private Unbound, and back.
//!
//! The address stays the same because Docker and VPN clients recognize systemd-resolved by it. One link is the switch: it
//! moves systemd-resolved's listener, and it is the condition of Unbound's units.

use std::path::Path;
use std::thread;

use anyhow::{Context, Result, ensure};

use super::super::command::run;
use super::super::files::{FRONT, FRONT_SOCKET, RESOLVED_SETTINGS, unit_path};
use super::super::limits::SELF_TEST_PAUSE;
use super::super::system;
use torrens_client::internal::durable;

/// It sorts last, so that no other drop-in turns the listener on again.
pub(super) const DROP_IN: &str = "/etc/systemd/resolved.conf.d/zz-torrens.conf";
const HANDOVER: &str = "torrens-trust-handover.service";

pub(super) fn is_claimed() -> bool {
    Path::new(DROP_IN).is_symlink()
}

/// Whether the private Unbound's socket is open.
pub(in super::super) fn is_listening() -> bool {
    unit_path(FRONT_SOCKET).exists() && system::is_active(FRONT_SOCKET)
}

/// Applies new settings. Unlike [`claim`], it keeps Unbound in front if that fails.
pub(super) fn reload() -> Result<()> {
    system::control("restart", "systemd-resolved")
}

pub(super) fn claim() -> Result<()> {
    let switch = format!("ln -sfn {RESOLVED_SETTINGS} {DROP_IN} && systemctl restart systemd-resolved");
    hand_over(&format!("{switch} && systemctl start {FRONT} || {{ {}; exit 1; }}", undo()))
        .with_context(|| format!("the private Unbound did not start (see `journalctl -u {FRONT}`)"))
}

pub(super) fn release() -> Result<()> {
    if system::runs_systemd() && unit_path(FRONT_SOCKET).exists() {
        await_handover();
        // A resolver that is broken for another reason must not prevent the removal of the package.
        if (is_claimed() || is_listening())
            && let Err(error) = hand_over(&undo())
        {
            tracing::warn!("{error:#}. Correct that, and restart systemd-resolved");
        }
    }
    if is_claimed() { durable::remove_file(Path::new(DROP_IN)).context(DROP_IN) } else { Ok(()) }
}

fn undo() -> String {
    format!("rm -f {DROP_IN}; systemctl stop {FRONT_SOCKET} {FRONT}; systemctl try-restart systemd-resolved")
}

/// Nothing listens in the middle of `script`, so systemd runs it to its end even if this process is killed.
fn hand_over(script: &str) -> Result<()> {
    await_handover();
    system::reset("systemd-resolved");
    let job = ["--quiet", "--collect", "--service-type=oneshot", "--unit", HANDOVER, "sh", "-c", script];
    ensure!(run("systemd-run", &job).is_ok(), "the handover of 127.0.0.53 failed (see `journalctl -u {HANDOVER}`)");
    durable::sync(durable::parent(Path::new(DROP_IN))).context(DROP_IN)
}

/// Waits for the script of a killed command. systemd limits the duration of each of its jobs.
fn await_handover() {
    while system::property(HANDOVER, "ActiveState").is_ok_and(|state| state == "activating") {
        thread::sleep(SELF_TEST_PAUSE);
    }
}
