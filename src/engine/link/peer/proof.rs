//! In a post-quantum cluster, the dialling replica's first message is a [link proof](crate::internal::link_proof).
//!
//! Messages travel only from the dialling side, so the accepting one proves nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::{client, server};

use super::frame::{Frame, write_message};
use super::link::{LinkError, write_all};
use crate::internal::link_proof::{self, Role};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::{Countersignature, FixedBug, MemberSecret};

/// The first byte of a proof. No peer message has this kind.
const KIND: u8 = 0xff;

pub struct MemberProofs {
    pub own: Arc<MemberSecret>,
    /// The members' identities, by peer id. Observers need no proof, because nothing rests on their word.
    pub required: BTreeMap<ReplicaId, PublicKey>,
}

pub(super) fn is_proof(message: &[u8]) -> bool {
    message.first() == Some(&KIND)
}

pub(super) async fn send(
    link: &mut client::TlsStream<TcpStream>,
    network: &Digest,
    own: &MemberSecret,
) -> Result<(), LinkError> {
    let message = link_proof::message(link.get_ref().1, network, Role::Dialler).ok_or(LinkError::Unproven)?;
    let mut bytes = Vec::new();
    write_message(&mut bytes, &[&[KIND][..], &own.countersign(&message).0].concat());
    write_all(link, &bytes).await
}

pub(super) async fn receive(
    link: &mut server::TlsStream<TcpStream>,
    network: &Digest,
    identity: &PublicKey,
) -> Result<(), LinkError> {
    let message = link_proof::message(link.get_ref().1, network, Role::Dialler).ok_or(LinkError::Unproven)?;
    match Frame::read(link).await? {
        Frame::Message(bytes) if is_proof(&bytes) && Countersignature(bytes[1..].into()).verify(identity, &message) => {
            Ok(())
        }
        _ if FixedBug::LinkProofUnchecked.is_planted() => Ok(()),
        _ => Err(LinkError::Unproven),
    }
}
