//! `torrens agent`: tools that know nothing of this network change an owner's records, as they are.

use std::fs;
use std::net::Ipv4Addr;

use crate::support::nsupdate;
use crate::support::owner::{NAME, Owner};
use crate::support::pebble::pebble;
use crate::support::process::Run;
use crate::support::testbed::Testbed;
use crate::support::update_input;
use crate::support::{corpus, eventually};

#[test]
fn stock_clients_of_rfc_2136_change_an_owners_records() {
    let owner = Owner::start(&["--misbehave", "0"], &["--name", NAME]);
    let is_refused = |run: Run, code: &str| {
        assert!(run.code != 0 && (run.out.clone() + &run.err).contains(code), "{code}: {run:?}");
    };

    // Without a zone, nsupdate looks for the SOA record.
    let take = format!("prereq nxdomain www.{NAME}\nupdate add www.{NAME} 300 A 192.0.2.7");
    owner.update("nsupdate", "", &take).ok();
    assert_eq!(owner.records(), [format!("www.{NAME}. 300 IN A 192.0.2.7")]);
    assert_eq!(owner.dig(&format!("+short www.{NAME}")), "192.0.2.7\n");
    is_refused(owner.update("nsupdate", "", &take), "YXDOMAIN");
    is_refused(owner.update("nsupdate", "-v", &format!("prereq yxrrset www.{NAME} TXT\n{take}")), "NXRRSET");
    is_refused(owner.update("nsupdate", "", "update add www.names.example 300 A 192.0.2.7"), "REFUSED");
    is_refused(owner.update("nsupdate", "", "update add bob.names.example 300 A 192.0.2.7"), "REFUSED");
    is_refused(owner.update("nsupdate", "", "zone example.org\nupdate add www.example.org 300 A 192.0.2.7"), "NOTAUTH");
    let strange = "-y hmac-sha256:torrens-agent:MDEyMzQ1Njc4OWFiY2RlZg==";
    is_refused(owner.update_with("nsupdate", strange, &format!("zone names.example\n{take}")), "NOTAUTH");
    is_refused(owner.update_with("nsupdate", "", &format!("zone names.example\n{take}")), "REFUSED");

    // The name as a zone of its own; and two updates at a time, neither of which gets lost.
    let zone = format!("zone {NAME}.\norigin {NAME}.");
    owner.update("knsupdate", "", &format!("{zone}\ndel www A\nadd @ 60 MX 10 mail\nadd @ 60 MX 20 mail2")).ok();
    std::thread::scope(|scope| {
        for text in ["one", "two"] {
            let lines = format!("zone names.example\nupdate add _acme-challenge.{NAME} 60 TXT {text}");
            let owner = &owner;
            scope.spawn(move || owner.update("nsupdate", "-v", &lines).ok());
        }
    });
    let expected = [
        format!("{NAME}. 60 IN MX 10 mail.{NAME}."),
        format!("{NAME}. 60 IN MX 20 mail2.{NAME}."),
        format!("_acme-challenge.{NAME}. 60 IN TXT \"one\""),
        format!("_acme-challenge.{NAME}. 60 IN TXT \"two\""),
    ];
    assert_eq!(owner.records(), expected);

    // Tools that compare first transfer the zone, whichever they take for it.
    let key = owner.file("nsupdate.key");
    for zone in [NAME, "names.example"] {
        let transferred = owner.dig(&format!("-k {key} +noall +answer {zone} AXFR"));
        let squeezed: Vec<String> =
            transferred.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let is_there = |line: &String| squeezed.contains(line);
        assert!(expected.iter().all(is_there), "{transferred}");
        assert!(
            squeezed[0].starts_with(&format!("{zone}. ")) && Some(&squeezed[0]) == squeezed.last(),
            "{transferred}"
        );
        assert!(squeezed[0].contains(" IN SOA "), "{transferred}");
    }
    assert!(owner.dig(&format!("{NAME} AXFR")).contains("Transfer failed"));
}

/// nsupdate sends the same datagram every three seconds until it hears something.
#[test]
fn a_datagram_that_is_sent_again_is_one_update() {
    let owner = Owner::start(&[], &[]);
    let lines = format!("zone names.example\nupdate add {NAME} 60 TXT once");
    let datagram = nsupdate::datagram(owner.bed.folder.path(), &owner.file("nsupdate.key"), &lines);
    let tool = nsupdate::socket();

    let answer = || {
        let mut answer = vec![0; 4096];
        let length = tool.recv(&mut answer).unwrap();
        answer.truncate(length);
        answer
    };
    (0..3).for_each(|_| _ = tool.send_to(&datagram, (Ipv4Addr::LOCALHOST, owner.port)).unwrap());
    let first = answer();
    assert_eq!((&first[..2], first[3] & 0xf), (&datagram[..2], 0));
    tool.send_to(&datagram, (Ipv4Addr::LOCALHOST, owner.port)).unwrap();
    assert_eq!(answer(), first, "an answer that got lost is sent again");
    // The owner removes it; whoever has recorded the datagram does not bring it back.
    owner.bed.run(&format!("title set {NAME} --key alice.key --delete @ TXT")).ok();
    tool.send_to(&datagram, (Ipv4Addr::LOCALHOST, owner.port)).unwrap();
    assert_eq!(answer(), first);
    assert_eq!(owner.records(), [""; 0]);
    let sequence = owner.bed.json(&format!("title show {NAME}"), &[])["title"]["sequence"].as_u64();
    assert_eq!(sequence, Some(2), "registered, set, deleted");
}

