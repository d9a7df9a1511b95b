//! Challenges that were not met (RFC 8555 §7.1.6). Clients are not told so in the answer to their request, but when
//! they ask how the challenge is, and that is what they show to people.
//!
//! A failure is no fact of the state: only the replica that looked knows of it, for a while. At others the
//! authorization is pending, and there and here the client can try again.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use serde_json::Value;

use crate::limits::MAX_FAILED_CHALLENGES;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_registry::ca::acme::{Account, Authorization};

/// The last ones, the oldest first: of whom, for what, and how it went.
#[derive(Default)]
pub struct Failures(Mutex<VecDeque<(Digest, Arc<Failure>)>>);

pub struct Failure {
    /// Of the challenge.
    pub kind: &'static str,
    /// A problem document (RFC 7807).
    pub error: Value,
}

/// Whoever asks for another account's authorization has one of his own.
fn place(account: &Account, authorization: &Authorization) -> Digest {
    hash("torrens ACME failure", &[account.thumbprint().as_bytes(), authorization.id().as_bytes()])
}

impl Failures {
    pub fn note(&self, account: &Account, authorization: &Authorization, failure: Failure) -> Arc<Failure> {
        let (place, failure) = (place(account, authorization), Arc::new(failure));
        let mut all = self.0.lock().expect("never poisoned: nothing panics while it is held");
        all.retain(|(other, _)| *other != place);
        if all.len() >= MAX_FAILED_CHALLENGES {
            all.pop_front();
        }
        all.push_back((place, Arc::clone(&failure)));
        failure
    }

    pub fn find(&self, account: &Account, authorization: &Authorization) -> Option<Arc<Failure>> {
        let place = place(account, authorization);
        let all = self.0.lock().expect("never poisoned: nothing panics while it is held");
        all.iter().find(|(other, _)| *other == place).map(|(_, failure)| Arc::clone(failure))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_registry::ca::acme::authorization::tests::authorization;
    use torrens_registry::ca::acme::request::tests::Client;

    #[test]
    fn the_last_failures_are_known_each_to_its_account() {
        let failures = Failures::default();
        let (client, other) = (Client::new(1).account, Client::new(2).account);
        let name = |number: usize| authorization(&format!("a{number}.names.example."));
        let failure = |error: &str| Failure { kind: "dns-01", error: error.into() };
        let error = |account: &Account, number| failures.find(account, &name(number)).map(|found| found.error.clone());
        for text in ["first", "second"] {
            failures.note(&client, &name(0), failure(text));
        }
        assert_eq!((error(&client, 0), error(&other, 0)), (Some("second".into()), None));
        for number in 1..=MAX_FAILED_CHALLENGES {
            failures.note(&other, &name(number), failure("other"));
        }
        assert_eq!((error(&client, 0), error(&other, 1)), (None, Some("other".into())));
    }
}
