//! Keeps an alias in a VPN's domain on that VPN.
//!
//! Unbound keeps only the first record of a CNAME chain, and asks again for its target. systemd-resolved routes that query
//! by its own name, so the local network would answer for the private target of a VPN's alias. The forwarder therefore
//! flattens such a chain. It remembers no answer, so one network's alias cannot affect the lookup of any other name.

use std::fs;
use std::sync::Arc;

use anyhow::Result;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{self, RData, Record, RecordType};
use hickory_proto::serialize::binary::BinEncodable;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::command::output;
use super::files::FRONT_SETTINGS;
use super::limits::ROUTES_LIFETIME;
use super::unbound;
use torrens_zone::name::Name;

/// Where this machine sends each name.
#[derive(Default)]
struct Routes {
    /// The routing domains of each link of systemd-resolved, and the global ones.
    links: Vec<Vec<Name>>,
    /// The cluster's zones.
    zones: Vec<Name>,
}

impl Routes {
    fn read() -> Result<Self> {
        // D-Bus can be unresponsive, such as during the boot.
        let resolvectl = |setting| output("timeout", &["1", "resolvectl", setting]);
        // With one set of servers, a target goes wherever its alias went.
        if per_link(&resolvectl("dns")?).filter(|servers| !servers.trim().is_empty()).count() < 2 {
            return Ok(Self::default());
        }
        Ok(Self::new(&resolvectl("domain")?, unbound::zones(&fs::read_to_string(FRONT_SETTINGS)?)))
    }

    fn new(domains: &str, zones: Vec<Name>) -> Self {
        let parse = |word: &str| Name::parse(word.trim_start_matches('~'), Some(&Name::root())).ok();
        let links = per_link(domains).map(|list| list.split_whitespace().filter_map(parse).collect());
        Self { links: links.collect(), zones }
    }

    /// The links with the longest routing domain that contains `name`. Empty if it takes the default route.
    fn links_for(&self, name: &Name) -> Vec<usize> {
        let matching = self.links.iter().flatten().filter(|domain| name.is_within(domain));
        let Some(best) = matching.max_by_key(|domain| domain.label_count()) else { return Vec::new() };
        self.links.iter().enumerate().filter(|(_, domains)| domains.contains(best)).map(|(link, _)| link).collect()
    }

    /// Returns `None` if Unbound can follow the chain itself.
    fn flatten(&self, mut response: Message) -> Option<Message> {
        let Query { name: question, query_type, .. } = response.queries.first()?.clone();
        let links = Some(self.links_for(&convert(&question)?)).filter(|links| !links.is_empty())?;
        let mut end = &question;
        let mut ttl = u32::MAX;
        let mut leaves_links = false;
        let mut alias_of_cluster = None;
        // systemd-resolved lists a chain in order.
        for record in &response.answers {
            let RData::CNAME(target) = &record.data else { continue };
            if record.name != *end {
                return None;
            }
            end = &target.0;
            ttl = ttl.min(record.ttl);
            let name = convert(end)?;
            // Unbound must look this name up itself, in order to validate it.
            if self.zones.iter().any(|zone| name.is_within(zone)) {
                alias_of_cluster = Some(record);
                break;
            }
            leaves_links |= self.links_for(&name) != links;
        }
        if !leaves_links {
            return None;
        }
        let mut answers: Vec<Record> = match alias_of_cluster {
            Some(alias) => {
                response.metadata.response_code = ResponseCode::NoError;
                vec![alias.clone()]
            }
            // systemd-resolved 252 omits the CNAME record of a DNAME, so the end of the chain is unknown.
            None if response.answers.iter().any(|it| it.record_type() == query_type && it.name != *end) => return None,
            None => response.answers.iter().filter(|record| record.name == *end).cloned().collect(),
        };
        for record in &mut answers {
            record.name = question.clone();
            record.ttl = record.ttl.min(ttl);
        }
        response.answers = answers;
        response.authorities.clear();
        response.additionals.clear();
        Some(response)
    }
}

/// The values in the output of `resolvectl`, which wraps a long list over several lines.
fn per_link(output: &str) -> impl Iterator<Item = &str> {
    output.split("\nLink ").filter_map(|entry| Some(entry.split_once(':')?.1))
}

fn convert(name: &rr::Name) -> Option<Name> {
    Name::from_wire(&name.to_bytes().ok()?).ok()
}

