//! A public authority to test with, as Let's Encrypt has it: it asks a replica for the record of a challenge.

use std::fs;
use std::process::{Command, Stdio};

use super::process::{Process, Run};
use super::testbed::Testbed;

/// Pebble on this port, with a certificate of its own for localhost.
pub fn pebble(bed: &Testbed, port: u16) -> Process {
    pebble_with(bed, port, &[])
}

/// Like [`pebble`], with more environment variables.
pub fn pebble_with(bed: &Testbed, port: u16, variables: &[(&str, &str)]) -> Process {
    let make = "req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=localhost -addext subjectAltName=DNS:localhost \
                -keyout pebble.key -out pebble.pem";
    Run::of(Command::new("openssl").args(make.split_whitespace()).current_dir(bed.dir())).ok();
    let config = serde_json::json!({ "pebble": {
        "listenAddress": format!("127.0.0.1:{port}"), "managementListenAddress": format!("127.0.0.1:{}", port + 1),
        "certificate": "pebble.pem", "privateKey": "pebble.key", "httpPort": port + 2, "tlsPort": port + 2,
    }});
    fs::write(bed.path("pebble.json"), config.to_string()).unwrap();
    let mut command = Command::new("pebble");
    command.args(["-config", "pebble.json", "-dnsserver", &format!("127.0.0.1:{}", bed.dns(0))]);
    // It waits for some seconds before it looks, and refuses good nonces, unless told not to.
    command.env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_WFE_NONCEREJECT", "0").envs(variables.iter().copied());
    Process::start(command.current_dir(bed.dir()).stdout(Stdio::null()), &bed.path("pebble.log"))
}
