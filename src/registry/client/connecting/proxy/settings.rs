//! Parses `HTTPS_PROXY` and `NO_PROXY`.

use std::net::IpAddr;

use axum::http::HeaderValue;
use axum::http::uri::Authority;
use data_encoding::BASE64;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use zeroize::Zeroizing;

/// In curl's order of precedence.
const PROXY_VARIABLES: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const NO_PROXY_VARIABLES: [&str; 2] = ["no_proxy", "NO_PROXY"];
pub(super) const DEFAULT_PORT: u16 = 80;

/// An HTTP proxy, and the servers that it is not for. It has no `Debug`, because it may hold a password.
pub struct Proxy {
    pub(super) variable: &'static str,
    /// An invalid value is reported only when a connection fails, because it may be meant for other programs.
    pub(super) server: Result<Server, &'static str>,
    no_proxy: String,
}

pub(super) struct Server {
    /// `host:port`.
    pub address: String,
    /// Whether the URL gives no port.
    pub has_default_port: bool,
    /// `user:password` in Base64 (RFC 7617 §2).
    credentials: Option<Zeroizing<String>>,
}

impl Proxy {
    /// Reads the settings with `get`, which returns an environment variable. An empty variable counts as unset.
    pub fn from_variables(get: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let first = |names: &[&'static str]| {
            names.iter().find_map(|&name| Some((name, get(name).filter(|value| !value.trim().is_empty())?)))
        };
        let (variable, url) = first(&PROXY_VARIABLES)?;
        let no_proxy = first(&NO_PROXY_VARIABLES).map(|(_, list)| list.to_ascii_lowercase()).unwrap_or_default();
        Some(Self { variable, server: Server::parse(Zeroizing::new(url).trim()), no_proxy })
    }

    /// The proxy's `host:port`, or why its URL is invalid.
    pub fn address(&self) -> Result<&str, &'static str> {
        self.server.as_ref().map(|server| server.address.as_str()).map_err(|error| *error)
    }

    /// Whether no entry of `NO_PROXY` matches `target`, which is `host:port`.
    pub fn applies_to(&self, target: &str) -> bool {
        let target = target.to_ascii_lowercase();
        let (host, port) = split_port(&target);
        let mut entries = self.no_proxy.split([',', ' ', '\t']).filter(|entry| !entry.is_empty()).map(split_port);
        !entries.any(|(pattern, only)| (only.is_none() || only == port) && matches(pattern, host))
    }
}

/// Splits `host`, `host:port`, `[IPv6]:port` or a bare IPv6 address or prefix.
fn split_port(text: &str) -> (&str, Option<&str>) {
    let split = text.rsplit_once(':').filter(|(host, _)| host.ends_with(']') || !host.contains(':'));
    let (host, port) = split.map_or((text, None), |(host, port)| (host, Some(port)));
    (host.trim_matches(['[', ']']), port)
}

/// Host names are not resolved, so an address pattern matches only an address.
fn matches(pattern: &str, host: &str) -> bool {
    if pattern == "*" {
        return true;
    }
    if let Ok(address) = host.parse::<IpAddr>() {
        return pattern.parse() == Ok(address) || pattern.parse::<IpNet>().is_ok_and(|net| net.contains(&address));
    }
    let domain = pattern.trim_start_matches("*.").trim_matches('.');
    host.trim_end_matches('.').strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

struct Endpoint {
    host: String,
    port: Option<u16>,
}

impl Endpoint {
    /// Parses `host[:port]`, and ignores a path, query or fragment after it.
    fn parse(text: &str) -> Option<Self> {
        let authority: Authority = text.split(['/', '?', '#']).next().filter(|it| !it.contains('@'))?.parse().ok()?;
        let host = authority.host();
        let port = match authority.as_str().strip_prefix(host)? {
            "" => None,
            rest => Some(rest.strip_prefix(':')?.parse().ok()?),
        };
        (!host.is_empty() && port != Some(0)).then(|| Self { host: host.to_owned(), port })
    }
}

/// Splits a URL without its scheme into the credentials and the endpoint.
///
/// A password may contain an unescaped `@` or `/`, and so may a path: `a:1/b@c` has two readings. The last `@` ends the
/// credentials, unless no port follows it and an earlier host is unlikely to be a part of them.
fn split_user_info(url: &str) -> Option<(Option<&str>, Endpoint)> {
    let splits = url.match_indices('@').map(|(at, _)| (Some(&url[..at]), &url[at + 1..]));
    let mut readings =
        [(None, url)].into_iter().chain(splits).map(|(user_info, rest)| Some((user_info, Endpoint::parse(rest)?)));
    let last = readings.next_back()?;
    if last.as_ref().is_some_and(|(_, endpoint)| endpoint.port.is_some()) {
        return last;
    }
    let earlier = readings.flatten().find(|(user_info, Endpoint { host, port })| {
        host.contains(['.', '[']) || host == "localhost" || (user_info.is_some() && port.is_some())
    });
    earlier.or(last)
}

impl Server {
    /// Errors never quote the URL.
    fn parse(url: &str) -> Result<Self, &'static str> {
        const INVALID: &str = "invalid URL: expected http://[USER:PASSWORD@]HOST[:PORT][/PATH]";
        let rest = match url.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
            Some(_) => return Err("only http:// proxies are supported"),
            None => url,
        };
        let (user_info, endpoint) = split_user_info(rest).ok_or(INVALID)?;
        let credentials = user_info.map(|user_info| {
            let mut decoded = Zeroizing::new(Vec::with_capacity(user_info.len() + 1));
            decoded.extend(percent_decode_str(user_info).chain((!user_info.contains(':')).then_some(b':')));
            Zeroizing::new(BASE64.encode(&decoded))
        });
        let address = format!("{}:{}", endpoint.host, endpoint.port.unwrap_or(DEFAULT_PORT));
        Ok(Self { address, has_default_port: endpoint.port.is_none(), credentials })
    }

    /// The value of `Proxy-Authorization`.
    pub fn authorization(&self) -> Option<HeaderValue> {
        let text = Zeroizing::new(["Basic ", self.credentials.as_ref()?.as_str()].concat());
        let mut value = HeaderValue::from_str(&text).ok()?;
        value.set_sensitive(true);
        Some(value)
    }
}
