//! IP network objects (RFC 9083 §5.4), for titles that are prefixes.

use axum::extract::{Extension, Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use serde_json::{Value, json};

use super::{Server, Site, error, found, not_found, unreadable, with_name_servers};
use crate::http::page::Explorer;
use crate::http::serve::Source;
use torrens_client::report::Answer;
use torrens_zone::prefix::Prefix;

/// Answers with the registered prefix that contains the whole query (RFC 9082 §3.1.1).
pub(super) async fn query<E: Explorer>(
    State(server): State<Server<E>>,
    Extension(Source(client)): Extension<Source>,
    Path(text): Path<String>,
    headers: HeaderMap,
) -> Response {
    // An IPv6 zone identifier is ignored.
    let text = match text.split_once('%').filter(|(address, _)| address.contains(':')) {
        Some((address, rest)) => format!("{address}{}", rest.find('/').map_or("", |at| &rest[at..])),
        None => text,
    };
    let (backend, wanted) = match text.parse::<Prefix>() {
        Ok(wanted) => (&*server.backend, wanted),
        Err(cause) => return error(StatusCode::BAD_REQUEST, &cause.to_string()),
    };
    let held = backend.prefix_containing(wanted).map(|prefix| (prefix, with_name_servers(backend, &prefix.title())));
    let Some((prefix, Answer { agreed_time, body: Some(title), .. })) = held else {
        return not_found(&format!("no registered prefix contains {wanted}"));
    };
    let history = match backend.history(client, &title.name, None).await {
        Ok(history) => history.body,
        Err(why) => return unreadable(why),
    };
    let site = Site::new(backend.address(), &headers);
    found(network(&site, prefix, site.domain(&title, history.as_ref(), agreed_time)))
}

/// Takes the status, events and owners from the title's `domain` object.
fn network(site: &Site, prefix: Prefix, mut domain: Value) -> Value {
    let own = site.link("ip", &prefix.to_string());
    let mut reverse = domain["links"][0].take();
    (reverse["rel"], reverse["value"]) = ("related".into(), own["href"].clone());
    json!({
        "objectClassName": "ip network",
        "handle": prefix,
        "startAddress": prefix.first(),
        "endAddress": prefix.last(),
        "ipVersion": if prefix.first().is_ipv4() { "v4" } else { "v6" },
        "status": domain["status"].take(),
        "events": domain["events"].take(),
        "entities": domain["entities"].take(),
        "links": [own, reverse],
    })
}