/// Whether `response` is complete, and Unbound would follow an alias in it.
fn has_chain(response: &Message) -> bool {
    matches!(response.metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain)
        && !response.metadata.truncation
        && response.queries.iter().all(|query| !matches!(query.query_type, RecordType::CNAME | RecordType::ANY))
        && response.answers.iter().any(|record| record.record_type() == RecordType::CNAME)
}

/// Reads the routes only when a response has an alias, and at most once in `ROUTES_LIFETIME`.
#[derive(Clone, Default)]
pub(super) struct Aliases(Arc<Mutex<(Routes, Option<Instant>)>>);

impl Aliases {
    /// Returns `None` if `response` needs no change.
    pub(super) async fn flatten(&self, response: &[u8]) -> Option<Vec<u8>> {
        let response = Message::from_vec(response).ok().filter(has_chain)?;
        let (routes, read_at) = &mut *self.0.lock().await;
        if read_at.is_none_or(|time| time.elapsed() >= ROUTES_LIFETIME) {
            match spawn_blocking(Routes::read).await.ok()? {
                Ok(current) => *routes = current,
                // The previous routes are the best estimate.
                Err(error) => tracing::warn!("cannot read the routing domains: {error:#}"),
            }
            *read_at = Some(Instant::now());
        }
        routes.flatten(response)?.to_vec().ok()
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::rdata::{A, CNAME};

    use super::*;

    const SPLIT: &str =
        "Global:\nLink 2 (eth0): lan\nLink 3 (tun0): corp.example\n        ~corp.test\nLink 4 (docker0):";
    const FULL: &str = "Global:\nLink 2 (eth0): lan\nLink 3 (wg0): ~.";

    /// Each name is an alias of the next, and the last has an address.
    fn response(chain: &str) -> Message {
        let names: Vec<_> = chain.split(' ').map(|name| rr::Name::from_ascii(format!("{name}.")).unwrap()).collect();
        let mut message = Message::query();
        message.queries.push(Query::query(names[0].clone(), RecordType::A));
        for [alias, target] in names.array_windows() {
            message.answers.push(Record::from_rdata(alias.clone(), 30, RData::CNAME(CNAME(target.clone()))));
        }
        message.answers.push(Record::from_rdata(names.last().unwrap().clone(), 60, RData::A(A::new(192, 0, 2, 1))));
        message
    }

    fn flatten(domains: &str, response: Message) -> Option<Vec<String>> {
        let routes = Routes::new(domains, vec![Name::parse("names.example.", None).unwrap()]);
        Some(routes.flatten(response)?.answers.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn only_a_chain_that_leaves_its_links_is_flattened() {
        for (domains, chain, expected) in [
            (SPLIT, "db.CORP.example db.cloud.example", Some("db.CORP.example. 30 IN A 192.0.2.1")),
            (SPLIT, "db.corp.test a.corp.example db.lan", Some("db.corp.test. 30 IN A 192.0.2.1")),
            (SPLIT, "db.corp.example db.corp.test", None),
            (SPLIT, "www.example.org cdn.example.net", None),
            (SPLIT, "www.example.org wiki.corp.example", None),
            (SPLIT, "trap.lan wiki.corp.example", Some("trap.lan. 30 IN A 192.0.2.1")),
            (FULL, "www.example.org cdn.example.net", None),
            (FULL, "db.corp.example db.lan", Some("db.corp.example. 30 IN A 192.0.2.1")),
        ] {
            assert_eq!(flatten(domains, response(chain)), expected.map(|it| vec![it.to_owned()]), "{chain}");
        }
    }

    #[test]
    fn a_name_of_the_cluster_is_left_to_the_validator() {
        assert_eq!(flatten(SPLIT, response("a.corp.example www.NAMES.example b.cloud.example")), None);
        let indirect = flatten(SPLIT, response("a.corp.example b.cloud.example www.names.example"));
        assert_eq!(indirect.unwrap(), ["a.corp.example. 30 IN CNAME www.names.example."]);
    }

    #[test]
    fn a_chain_with_a_gap_is_left_alone() {
        for missing in [1, 2] {
            let mut broken = response("a.corp.example b.cloud.example c.cloud.example d.cloud.example");
            broken.answers.remove(missing);
            assert_eq!(flatten(SPLIT, broken), None);
        }
    }

    #[test]
    fn a_negative_answer_does_not_reveal_the_target() {
        let mut negative = response("db.corp.example db.cloud.example");
        negative.answers.pop();
        assert_eq!(flatten(SPLIT, negative), Some(Vec::new()));
    }
}
