//! What a former member leaves behind is reported, before and after the change, until operators have dealt with it.

use crate::cluster::monitoring::expect_status;
use crate::support::eventually;
use crate::support::testbed::Testbed;

#[test]
#[ignore = "long"]
fn a_replaced_member_is_reported_in_crl_urls_ns_records_and_root_holders() {
    let bed = &Testbed::start_with_https(&[]);
    eventually("a certificate", || bed.files(1, "tls").pop_first().ok_or_else(String::new));
    let ports = format!("--dns-port {} --http-port {} --peers-port {}", bed.dns(4), bed.http(4), bed.http(4) + 1);
    bed.run_local(&format!("operator new --name Museum --address 127.0.0.2 {ports} --dir bed/replica-4")).ok();
    let id = bed.propose("replace-member 0 bed/replica-4/card", &[]);
    let (shown, url) = (bed.run(&format!("proposal show {id}")).ok(), format!("CRL URL http://{}/", bed.address(0, 4)));
    for expected in ["replace replica-0 (University) with Museum", &url, "root 0 has no spare holder"] {
        assert!(shown.contains(expected), "{expected} in {shown}");
    }
    let _newcomer = bed.join(4, "");
    for operator in [1, 2] {
        bed.as_operator(operator, &format!("approve {id} --yes"), &[]).ok();
    }
    bed.await_epoch(1, &[1, 2, 3]);
    expect_status(bed, &url);
    expect_status(bed, "still trusts former members");
    let current = bed.json("status", &[])["post_quantum"]["fingerprint"].as_str().unwrap().replace(' ', "");
    bed.run_local(&format!("trust add {} --fingerprint {current} --out current.toml", bed.address(1, 4))).ok();
    expect_status(bed, &url);
    expect_status(bed, "root 0 has no spare holder: signing takes 3, and 3 are members");

    bed.pass_as(&[1, 2, 3], &format!("crl-urls http://{}/ca.crl http://crl.example.org/ca.crl", bed.address(1, 4)));
    expect_status(bed, "Issuer 0 awaits the signature of root 0");
    bed.sign_as_root();
    bed.pass_as(&[1, 2, 3], "root-reshared 0");
    expect_status(bed, "All is well.");
    bed.await_log(1, "moving the replica's ACME account");
    assert!(!bed.text("replica-1/log").contains("allow-https"), "the account was authorized all along");

    let records = ["--add", "@ NS museum", "--add", "museum A 127.0.0.2"];
    let id = bed.as_operator(1, "new apex names.example", &records).ok();
    for operator in [2, 3] {
        bed.as_operator(operator, &format!("approve {id} --yes"), &[]).ok();
    }
    bed.pass_as(&[1, 2, 3], &format!("member 0 --dns {} --http {}", bed.address(4, 0), bed.address(4, 4)));
    expect_status(bed, "NS record museum.names.example. of names.example. leads to 127.0.0.2, where no member runs");

    // Its peer id is 4, and its seat 0.
    bed.kill_replica(4);
    bed.await_log(1, "cannot connect to replica-0 (Museum)");
    expect_status(bed, "replica-0 (Museum) does not answer");
}

#[test]
#[ignore = "long"]
fn a_former_newcomer_is_no_holder_of_the_founders_root() {
    let bed = &Testbed::start(&[]);
    bed.pass_as(&[0, 1, 2], &format!("add-member {}", bed.new_card(4)));
    let _newcomer = bed.join(4, "");
    bed.await_epoch(1, &[0, 1, 2, 3, 4]);
    bed.pass_as(&[0, 1, 2, 3], "remove-member 4");
    bed.await_epoch(2, &[0, 1, 2, 3]);
    let keys = bed.json("status", &[])["membership"]["keys"].to_string();
    assert!(keys.contains("key of issuer 0") && !keys.contains("key of root 0"), "{keys}");
}

#[test]
#[ignore = "long"]
fn holder_ids_stay_with_their_members_when_seats_move() {
    let bed = &Testbed::start(&[]);
    bed.pass_as(&[0, 1, 2], &format!("add-member {}", bed.new_card(4)));
    expect_status(bed, "An epoch change is in progress");
    let _newcomer = bed.join(4, "");
    bed.await_epoch(1, &[0, 1, 2, 3, 4]);
    expect_status(bed, "Root 0 has no share for replica-4");
    bed.pass_as(&[0, 1, 2, 3], "root-reshared 0");
    bed.pass_as(&[0, 1, 2, 3], "remove-member 1");
    bed.await_epoch(2, &[0, 2, 3, 4]);
    for options in ["--signers 0,1,3", "--reshare --dealers 0,1"] {
        bed.run(&format!("root request refused {options}")).wrong("no current member has the share of holder 1");
    }
    let shown = bed.run("root request signing --signers 0,1,4 --any-holders").ok();
    assert!(shown.contains("Holder 1 is not a member.\nHolder 4 is replica-1"), "{shown}");
}
