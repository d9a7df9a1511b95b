//! Takes one order from creation to certificate at a replica (RFC 8555 §7.4).

use data_encoding::BASE64URL_NOPAD;
use hyper::{StatusCode, header};
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::authorize::{Method, challenge_name};
use super::failover::{Answer, Fault, Timeouts};
use super::session::{Member, Reported, Session, header_of, parse};
use super::{Upstream, Wanted, verify};
use crate::acme::orders::identifier;
use crate::acme::problem::Problem;
use crate::limits::GATEWAY_POLL_MS;
use torrens_client::authorities::Chains;
use torrens_client::local_time;
use torrens_core::internal::Backoff;
use torrens_registry::ca::certificate::from_pem;
use torrens_registry::ca::csr::reverse_names;
use torrens_zone::name::Name;

#[derive(Deserialize)]
struct Order {
    status: String,
    authorizations: Vec<String>,
    finalize: String,
    certificate: Option<String>,
    error: Option<Reported>,
}

#[derive(Deserialize)]
struct Authorization {
    status: String,
    identifier: Identifier,
    challenges: Vec<Challenge>,
}

#[derive(Deserialize)]
struct Identifier {
    value: String,
}

#[derive(Deserialize)]
struct Challenge {
    #[serde(rename = "type")]
    kind: String,
    url: String,
    #[serde(default)]
    token: String,
}

impl Upstream {
    /// Returns a verified certificate.
    pub async fn issue(&self, wanted: &Wanted) -> Result<Chains, Problem> {
        self.ask(Timeouts::ISSUANCE, |replica| self.issue_at(replica, wanted)).await
    }

    async fn issue_at(&self, replica: Member, wanted: &Wanted) -> Result<Answer<Chains>, Fault> {
        let (started, seat) = (local_time(), replica.seat);
        let method = self.authorize(&wanted.names).await.map_err(own_fault)?;
        let mut session = Session::open(self, replica).await?;
        let is_for_addresses = reverse_names(&wanted.csr).is_some();
        let identifiers = wanted.names.iter().map(|name| identifier(name, is_for_addresses));
        let mut request = json!({ "identifiers": identifiers.collect::<Value>() });
        if let Some(profile) = &wanted.profile {
            request["profile"] = json!(profile);
        }
        let new_order = session.directory.new_order.clone();
        let reply = session.post(&new_order, &request.to_string()).await?;
        let url = header_of(&reply, header::LOCATION).ok_or_else(|| Fault::failed("sent no order URL"))?;
        let mut order: Order = parse(&reply)?;

        if order.status == "pending" && method == Method::Challenge {
            order = self.complete_challenges(&mut session, &url, &order, &wanted.names).await?;
        }
        let order = expect(order, "ready")?;
        verify::check_order(&order.finalize, wanted.profile.as_deref(), local_time())
            .map_err(|why| Fault::failed(format!("sent an order that {why}")))?;
        let finalize = json!({ "csr": BASE64URL_NOPAD.encode(&wanted.csr) }).to_string();
        let mut order: Order = parse(&session.submit(&order.finalize, &finalize).await?)?;
        if order.status == "processing" {
            order = poll(&mut session, &url, "processing").await?;
        }
        let url = expect(order, "valid")?.certificate.ok_or_else(|| Fault::failed("sent no certificate URL"))?;
        let chain = session.submit(&url, "").await?;
        let leaf = str::from_utf8(chain.body()).ok().and_then(|chain| from_pem(chain, &["CERTIFICATE"]));
        let leaf = leaf.ok_or_else(|| Fault::failed("sent a malformed certificate chain"))?;
        let verified = match self.chains(&leaf).await.map_err(own_fault)? {
            None => Err("the cluster's CA did not sign"),
            Some(chains) if chains.is_issuer_revoked => Err("a revoked CA signed"),
            Some(chains) => verify::check(&leaf, wanted, &chains.issuer, started).map(|()| chains),
        };
        verified.map(Answer::Verified).map_err(|why| {
            tracing::warn!("{seat} sent a certificate that {why}");
            Fault::failed(format!("sent a certificate that {why}"))
        })
    }

    /// Completes dns-01 (§8.4) for each pending authorization, and returns the order once it is no longer pending.
    async fn complete_challenges(
        &self,
        session: &mut Session<'_>,
        url: &str,
        order: &Order,
        names: &[Name],
    ) -> Result<Order, Fault> {
        let (mut records, mut challenges) = (Vec::new(), Vec::new());
        for url in order.authorizations.iter().take(names.len()) {
            let authorization: Authorization = parse(&session.post(url, "").await?)?;
            if authorization.status == "valid" {
                continue;
            }
            // The replica must not choose where the agent writes.
            let name =
                names.iter().find(|name| name.to_host().trim_start_matches("*.") == authorization.identifier.value);
            let challenge = authorization.challenges.into_iter().find(|challenge| challenge.kind == "dns-01");
            let (name, challenge) = name
                .and_then(challenge_name)
                .zip(challenge)
                .ok_or_else(|| Fault::failed("sent an unusable authorization"))?;
            let key_authorization = format!("{}.{}", challenge.token, self.key.account().thumbprint());
            records.push((name, BASE64URL_NOPAD.encode(digest(&SHA256, key_authorization.as_bytes()).as_ref())));
            challenges.push(challenge.url);
        }
        let _published = self.publish_temporarily(records).await.map_err(own_fault)?;
        for url in challenges {
            session.submit(&url, "{}").await?;
        }
        poll(session, url, "pending").await
    }
}

/// Classifies a problem in a step that involves the whole cluster, and not the replica being tried.
fn own_fault(problem: Problem) -> Fault {
    if problem.is_temporary() { Fault::Failed(problem) } else { Fault::Fatal(problem) }
}

fn expect(order: Order, status: &str) -> Result<Order, Fault> {
    if order.status == status {
        return Ok(order);
    }
    Err(match order.error.map(|error| error.into_problem(StatusCode::FORBIDDEN)) {
        Some(problem) if problem.status.is_server_error() => Fault::Failed(problem),
        Some(problem) => Fault::Refused(problem),
        None => Fault::failed(format!("the order did not become {status}")),
    })
}

/// Polls until the order leaves `status`. The caller's deadline ends the wait.
async fn poll(session: &mut Session<'_>, url: &str, status: &str) -> Result<Order, Fault> {
    let mut backoff = Backoff::from_millis(GATEWAY_POLL_MS);
    loop {
        sleep(backoff.next_delay()).await;
        let order: Order = parse(&session.submit(url, "").await?)?;
        if order.status != status {
            return Ok(order);
        }
    }
}
