//! Decides whether a request reaches the API's router, according to its client and the replica's condition.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use axum::Router;
use axum::extract::Request;

use crate::http::halted::Responses;
use crate::http::{Destination, Dispatch, Rates, Readers, starting};
use crate::node::divergence;
use crate::node::monitor::jobs::Jobs;

pub(crate) struct Front {
    pub readers: Readers,
    pub jobs: Arc<Jobs>,
    /// Set while the replica is halted without a loaded state.
    pub halted: Arc<ArcSwapOption<Responses>>,
    /// Limits the CRL downloads from a halted replica.
    pub downloads: Rates,
    /// Set once the replica has started.
    pub running: Arc<OnceLock<Router>>,
}

impl Dispatch for Front {
    fn dispatch(&self, request: &Request, client: IpAddr) -> Destination<'_> {
        let path = request.uri().path();
        let refusal = self.readers.refusal(path, client).or_else(|| divergence::refusal(&self.jobs.divergence, path));
        let halted = || self.halted.load().as_ref().map(|halted| halted.answer(request, client, &self.downloads));
        match (refusal.or_else(halted), self.running.get()) {
            (Some(response), _) => Destination::Response(response),
            (None, Some(router)) => Destination::Router(router),
            (None, None) => Destination::Response(starting::answer(request, self.jobs.list())),
        }
    }
}
