//! The kinds of `torrens proposal new` that put the issuing CA under an outside root.

use std::path::PathBuf;

use super::authorities::{CERTIFICATE, documents};
use crate::cli::output::Failure;
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::{IssuerChain, IssuerCsr};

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
ACME, `torrens cert issue` and the replicas' HTTPS then serve this chain. The cluster refuses one under which its
certificates would be invalid. The holder of the outside root can issue any certificate that the root permits.

Examples:
  torrens proposal new issuer-chain chain.pem
  torrens proposal new issuer-chain issuer.pem root.pem --alternate")]
pub struct ChainArgs {
    /// Certificates in PEM or DER: the issuer's first, then any intermediates, and the root's last
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Offer the chain as an ACME alternate, and keep the cluster's own chain as the default
    #[arg(long)]
    alternate: bool,
    /// Accept an issuer certificate that permits names or addresses outside the cluster's zones
    #[arg(long)]
    allow_unconstrained: bool,
}

impl ChainArgs {
    pub fn change(self) -> Result<Change, Failure> {
        let files = self.files.iter().map(|path| documents(path, &[CERTIFICATE]));
        let certificates = files.collect::<Result<Vec<_>, _>>()?.concat();
        let (is_alternate, allows_unconstrained) = (self.alternate, self.allow_unconstrained);
        Ok(Change::IssuerChain(IssuerChain { certificates, is_alternate, allows_unconstrained }))
    }
}
