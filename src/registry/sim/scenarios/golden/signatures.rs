//! Endorsements, marked actions, and the steps of a deed.

use super::access::act;
use super::protections::{key, keys};
use super::{MINUTE, Writer, records};
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::Protection;
use torrens_registry::directory::update::testing::name;
use torrens_registry::internal::signed::{Endorsement, Naming, Parties};
use torrens_zone::rrset::{Rrset, Rtype};

pub(super) fn signatures(log: &mut Writer) {
    let logins = Rrset::new(Rtype::TXT, 300, vec![b"\x01a".to_vec(), b"\x01b".to_vec()]);
    let endorsement = Endorsement { owner: name("_ssh-user.deed"), keys: logins, digests: None }.to_action();
    let declare = |owner| Naming::Declaration { owners: keys(1, &[owner]), lock: None, recovery: None }.to_action();
    let protect = |owner| {
        let protection =
            Protection { recovery: Some(keys(1, &[13])), delay: Some(1), ..Protection::none(key(owner).public()) };
        Naming::Change {
            named: Parties::from(&protection),
            action: Action::Protect { protection: Box::new(protection) },
        }
        .to_action()
    };
    for (action, signers, expected) in [
        (Action::Register, &[1][..], "accepted"),
        (endorsement.clone(), &[2], "wrong-owner"),
        (endorsement, &[1], "accepted"),
        (records("deed", &["_ssh-user TXT a"]), &[1], "accepted"),
        (declare(2), &[1], "wrong-previous"),
        (declare(1), &[1], "accepted"),
        (protect(1), &[1], "accepted"),
        (protect(2), &[13, 2], "accepted"),
    ] {
        act(log, "deed", action, signers, expected);
    }
    log.time += MINUTE;
    act(log, "deed", Action::Complete, &[2], "accepted");
    act(log, "deed", Naming::Offer(key(11).public()).to_action(), &[2, 13], "accepted");
    act(log, "deed", Action::Accept, &[11], "accepted");
    log.settle();
}
