//! Executes time-stamp queries ([`crate::ca::time_stamps`]). A query gets a position, and its token is its only
//! outcome.

use crate::ca::issuers::TimeStampRoot;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_registry::ca::time_stamp::Request;
use torrens_registry::governance::authorities::IssuerKey;
use torrens_registry::protocol::outcome;
use torrens_state::Moment;

impl Machine {
    /// Whether `proposer` may add another query at `now`, and the active issuer can sign it.
    #[doc(hidden)]
    pub fn may_stamp(&self, proposer: ReplicaId, now: Timestamp) -> bool {
        self.time_stamps.has_capacity(proposer) && self.authorities().is_usable(self.authorities().active(), now)
    }

    /// Starts signing the timestamps that are next in line, with the active issuer's TSA key.
    pub(crate) fn sign_time_stamps(&mut self) -> Vec<Row> {
        let active = self.issuers.set().active();
        if self.issuers.is_certifying(active.number) {
            return Vec::new();
        }
        let founding = self.issuers.founding().filter(|_| active.key == IssuerKey::Rsa);
        match (self.time_stamps.certificate(), founding) {
            _ if active.revoked.is_some() => self.time_stamps.discard_ordered(),
            (Some(_), _) => self.time_stamps.sign(self.core.progress, active.tsa_key, &mut self.core.scheduler),
            (None, Some(founding)) => {
                self.time_stamps.certify(founding, &mut self.core.scheduler).into_iter().collect()
            }
            (None, None) => self.time_stamps.discard_ordered(),
        }
    }

    /// Returns whether the query was accepted for signing.
    pub(crate) fn execute_time_stamp(
        &mut self,
        bytes: &[u8],
        digest: Digest,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> bool {
        let now = self.core.progress.agreed_time;
        let request = Request::read(bytes).filter(|request| outcome::counts(request.until, now, moment.reached));
        if request.as_ref().is_some_and(|request| self.recovery.is_void(&digest, request.until)) {
            executed.operations.push(digest);
            return false;
        }
        let Some(request) = request.filter(|_| self.may_stamp(proposer, now)) else {
            // Nothing is stored, so another block can include it.
            self.refusal_quota.charge_refusal(proposer, 1, now);
            executed.passed_over.push(digest);
            return false;
        };
        self.core.progress.position += 1;
        self.note_executed(&digest, request.until);
        self.outcomes.insert(digest, request.until, now, None, &mut executed.rows);
        executed.operations.push(digest);
        executed.rows.push(self.time_stamps.ask(digest, request, proposer, self.core.progress));
        true
    }
}

impl Snapshot {
    /// The token that this request asked for, once it is signed, optionally with its TSA and issuer certificates.
    #[doc(hidden)]
    pub fn time_stamp_token(&self, request: &Digest, with_certificates: bool) -> Option<Vec<u8>> {
        let (tsa, time) = self.time_stamps.signer_of(request)?;
        self.time_stamps.token(request, with_certificates.then(|| self.above_tsa(tsa.der(), time)).as_deref())
    }

    /// The current TSA certificate, followed by its issuer's unless that is a root.
    #[doc(hidden)]
    pub fn time_stamping_certificates(&self) -> Option<Vec<Vec<u8>>> {
        let tsa = self.time_stamps.certificate()?.der();
        Some([vec![tsa.to_vec()], self.above_tsa(tsa, self.progress.agreed_time)].concat())
    }

    /// The chain that timestamps carry at `time`.
    fn above_tsa(&self, tsa: &[u8], time: Timestamp) -> Vec<Vec<u8>> {
        let set = self.authorities();
        let chain = self.attachment::<TimeStampRoot>().chain(set, set.issuer_of_tsa(tsa), time);
        let path = chain.map(|it| set.path(it)).unwrap_or_default();
        path.into_iter().filter(|der| set.root_of(der).is_none()).map(<[u8]>::to_vec).collect()
    }
}
