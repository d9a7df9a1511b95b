//! The recipes in docs/relying, with OpenSSH, Git and OpenSSL.

use std::fs;
use std::process::{Command, Stdio};

use super::{ALICE, LOOKUP, as_alice, lookup, pin, shell, signed_pin, ssh_key, testbed};
use crate::support::dns::Unbound;
use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::namespace::in_namespace;
use crate::support::process::{Process, Run};
use crate::support::skip::skip;
use crate::support::testbed::Testbed;

const HOST: &str = "git.alice.names.example";
pub(super) const ACCOUNTS: &str = "root:*:0:0::/nonexistent:/bin/sh\nsshd:*:900:900::/run/sshd:/bin/false\n\
                                   torrens-lookup:*:901:901::/nonexistent:/bin/false\nalice:*:902:902::/:/bin/sh\n";

#[test]
fn stock_programs_use_published_keys() {
    if !rustix::process::geteuid().is_root() {
        skip("sshd needs root to run a command as another user");
    } else if in_namespace("net") {
        Run::of(Command::new("ip").args(["link", "set", "lo", "up"])).ok();
        let bed = testbed();
        let conf = bed.text("trust/unbound.conf").replace(&format!("port: {}\n", bed.ports.base + 10), "port: 53\n");
        let conf = conf + "server:\n  cache-max-ttl: 0\n  cache-max-negative-ttl: 0\n";
        let unbound = Unbound::start_with(&bed, "unbound.conf", &conf, 53);
        // After this change, clients save a configuration in their state directory.
        let zone =
            "$ORIGIN other.example.\n@ 300 SOA ns.example.org. hostmaster 1 3h 1h 2w 5m\n@ 300 NS ns.example.org.\n";
        fs::write(bed.file("other.example.zone"), zone).unwrap();
        bed.pass("add-zone other.example.zone", &[]);
        bed.run("title register other.names.example --key alice.key").ok();
        let pins = [signed_pin(&bed, "alice.key"), pin(&bed, "other.names.example")];
        signatures(&bed, &pins);
        dane(&bed, &unbound, &pins);
        logins(&bed, &pins[0]);
    }
}

/// A section's configuration. sshd accepts the program only in directories that belong to root, such as `/run`.
pub(super) fn recipe(section: &str, pin: &str) -> String {
    let page = Page::read("docs/relying/ssh.md").section(section);
    let (_, text) = page.blocks().find(|(language, _)| *language == "text").unwrap();
    text.replace("/usr/bin/torrens key lookup", &format!("/run/torrens {LOOKUP}"))
        .replace("/var/lib/", "/run/")
        .replace("torrens-signed-pin:…", pin)
}

/// Runs a section's lookup, which fills the file that its other commands read.
fn look_up(bed: &Testbed, section: &Page, pin: &str) -> Run {
    let command = section
        .command("torrens")
        .replace("torrens key lookup", &format!("{} {LOOKUP}", env!("CARGO_BIN_EXE_torrens")))
        .replace("/var/lib/torrens-trust/state", ".")
        .replace("/var/lib/torrens-trust", "bed")
        .replace("torrens-signed-pin:…", pin);
    shell(bed.folder.path(), &command)
}

pub(super) fn ssh(bed: &Testbed, options: &str) -> Run {
    ssh_to(bed, options, HOST)
}

/// Runs ssh and sshd in a mount namespace with accounts and a resolver of its own.
fn ssh_to(bed: &Testbed, options: &str, host: &str) -> Run {
    let script = format!(
        "mount --bind passwd /etc/passwd; mount -t tmpfs -o mode=755 tmpfs /run
         mkdir /run/sshd; cp -a torrens-trust /run; touch /run/torrens; mount --bind {} /run/torrens
         mount -t tmpfs tmpfs /etc/ssh; cp ssh_known_hosts /etc/ssh
         mount --bind resolv.conf /etc/resolv.conf || install -D resolv.conf /run/systemd/resolve/stub-resolv.conf
         ssh -o BatchMode=yes -o \"ProxyCommand=$(command -v sshd) -ie -f $PWD/sshd_config\" {options} alice@{host} id -un",
        env!("CARGO_BIN_EXE_torrens")
    );
    fs::write(bed.file("login"), script).unwrap();
    shell(bed.folder.path(), "unshare --mount sh -e login")
}

