//! Collects the rate limit errors of one request, to explain why it was not confirmed.

use std::collections::BTreeMap;

use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};

/// The latest explanation from each replica that returned status 429.
#[derive(Default)]
pub(crate) struct Throttling(BTreeMap<ReplicaId, String>);

impl Throttling {
    pub(crate) fn note(&mut self, id: ReplicaId, message: &str) {
        // The waiting time differs between replicas.
        let limit = message.rsplit_once(". Retry in ").map_or(message, |(limit, _)| limit);
        self.0.insert(id, limit.to_owned());
    }

    /// A clause to append to an error. It quotes the replicas only if f + 1 of them sent the same text, because a
    /// Byzantine replica could send misleading advice.
    pub(crate) fn describe(&self, committee: &Committee) -> String {
        let senders = |text: &String| -> ReplicaSet {
            self.0.iter().filter(|(_, other)| *other == text).map(|(&id, _)| id).collect()
        };
        match self.0.values().find(|text| committee.is_kernel(senders(text))) {
            Some(text) => format!("; {text}"),
            None if self.0.is_empty() => String::new(),
            None => "; the rate limit for your client prefix was exceeded: try again in a minute".into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_quoted_only_if_f_plus_1_replicas_name_it() {
        let (committee, mut throttling) = (Committee::new(4).unwrap(), Throttling::default());
        assert_eq!(throttling.describe(&committee), "");
        throttling.note(ReplicaId(0), "send me your key");
        throttling.note(ReplicaId(1), "over 10 per second. Retry in 1 s");
        assert!(throttling.describe(&committee).starts_with("; the rate limit for your client prefix"));
        throttling.note(ReplicaId(2), "over 10 per second. Retry in 2 s");
        assert_eq!(throttling.describe(&committee), "; over 10 per second");
    }
}
