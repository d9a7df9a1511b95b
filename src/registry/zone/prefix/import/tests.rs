use proptest::prelude::*;

use super::*;
use crate::master::parse_zone;
use crate::prefix::Titles;

const HELD: &str = "TXT \"held by the registry\"";

/// `records` are separated by `|`, and relative to 192.0.2.0/24 in a zone for `space`.
fn zone(space: &str, records: &str) -> Option<ZoneFile> {
    let records = records.replace('|', "\n").replace("HELD", HELD);
    let text = format!("$TTL 300\n@ SOA ns. h. 1 2 3 4 5\n NS ns.\n$ORIGIN 2.0.192.in-addr.arpa.\n{records}\n");
    parse_zone(&text, "test", Some(space.parse::<Prefix>().unwrap().title()), &mut |_: &str| Err(String::new())).ok()
}

fn import(space: &str, records: &str) -> Result<Import, String> {
    Import::of(&zone(space, records).expect(records)).map_err(|errors| errors.join("\n"))
}

const SMALL: &str = "192.0.2.0/24";
const LARGE: &str = "192.0.0.0/16";

#[test]
fn aliases_decide_the_addresses_of_a_delegation() {
    for (space, records, titles, warning) in [
        (SMALL, "0 NS a.|$GENERATE 1-127 $ CNAME $.0", "2.0/25", ""),
        (SMALL, "5 NS a.|9 CNAME 5", "2.5/32 2.9/32", ""),
        (SMALL, "16-29 NS a.|$GENERATE 16-23 $ CNAME $.16-29|25 PTR b.", "2.16/29 2.25/32", ""),
        (SMALL, "0-31 NS a.|$GENERATE 0-31 $ CNAME Host-$.0-31", "2.0/27", ""),
        (SMALL, "64/27 NS ns.64/27|ns.64/27 A 192.0.2.65|$GENERATE 65-94 $ CNAME $.64/27", "2.64/27", ""),
        (SMALL, "64/27 NS a.|$GENERATE 64-127 $ CNAME $.64/27", "2.64/26", "which its aliases cover"),
        (SMALL, "81-94 NS a.|$GENERATE 81-94 $ CNAME $.81-94", "2.80/28", "for 192.0.2.80/32, 192.0.2.95/32"),
        (SMALL, "0/25 NS a.|$GENERATE 1-3 $ CNAME $.0/25", "2.0/25", "no aliases into it for parts of"),
        (SMALL, "64-95 NS a.", "2.64/27", "no aliases into it for 192.0.2.64/27"),
        (SMALL, "office NS a.|$GENERATE 8-15 $ CNAME $.office", "2.8/29", "is in another title"),
        (SMALL, "office NS a.|$GENERATE 7-8 $ CNAME $.office", "2.7/32 2.8/32", "is in another title"),
        (SMALL, "$GENERATE 8-9 $ CNAME $.a.example.", "2.8/32 2.9/32", ""),
        (SMALL, "0/27 HELD|5 CNAME 5.64/30|64/30 NS a.", "2.0/27 2.64/30", "192.0.2.5/32 lead into"),
        (LARGE, "0/24 NS a.|$GENERATE 0-255 $ CNAME $.0/24", "2.0/24", ""),
        (LARGE, "* PTR a.|@ TXT note", "2.0/24", ""),
        (LARGE, "@ NS a.|64/27 NS A.", "2.0/24", "is nested in"),
        (LARGE, "$ORIGIN 0.192.in-addr.arpa.|4-22 NS a.|$GENERATE 4-7 $ DNAME $.4-22", "4.0/22", ""),
    ] {
        let import = import(space, records).expect(records);
        let found = Vec::from_iter(import.titles.iter().map(|title| title.prefix.to_string())).join(" ");
        assert_eq!(found.replace("192.0.", ""), titles, "{records}");
        let warnings = import.warnings.concat();
        assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{records}: {warnings}");
    }
}

