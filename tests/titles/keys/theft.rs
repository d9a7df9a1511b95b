//! The theft procedure of docs/owners/stolen-key.md, with sshd and certbot.

use std::fs;

use super::programs::{ACCOUNTS, is_denied, recipe, ssh};
use super::{ALICE, ssh_key};
use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::namespace::in_namespace;
use crate::support::process::Run;
use crate::support::skip::skip;
use crate::support::testbed::Testbed;
use crate::titles::signing::shell;

/// Runs a script on a machine with no journal. `certbot WHO` uses that person's account, whose key is in `WHO.json`.
fn run(bed: &Testbed, script: &str) -> Run {
    let (state, port) = (tempfile::tempdir().unwrap(), bed.http(0));
    let prelude = format!(
        r#"set -e; export XDG_STATE_HOME={} REQUESTS_CA_BUNDLE=bed/trust/ca.pem; N={ALICE}
        torrens() {{ "$TORRENS" "$@"; }}
        certbot() {{
            who=$1; shift
            command certbot "$@" -n --server https://localhost:{port}/acme/directory \
                --config-dir $who --work-dir $who --logs-dir $who
        }}"#,
        state.path().display()
    );
    shell(bed, &format!("{prelude}\n{script}"))
}

fn order(bed: &Testbed, who: &str) -> Run {
    bed.await_execution(0..1);
    run(bed, &format!("certbot {who} certonly --webroot -w . -d $N --force-renewal"))
}

fn is_locked_out(bed: &Testbed, who: &str) {
    is_denied(login(bed, who), "Permission denied");
    let refused = order(bed, who);
    assert!(refused.code != 0 && refused.err.contains("challenges"), "{refused:?}");
    eventually("a CRL with the certificate", || {
        let verified = verify(bed, who);
        if verified.err.contains("certificate revoked") { Ok(()) } else { Err(format!("{verified:?}")) }
    });
}

fn verify(bed: &Testbed, who: &str) -> Run {
    let chain = format!("{who}/live/$N/fullchain.pem");
    let options = "-crl_check -CRLfile ca.crl -CAfile bed/trust/ca.pem";
    run(bed, &format!("torrens cert crl --out ca.crl; openssl verify {options} -untrusted {chain} {chain}"))
}

fn login(bed: &Testbed, who: &str) -> Run {
    ssh(bed, &format!("-F none -i id_{who}"))
}

/// Configures sshd with the title's current plain pin, which admits the keys of delegates.
fn pin_server(bed: &Testbed) {
    fs::write(
        bed.file("sshd_config"),
        format!("HostKey {}\n{}", bed.file("host"), recipe("SSH logins", &super::pin(bed, super::ALICE))),
    )
    .unwrap();
}

fn follow(bed: &Testbed, page: &str, section: &str) -> String {
    let mut printed = String::new();
    for step in Page::read(format!("docs/owners/{page}.md")).section(section).steps() {
        let out = run(bed, &step.command.replace("$EDITOR", "sed -i -e /192.0.2.66/d -e /thief.example/d")).ok();
        let mut parts = step.output.iter().flat_map(|line| line.split('…'));
        assert!(parts.all(|part| out.contains(part)), "{}: {out}", step.command);
        printed += &out;
    }
    printed
}

fn prepare() -> Testbed {
    let bed = Testbed::start_with_https(&[]);
    for name in ["host", "id_ed25519", "id_thief", "id_contractor"] {
        ssh_key(bed.folder.path(), name, "ed25519");
    }
    fs::write(bed.file("passwd"), ACCOUNTS).unwrap();
    let script = r#"
        for k in alice recovery server thief; do torrens key generate --out $k.key; torrens key show $k.key > $k.pub; done
        mkdir -p torrens-trust/state; cp bed/cluster.toml torrens-trust; chmod -R u=rwX,go=rX torrens-trust passwd
        echo "* $(cat host.pub)" > ssh_known_hosts; touch resolv.conf
        torrens title register $N --key alice.key
        torrens title add $N --key alice.key '@ A 192.0.2.1'
        torrens key publish $N --key alice.key --for ssh-user id_ed25519.pub"#;
    run(&bed, script).ok();
    eventually("HTTPS", || {
        let directory =
            run(&bed, &format!("curl -fsS --cacert bed/trust/ca.pem https://localhost:{}/acme/directory", bed.http(0)));
        if directory.code == 0 { Ok(()) } else { Err(directory.err) }
    });
    let script = "for who in owner thief contractor; do
            certbot $who register --agree-tos --register-unsafely-without-email
            cp $(find $who -name private_key.json) $who.json
        done
        cp owner.json private_key.json";
    run(&bed, script).ok();
    pin_server(&bed);
    bed
}

/// Delegates to `KEY.key`, with which `who` gets a login and a certificate.
fn grant(bed: &Testbed, key: &str, who: &str) {
    let script = format!(
        "torrens title protect $N --key alice.key --delegate {key}.pub=@ --delegate {key}.pub=_validation-persist
         torrens key publish $N --key {key}.key --for ssh-user id_{who}.pub
         torrens title allow-acme $N --key {key}.key --account-key {who}.json"
    );
    run(bed, &script).ok();
    assert_eq!(login(bed, who).ok(), "alice\n");
    order(bed, who).ok();
}

