//! The kinds of `torrens proposal new` that put the issuing CA under an outside root.

use std::path::{Path, PathBuf};

use data_encoding::BASE64;

use crate::cli::support::output::Failure;
use torrens_client::input::{self, InputError};
use torrens_client::local_time;
use torrens_core::text::{self, pem};
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::{IssuerChain, IssuerCsr};
use torrens_registry::internal::{CaCertificate, ChainInstallation, arrange_chain, unpack_certificates};
use torrens_registry::limits::OUTSIDE_CLOCK_SKEW_S;

/// Some CAs label PKCS #7 as a certificate, so the content decides.
const LABELS: [&str; 6] =
    ["CERTIFICATE", "X509 CERTIFICATE", "CERTIFICATE CHAIN", "PKCS7", "PKCS #7 SIGNED DATA", "CMS"];

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The issuing CA's threshold key signs a CSR that asks for a CA certificate, name-constrained to the cluster's zones and
prefixes. During a rollover, the new issuer signs it. It requires protocol version 16.

Example:
  torrens proposal new issuer-csr
  torrens cert issuer-csr --out issuer.csr")]
pub struct CsrArgs {}

impl CsrArgs {
    pub fn change(self) -> Change {
        Change::IssuerCsr(IssuerCsr)
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
ACME, `torrens cert issue` and the replicas' HTTPS then serve this chain. The cluster refuses an invalid one, and the
proposal names the clients that would reject a valid one. The holder of the outside root can issue any
certificate that the root permits.

Examples:
  torrens proposal new issuer-chain chain.pem
  torrens proposal new issuer-chain issuer.pem root.pem --alternate")]
pub struct ChainArgs {
    /// The issuer's certificate, any intermediates and the root, in any order: PEM, DER or PKCS #7
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Offer the chain as an ACME alternate, and keep the current default
    #[arg(long)]
    alternate: bool,
    /// Accept an issuer certificate that permits names or addresses outside the cluster's zones
    #[arg(long)]
    allow_unconstrained: bool,
    /// Accept a chain that Torrens clients and agents of earlier releases cannot use; requires protocol version 17
    #[arg(long)]
    allow_incompatible: bool,
    /// Put this chain in timestamps, instead of the cluster's own; requires protocol version 17
    #[arg(long)]
    timestamps: bool,
}

impl ChainArgs {
    pub fn change(self) -> Result<Change, Failure> {
        let files = self.files.iter().map(|path| certificates_in(path));
        let certificates = arrange_chain(files.collect::<Result<Vec<_>, _>>()?.concat());
        let (is_alternate, allows_unconstrained) = (self.alternate, self.allow_unconstrained);
        let chain = IssuerChain { certificates, is_alternate, allows_unconstrained };
        let (allows_incompatible, is_for_time_stamps) = (self.allow_incompatible, self.timestamps);
        Ok(match allows_incompatible || is_for_time_stamps {
            true => Change::ChainInstallation(ChainInstallation { chain, allows_incompatible, is_for_time_stamps }),
            false => Change::IssuerChain(chain),
        })
    }
}

fn certificates_in(file: &Path) -> Result<Vec<Vec<u8>>, InputError> {
    let unpack = |der: &[u8]| Some(Vec::from_iter(unpack_certificates(der)?.into_iter().map(<[u8]>::to_vec)));
    let bytes = input::read(file)?;
    let text = text::decode_lossy(&bytes);
    let base64 = || unpack(&BASE64.decode(text.split_whitespace().collect::<String>().as_bytes()).ok()?);
    let mut blocks = pem::blocks(&text).peekable();
    let mut certificates =
        if blocks.peek().is_none() { unpack(&bytes).or_else(base64) } else { None }.unwrap_or_default();
    for block in blocks.filter(|block| LABELS.contains(&block.label())) {
        let der = block.decode().map_err(|error| InputError::new(file, Some(error.line), error.cause))?;
        let damaged = || InputError::new(file, Some(block.line()), "is neither a certificate nor a PKCS #7 chain");
        certificates.extend(unpack(&der).ok_or_else(damaged)?);
    }
    // The replicas notice a late start only at execution, and then cannot give a reason.
    match certificates.iter().filter_map(|der| Some(CaCertificate::parse(der)?.lifetime.not_before)).max() {
        None => Err(InputError::new(file, None, "has no CERTIFICATE in PEM, DER or PKCS #7")),
        Some(start) if start > local_time().later_by(OUTSIDE_CLOCK_SKEW_S) => {
            Err(InputError::new(file, None, format!("is not valid before {start}: check the signer's clock")))
        }
        Some(_) => Ok(certificates),
    }
}
