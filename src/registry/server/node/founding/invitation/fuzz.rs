//! Arbitrary bytes as messages of the exchange, for the `invitation` fuzz target.

use std::net::Ipv4Addr;

use super::invitee::check_response;
use super::inviter::State;
use super::message::{self, Answer, Request, Response};
use super::roster::Roster;
use crate::limits::{MAX_INVITATION_REQUEST, MAX_INVITATION_RESPONSE};
use torrens_ceremony::Card;
use torrens_core::codec;

/// Gives `bytes` to an invitee as responses, and to an inviter with a vacant `roster` as requests. Returns how many
/// requests it did not refuse.
///
/// # Panics
///
/// If a seat goes to two identities or to a wrong secret, or if an error has control characters.
#[doc(hidden)]
pub async fn fuzz_invitation(mut roster: Roster, bytes: &[u8]) -> usize {
    let mut stream = bytes;
    while let Ok(response) = message::read::<Response>(&mut stream, MAX_INVITATION_RESPONSE).await {
        if let Err(error) = check_response(response, 100, 101) {
            assert!(!format!("{error:#}").contains(char::is_control), "{error:?}");
        }
    }

    // The corpus knows these secrets.
    for (number, seat) in (1u8..).zip(&mut roster.seats) {
        seat.secret = codec::decode(&[number; 16], 16).expect("a secret has 16 bytes");
    }
    let mut inviter = State::new(roster.clone(), |_| {});
    let (mut stream, mut holders, mut accepted) = (bytes, vec![None; roster.seats.len()], 0);
    while let Ok(request) = message::read::<Request>(&mut stream, MAX_INVITATION_REQUEST).await {
        let answer = inviter.answer(&request, Ipv4Addr::LOCALHOST.into());
        let seat = roster.seats.iter().position(|seat| seat.secret == request.secret);
        assert_eq!(seat.is_none(), matches!(answer, Ok(Answer::Unknown)));
        if let (Some(seat), Ok(Answer::Waiting(vacancies))) = (seat, answer) {
            let claimant = request.card.map(|card| Card::parse(&card).expect("an accepted card").identity);
            assert!(holders[seat].is_none() || holders[seat] == claimant);
            holders[seat] = claimant;
            assert_eq!(vacancies, holders.iter().filter(|holder| holder.is_none()).count());
            accepted += 1;
        }
    }
    accepted
}
