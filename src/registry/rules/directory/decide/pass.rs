//! Who may register a name, by the terms of its zone.
//!
//! | open to | whoever pays | with an invitation | with the registry's signature |
//! |---|---|---|---|
//! | anyone | yes, or for nothing if there is no price | yes | yes |
//! | the invited | | yes | yes |
//! | the registry | | | yes |
//!
//! A reserved name always requires the registry's signature. From protocol version 15, so does the name of a host in the
//! apex's MX records, whose owner would receive the zone's mail.

use super::{Action, Directory, Operation, PublicKey, Refusal, Timestamp, ZoneRegistry};
use crate::directory::frozen_text;
use crate::directory::invitation::Invitation;
use crate::directory::operation::Pass;
use crate::directory::prefixes::reservation;
use crate::directory::rejection::Rejection;
use crate::directory::rules::{WITH_ADDRESS_SETS, WITH_BEACONS, WITH_PROPOSALS};
use crate::directory::terms::OpenTo;
use crate::directory::work::Puzzle;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::rrset::Rtype;

/// What a registration uses up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Used {
    Work,
    /// It ends then.
    Invitation(Timestamp, PublicKey),
}

/// Whether those who sign may register, and what that uses up. Takes no longer than to verify two signatures: replicas ask
/// it before they verify any, when a registration comes in. What is ordered was asked that, so there it comes last.
pub fn check(
    directory: &Directory,
    zone: &ZoneRegistry,
    operation: &Operation,
    signers: &[PublicKey],
    now: Timestamp,
    rules: u16,
) -> Result<Option<Used>, Refusal> {
    // The deed keeps a registration for ever, and only the zone's limit on new titles pays for that.
    let post_quantum = signers.iter().filter(|key| key.is_post_quantum()).count();
    if post_quantum > 2 || post_quantum > 0 && signers.len() > 3 {
        return Err(Rejection::UpdateTooLarge.because(frozen_text::TOO_MANY_REGISTRANTS));
    }
    if signers.contains(&zone.registry) {
        return Ok(None);
    }
    let name = &operation.title;
    if is_reserved(directory, zone, name, rules) && directory.title(name).is_none() {
        return Err(Rejection::NameReserved.because(format!(
            "{name} is reserved: choose another name, or have the zone's registry sign the registration"
        )));
    }
    let pass = match &operation.action {
        Action::RegisterWith { pass } => Some(pass),
        _ => None,
    };
    let apex = || zone.apex.clone();
    match (directory.terms().of(&zone.apex, now).open_to, pass) {
        (OpenTo::Registry, _) => Err(Refusal::OnlyByRegistry { zone: apex(), registry: zone.registry }),
        (OpenTo::Anyone | OpenTo::Invited, Some(Pass::Invitation(invitation))) => {
            check_invitation(directory, zone, operation, invitation, signers, now, rules)?;
            Ok(Some(Used::Invitation(invitation.until, invitation.key)))
        }
        (OpenTo::Invited, _) => Err(Refusal::NotInvited { zone: apex() }),
        (OpenTo::Anyone, pass) => {
            let price = directory.terms().zone(&zone.apex).map_or(0, |terms| terms.price(now));
            let paid = match pass {
                _ if price == 0 => return Ok(None),
                Some(Pass::Work(work)) if rules < WITH_BEACONS => {
                    Puzzle::new(operation, &signers[0], None).worth(*work)
                }
                Some(Pass::Work(_)) => return Err(Refusal::StaleWork { zone: apex() }),
                Some(Pass::WorkSince { beacon, work }) => match directory.beacons().of(*beacon, now) {
                    None => return Err(Refusal::StaleWork { zone: apex() }),
                    beacon => Puzzle::new(operation, &signers[0], beacon).worth(*work),
                },
                _ => 0,
            };
            if paid < price { Err(Refusal::NotPaid { zone: apex(), price }) } else { Ok(Some(Used::Work)) }
        }
    }
}

/// Whether registering `title` needs the registry's signature under any policy.
#[doc(hidden)]
pub fn is_reserved(directory: &Directory, zone: &ZoneRegistry, title: &Name, rules: u16) -> bool {
    let has_prefixes = rules >= WITH_ADDRESS_SETS && directory.titles_of(&zone.apex) == Titles::Prefixes;
    let is_listed = match Prefix::of_title(title).filter(|_| has_prefixes) {
        Some(prefix) => reservation::is_reserved(directory, &zone.apex, prefix),
        None => directory.operator_names(&zone.apex).reserves(title),
    };
    is_listed || rules >= WITH_PROPOSALS && has_mail_host(zone, title)
}

/// Whether an MX record of the apex names a host in `title`.
fn has_mail_host(zone: &ZoneRegistry, title: &Name) -> bool {
    let rdatas = zone.records.get(&Rtype::MX).into_iter().flat_map(|rrset| rrset.rdatas());
    rdatas.filter_map(|rdata| Name::from_wire(rdata.get(2..)?).ok()).any(|host| host.is_within(title))
}

fn check_invitation(
    directory: &Directory,
    zone: &ZoneRegistry,
    operation: &Operation,
    invitation: &Invitation,
    signers: &[PublicKey],
    now: Timestamp,
    rules: u16,
) -> Result<(), Refusal> {
    if invitation.until < now {
        return Err(Refusal::InvitationEnded { until: invitation.until });
    }
    if directory.is_used(invitation) {
        return Err(Refusal::InvitationUsed);
    }
    if !signers.contains(&invitation.key) {
        return Err(Refusal::InvitationMustSign);
    }
    let registry = &directory.invitation_key(&zone.registry).unwrap_or(zone.registry);
    let network = &operation.network;
    let is_first_form = invitation.is_by(registry, network, &zone.apex);
    if is_first_form && directory.may_have_forgotten(invitation.until) {
        return Err(Rejection::VoidExpiry.because(
            "consensus time was set back, and this invitation may have been used before: ask the registry for one \
             from `torrens registry invite --after-recovery`",
        ));
    }
    let is_valid =
        is_first_form || rules >= WITH_PROPOSALS && invitation.is_since_version_15_by(registry, network, &zone.apex);
    if is_valid { Ok(()) } else { Err(Refusal::NoInvitation { zone: zone.apex.clone() }) }
}
