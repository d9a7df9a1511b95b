//! Finds the member that a command signs for, and its approval key.

use std::path::{Path, PathBuf};

use super::secrets::SecretsArgs;
use crate::cli::support::output::Failure;
use crate::cli::support::packaged;
use torrens_client::internal::post_quantum;
use torrens_client::keyfile;
use torrens_client::report::proposals::MemberReport;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::{ApprovalKey, MemberSecret};
use torrens_server::config::SecretBundle;
use torrens_server::node::ceremony::GENESIS_FILE;
use torrens_server::node::membership;

#[derive(Debug, clap::Args)]
pub struct ApproverArgs {
    #[command(flatten)]
    secrets: SecretsArgs,
    /// Sign with this registered approval key instead of the replica's online key
    #[arg(long, value_name = "FILE")]
    approval_key: Option<PathBuf>,
    /// Current seat (replica ID) of the member that signs, if neither --dir nor the cluster can tell
    #[arg(long = "as", value_name = "ID")]
    signer: Option<u8>,
}

pub struct Approver {
    /// Its seat.
    pub member: ReplicaId,
    pub key: ApprovalKey,
}

/// What signs a member's statements in the current epoch.
pub struct Speaker {
    /// Its seat.
    pub member: ReplicaId,
    pub key: SecretKey,
    /// Countersigns in a post-quantum cluster.
    pub secret: MemberSecret,
}

impl ApproverArgs {
    /// `dir` is the replica's directory. `members` is empty if the cluster cannot be asked.
    pub fn load(&self, dir: Option<&Path>, members: &[MemberReport]) -> Result<Approver, Failure> {
        let Some(path) = &self.approval_key else {
            let (member, secrets) = self.secrets(dir, members)?;
            let key = ApprovalKey::online(&secrets.identity, true);
            let is_post_quantum = match members.get(member.index()) {
                Some(listed) => approves_with(listed, &key),
                None => dir.is_some_and(|dir| dir.join(post_quantum::FILE).exists()),
            };
            return Ok(Approver { member, key: ApprovalKey::online(&secrets.identity, is_post_quantum) });
        };
        let key = keyfile::load_any(path)?.into();
        let registered = members.iter().find(|member| approves_with(member, &key)).map(|member| member.id);
        let member = match registered {
            Some(id) if self.signer.is_none() => ReplicaId(id),
            None if dir.is_none() && !members.is_empty() => {
                return Err(Failure::Usage(format!("{}: no member has registered this approval key", path.display())));
            }
            _ => self.member(dir, members)?,
        };
        Ok(Approver { member, key })
    }

    /// The key of `--approval-key`.
    pub fn named_key(&self) -> Result<Option<ApprovalKey>, Failure> {
        Ok(self.approval_key.as_deref().map(keyfile::load_any).transpose()?.map(ApprovalKey::from))
    }

    /// Whether `--approval-key` was given.
    pub fn names_key(&self) -> bool {
        self.approval_key.is_some()
    }

    /// Whether `--as` was given.
    pub fn names_signer(&self) -> bool {
        self.signer.is_some()
    }

    /// The member's seat, without its approval key.
    pub fn member(&self, dir: Option<&Path>, members: &[MemberReport]) -> Result<ReplicaId, Failure> {
        match (self.signer, dir) {
            (Some(id), _) => Ok(ReplicaId(id)),
            (None, Some(_)) => Ok(self.secrets(dir, members)?.0),
            (None, None) => Err(Failure::Usage("specify the member that signs with --as ID, or pass --dir DIR".into())),
        }
    }

    pub fn block_key(&self, dir: Option<&Path>, members: &[MemberReport]) -> Result<Speaker, Failure> {
        let (member, secrets) = self.secrets(dir, members)?;
        let key = membership::block_key(dir.ok_or_else(no_key)?, &secrets).map_err(usage)?;
        Ok(Speaker { member, key, secret: MemberSecret::of(&secrets.identity) })
    }

    /// The replica's seat and its `secrets.key`, which has its peer id.
    fn secrets(&self, dir: Option<&Path>, members: &[MemberReport]) -> Result<(ReplicaId, SecretBundle), Failure> {
        let dir = dir.ok_or_else(no_key)?;
        let secrets = self.secrets.load(dir)?;
        let seat = match members.iter().find(|member| member.peer_id == secrets.id.0) {
            Some(member) => ReplicaId(member.id),
            None if !members.is_empty() => {
                return Err(usage(format!("{} has the keys of a replica that is not a member now", dir.display())));
            }
            None if dir.join(GENESIS_FILE).exists() => membership::seat(dir, secrets.id).map_err(usage)?,
            // Only the keys were copied to this machine.
            None => self.signer.map_or(secrets.id, ReplicaId),
        };
        if let Some(signer) = self.signer.filter(|signer| *signer != seat.0) {
            return Err(usage(format!("--as {signer}: {} has the keys of {seat}", dir.display())));
        }
        Ok((seat, secrets))
    }
}

/// Whether the cluster accepts this key's approvals for the member.
pub fn approves_with(member: &MemberReport, key: &ApprovalKey) -> bool {
    member.approval_key == key.public() || member.previous_approval_key == Some(key.public())
}

fn no_key() -> Failure {
    usage(format!("no signing key: pass --dir DIR, or --approval-key FILE{}", packaged::permission_hint()))
}

fn usage(error: impl std::fmt::Display) -> Failure {
    Failure::Usage(format!("{error:#}"))
}
