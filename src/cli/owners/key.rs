//! `torrens key`: make and show owners' keys.

mod passkey;
pub(crate) mod published;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::cli::support::cluster::title_name;
use crate::cli::support::output::{Failure, Report};
use torrens_client::internal::public_key::{self, checksummed};
use torrens_client::keyfile::{self, bind};
use torrens_client::signer::Signer;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::OwnerKey;
use torrens_zone::name::Name;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Generate an owner key
    #[command(after_help = "\
Prefer --post-quantum: such a key signs with both Ed25519 and ML-DSA-65, so it stays secure if elliptic
curves are broken. It needs protocol version 20. Use a plain Ed25519 key for SIG(0) with `nsupdate -k`.

Example:
  torrens key generate --post-quantum --out alice.key")]
    Generate {
        /// Output file (PEM, mode 0600); must not exist
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Generate a post-quantum key instead of an Ed25519 key
        #[arg(long)]
        post_quantum: bool,
    },
    /// Create a WebAuthn passkey to use as an owner key
    Passkey(passkey::Args),
    /// Print a key's public key, in the format that `title transfer --to` expects
    #[command(after_help = "Example:\n  torrens title transfer alice.names.example. --key alice.key \\\n      \
                            --to \"$(torrens key show bob.key)\" --cluster cluster.toml")]
    Show {
        /// Key file, passkey file, or public key file
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Print the form with a checksum, in which typing errors are detected
        #[arg(long)]
        checksum: bool,
    },
    /// Export a key in BIND format, for SIG(0) updates with `nsupdate -k`
    #[command(after_help = "\
No import is needed in the other direction: --key accepts the .private file written by
`dnssec-keygen -T KEY -a ED25519 -n ENTITY NAME`.

Example:
  torrens key export alice.key --name alice.names.example")]
    Export {
        /// Key file to export
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Name that the key will update
        #[arg(long, value_name = "NAME", value_parser = title_name)]
        name: Name,
        /// Output directory for the .key and .private files
        #[arg(long, value_name = "DIR", default_value = ".")]
        dir: PathBuf,
    },
    #[command(flatten)]
    Published(published::Command),
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Published(command) => command.run().await,
            Self::Generate { out, post_quantum } => {
                let key = if post_quantum { Signer::create_post_quantum(&out) } else { Signer::create(&out) }?;
                if !post_quantum && std::io::stderr().is_terminal() {
                    eprintln!(
                        "This is an Ed25519 key. To own names, prefer one from `torrens key generate --post-quantum`."
                    );
                }
                let advice = "Anyone who has it controls its names, so keep it secret and back it up.";
                let kind = if post_quantum { "It is post-quantum. " } else { "" };
                Ok(created(key.public(), &out, &format!("Wrote the private key to {}. {kind}{advice}", out.display())))
            }
            Self::Passkey(args) => args.run(),
            Self::Show { file, checksum } => {
                let key = public_key::load(&file)?;
                let (public, checksummed) = (key.to_string(), checksummed(&key));
                let text = format!("{}\n", if checksum { &checksummed } else { &public });
                let json =
                    json!({ "public": public, "checksummed": checksummed, "post_quantum": key.is_post_quantum() });
                Ok(Report::accepted(text, json))
            }
            Self::Export { file, name, dir } => {
                let OwnerKey::Ed25519(key) = keyfile::load_any(&file)? else {
                    return Err(Failure::Usage(
                        "a post-quantum key cannot sign with SIG(0): run `torrens agent` with it, and send it updates with TSIG"
                            .into(),
                    ));
                };
                let path = bind::export(&dir, &name, &key)?.display().to_string();
                Ok(Report::accepted(format!("{path}\n"), json!({ "file": path })))
            }
        }
    }
}

fn created(key: PublicKey, file: &Path, advice: &str) -> Report {
    let (checksummed, file) = (checksummed(&key), file.display().to_string());
    let text =
        format!("{key}\n{advice}\nGive others this form of the public key, which has a checksum:\n  {checksummed}\n");
    Report::accepted(text, json!({ "public": key.to_string(), "checksummed": checksummed, "file": file }))
}
