//! Gives a replica host names, and checks its HTTPS with curl.

use std::fs;
use std::path::Path;
use std::process::Command;

use torrens::config::ReplicaFile;
use torrens_zone::name::Name;

use super::eventually;
use super::process::Run;

/// Sets `tls_names` of the stopped replica in `home`.
pub fn set_names(home: &Path, hosts: &[&str]) {
    let path = home.join("replica.toml");
    let mut file = ReplicaFile::read(&path).unwrap();
    file.tls_names = Some(hosts.iter().map(|host| Name::parse(host, None).unwrap()).collect());
    fs::remove_file(&path).unwrap();
    file.write(&path).unwrap();
}

#[track_caller]
pub fn await_https(home: &Path, host: &str, port: u16) {
    eventually(host, || {
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "--resolve", &format!("{host}:{port}:127.0.0.1"), "--cacert"]);
        let run = Run::of(curl.arg(home.join("trust/ca.pem")).arg(format!("https://{host}:{port}/livez")));
        if run.code == 0 { Ok(()) } else { Err(run.err) }
    });
}