#[track_caller]
pub(super) fn is_denied(run: Run, why: &str) {
    assert!(run.code == 255 && run.err.contains(why), "{run:?}");
}

/// Publishes a key without an endorsement, which is all that colluding replicas can do.
fn plant(bed: &Testbed, purpose: &str, name: &str) {
    let key = fs::read_to_string(bed.file(&format!("{name}.pub"))).unwrap().replace(" comment\n", "");
    bed.run_with(&format!("title add {ALICE} --key alice.key --apply-access"), &[&format!("_{purpose} TXT \"{key}\"")])
        .ok();
    assert!(lookup(bed, ALICE, &format!("{purpose} --pin {}", pin(bed, ALICE))).ok().contains(&key));
}

fn logins(bed: &Testbed, pin: &str) {
    let folder = bed.folder.path();
    for (name, kind) in [("host", "ed25519"), ("laptop", "ecdsa"), ("desktop", "rsa -b 2048")] {
        ssh_key(folder, name, kind);
    }
    for (file, text) in [
        ("passwd", ACCOUNTS.to_owned()),
        ("resolv.conf", "nameserver 127.0.0.1\noptions edns0 trust-ad\n".into()),
        ("sshd_config", format!("HostKey {}\n{}", bed.file("host"), recipe("SSH logins", pin))),
        ("pinned", format!("Host early\nHostName {HOST}\n{}Host late\nHostName {HOST}\n", recipe("SSH host keys", pin))),
        ("lax", format!("Include {}\nHost * !late\nStrictHostKeyChecking no\n", bed.file("pinned"))),
        ("ssh_known_hosts", format!("* {}", fs::read_to_string(bed.file("host.pub")).unwrap())),
        ("sshfp", "VerifyHostKeyDNS yes\nStrictHostKeyChecking yes\nUserKnownHostsFile /dev/null\nGlobalKnownHostsFile /dev/null\n".into()),
    ] {
        fs::write(bed.file(file), text).unwrap();
    }
    eventually("a saved configuration", || {
        // Root's umask must not lock the lookup account out.
        let refresh = "trust refresh --cluster bed/cluster.toml --state torrens-trust/state";
        shell(folder, &format!("umask 077; {} {refresh}", env!("CARGO_BIN_EXE_torrens"))).ok();
        let run = shell(folder, "ls torrens-trust/state/*.configuration");
        if run.code == 0 { Ok(()) } else { Err(run.err) }
    });
    shell(folder, "cp bed/cluster.toml torrens-trust; chmod u=rwX,go=rX torrens-trust torrens-trust/* passwd").ok();
    let host_key =
        |verb: &str, file: &str| bed.run(&format!("key {verb} {HOST} --key alice.key --for ssh-host {file}")).ok();
    as_alice(bed, "key publish", "--for ssh-user laptop.pub desktop.pub").ok();

    host_key("publish", "laptop.pub");
    for config in ["pinned", "sshfp"] {
        is_denied(ssh(bed, &format!("-F {config} -i laptop")), "Host key verification failed");
    }
    // The machine's known_hosts has the server's key, so a spelling that escapes the recipe would log in.
    let spellings = [HOST, &HOST.to_uppercase(), "early", "late"];
    for host in spellings.into_iter().chain([&*format!("{HOST}.")]) {
        is_denied(ssh_to(bed, "-F lax -i laptop", host), "Host key verification failed");
    }
    host_key("publish", "host.pub");
    for host in spellings {
        assert_eq!(ssh_to(bed, "-F lax -i laptop", host).ok(), "alice\n");
    }
    as_alice(bed, "key publish", "--for signing signer.pub").ok();
    is_denied(ssh(bed, "-F pinned -i signer"), "Permission denied");
    eventually("a login that relies on SSHFP", || {
        let run = ssh(bed, "-F sshfp -i laptop");
        if run.out == "alice\n" { Ok(()) } else { Err(run.err) }
    });
    assert_eq!(ssh(bed, "-F pinned -i laptop").ok(), "alice\n");
    as_alice(bed, "key withdraw", "--for ssh-user laptop.pub").ok();
    is_denied(ssh(bed, "-F pinned -i laptop"), "Permission denied");
    assert_eq!(ssh(bed, "-F pinned -i desktop -p 2222").ok(), "alice\n");

    // All four replicas report this key, but no owner has vouched for it.
    plant(bed, "ssh-user", "signer");
    is_denied(ssh(bed, "-F pinned -i signer"), "Permission denied");
    assert_eq!(ssh(bed, "-F pinned -i desktop").ok(), "alice\n");

    // Without the configuration, the lookup would trust the founding members.
    shell(folder, "chmod go-r torrens-trust/state/*.configuration").ok();
    is_denied(ssh(bed, "-F pinned -i desktop"), "Permission denied");
    shell(folder, "chmod go+r torrens-trust/state/*.configuration").ok();

    change_the_owner_key(bed, pin);
    bed.run(&format!("key withdraw {HOST} --key next.key --for ssh-host host.pub")).ok();
    is_denied(ssh(bed, "-F pinned -i desktop"), "Host key verification failed");
    bed.key("bob");
    bed.run(&format!("title rekey {ALICE} --key next.key --new-key bob.key")).ok();
    is_denied(ssh(bed, "-F pinned -i desktop"), "pin-mismatch");
    is_denied(ssh(bed, "-F sshfp -o VerifyHostKeyDNS=no -o StrictHostKeyChecking=no -i desktop"), "Permission denied");
}

