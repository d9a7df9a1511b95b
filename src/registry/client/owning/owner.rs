//! What a name's keys can do: register, transfer, certify, publish keys, and end access.
//!
//! [`Client::owner`] binds a name to the keys that sign. Each method of [`Owner`] returns a [`Request`], which signs
//! nothing until it is submitted. [`Request::preview`] shows its effect on access.
//!
//! ```no_run
//! use torrens_client::owner::{Error, Holder, Outcome};
//! use torrens_client::{Client, Name, signer::Signer};
//!
//! # async fn example(client: Client, name: Name, key: Signer, server: &str) -> Result<(), Error> {
//! let mut removal = client.owner(&name, &[&key]).remove_access(&[Holder::new(server)]).await?;
//! removal.keep_own().await?;
//! let request = removal.request().await?;
//! request.preview().removed.iter().for_each(|entry| println!("ends {entry}"));
//! if let Outcome::Draft(draft) = request.submit().await? {
//!     println!("send this to the co-signers: {draft}");
//! }
//! # Ok(())
//! # }
//! ```

pub(crate) mod certificates;
mod draft;
pub(crate) mod keys;
pub(crate) mod observer;
pub(crate) mod registration;
pub(crate) mod request;
pub(crate) mod vouching;

use std::path::Path;
use std::sync::Arc;

pub use self::certificates::Order;
pub use self::draft::Draft;
pub use self::keys::{Cancel, Replace};
use self::observer::Observer;
use self::request::Work;
pub use self::request::{Accepted, Outcome, Request};
use super::access::{AccessList, Prediction};
pub use super::access::{Change, Holder, Sweep, Written};
pub use super::edit::EditError as Error;
use super::edit::{Direct, Edit};
pub use super::grants::{Entry, Kind, Origin, Scope, Timing};
use crate::relying::keys::choice::Choice;
use crate::relying::keys::record::Slot;
use crate::signer::Signer;
use crate::{Client, Purpose};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::OwnerKey;
pub use torrens_registry::ca::crl::Reason;
pub use torrens_registry::directory::claim::ClaimCode;
pub use torrens_registry::directory::invitation::InvitationCode;
use torrens_registry::directory::operation::Action;
pub use torrens_registry::directory::operation::{Operation, Side, SignedOperation};
pub use torrens_registry::directory::protection::Party;
use torrens_registry::directory::protection::Protection;
use torrens_registry::internal::post_quantum::parse_claim;
use torrens_registry::internal::signed::{Parties, Quorum};
use torrens_zone::name::Name;

/// A title, and the keys that sign requests on it.
#[derive(Clone)]
pub struct Owner<'a> {
    pub(super) client: &'a Client,
    pub(super) name: Name,
    pub(super) keys: Vec<&'a Signer>,
    /// The key of a claim code, which signs first, and that of an invitation, which signs last.
    claim: Option<Arc<Signer>>,
    invitation: Option<Arc<Signer>>,
    cosigners: Vec<PublicKey>,
    sealed: Option<bool>,
    keeps_certificates: bool,
    named: Parties,
    observer: &'static dyn Observer,
}

impl Client {
    /// Acts on `title` with the signatures of all `keys`.
    pub fn owner<'a>(&'a self, title: &Name, keys: &[&'a Signer]) -> Owner<'a> {
        let (name, keys, cosigners) = (title.clone(), keys.to_vec(), Vec::new());
        Owner {
            client: self,
            name,
            keys,
            claim: None,
            invitation: None,
            cosigners,
            sealed: None,
            keeps_certificates: false,
            named: Parties::default(),
            observer: &(),
        }
    }
}

impl<'a> Owner<'a> {
    /// Adds keys that sign elsewhere. Requests then end as an [`Outcome::Draft`].
    pub fn cosigners(self, keys: &[PublicKey]) -> Self {
        Self { cosigners: keys.to_vec(), ..self }
    }

    /// Sets whether requests stay encrypted until they are ordered. By default, only registrations do.
    pub fn sealed(self, is_sealed: bool) -> Self {
        Self { sealed: Some(is_sealed), ..self }
    }

    /// Registers the name for the first key. Submitting computes the proof of work, if the zone requires one.
    pub fn register(&self, invitation: Option<InvitationCode>) -> Result<Request<'a>, Error> {
        let (first, (invitation, key)) = (self.first_key()?, invitation.map(InvitationCode::open).unzip());
        let key = key.map(|key| Arc::new(Signer::File(key)));
        let owner = Self { invitation: key, sealed: self.sealed.or(Some(true)), ..self.clone() };
        let added = vec![Entry::of_signer(&Protection::none(first), Party::Owners, &first, 1)];
        Ok(Request::new(owner, Work::Register(invitation), Change { added, ..Change::default() }))
    }

