//! Which members have shares of each offline root.

use super::Survey;
use crate::Client;
use torrens_registry::governance::root_holders::RootHolders;

impl Survey {
    /// The holders that f + 1 replicas report.
    pub(super) fn root_holders(&self) -> Option<Vec<RootHolders>> {
        let is_confirmed = |holders: &&Vec<RootHolders>| {
            let reporters = self.diagnoses().filter(|(_, it)| it.root_holders == **holders);
            !holders.is_empty() && self.committee.is_kernel(reporters.map(|(id, _)| id).collect())
        };
        self.diagnoses().map(|(_, diagnosis)| &diagnosis.root_holders).find(is_confirmed).cloned()
    }

    /// Whether f + 1 replicas have executed a later revision of the CAs, or report other holders.
    pub(super) fn contradicts(&self, revision: u64, holders: &[RootHolders]) -> bool {
        let differing = self.diagnoses().filter(|(_, it)| {
            it.authorities_revision.is_some_and(|executed| executed > revision || it.root_holders != holders)
        });
        self.committee.is_kernel(differing.map(|(id, _)| id).collect())
    }
}

impl Client {
    /// Unstable: the holders of each trusted offline root. Empty unless f + 1 replicas report the same.
    #[doc(hidden)]
    pub async fn root_holders(&self) -> Vec<RootHolders> {
        self.survey_until(|survey| survey.root_holders().is_some()).await.root_holders().unwrap_or_default()
    }
}