/// Follows the procedure, and logs in after each step.
fn change_the_owner_key(bed: &Testbed, old: &str) {
    let steps = Page::read("docs/relying/pins.md").section("Change the owner key");
    let run = |command: &str| {
        bed.run(&steps.command(&format!("torrens {command}"))["torrens ".len()..].replace("id_ed25519", "desktop"))
    };
    let log_in_with = |pins: &str| {
        fs::write(bed.file("sshd_config"), format!("HostKey {}\n{}", bed.file("host"), recipe("SSH logins", pins)))
            .unwrap();
        fs::write(bed.file("pinned"), recipe("SSH host keys", pins)).unwrap();
        assert_eq!(ssh(bed, "-F pinned -i desktop").ok(), "alice\n", "{pins}");
    };
    assert!(steps.command("torrens key generate").ends_with("--post-quantum --out next.key"));
    bed.generate_key("next", "--post-quantum");
    run("key publish").ok();
    let missed = as_alice(bed, "title rekey", "--new-key next.key --dry-run").err;
    let host_key = &super::fingerprint(bed.folder.path(), "host")[..15];
    assert!(missed.contains(host_key) && !missed.contains("ssh-user"), "{missed}");
    bed.run(&format!("key publish {HOST} --key alice.key --key next.key --for ssh-host host.pub laptop.pub")).ok();
    log_in_with(old);
    let new = run("key pin").ok().trim().to_owned();
    let both = format!("{old} --pin {new}");
    log_in_with(&both);
    let rekey = run("title rekey");
    assert!(rekey.code == 0 && !rekey.err.contains(host_key), "{rekey:?}");
    log_in_with(&both);
    log_in_with(&new);
}

