//! The agent's TSIG keys, and what it logs when a client's key is wrong.

use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;

use crate::support::dns::query;
use crate::support::owner::{NAME, Owner};
use crate::support::process::Run;
use crate::support::{eventually, nsupdate};
use torrens::config::tsig_keys;
use torrens::dns::tsig::Session;
use torrens::zone::name::Name;
use torrens::zone::rrset::Rtype;

#[test]
fn generated_keys_work_and_each_refusal_names_its_cause() {
    let folder = tempfile::tempdir().unwrap();
    let script =
        "umask 077; tsig-keygen router >bind; keymgr -t dhcp hmac-sha512 >knot; cat bind knot >keys; head -1 knot";
    let comment = Run::of(Command::new("sh").current_dir(&folder).args(["-c", script])).ok();
    let (keys, secret) = (folder.path().join("keys"), comment.trim().rsplit(':').next().unwrap());
    let owner = Owner::start(&[], &["--tsig-key", keys.to_str().unwrap()]);
    let send =
        |key: &str| owner.update_with("nsupdate", &format!("-v {key}"), &format!("zone {NAME}\nadd {NAME} 60 TXT x"));
    send(&format!("-k {}/bind", folder.path().display())).ok();
    send(&format!("-y hmac-sha512:dhcp:{secret}")).ok();

    let logs = |cause: &str| {
        eventually(cause, || {
            let log = fs::read_to_string(owner.bed.file("agent.log")).unwrap();
            assert!(!log.contains(secret));
            if log.contains(cause) { Ok(()) } else { Err(log) }
        });
    };
    for (key, cause) in [
        (
            "hmac-md5:dhcp",
            "wrong TSIG algorithm hmac-md5.sig-alg.reg.int for key dhcp.: configure the client with hmac-sha512",
        ),
        ("hmac-sha512:other", "unknown TSIG key name other.: configure the client with router. or dhcp."),
        ("hmac-sha256:router", "wrong TSIG secret for key router."),
        ("hmac-sha512-256:dhcp", "truncated TSIG signature"),
    ] {
        assert_ne!(send(&format!("-y {key}:{secret}")).code, 0);
        logs(&format!("update rejected (NOTAUTH): {cause}"));
        owner.dig(&format!("-y {key}:{secret} {NAME} AXFR"));
        logs(&format!(" rejected: {cause}"));
    }
    owner.dig(&format!("{NAME} AXFR"));
    logs("the transfer is not signed");
    let mut late = query(1, &Name::parse(NAME, Some(&Name::root())).unwrap(), Rtype::SOA);
    Session::request(&tsig_keys::read(&keys).unwrap()[0], &mut late, 1);
    nsupdate::socket().send_to(&late, (Ipv4Addr::LOCALHOST, owner.port)).unwrap();
    logs("s behind the agent's clock");
}

proptest::proptest! {
    #[test]
    fn arbitrary_statements_cause_no_panic(text in r#"(key:? |secret:? |id: |[-{};"'#/*é \n]){0,30}"#) {
        proptest::prop_assert!(tsig_keys::parse("keys".as_ref(), &text).unwrap_or_default().is_empty());
    }
}