#[test]
fn an_unclear_holder_is_refused_and_the_suggested_record_helps() {
    for (space, records, cause, has_record) in [
        (SMALL, "10-20 NS a.|$GENERATE 10-20 $ CNAME $.10-20|5 PTR b.", "cover 192.0.2.10 to 192.0.2.20", true),
        (SMALL, "0-25 NS a.|$GENERATE 0-25 $ CNAME $.0-25", "cover 192.0.2.0 to 192.0.2.25", true),
        (SMALL, "0 NS a.|$GENERATE 1-8 $ CNAME $.0", "not one prefix", true),
        (SMALL, "27/64 NS a.|$GENERATE 64-95 $ CNAME $.27/64", "fits its label", true),
        (SMALL, "16-29 NS a.", "can mean 192.0.2.16 to 192.0.2.29 or 192.0.2.16/29", true),
        (SMALL, "10-20 HELD", "is not the name of a prefix", true),
        (SMALL, "64/27 NS a.|70 PTR b.", "would include 192.0.2.70/32", true),
        (SMALL, "64/27 NS a.|70 CNAME 70.b.", "would include 192.0.2.70/32", true),
        (SMALL, "64/27 NS a.|64-95 NS b.", "would include 192.0.2.64/27", true),
        (SMALL, "0/26 NS a.|32/27 NS b.", "would include 192.0.2.32/27", true),
        (SMALL, "* PTR a.", "the wildcard", false),
        (SMALL, "0-255 NS a.", "all addresses of the zone", false),
        (LARGE, "@ NS a.|64/27 NS b.", "(192.0.2.64/27) is nested in", false),
        (LARGE, "* PTR a.|5 PTR b.", "would include 192.0.2.5/32", true),
        (LARGE, "0/25 HELD|128/25 HELD|@ TXT note", "would include 192.0.2.0/25", true),
        (LARGE, "office NS a.", "does not say which addresses", true),
    ] {
        let error = import(space, records).expect_err(records);
        assert!(error.contains(cause) && error.contains('`') == has_record, "{records}: {error}");
        if let Some(record) = error.split('`').nth(1) {
            assert_eq!(import(space, &format!("{records}|{record}")).expect(records).titles.len(), 1);
        }
    }
}

fn any_label() -> impl Strategy<Value = String> {
    "(0|4|8|16|17)(|/28|/29|/30|-3|-7|-15|-29|-31|/24|-x)|office|x\\.4"
}

fn any_records() -> impl Strategy<Value = String> {
    prop_oneof![
        (any_label(), "PTR a\\.|HELD|NS [ab]\\.").prop_map(|(label, data)| format!("{label} {data}")),
        (any_label(), 0..2u8, prop::sample::select(vec![2, 3, 6, 7, 15])).prop_map(|(label, skipped, size)| {
            let first: u8 = label.split(['/', '-']).next().unwrap().parse().unwrap_or(0);
            format!("{label} NS a.|$GENERATE {}-{} $ CNAME $.{label}", first + skipped, first + size)
        }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn only_a_declaration_joins_holders(is_large: bool, records in prop::collection::vec(any_records(), 1..4)) {
        let Some(file) = zone(if is_large { LARGE } else { SMALL }, &records.join("|")) else { return Ok(()) };
        let Ok(Import { partition, titles, .. }) = Import::of(&file) else { return Ok(()) };
        prop_assert!(Partition::of(&file).is_ok());
        prop_assert!(titles.is_sorted_by(|a, b| a.prefix.last() < b.prefix.first()));
        for ((name, _), rrset) in file.records.iter().filter(|((name, _), _)| *name != file.apex) {
            prop_assert!(Titles::Prefixes.covers(&partition.title_of(name).unwrap(), name), "{}", name);
            let Some(address) = Prefix::address_of(name).map(Prefix::from) else { continue };
            let title = titles.iter().find(|title| title.prefix.contains(address)).unwrap();
            let is_delegated = alias_target(address, rrset).as_ref().unwrap_or(name).is_within(&title.source);
            prop_assert!(title.prefix == address || title.basis == Basis::HeldByRegistry || is_delegated, "{}", name);
        }
    }
}