/// An account that passes dns-01 loses its certificate when it or the key that wrote the challenge is removed.
fn challenges_end_too(bed: &Testbed) {
    let hook = r#""$TORRENS" title $1 $CERTBOT_DOMAIN --key server.key "_acme-challenge TXT \"$CERTBOT_VALIDATION\"""#;
    fs::write(bed.file("hook"), hook).unwrap();
    run(bed, "torrens title protect $N --key alice.key --delegate server.pub=_acme-challenge:TXT").ok();
    for holder in ["contractor.json", "server.pub"] {
        let script = format!(
            "certbot contractor certonly -d $N --force-renewal --manual --preferred-challenges dns \
                --manual-auth-hook 'sh hook add' --manual-cleanup-hook 'sh hook remove'
             torrens title access $N --key alice.key --remove {holder}"
        );
        assert!(run(bed, &script).ok().contains("- certificate"), "{holder}");
        is_locked_out(bed, "contractor");
    }
    // After the alias is deleted, the certificate still goes with the key that answered, and with no other.
    fs::write(bed.file("hook"), hook.replace("_acme-challenge", "_auth")).unwrap();
    let script = "torrens title protect $N --key alice.key --delegate server.pub=_auth:TXT --delegate thief.pub=lab
        torrens title add $N --key alice.key '_acme-challenge CNAME _auth'
        certbot contractor certonly -d $N --force-renewal --manual --preferred-challenges dns \
            --manual-auth-hook 'sh hook add' --manual-cleanup-hook 'sh hook remove'
        torrens title remove $N --key alice.key '_acme-challenge CNAME _auth'";
    run(bed, script).ok();
    let remove = |id: &str| run(bed, &format!("torrens title access $N --key alice.key --remove {id}")).ok();
    let (unrelated, answering) = (remove("thief.pub"), remove("server.pub"));
    assert!(!unrelated.contains("- certificate"), "{unrelated}");
    assert!(answering.contains("- certificate") && answering.contains("tell that title's owners"), "{answering}");
    is_locked_out(bed, "contractor");
}

#[test]
fn the_theft_procedure_ends_logins_and_certificates() {
    if !rustix::process::geteuid().is_root() {
        return skip("sshd needs root to run a command as another user");
    } else if !in_namespace("mount") {
        return;
    }
    let bed = prepare();
    grant(&bed, "server", "contractor");
    follow(&bed, "access", "See who has access");
    follow(&bed, "access", "Remove one key");
    assert_eq!(login(&bed, "ed25519").ok(), "alice\n");
    is_locked_out(&bed, "contractor");
    challenges_end_too(&bed);

    grant(&bed, "thief", "thief");
    follow(&bed, "protection", "Lock and recovery keys");
    let script = "torrens title add $N --key alice.key '@ A 192.0.2.66' 'lab NS ns.thief.example.' \
            '_acme-challenge.www CNAME acme.thief.example.'
        torrens title transfer $N --key alice.key --to thief.pub
        torrens title protect $N --key alice.key --no-lock
        torrens title transfer $N --key alice.key --cosigner recovery.pub --to thief.pub > draft";
    run(&bed, script).ok();

    let printed = follow(&bed, "stolen-key", "If the owner key is stolen");
    assert!(printed.contains("- challenge-alias acme.thief.example."), "{printed}");
    is_denied(login(&bed, "ed25519"), "Permission denied");
    pin_server(&bed);
    assert_eq!(login(&bed, "ed25519").ok(), "alice\n");
    is_locked_out(&bed, "thief");
    for attempt in [
        "title allow-acme $N --key thief.key --account-key thief.json",
        "key publish $N --key alice.key --for ssh-user id_thief.pub",
        "title accept $N --key thief.key",
        "title sign draft --key recovery.key --yes",
    ] {
        run(&bed, &format!("torrens {attempt}")).refused("refused");
    }
    order(&bed, "owner").ok();
    verify(&bed, "owner").ok();
    let access = bed.json(&format!("title access {ALICE}"), &[]);
    let kinds: Vec<_> = access["grants"].as_array().unwrap().iter().map(|it| it["kind"].as_str().unwrap()).collect();
    assert_eq!(kinds, ["owner", "lock", "recovery", "acme-account", "ssh-user", "certificate"]);
    assert_eq!(access["pending"], serde_json::json!([]));

    // A key that its holder reports as compromised is not certified again.
    let script = "certbot owner revoke --cert-path owner/live/$N/cert.pem --key-path owner/live/$N/privkey.pem \
            --reason keycompromise --no-delete-after-revoke";
    run(&bed, script).ok();
    assert_eq!(run(&bed, "certbot owner certonly --webroot -w . -d $N --force-renewal --reuse-key").code, 1);
    // Debian 12's certbot fails to print ACME errors.
    run(&bed, "grep badPublicKey owner/letsencrypt.log").ok();
}
