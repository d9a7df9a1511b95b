//! Staged updates, and names in RDATA that keep their case.

use super::{Writer, alice, bob};
use crate::scenarios::staging::set;
use torrens_registry::directory::staged::split;

pub(super) fn staging(log: &mut Writer) {
    // The first is not the owner's, and the second has a conflict between its requests.
    for (key, lines) in [
        (bob(), ["a.dyn MX 1 A.", "b.dyn CNAME B."]),
        (alice(), ["a.dyn MX 1 A.", "a.dyn CNAME B."]),
        (alice(), ["a.dyn MX 1 A.", "b.dyn CNAME B."]),
    ] {
        let requests = split(log.next("dyn", set(&lines)), |operation| Some(operation.sign(&key))).unwrap();
        log.order_bytes(requests);
        log.time += 2000;
    }
    let operation = log.next("dyn", set(&["c.dyn TXT x", "d.dyn TXT x"]));
    let mut reversed = split(operation, |operation| Some(operation.sign(&alice()))).unwrap();
    reversed.reverse();
    log.order_bytes(reversed);
    log.settle();
}
