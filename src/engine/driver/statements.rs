//! Signs this replica's statements and submits them to its own pool.

use crate::limits::MAX_REPLICAS;
use crate::{Host, Replica};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_state::Machine;
use torrens_state::statement::{Origin, SignedStatement, is_statement};

impl<H: Host> Replica<H> {
    /// Signs a statement and keeps it in the pool until it is ordered or expires. Does nothing while an equal statement
    /// is in the pool, so a caller can repeat it for as long as the replicated state does not show it. That also covers
    /// restarts.
    ///
    /// Fails if the current state would refuse the statement, or if the protocol version has no statements.
    pub fn make_statement(&mut self, statement: H::Statement) -> Result<(), H::Refusal> {
        self.statements.retain(|_, digest| self.pool.contains(digest));
        let content = hash("torrens v1 pending statement", &[&codec::encode(&statement)]);
        if self.statements.contains_key(&content) {
            return Ok(());
        }
        let digest = self.submit_statement(statement)?;
        self.statements.insert(content, digest);
        Ok(())
    }

    /// Drops an observer's statements that the state now refuses. Members do not propose those, so they would get no
    /// outcome and delay the next statements until they expire.
    pub(super) fn drop_refused_statements(&mut self) {
        self.pool.drop_if(|bytes| is_statement(bytes) && !H::accepts_statement(&self.machine, bytes));
    }

    /// Signs a statement and adds it to the pool, under the returned digest.
    pub(crate) fn submit_statement(&mut self, statement: H::Statement) -> Result<Digest, H::Refusal> {
        let made = self.likely(self.clock).max(self.machine.core().progress.agreed_time);
        // The state refuses the statement of a replica that is neither a member nor a newcomer.
        let member = self.speaker().unwrap_or(ReplicaId(MAX_REPLICAS as u8 - 1));
        let signed =
            SignedStatement::new(statement, &self.machine.core().network, Origin { member, made }, &self.identity);
        let bytes = match self.countersigner() {
            Some(member) => signed.to_countersigned_bytes(&self.machine.core().network, member),
            None => signed.to_bytes(),
        };
        let submission = H::check(&self.machine, &bytes, made)?;
        self.submit(&submission)?;
        Ok(H::content(&submission).digest)
    }
}
