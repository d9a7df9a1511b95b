//! CAs that rewrite the issuer's identity, first as an alternate and then as the default.

use std::process::{Command, Stdio};

use super::super::{FOUNDING_ROOT, FOUNDING_SHARES, NAME, Site, containing, succeeded};
use super::{ROOT, agent, alternates, obtain};
use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::ports::Ports;
use crate::support::process::Process;

impl Site {
    /// Installs `files` as an alternate, and checks that one certificate has both chains. Returns the preview.
    fn serve_both_chains(&self, files: &str) -> String {
        let (_agent, client) = agent(self);
        let preview = self.pass_shown(&format!("issuer-chain {files} --alternate"));
        containing(preview.clone(), "The holders of root 0 must certify issuer 1").unwrap();
        self.issue_under(FOUNDING_ROOT, "before.pem");
        self.sign("cross", FOUNDING_SHARES, [0, 1, 2]);
        self.bed.pass("activate-issuer 1", &[]);
        let default = eventually("an alternate chain", || {
            Some(obtain(&client)).filter(|chain| !alternates(chain).is_empty()).ok_or_else(String::new)
        });
        assert!(
            self.leads_to(&default, FOUNDING_ROOT) && self.leads_to(&client.post(alternates(&default)[0], ""), ROOT)
        );
        self.issue_under(FOUNDING_ROOT, "own.pem");
        self.assert_accepted(FOUNDING_ROOT, "own.pem", NAME);
        self.assert_served(0, (0, FOUNDING_ROOT));
        preview
    }

    fn serve_as_default(&self, files: &str) {
        self.bed.pass(&format!("issuer-chain {files} --timestamps"), &[]);
        self.issue_under(ROOT, "chain.pem");
        self.assert_accepted(ROOT, "chain.pem", NAME);
        self.assert_served(1, (1, ROOT));
    }
}

#[test]
fn easy_rsa_certifies_the_issuer() {
    let site = Site::start(&[]);
    site.fetch_new_csr();
    let easy_rsa = |script: &str| {
        site.shell(&format!("export PATH=$PATH:/usr/share/easy-rsa EASYRSA_BATCH=1 EASYRSA_ALGO=ec\n{script}"))
    };
    let page = Page::read("docs/operators/outside-root.md");
    let (import, sign) = (page.command("easyrsa import-req"), page.command("easyrsa --copy-ext"));
    easy_rsa(&format!("easyrsa init-pki; easyrsa build-ca nopass; {import}; {sign}"));
    let files = "pki/issued/torrens.crt pki/ca.crt";
    let stock = site.bed.as_operator(0, &format!("new issuer-chain {files}"), &[]);
    containing(stock.err.clone(), "warning: Python 3.13").unwrap();
    stock.ok();

    let critical = page.command("export EASYRSA_EXTRA_EXTS");
    easy_rsa(&format!("{critical}; easyrsa init-pki; easyrsa build-ca nopass; {import}; {sign}; cp pki/ca.crt {ROOT}"));
    site.bed.as_operator(0, &format!("new issuer-chain {files} --alternate"), &[]).refused("--allow-incompatible");
    let preview = site.serve_both_chains(&format!("{files} --allow-incompatible"));
    containing(preview, "SHA-1 subject key identifier").unwrap();
    site.serve_as_default(files);
}

#[test]
#[ignore = "long"]
fn vault_certifies_the_issuer() {
    const PROGRAMS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/clients/bin");
    let (site, ports) = (Site::start(&[]), Ports::take());
    let address = format!("127.0.0.1:{}", ports.base);
    let options = format!("server -dev -dev-no-store-token -dev-root-token-id=test -dev-listen-address={address}");
    let mut server = site.command(Command::new(format!("{PROGRAMS}/vault")), &options);
    let _server = Process::start(server.stdout(Stdio::null()), site.bed.file("vault.log").as_ref());
    let ready = format!("-sSf --noproxy * -H X-Vault-Token:test http://{address}/v1/sys/mounts/secret");
    eventually("Vault", || succeeded(site.run("curl", &ready)));
    site.fetch_new_csr();
    site.shell(&format!(
        "export PATH={PROGRAMS}:$PATH VAULT_ADDR=http://{address} VAULT_TOKEN=test
        vault secrets enable -max-lease-ttl=87600h pki
        vault write -field=certificate pki/root/generate/internal common_name=Vault ttl=87600h > {ROOT}
        {}",
        Page::read("docs/operators/outside-root.md").command("vault write")
    ));
    containing(site.serve_both_chains("issuer.pem root.pem"), "string type").unwrap();
    site.serve_as_default("issuer.pem");
}
