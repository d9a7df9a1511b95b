//! Stock X.509 verifiers. Each reads a directory with `ca.pem`, `issuer.pem`, `leaf.pem`, `chain.pem` and `server.key`.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::browser::Browser;

pub fn openssl_may_fail(dir: &Path, arguments: &[&str]) -> Output {
    Command::new("openssl").current_dir(dir).args(arguments).output().expect("openssl is installed (apt-packages)")
}

pub fn openssl(dir: &Path, arguments: &[&str]) -> Output {
    let output = openssl_may_fail(dir, arguments);
    assert!(output.status.success(), "openssl {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    output
}

/// What each client says of the chain in the folder, as a server on loopback presents it, or as it lies there.
#[derive(Debug, PartialEq, Eq)]
pub struct Verdicts {
    openssl: bool,
    curl: bool,
    rustls: bool,
    gnutls: bool,
    nss: bool,
    python: bool,
    chromium: bool,
}

impl Verdicts {
    /// `browser` must trust the directory's `ca.pem`.
    pub async fn of(dir: &Path, host: &str, browser: &mut Browser) -> Self {
        let port = serve(dir).await;
        let chromium = chromium_accepts(browser, host, port);
        Self {
            openssl: openssl_accepts(dir, host),
            curl: curl_accepts(dir, host, port).await,
            rustls: rustls_accepts(dir, host, port).await,
            gnutls: gnutls_accepts(dir, host),
            nss: nss_accepts(dir),
            python: python_accepts(dir, host),
            chromium,
        }
    }

    const fn all(accepts: bool) -> Self {
        Self {
            openssl: accepts,
            curl: accepts,
            rustls: accepts,
            gnutls: accepts,
            nss: accepts,
            python: accepts,
            chromium: accepts,
        }
    }
}

pub const ACCEPTED: Verdicts = Verdicts::all(true);
pub const REFUSED: Verdicts = Verdicts::all(false);

pub fn chromium_accepts(browser: &mut Browser, host: &str, port: u16) -> bool {
    let refusal = browser.refusal(&format!("https://{host}:{port}/"));
    assert!(refusal.iter().all(|why| why.starts_with("net::ERR_CERT_")), "{refusal:?}");
    if refusal.is_none() {
        browser.shows(&["hello"]);
    }
    refusal.is_none()
}

/// What a program says to standard output.
pub fn python(dir: &Path, arguments: &[&str]) -> String {
    let python = concat!(env!("CARGO_TARGET_TMPDIR"), "/python/bin/python");
    let output = Command::new(python).current_dir(dir).args(arguments).output().expect("`.ci/setup tests` installs it");
    assert!(!output.stdout.is_empty() || output.stderr.is_empty(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// With the package `cryptography` from PyPI: that of Debian 12 verifies nothing yet.
fn python_accepts(dir: &Path, host: &str) -> bool {
    const VERIFY: &str = "
import sys
from cryptography import x509
from cryptography.x509 import verification
read = lambda path: x509.load_pem_x509_certificate(open(path, 'rb').read())
policy = verification.PolicyBuilder().store(verification.Store([read('ca.pem')]))
try:
    policy.build_server_verifier(x509.DNSName(sys.argv[1])).verify(read('leaf.pem'), [read('issuer.pem')])
    print('good')
except verification.VerificationError as error:
    print('bad:', error)
";
    let words = python(dir, &["-c", VERIFY, host]);
    // For its names, as with OpenSSL.
    assert!(words.starts_with("good") || words.contains("name constraint"), "{words}");
    words.starts_with("good")
}

pub fn gnutls_accepts(dir: &Path, host: &str) -> bool {
    let verify = ["--verify", "--load-ca-certificate", "ca.pem", "--infile", "chain.pem", "--verify-hostname", host];
    let output = Command::new("certtool").current_dir(dir).args(verify).output().expect("certtool is installed");
    let words = String::from_utf8_lossy(&output.stdout);
    assert!(words.contains("Chain verification output:"), "{output:?}");
    output.status.success()
}

/// As browsers made of it do, but for the host: its names are held against the authority's constraints alone.
fn nss_accepts(dir: &Path) -> bool {
    let run = |program: &str, words: &str| {
        let output = Command::new(program).current_dir(dir).args(words.split(' ')).output();
        output.expect("the tools of NSS are installed")
    };
    if !dir.join("nss").exists() {
        std::fs::create_dir(dir.join("nss")).unwrap();
        assert!(run("certutil", "-N -d sql:nss --empty-password").status.success());
        assert!(run("certutil", "-A -d sql:nss -n ca -t CT,, -i ca.pem").status.success());
    }
    // For a server.
    let output = run("vfychain", "-pp -u 1 -d sql:nss -a leaf.pem -a issuer.pem");
    let words = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(words.contains("Chain is good") || words.contains("Chain is bad"), "{words}");
    output.status.success()
}

fn openssl_accepts(dir: &Path, host: &str) -> bool {
    let verify = ["verify", "-x509_strict", "-purpose", "sslserver", "-verify_hostname", host];
    let output =
        openssl_may_fail(dir, &[&verify[..], &["-CAfile", "ca.pem", "-untrusted", "issuer.pem", "leaf.pem"]].concat());
    let words = String::from_utf8_lossy(&output.stderr);
    // Refused for its names, and for nothing else that would hide them.
    let by_name = words.contains("subtree violation") || words.contains("invalid name syntax");
    assert!(output.status.success() || by_name, "{words}");
    output.status.success()
}

pub async fn curl_accepts(dir: &Path, host: &str, port: u16) -> bool {
    let mut curl = tokio::process::Command::new("curl");
    curl.args(["--silent", "--show-error", "--noproxy", "*", "--cacert"]).arg(dir.join("ca.pem"));
    curl.args(["--resolve", &format!("{host}:{port}:127.0.0.1"), &format!("https://{host}:{port}/")]);
    let output = curl.output().await.expect("curl is installed (apt-packages)");
    // 60: the peer's certificate cannot be authenticated.
    assert!(matches!(output.status.code(), Some(0 | 60)), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.success(), output.stdout == b"hello");
    output.status.success()
}

pub async fn rustls_accepts(dir: &Path, host: &str, port: u16) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(dir.join("ca.pem")).unwrap()).unwrap();
    let provider = torrens_dns::tls::provider();
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let server = ServerName::try_from(host.to_string()).unwrap();
    match TlsConnector::from(Arc::new(config)).connect(server, stream).await {
        Ok(_) => true,
        Err(error) => {
            let error = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
            assert!(matches!(error, Some(rustls::Error::InvalidCertificate(_))), "{error:?}");
            false
        }
    }
}

/// A TLS server with the chain and the key in the folder, which says hello; its port.
pub async fn serve(dir: &Path) -> u16 {
    let chain = CertificateDer::pem_file_iter(dir.join("chain.pem")).unwrap().map(Result::unwrap).collect();
    let key = PrivateKeyDer::from_pem_file(dir.join("server.key")).unwrap();
    let provider = torrens_dns::tls::provider();
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth().with_single_cert(chain, key).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let Ok(mut stream) = acceptor.accept(stream).await else { return };
                let mut request = [0; 4096];
                let _ = stream.read(&mut request).await;
                let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nConnection: close\r\n\r\nhello";
                let _ = stream.write_all(answer).await;
                let _ = stream.shutdown().await;
            });
        }
    });
    port
}

/// The findings of pkilint's `pkix_cert` or `crl` linter, down to notices.
pub fn pkilint(dir: &Path, linter: &str, file: &str) -> String {
    let module = format!("pkilint.bin.lint_{linter}");
    let options: &[&str] = if linter == "crl" { &["-t", "CRL", "-p", "PKIX"] } else { &[] };
    python(dir, &[&["-m", &module, "lint", "-s", "NOTICE"], options, &[file]].concat()).trim().to_owned()
}