fn signatures(bed: &Testbed, [pin, wrong_pin]: &[String; 2]) {
    let folder = bed.folder.path();
    for name in ["signer", "other"] {
        ssh_key(folder, name, "ed25519");
    }
    let sign = "git init -q; git -c user.name=Alice -c user.email=alice@example.org -c gpg.format=ssh \
                -c user.signingKey=signer commit -q -S --allow-empty -m first
                echo data > release.tar; ssh-keygen -Y sign -f signer -n file release.tar";
    shell(folder, sign).ok();
    let recipe = Page::read("docs/relying/signatures.md").section("Verify a signature");
    plant(bed, "signing", "signer");
    for (verb, keys, pinned, is_valid) in [
        ("publish", "signing other.pub", pin, false),
        ("publish", "ssh-user signer.pub", pin, false),
        ("publish", "signing signer.pub", pin, true),
        ("withdraw", "ssh-user signer.pub", wrong_pin, false),
        ("withdraw", "signing signer.pub", pin, false),
    ] {
        as_alice(bed, &format!("key {verb}"), &format!("--for {keys}")).ok();
        assert_eq!(look_up(bed, &recipe, pinned).code == 0, pinned == pin);
        for program in ["git", "ssh-keygen"] {
            let run = shell(folder, &format!("{} 2>&1", recipe.command(program)));
            assert_eq!(
                (run.code == 0, run.out.contains(&format!("signature for {ALICE}"))),
                (is_valid, is_valid),
                "{run:?}"
            );
        }
    }

    let own_list = format!("git clone -q . clone; cd clone; echo {ALICE} $(cat ../signer.pub) > allowed_signers");
    shell(folder, &own_list).ok();
    assert_ne!(shell(folder, &format!("cd clone; {}", recipe.command("git"))).code, 0, "the repository's own list");

    let commit = "git -c user.name=Other -c user.email=other@example.org commit -q --allow-empty -m other";
    let with_openpgp = format!(
        "trap 'gpgconf --kill gpg-agent' EXIT; gpg --batch --passphrase '' --quick-generate-key other@example.org ed25519
         {commit} -Sother@example.org; git verify-commit HEAD"
    );
    for (forgery, program) in [
        (commit, "git"),
        (&with_openpgp, "git"),
        ("rm *.sig; ssh-keygen -Y sign -f other -n git release.tar", "ssh-keygen"),
        ("rm *.sig; ssh-keygen -Y sign -f other -n file release.tar; echo more >> release.tar", "ssh-keygen"),
    ] {
        shell(folder, forgery).ok();
        assert_ne!(shell(folder, &recipe.command(program)).code, 0, "{forgery}");
    }
}

fn dane(bed: &Testbed, unbound: &Unbound, [pin, wrong_pin]: &[String; 2]) {
    let folder = bed.folder.path();
    for name in ["served", "spare"] {
        let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key");
        shell(folder, &format!("openssl req -x509 {key} -subj /CN={ALICE} -out {name}.pem")).ok();
    }
    let mut server = Command::new("openssl");
    server.args("s_server -www -accept 127.0.0.1:443 -cert served.pem -key served.key".split(' '));
    let _server = Process::start(server.current_dir(folder).stdout(Stdio::null()), &folder.join("openssl.log"));
    let recipe = Page::read("docs/relying/tls.md").section("DANE");
    let command = recipe.command("sed").replace(&format!("{ALICE}:443"), "127.0.0.1:443");
    // The certificate is also trusted as a root, so only the TLSA records can reject it.
    let command = format!("export SSL_CERT_FILE=served.pem; {command}");
    let connect = || {
        look_up(bed, &recipe, pin).ok();
        shell(folder, &command)
    };
    as_alice(bed, "key publish", "--for tls served.pem spare.pem").ok();
    eventually("a verified connection", || {
        let run = connect();
        if run.code == 0 && run.out.contains("DANE TLSA 3 1 1") { Ok(()) } else { Err(format!("{run:?}")) }
    });
    eventually("signed TLSA records", || {
        let reply = unbound.ask(&format!("_443._tcp.{ALICE}"), "TLSA");
        if reply.is_authentic() && reply.data("TLSA").len() == 2 { Ok(()) } else { Err(format!("{reply:?}")) }
    });
    assert!(look_up(bed, &recipe, wrong_pin).code != 0 && shell(folder, &command).code != 0);
    lookup(bed, ALICE, "tls --port 25").refused("no-such-key");
    as_alice(bed, "key withdraw", "--for tls --port 25 served.pem").refused("no-such-key");
    as_alice(bed, "key withdraw", "--for tls served.pem").ok();
    let run = connect();
    assert!(run.code != 0 && run.err.contains("matching DANE TLSA records"), "{run:?}");
}
