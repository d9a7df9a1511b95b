//! A network over a general failure structure: what the structure says may fail together does, and the service goes on.

use crate::support::dns::delv;
use crate::support::process::Run;
use crate::support::testbed::{Testbed, torrens};
use crate::support::tls::openssl;
use crate::support::{Steps, eventually};

const ZONE: &str = "names.example.";
const NINE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/config/classes-9.toml");

/// Cachin (DSN 2001), §4.3: class a is four servers of nine, where a threshold stands two.
#[test]
fn registration_and_resolution_survive_the_loss_of_all_four_servers_of_one_class() {
    let mut steps = Steps::new();
    steps.next("nine replicas");
    let mut bed = Testbed::start(&["--structure", NINE]);
    steps.next("this structure cannot multiply, so its CA has RSA keys");
    let root = openssl(&format!("x509 -in {} -noout -text", bed.path("trust/ca.pem").display())).ok();
    assert!(root.contains("sha256WithRSAEncryption"), "{root}");
    let mut p256 = torrens();
    p256.args(["testbed", "--ca-algorithm", "p256", "--structure", NINE, "--dir"]).arg(bed.file("other"));
    Run::of(&mut p256).wrong("does not support weights or classes");
    bed.key("alice");
    bed.run(&format!("title register before.{ZONE} --key alice.key")).ok();
    steps.next("class a dies");
    (0..4).for_each(|replica| bed.kill_replica(replica));
    let after = format!("after.{ZONE}");
    bed.run(&format!("title register {after} --key alice.key")).ok();
    for name in [format!("before.{ZONE}"), after] {
        bed.run_with(&format!("title set {name} --key alice.key"), &["@ 300 A 192.0.2.9"]).ok();
        assert!(bed.run(&format!("title show {name}")).ok().contains("192.0.2.9"));
        for replica in 4..9 {
            eventually(&format!("replica {replica}"), || {
                let said = delv(&bed, replica, ZONE, &name, "A");
                if said.contains("192.0.2.9") && said.contains("fully validated") { Ok(()) } else { Err(said) }
            });
        }
    }
    bed.stop();
    steps.next("end");
}

#[test]
fn unicode_spellings_of_one_site_are_refused_except_in_an_existing_plan() {
    use torrens_server::config::structure;

    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |first, second| {
        let sites = [first, second, "Oslo", "Paris"].map(|site| format!("[[replica]]\nsite = \"{site}\"\n"));
        let text = format!("fail-prone = \"any one site\"\n{}", sites.concat());
        structure::parse(&text).unwrap();
        std::fs::write(&file, text).unwrap();
        structure::read(file.path()).map_err(|error| error.to_string())
    };
    for (first, second) in [
        ("Zürich", "Zu\u{308}rich"),
        ("Zürich", "ZU\u{308}RICH"),
        ("서울", "\u{1109}\u{1165}\u{110b}\u{116e}\u{11af}"),
        ("Hà Nội", "Ha\u{300} No\u{302}\u{323}i"),
        ("DC1", "ＤＣ１"),
        ("Sheffield", "She\u{fb03}eld"),
        ("Gießen", "GIESSEN"),
        ("Βόλος", "ΒΌΛΟΣ"),
        ("Bern", "\u{feff}B\u{ad}e\u{200b}r\u{200d}n\u{200e}"),
        ("eu-west", "eu\u{2013}west"),
        ("St John's", "St John\u{2019}s"),
    ] {
        let error = read(first, second).expect_err(second);
        assert!(error.contains(":4: site ") && error.contains("Unicode form"), "{error}");
    }
    for (first, second) in [("Münster", "Munster"), ("東京", "京都"), ("rack 1-11", "rack 11-1")] {
        read(first, second).unwrap();
    }
}