/// Stock clients, a stock authority, and a name of ours: no code of ours but the agent is in it.
#[test]
fn certbot_and_lego_get_certificates_of_a_public_authority_through_the_agent() {
    let owner = Owner::start(&[], &[]);
    let bed = &owner.bed;
    let authority = bed.ports.base + 17;
    let _pebble = pebble(bed, authority);
    let trusted = bed.path("pebble.pem");
    let server = format!("--server https://localhost:{authority}/dir");

    let certbot = format!("--config-dir cb --work-dir cb --logs-dir cb {server} --non-interactive");
    eventually("an account with Pebble", || {
        let mut register = owner.tool("certbot", &format!("register {certbot} --agree-tos -m alice@example.org"));
        let run = Run::of(register.env("REQUESTS_CA_BUNDLE", &trusted));
        if run.code == 0 { Ok(()) } else { Err(format!("{run:?}")) }
    });
    // Both names have their record at the same place.
    let plugin = format!(
        "--dns-rfc2136 --dns-rfc2136-credentials {} --dns-rfc2136-propagation-seconds 0 -d {NAME} -d *.{NAME}",
        owner.file("certbot.ini")
    );
    let mut issue = owner.tool("certbot", &format!("certonly {certbot} {plugin}"));
    Run::of(issue.env("REQUESTS_CA_BUNDLE", &trusted)).ok();
    let chain = fs::read_to_string(bed.file(&format!("cb/live/{NAME}/fullchain.pem"))).unwrap();
    assert!(chain.contains("BEGIN CERTIFICATE"));

    let lego = format!(
        "{server} --accept-tos --email alice@example.org --dns rfc2136 --dns.disable-cp --dns.resolvers 127.0.0.1:{} \
         --domains www.{NAME} --path lego run",
        owner.port
    );
    let mut lego = owner.tool("lego", &lego);
    let variables = fs::read_to_string(owner.file("lego.env")).unwrap();
    lego.envs(variables.lines().filter_map(|line| line.split_once('='))).env("LEGO_CA_CERTIFICATES", &trusted);
    Run::of(&mut lego).ok();
    let chain = fs::read_to_string(bed.file(&format!("lego/certificates/www.{NAME}.crt"))).unwrap();
    assert!(chain.contains("BEGIN CERTIFICATE"));
    assert_eq!(owner.records(), [""; 0], "clients take their records away again");
}

#[test]
fn no_message_of_the_corpus_or_like_it_breaks_the_reading_of_updates() {
    corpus::replay("update_message", 2_000, update_input::update_message);
}

/// What is stolen with such a server is its challenges.
#[test]
fn a_server_needs_no_more_than_a_key_for_its_challenges() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    let server = bed.key("server");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    bed.run(&format!("title protect {NAME} --key alice.key --delegate {server}=_acme-challenge:TXT")).ok();
    let server = Owner::with_key(bed, "server.key", &["--name", NAME]);
    server.update("nsupdate", "", &format!("update add _acme-challenge.{NAME} 60 TXT x")).ok();
    assert_eq!(server.records(), [format!("_acme-challenge.{NAME}. 60 IN TXT \"x\"")]);
    let run = server.update("nsupdate", "", &format!("update add www.{NAME} 60 A 192.0.2.66"));
    assert!(run.code != 0 && run.err.contains("REFUSED"), "{run:?}");
}

/// `knsupdate` sends this update as one datagram of over 4,096 bytes, and `dig` verifies the TSIG of each message.
#[test]
fn a_large_update_is_transferred_in_several_signed_messages() {
    let owner = Owner::start(&[], &[]);
    let text = "a".repeat(200);
    let records: Vec<String> = (0..80).map(|n| format!("add h{}.{NAME}. 60 TXT {n}{text}", n % 2)).collect();
    owner.update("knsupdate", "", &format!("zone {NAME}.\n{}", records.join("\n"))).ok();
    let transfer = owner.dig(&format!("-k {} {NAME} AXFR", owner.file("nsupdate.key")));
    assert_eq!(transfer.matches(&text).count(), 80, "{transfer}");
    assert!(transfer.matches("hmac-sha256").count() > 1, "{transfer}");
    assert!(!transfer.contains("verify") && !transfer.contains("WARNING"), "{transfer}");
}