    /// Offers the title to another key. It changes hands when that key [accepts](Self::accept).
    /// The deed records `to` as the signers' own choice, so get it from the recipient, not from the replicas.
    pub async fn transfer(&self, to: PublicKey) -> Result<Request<'a>, Error> {
        self.clone().naming(Parties::owned_by(Quorum::new(1, &[to]))).request(Action::Transfer { to }).await
    }

    /// Accepts a title that is offered to the only key, or to a registry's claim code. The previous owner's published keys
    /// stay, and the preview lists them as surviving.
    pub async fn accept(&self, claim: Option<ClaimCode>, keep_certificates: bool) -> Result<Request<'a>, Error> {
        self.accept_as(claim.map(|code| OwnerKey::Ed25519(code.into_key())), keep_certificates).await
    }

    /// Like [`Self::accept`], with the text of a claim code, which may be post-quantum.
    pub async fn accept_code(&self, code: &str, keep_certificates: bool) -> Result<Request<'a>, Error> {
        let claim =
            parse_claim(code).ok_or_else(|| Error::Invalid("the claim code is incomplete or changed".into()))?;
        self.accept_as(Some(claim), keep_certificates).await
    }

    async fn accept_as(&self, claim: Option<OwnerKey>, keep_certificates: bool) -> Result<Request<'a>, Error> {
        if self.signers().len() > 1 {
            return Err(Error::Invalid(
                "one key accepts a title: add others afterwards with `torrens title protect`".into(),
            ));
        }
        self.first_key()?;
        let owner = Self { claim: claim.map(|key| Arc::new(Signer::of(key))), ..self.clone() };
        owner.request(if keep_certificates { Action::AcceptWithCertificates } else { Action::Accept }).await
    }

    /// Like [`Client::edit`], with a preview, and with co-signers. The edit is planned again when it is submitted.
    pub async fn edit(&self, edit: Edit) -> Result<Request<'a>, Error> {
        let plan = self.client.plan_edit(&self.name, &mut Direct::new(self, edit.clone())).await?;
        Ok(Request::new(self.clone(), Work::Edit(edit), plan.map(|plan| plan.access_change()).unwrap_or_default()))
    }

    /// Publishes the contents of an SSH `.pub` file, or a TLS certificate or public key, for a host in the title.
    /// `port` applies only to TLS, and defaults to 443. [`Self::remove_access`] withdraws a key.
    ///
    /// Owners thereby vouch for the key to [signed pins](crate::Pin::signed), so never pass the result of a lookup.
    pub async fn publish_key(
        &self,
        host: &Name,
        purpose: Purpose,
        port: Option<u16>,
        key: &[u8],
    ) -> Result<Request<'a>, Error> {
        let slot = Slot::new(host.clone(), purpose, port).map_err(Error::Invalid)?;
        let choice = Choice::new(Path::new("the key"), key, &slot)?;
        choice.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let edit = slot.publish(Edit::default(), &choice.keys).map_err(|why| Error::Invalid(why.into()))?;
        self.edit(self.endorse(edit).await?.edit).await
    }

    /// Unstable: for an interactive program.
    #[doc(hidden)]
    pub fn observed_by(self, observer: &'static dyn Observer) -> Self {
        Self { observer, ..self }
    }

    /// Unstable: a request that changes no access.
    #[doc(hidden)]
    pub fn plain_request(&self, action: Action) -> Request<'a> {
        Request::new(self.clone(), Work::Act(action), Change::default())
    }

    /// Unstable: a request whose action does not depend on the title's current keys.
    #[doc(hidden)]
    pub async fn request(&self, action: Action) -> Result<Request<'a>, Error> {
        self.zone().await?;
        Ok(self.request_on(self.access_list().await?, action).await)
    }

    /// A request whose action was derived from `list`.
    pub(super) async fn request_on(&self, list: AccessList, action: Action) -> Request<'a> {
        let prediction = Box::pin(Prediction::new(self.client, list, &action, self.signers())).await;
        Request::predicted(self.clone(), action, prediction)
    }

    pub(super) async fn access_list(&self) -> Result<AccessList, Error> {
        AccessList::signers(self.client, &self.name, self.observer).await
    }

    /// The public keys of all who sign, here or elsewhere.
    pub fn signers(&self) -> Vec<PublicKey> {
        self.local_keys().into_iter().map(Signer::public).chain(self.cosigners.iter().copied()).collect()
    }

    fn local_keys(&self) -> Vec<&Signer> {
        self.claim.as_deref().into_iter().chain(self.keys.iter().copied()).chain(self.invitation.as_deref()).collect()
    }

    fn first_key(&self) -> Result<PublicKey, Error> {
        self.keys.first().map(|key| key.public()).ok_or(Error::NoSigner)
    }

    /// Unstable: the zone in which the name is a title.
    #[doc(hidden)]
    pub async fn zone(&self) -> Result<Name, Error> {
        self.client.refresh_unless_title(&self.name).await;
        self.known_zone()
    }

    /// Unstable: like [`Self::zone`], but does not look for added zones.
    #[doc(hidden)]
    pub fn known_zone(&self) -> Result<Name, Error> {
        let cluster = self.client.cluster();
        // The delegation of one of the cluster's zones is a title in the zone above it.
        let above = self.name.parent().and_then(|parent| cluster.zone_for(&parent));
        let Some(zone) = above.or_else(|| cluster.zone_for(&self.name)).map(|zone| zone.name.clone()) else {
            return Err(Error::outside_cluster(&self.name, cluster));
        };
        Ok(zone)
    }
}
