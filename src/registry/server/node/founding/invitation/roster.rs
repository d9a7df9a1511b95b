//! The inviter's durable record of its invitations, and of the cards that have claimed them.

use std::iter;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::token::{Invitation, Secret};
use crate::config::custody::JOINING;
use crate::limits::MAX_CONFIG_FILE;
use crate::node::founding::join::read_if_there;
use torrens_ceremony::internal::check_distinct;
use torrens_ceremony::{Card, addresses};
use torrens_client::files::file;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_link::internal::durable;

/// The state of one invitation.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Seat {
    pub(super) secret: Secret,
    pub(super) card: Option<String>,
    /// The source address of a second machine that presented the invitation.
    pub(super) contested_from: Option<IpAddr>,
    /// The plan that the invitee has stored.
    pub delivered: Option<Digest>,
}

impl Seat {
    fn vacant() -> Self {
        Self { secret: Secret::generate(), card: None, contested_from: None, delivered: None }
    }

    pub fn card(&self) -> Option<Card> {
        Card::parse(self.card.as_deref()?).ok()
    }

    /// A line for the inviter's operator, if two machines have presented this invitation.
    pub fn theft_warning(&self, number: usize) -> Option<String> {
        let (source, holder) = (self.contested_from?, self.card()?.facts);
        Some(format!(
            "warning: invitation {number} may have been stolen. \"{}\" at {} used it, and then another machine tried to, \
             from {source}. Ask the operator whom you invited. If they were refused, interrupt this command and run it \
             once with --reinvite {number}\n",
            holder.name, holder.peers
        ))
    }
}

#[derive(Clone)]
pub struct Roster {
    path: PathBuf,
    inviter: Card,
    /// From seat 1. The inviter has seat 0.
    pub(super) seats: Vec<Seat>,
}

impl Roster {
    /// Loads or creates the roster of a cluster of `members`, and replaces the invitations for the `revoked` seats.
    pub fn open(home: &Path, inviter: Card, members: usize, revoked: &[usize]) -> anyhow::Result<Self> {
        let path = home.join(JOINING).join("invitations");
        let mut seats: Vec<Seat> = match read_if_there(&path)?.map(Zeroizing::new) {
            Some(bytes) => codec::decode(&bytes, MAX_CONFIG_FILE as usize)
                .with_context(|| format!("{} is damaged: remove it to issue new invitations", path.display()))?,
            None => Vec::new(),
        };
        seats.resize_with(members.saturating_sub(1), Seat::vacant);
        for number in revoked {
            let seat = number.checked_sub(1).and_then(|index| seats.get_mut(index));
            *seat.with_context(|| format!("there is no invitation {number}"))? = Seat::vacant();
        }
        durable::create_dir_all(&home.join(JOINING), 0o700)
            .with_context(|| format!("cannot write in {}", home.display()))?;
        let roster = Self { path, inviter, seats };
        roster.save()?;
        Ok(roster)
    }

    pub(super) fn save(&self) -> anyhow::Result<()> {
        Ok(file::replace(&self.path, &Zeroizing::new(codec::encode(&self.seats)), 0o600)?)
    }

    /// The invited seats, with their numbers.
    pub fn seats(&self) -> impl Iterator<Item = (usize, &Seat)> {
        (1..).zip(&self.seats)
    }

    pub fn invitation(&self, seat: &Seat) -> Invitation {
        let Card { facts, link, .. } = &self.inviter;
        Invitation { address: facts.http.clone(), ip: facts.dns.ip(), inviter: *link, secret: seat.secret.clone() }
    }

    pub fn vacancies(&self) -> usize {
        self.seats.iter().filter(|seat| seat.card.is_none()).count()
    }

    /// The cards so far, in the order of their seats.
    pub fn cards(&self) -> Vec<Card> {
        iter::once(self.inviter.clone()).chain(self.seats.iter().filter_map(Seat::card)).collect()
    }

    /// Checks that the cards can be in one plan.
    pub(super) fn check(&self) -> Result<(), String> {
        let cards = self.cards();
        addresses::check_cluster(&cards)?;
        check_distinct(&cards).map_err(|error| error.to_string())
    }
}
