//! What holds of any bytes that are read as a zone's file or as the data of a record: for the fuzzer and for its
//! corpus.

use torrens::zone::master::{check_zone, import_zone_within, parse_records, text_from_bytes};
use torrens::zone::name::Name;
use torrens::zone::prefix::{Partition, Titles};
use torrens::zone::rdata::{check_rdata, rdata_to_text};
use torrens::zone::rrset::Rtype;
use torrens_zone::internal::{FileQuota, Import, read_arguments, read_title_file};

/// Two bytes of type, and RDATA. If it is valid, its canonical form is so too, and its text is read back.
pub fn rdata(bytes: &[u8]) {
    let Some((&rtype, wire)) = bytes.split_first_chunk() else { return };
    let rtype = Rtype(u16::from_be_bytes(rtype));
    let text = rdata_to_text(rtype, wire);
    let Ok(canonical) = check_rdata(rtype, wire) else { return };
    assert_eq!(check_rdata(rtype, &canonical).as_ref(), Ok(&canonical), "{rtype} {text}");
    // Records that the service makes are not read.
    if ![46, 47, 50, 51, 63].contains(&rtype.0) {
        let text = rdata_to_text(rtype, &canonical);
        let read = parse_records(&[format!("@ {rtype} {text}")], &Name::root(), 300);
        let read = read.unwrap_or_else(|errors| panic!("{rtype} {text}: {errors}"));
        assert_eq!(read[0].1.rdatas(), [canonical], "{rtype} {text}");
    }
}

/// An owner's file or argument. The records that it holds, printed, are read back.
fn owners_records(text: &str) {
    let (title, quota) = (Name::parse("example.", None).unwrap(), FileQuota { rrsets: 512, bytes: 65_536 });
    let read = [read_title_file(text, "", &title, 60, quota), read_arguments(&[text.into()], &title, 60)];
    for it in read.iter().flatten().flat_map(|read| &read.rrsets) {
        for rdata in it.rrset.rdatas() {
            let line = format!("@ {} {}", it.rrset.rtype, rdata_to_text(it.rrset.rtype, rdata));
            let again = read_arguments(std::slice::from_ref(&line), &title, 60).unwrap();
            assert_eq!(again.rrsets[0].rrset.rdatas(), std::slice::from_ref(rdata), "{line}");
        }
    }
}

/// A master file. If it holds a zone, that zone's records, printed, hold it too.
pub fn zone_file(bytes: &[u8]) {
    let Ok(text) = text_from_bytes(bytes.to_vec()) else { return };
    owners_records(&text);
    let mut loader =
        |path: &str| if path == "part.inc" { Ok("a A 192.0.2.1\n".into()) } else { Err("none".to_string()) };
    let imported = import_zone_within(1 << 20, &text, "zone", Name::parse("example.", None).ok(), &mut loader);
    assert_eq!(imported.zone.is_some(), imported.errors.is_empty());
    let checked = check_zone(&text, "zone", None, &mut loader);
    assert_eq!(checked.zone.is_some(), checked.errors.is_empty());
    let Some(zone) = checked.zone else { return };
    if let Ok(Import { partition, .. }) = Import::of(&zone) {
        Partition::of(&zone).unwrap();
        for (name, _) in zone.records.keys().filter(|(name, _)| *name != zone.apex) {
            assert!(Titles::Prefixes.covers(&partition.title_of(name).unwrap(), name), "{name}");
        }
    }
    let mut printed = String::new();
    for ((name, rtype), rrset) in &zone.records {
        for rdata in rrset.rdatas() {
            printed += &format!("{name} {} {rtype} {}\n", rrset.ttl, rdata_to_text(*rtype, rdata));
        }
    }
    let again = check_zone(&printed, "printed", None, &mut loader);
    assert_eq!(again.zone.as_ref(), Some(&zone), "{}\n{printed}", again.errors);
}
