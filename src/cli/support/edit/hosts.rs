//! Warns about the settings in a DNS host's export that mean something else, or nothing, in a zone file.

use super::notice::Notice;
use torrens_zone::internal::{Location, ReadRrset};

/// A marker in a comment, with the code and the text of its warning.
const MARKERS: [(&str, &str, &str); 2] = [
    (
        "cf-proxied:true",
        "proxy-not-imported",
        "Cloudflare's proxy is not imported: visitors will see this server's own address and connect to it directly",
    ),
    (
        "AWS routing=",
        "routing-not-imported",
        "Route 53's routing policy is not imported: every visitor will get all records of this name and type",
    ),
];

/// At most one warning of each kind.
pub(super) fn notices(text: &str, rrsets: &[ReadRrset]) -> Vec<Notice> {
    let more = |count: usize| if count == 0 { String::new() } else { format!(" (and {count} more like it)") };
    let mut notices = Vec::new();
    let automatic = || rrsets.iter().filter(|it| it.rrset.ttl == 1);
    if let Some(first) = automatic().min_by_key(|it| it.location.line) {
        let message = format!(
            "a TTL of 1 means \"automatic\" at Cloudflare, but here answers will be cached for only one second, which \
             slows down lookups: write 300 instead{}",
            more(automatic().count() - 1)
        );
        notices.push(Notice::new("automatic-ttl", message).about(&first.name).at(first.location.clone()));
    }
    for (marker, code, message) in MARKERS {
        let is_marked = |line: &str| line.rsplit_once(';').is_some_and(|(_, comment)| comment.contains(marker));
        let mut lines = text.lines().zip(1..).filter(|(line, _)| is_marked(line));
        if let Some((_, line)) = lines.next() {
            let location = Location { input: String::new(), line };
            notices.push(Notice::new(code, format!("{message}{}", more(lines.count()))).at(location));
        }
    }
    notices
}
