//! Warns about the settings in a DNS host's export that mean something else, or nothing, in a zone file.

use super::findings::{FindingKind, Notes};
use super::parse::Reader;
use super::token::parse_seconds;
use crate::rrset::Rtype;

/// How Cloudflare exports an "automatic" TTL.
pub const AUTOMATIC_TTL: u32 = 1;
/// The TTL that Cloudflare serves for it.
pub const AUTOMATIC_TTL_SECONDS: u32 = 300;

const NOT_IMPORTED: FindingKind = FindingKind::Provider("record-not-imported");
const INCOMPLETE_TRANSFER: &str = "incomplete-transfer";
const TRANSFER_FAILED: &str = "Transfer failed.";

/// Types that DNS hosts implement in their own servers.
pub(super) const FEATURES: [&str; 9] = ["ALIAS", "ANAME", "AWS", "URL", "URL301", "FRAME", "REDIRECT", "POOL", "LUA"];

/// The private types in which PowerDNS transfers two of them.
const TRANSFERRED_FEATURES: [(Rtype, &str); 2] = [(Rtype(65401), "PowerDNS's ALIAS"), (Rtype(65402), "PowerDNS's LUA")];

/// A marker in a comment, with the code and the text of its warning.
const MARKERS: [(&str, &str, &str); 4] = [
    (
        "cf-proxied:true",
        "proxy-not-imported",
        "Cloudflare's proxy is not imported: visitors will see this server's own address and connect to it directly",
    ),
    (
        "cf-flatten-cname",
        "flattening-not-imported",
        "Cloudflare's CNAME flattening is not imported: resolvers will see the alias, and follow it themselves",
    ),
    (
        "AWS routing=",
        "routing-not-imported",
        "Route 53's routing policy is not imported: every visitor will get all records of this name and type",
    ),
    (TRANSFER_FAILED, INCOMPLETE_TRANSFER, "the zone transfer failed, so records may be missing: repeat it"),
];

pub(super) fn unsupported(feature: &str) -> String {
    format!(
        "{feature} records work only at the previous DNS host: use a CNAME record, or A and AAAA records with the \
         target's addresses"
    )
}

fn more(others: usize) -> String {
    if others == 0 { String::new() } else { format!(" (and {others} more like it)") }
}

pub(super) fn check_comments(text: &str, file: usize, warnings: &mut Notes) {
    let lines = || text.lines().zip(1..);
    for (marker, code, message) in MARKERS.into_iter().filter(|(marker, ..)| text.contains(marker)) {
        let is_marked = |line: &str| line.rsplit_once(';').is_some_and(|(_, comment)| comment.contains(marker));
        let mut marked = lines().filter(|(line, _)| is_marked(line));
        if let Some((_, line)) = marked.next() {
            warnings.push_kind(file, line, format!("{message}{}", more(marked.count())), FindingKind::Provider(code));
        }
    }
    for (feature, line) in lines().filter_map(|(text, line)| Some((commented_feature(text)?, line))) {
        let message = format!("the record in this comment is not imported. {}", unsupported(feature));
        warnings.push_kind(file, line, message, NOT_IMPORTED);
    }
    if !text.contains(TRANSFER_FAILED) && is_cut_transfer(text) {
        let message = "the zone transfer has no closing SOA record, so records may be missing: repeat it";
        warnings.push_kind(file, text.lines().count(), message.to_string(), FindingKind::Provider(INCOMPLETE_TRANSFER));
    }
}

/// Whether the text is the output of `dig` or `kdig` for an AXFR that stopped before the closing SOA record.
///
/// Records after that SOA record are TSIG records or the user's additions.
fn is_cut_transfer(text: &str) -> bool {
    let (mut is_transcript, mut soa_records, mut has_succeeded) = (false, 0_usize, false);
    for line in text.lines() {
        let starts_attempt = line.starts_with(";; AXFR for ")
            || (line.starts_with("; <<>> DiG ") && line.to_ascii_uppercase().contains("AXFR"))
            // After this error, dig may start again from the first record.
            || line.starts_with(";; communications error");
        if starts_attempt {
            (is_transcript, soa_records, has_succeeded) = (true, 0, false);
        } else if line.starts_with(";; XFR size:") {
            // The only sign of success with `+onesoa`. kdig's footer is none, because it also follows a failure.
            has_succeeded = true;
        } else if is_transcript && is_soa_record(line) {
            soa_records += 1;
        }
    }
    is_transcript && soa_records < 2 && !has_succeeded
}

