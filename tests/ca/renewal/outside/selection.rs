//! Which chain is served, and what a new chain must keep.

use std::fs;

use super::super::{FOUNDING_ROOT, NAME, Site, containing, succeeded};
use super::ROOT;
use crate::support::{Steps, eventually};
use crate::titles::prefixes::APEX;

impl Site {
    /// Has `ROOT.pem` sign `issuer.csr` as `by-ROOT.pem`.
    fn sign_with(&self, root: &str, options: &str) {
        let signer = format!("-CA {root}.pem -CAkey {root}.key -out by-{root}.pem");
        self.openssl(&format!("x509 -req -in issuer.csr {signer} -copy_extensions copy -days 900 {options}")).ok();
    }
}

#[test]
fn the_promised_chain_is_served_with_two_outside_roots() {
    let mut steps = Steps::new();
    let mut site = Site::start(&[]);
    site.make_openssl_root("");
    site.openssl(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-384 -nodes -subj /CN=New -days 3650 -keyout new.key -out new.pem \
         -addext keyUsage=critical,keyCertSign,cRLSign -addext certificatePolicies=critical,2.5.29.32.0",
    )
    .ok();
    site.fetch_new_csr();
    site.sign_with("root", "");
    containing(site.pass_shown("issuer-chain by-root.pem root.pem"), "Timestamps keep the chain of root 0").unwrap();
    site.assert_served(1, (0, FOUNDING_ROOT));

    steps.next("the same chain in other forms");
    site.shell(
        "openssl crl2pkcs7 -nocrl -certfile root.pem -certfile by-root.pem -out p7b; openssl pkcs7 -in p7b -outform der -out der
        sed s/PKCS7/CERTIFICATE/ p7b > relabelled; base64 der > bare; cat by-root.pem root.pem | iconv -t UTF-16 > wide",
    );
    for files in ["p7b", "der", "relabelled", "bare", "wide root.pem", "root.pem by-root.pem"] {
        site.bed.as_operator(0, &format!("new issuer-chain {files}"), &[]).refused("already installed");
    }

    steps.next("a second root, whose chain neither rustls nor earlier releases accept");
    site.sign_with("new", "-sha512");
    site.bed.as_operator(0, "new issuer-chain by-new.pem new.pem", &[]).refused("--allow-incompatible");
    let install_new = "issuer-chain by-new.pem new.pem --allow-incompatible --timestamps";
    let preview = site.pass_shown(install_new);
    for promise in
        ["warning: rustls", "EARLIER TORRENS CLIENTS", "Servers get this chain", "move to the chain of root 2"]
    {
        containing(preview.clone(), promise).unwrap();
    }
    site.bed.stop();
    site.bed.start_again();
    site.issue_under("new.pem", "old.pem");
    site.assert_served(2, (2, "new.pem"));
    containing(site.bed.run("status").out, "root 2: rustls will reject").unwrap();

    steps.next("a rollover in which one CA renames the issuer");
    site.bed.pass("roll-issuer", &[]);
    site.follow("torrens cert issuer-csr");
    site.sign_with("root", "");
    site.sign_with("new", "-subj /CN=Renamed");
    containing(site.pass_shown(install_new), "Issuer 2 waits for a chain from root 1").unwrap();
    eventually("the remedy", || containing(site.bed.run("status").out, "from root 1, unless `retire-root`"));
    site.bed.as_operator(0, "new issuer-chain by-root.pem root.pem --alternate", &[]).refused("the current CSR");
    site.follow("torrens cert issuer-csr");
    site.sign_with("root", "");
    site.bed.pass("issuer-chain by-root.pem root.pem --alternate", &[]);
    site.bed.pass("activate-issuer 2", &[]);
    site.issue_from_new_issuer("old.pem", "chain.pem");
    site.verify("chain.pem", "new.pem", "").ok();
    containing(site.pass_shown("retire-root 2"), "+ the default chain leads to root 1").unwrap();
    site.issue_under(ROOT, "chain.pem");
    site.assert_served(1, (1, ROOT));
}

#[test]
fn constraints_are_compared_as_sets() {
    let site = Site::start(&[]);
    site.add_prefix();
    fs::write(site.bed.file("next.zone"), format!("$ORIGIN 3.0.192.in-addr.arpa.\n{APEX}")).unwrap();
    site.bed.pass("add-zone next.zone --policy policy.toml", &[]);
    eventually("the second zone", || succeeded(site.bed.run("title register 192.0.3.0/27 --key alice.key")));
    site.bed.pass("certified-addresses 192.0.2.0/24", &[]);
    let hidden = format!("hidden.{NAME}");
    site.make_openssl_root(&format!(
        "-addext nameConstraints=permitted;IP:192.0.2.0/255.255.255.128,excluded;DNS:{hidden}"
    ));
    site.fetch_new_csr();
    site.sign_with("root", "");
    let identifier = site.shell("openssl x509 -in by-root.pem -noout -ext subjectKeyIdentifier | tail -1");
    let sign = |constraints: &[&str]| {
        let extensions = format!("subjectKeyIdentifier={identifier}nameConstraints=critical,{}", constraints.join(","));
        fs::write(site.bed.file("ext"), extensions).unwrap();
        site.sign_with("root", "-extfile ext");
    };
    let (zone, no_ipv6) = ("permitted;DNS:names.example", "excluded;IP:::/::");
    let [both, low, high] =
        ["0/255.255.254.0", "0/255.255.255.192", "64/255.255.255.192"].map(|it| format!("permitted;IP:192.0.2.{it}"));
    sign(&[zone, &both, no_ipv6]);
    let preview = site.pass_shown("issuer-chain by-root.pem root.pem");
    for omission in ["it omits 192.0.2.128/25", &format!("it excludes {hidden}")] {
        containing(preview.clone(), omission).unwrap();
    }
    site.issue_under(ROOT, "chain.pem");
    site.issue(&hidden, "hidden.pem").ok();
    site.verify("hidden.pem", FOUNDING_ROOT, "").ok();

    let refusals: [(&[&str], &str); 7] = [
        (&[zone, &low, no_ipv6], "addresses in 192.0.2.64/26"),
        (&[zone, &both, no_ipv6, "excluded;IP:192.0.2.70/255.255.255.255"], "addresses in 192.0.2.70"),
        (&[zone, &both, no_ipv6, "excluded;DNS:bob.names.example"], "names in bob.names.example"),
        (&["permitted;DNS:alice.names.example", &both, no_ipv6], "names in the zone names.example"),
        (&[zone, "permitted;IP:192.0.0.0/255.255.252.0", no_ipv6], "permits addresses in 192.0.0.0/23"),
        (&[zone, &both], "GnuTLS"),
        (&[zone, "excluded;IP:::1/ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"], " more. Have it signed"),
    ];
    for (constraints, cause) in refusals {
        sign(constraints);
        site.bed.as_operator(0, "new issuer-chain by-root.pem root.pem", &[]).refused(cause);
    }
    sign(&[zone, &both, no_ipv6, "excluded;DNS:bob.names.example"]);
    for (options, cause) in [("-subj /CN=old", "its CRLs could pass"), ("-subj /CN=New -extfile ext", "names in bob.")]
    {
        site.sign_with("root", options);
        site.bed.as_operator(0, "new issuer-chain by-root.pem root.pem --allow-incompatible", &[]).refused(cause);
    }
    sign(&[zone, &low, &high, no_ipv6]);
    site.bed.pass("issuer-chain by-root.pem root.pem", &[]);
    site.issue_for(super::ADDRESS).ok();
}
