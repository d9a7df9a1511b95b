//! Steps of a deed beyond `history-per-day`, in the zone that [`super::safeguards`] has limited to 100 bytes.

use super::Writer;
use super::access::act;
use super::protections::{key, keys};
use crate::limits::STEP_INTERVAL_MS;
use torrens_registry::directory::operation::{Action, SignedOperation};
use torrens_registry::directory::protection::Protection;
use torrens_registry::internal::access::{AccessRequest, GrantId};

const TITLE: &str = "deed.guarded.example.";
const RECOVERY: u8 = 13;

pub(super) fn deeds(log: &mut Writer) {
    let report = |owner, grants| {
        let protection = Protection { recovery: Some(keys(1, &[RECOVERY])), ..Protection::none(key(owner).public()) };
        let protection = Box::new(Protection { delay: Some(60), ..protection });
        AccessRequest::Stolen { protection, kept: (0..grants).map(|id| GrantId([id; 32])).collect() }.to_action()
    };
    act(log, TITLE, Action::Register, &[1], "accepted");
    act(log, TITLE, report(2, 2), &[1, 2], "accepted");
    act(log, TITLE, report(1, 2), &[2, 1], "history-limit");
    act(log, TITLE, report(1, 0), &[2, 1], "accepted");

    let early = log.next(TITLE, report(2, 0)).sign_by_all(&[&key(1), &key(2)]).unwrap().to_bytes();
    let digest = SignedOperation::digest_of_bytes(&early);
    log.order_bytes(vec![early.clone()]);
    log.seal(std::slice::from_ref(&early));
    assert!(!log.reader.machine.knows(&digest));
    log.time += STEP_INTERVAL_MS;
    log.order_bytes(vec![early]);
    assert!(log.reader.machine.accepted(&digest));

    act(log, TITLE, report(1, 2), &[2, RECOVERY, 1], "accepted");
    log.settle();
}
