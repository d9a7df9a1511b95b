//! Signing with an RSA root: one round, and any f + 1 holders.

use std::collections::BTreeMap;

use rand_core::OsRng;

use super::message::Message;
use super::{Combined, Job, Outcome, Progress, RootError, Signers, check_signers};
use crate::config::{ConfigError, RootShare};
use crate::limits::MAX_ROOT_FILE;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::shoup::{RsaPublic, RsaSecret, RsaShare};

const ROUND: u8 = 1;

pub(super) fn sign(job: &Job, share: &RootShare) -> Result<Outcome, RootError> {
    let failed = |error: &dyn std::fmt::Display| RootError::Failed(error.to_string());
    let secret = RsaSecret::from_bytes(&share.share).map_err(|error| failed(&error))?;
    let member = secret.owner();
    if share.key.spki_der() != job.root.public_key() {
        return Err(RootError::OtherRoot(job.root.name().to_string()));
    }
    if !job.signers.contains(&member) {
        return Err(RootError::NotParticipant { member, participants: job.signers.to_vec() });
    }
    check_signers(job, share.key.threshold(), share.key.replicas())?;
    let mut written = Vec::new();
    if read(job, member, &share.key)?.is_none() {
        #[allow(clippy::disallowed_methods, reason = "the documents of a reviewed request")]
        let shares = job.documents.iter().map(|tbs| secret.share(&share.key, tbs, &mut OsRng));
        let shares = shares.collect::<Result<Vec<_>, _>>().map_err(|error| failed(&error))?;
        written.push(job.exchange.write(&Message {
            request: *job.exchange.digest(),
            round: ROUND,
            sender: member,
            seen: Vec::new(),
            public: codec::encode(&share.key),
            body: codec::encode(&shares),
            signature: None,
        })?);
    }
    let progress = match share.key.threshold().saturating_sub(Shares::read(job, &share.key).valid.len()) {
        0 => Progress::Signed,
        remaining => Progress::Contributed { remaining },
    };
    Ok(Outcome { member, written, progress })
}

/// Only the share files have the verification keys, so each message carries them. A faulty holder can send false ones,
/// but these cannot produce a valid signature, and the next holder's are tried.
pub(super) fn combine(job: &Job) -> Result<(Combined, Signers), RootError> {
    let messages: Vec<_> = job.signers.iter().map(|&sender| job.exchange.read(ROUND, sender)).collect();
    let mut keys: Vec<RsaPublic> = Vec::new();
    for message in messages.iter().flatten().flatten() {
        let key = codec::decode::<RsaPublic>(&message.public, MAX_ROOT_FILE).ok();
        keys.extend(key.filter(|key| !keys.contains(key) && key.spki_der() == job.root.public_key()));
    }
    let mut closest: Option<(usize, Shares)> = None;
    for key in keys.iter().filter(|key| key.check().is_ok()) {
        let shares = Shares::read(job, key);
        if let Some(documents) = shares.combine(job, key) {
            return Ok((Combined { documents, ignored: shares.invalid }, Signers::new(shares.valid.keys(), key)));
        }
        if closest.as_ref().is_none_or(|(_, other)| other.valid.len() < shares.valid.len()) {
            closest = Some((key.threshold(), shares));
        }
    }
    let (summary, invalid) = match closest {
        Some((needed, shares)) => (format!("{} of {needed} holders have signed", shares.valid.len()), shares.invalid),
        None => ("no holder has signed".into(), messages.into_iter().filter_map(Result::err).collect()),
    };
    Err(RootError::Incomplete(invalid.iter().fold(summary, |text, error| format!("{text}\n{error}"))))
}

struct Shares {
    /// One share for each document.
    valid: BTreeMap<ReplicaId, Vec<RsaShare>>,
    invalid: Vec<ConfigError>,
}

impl Shares {
    fn read(job: &Job, key: &RsaPublic) -> Self {
        let (mut valid, mut invalid) = (BTreeMap::new(), Vec::new());
        for &sender in job.signers {
            match read(job, sender, key) {
                Ok(shares) => valid.extend(shares.map(|shares| (sender, shares))),
                Err(error) => invalid.push(error),
            }
        }
        Self { valid, invalid }
    }

    fn combine(&self, job: &Job, key: &RsaPublic) -> Option<Vec<Vec<u8>>> {
        let signatures = job.documents.iter().enumerate().map(|(index, tbs)| {
            let shares = self.valid.iter().map(|(&sender, shares)| (sender, shares[index].clone())).collect();
            Some(key.combine(tbs, &shares).ok()?.signature)
        });
        job.assemble(&signatures.collect::<Option<Vec<_>>>()?).ok()
    }
}

/// A holder's verified signature shares, if its file exists.
fn read(job: &Job, sender: ReplicaId, key: &RsaPublic) -> Result<Option<Vec<RsaShare>>, ConfigError> {
    let Some(message) = job.exchange.read(ROUND, sender)? else { return Ok(None) };
    let shares = codec::decode::<Vec<RsaShare>>(&message.body, MAX_ROOT_FILE).ok().filter(|shares| {
        message.public == codec::encode(key)
            && shares.len() == job.documents.len()
            && job.documents.iter().zip(shares).all(|(tbs, share)| key.verify_share(sender, tbs, share))
    });
    let problem = format!("is not a valid signature share of {sender}: remove it, and have that member sign again");
    shares.map(Some).ok_or_else(|| ConfigError::new(&job.exchange.path(ROUND, sender), None, problem))
}