/// Both tools print the owner of every record, so an indented line continues a record.
fn is_soa_record(line: &str) -> bool {
    let rtype = line.split_whitespace().skip(1).find(|word| *word != "IN" && parse_seconds(word).is_none());
    rtype == Some("SOA") && !line.starts_with([';', ' ', '\t'])
}

/// DNSimple exports its own types as comments. A TTL or a class distinguishes such a line from prose.
fn commented_feature(line: &str) -> Option<&str> {
    let comment = line.trim_start().strip_prefix(';')?.trim_start_matches(';');
    let words: Vec<&str> = comment.split_whitespace().take(5).collect();
    let precedes_type = |word: &str| word == "IN" || word == "@" || parse_seconds(word).is_some();
    words.windows(3).find(|it| precedes_type(it[0]) && FEATURES.contains(&it[1])).map(|it| it[1])
}

pub(super) fn check_records(Reader { rrsets, warnings, .. }: &mut Reader<'_, '_>) {
    let automatic = || rrsets.values().filter(|it| it.ttl == AUTOMATIC_TTL);
    if let Some((file, line)) = automatic().map(|it| (it.file, it.line)).min() {
        let message = format!(
            "a TTL of {AUTOMATIC_TTL} means \"automatic\" at Cloudflare, but here answers will be cached for only one \
             second, which slows down lookups: write {AUTOMATIC_TTL_SECONDS} instead{}",
            more(automatic().count() - 1)
        );
        warnings.push_kind(file, line, message, FindingKind::AutomaticTtl);
    }
    for ((_, rtype), it) in rrsets {
        if let Some((_, feature)) = TRANSFERRED_FEATURES.iter().find(|(private, _)| private == rtype) {
            warnings.push_kind(it.file, it.line, format!("{rtype}: {}", unsupported(feature)), NOT_IMPORTED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Notes, check_comments};

    const DIG: &str = "\n; <<>> DiG 9.18.28 <<>> @192.0.2.53 example axfr\n;; global options: +cmd\n";
    const KDIG: &str = ";; AXFR for example.\n";
    const SOA: &str = "example. 60 IN SOA ns.example. hostmaster.example. 1 2 3 4 5\n";
    const RECORDS: &str = "example. 60 IN RRSIG SOA 13 1 60\nwww.example. 60 IN A 192.0.2.1\n";
    const ERROR: &str = ";; communications error to 192.0.2.53#53: end of file\n";

    fn warnings(parts: &[&str]) -> usize {
        let mut notes = Notes::default();
        check_comments(&parts.concat(), 0, &mut notes);
        notes.finish(&[]).to_string().matches("records may be missing").count()
    }

    #[test]
    fn a_transfer_without_the_closing_soa_record_is_incomplete() {
        assert_eq!(warnings(&[DIG, SOA]), 1);
        assert_eq!(warnings(&[DIG, SOA, RECORDS, ERROR, SOA, RECORDS, ERROR]), 1);
        assert_eq!(warnings(&[SOA, RECORDS, ERROR]), 1);
        assert_eq!(warnings(&[DIG, SOA, RECORDS, "; Transfer failed.\n"]), 1);
        assert_eq!(warnings(&[KDIG, SOA, RECORDS]), 1);
        assert_eq!(warnings(&[KDIG, SOA, RECORDS, ";; Received 99 B (1 messages, 3 records)\n"]), 1);
    }

    #[test]
    fn zone_files_and_complete_transfers_have_no_warning() {
        assert_eq!(warnings(&[SOA, RECORDS]), 0);
        assert_eq!(warnings(&[KDIG, SOA, RECORDS, SOA, "key. 0 ANY TSIG hmac-sha256. 1 300 0 1 NOERROR 0\n"]), 0);
        assert_eq!(warnings(&[DIG, SOA, ERROR, SOA, RECORDS, SOA]), 0);
        assert_eq!(warnings(&[DIG, SOA, RECORDS, ";; XFR size: 3 records (messages 1, bytes 99)\n"]), 0);
    }
}
