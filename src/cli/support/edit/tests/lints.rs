//! The warnings about targets and policies depend on the planned result.

use super::*;

#[test]
fn an_edit_is_blamed_for_exactly_what_it_breaks() {
    let world = World::with(&[
        "@ MX 10 mail",
        "@ TXT \"v=spf1 mx -all\"",
        "mail A 192.0.2.25",
        "web A 192.0.2.1",
        "www CNAME web",
        "old MX 10 gone",
    ]);
    let (alias, unreachable) = ("alias-target", "unreachable-target");
    for (edit, expected) in [
        (add(&["@ TXT \"v=spf1 -all\""]), &["broken-policy"][..]),
        (set(&["@ TXT \"v=spf1 -all\""], &[]), &[]),
        (add(&["@ TXT token", "old MX 20 mail"]), &[]),
        (add(&["@ MX 20 www", "@ MX 30 mial"]), &[alias, unreachable]),
        (add(&["@ MX 20 new", "new AAAA 2001:db8::1"]), &[]),
        (remove(&["mail A 192.0.2.25"]), &[unreachable]),
        (set(&["mail CNAME mx.example."], &["mail", "A"]), &[alias]),
        (set(&["* A 192.0.2.9"], &["mail", "A"]), &[]),
        (set(&[], &["web", "A"]), &[unreachable]),
        (set(&[], &["web", "A", "www", "CNAME"]), &[]),
        (file("@ MX 10 mail", true).unwrap(), &[unreachable]),
        (add(&["shop CNAME https://shop.example/"]), &["bad-target"]),
        (add(&["@ MX 20 192.0.2.1"]), &["doubtful-record"]),
        (add(&["@ MX 20 mx.example"]), &["doubtful-record"]),
        (file("$GENERATE 1-99 a$ CNAME b$", false).unwrap(), &[unreachable; 5]),
    ] {
        let warnings = world.plan(&edit).unwrap().warnings;
        assert_eq!(Vec::from_iter(warnings.iter().map(|it| it.code)), expected, "{edit:?}: {warnings:?}");
    }
}
