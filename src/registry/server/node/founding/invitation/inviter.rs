//! The server that collects the invitees' cards and hands out the plan.

use std::net::IpAddr;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use super::connection::{Listener, connect};
use super::message::{self, Answer, Request, Response};
use super::roster::Roster;
use crate::config::listen::Addresses;
use crate::limits::{INVITATION_TIMEOUT, MAX_INVITATION_REQUEST};
use crate::node::process::clock;
use torrens_ceremony::{Card, Plan};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;

/// Serves until it is stopped or dropped.
pub struct Inviter {
    state: watch::Sender<State>,
    server: JoinSet<()>,
}

pub(super) struct State {
    roster: Roster,
    plan: Option<(Digest, String)>,
    report: fn(&str),
}

impl Inviter {
    /// Must be called within a Tokio runtime. `report` receives a line for each claim of a seat.
    pub fn start(roster: Roster, link: &SecretKey, listen: &Addresses, report: fn(&str)) -> anyhow::Result<Self> {
        let listener = Listener::bind(listen, link)?;
        let state = watch::Sender::new(State::new(roster, report));
        let mut server = JoinSet::new();
        let shared = state.clone();
        server.spawn(listener.serve(move |stream, source| serve(stream, source, shared.clone())));
        Ok(Self { state, server })
    }

    /// Waits until the roster meets a condition, and returns it.
    pub async fn wait_for(&self, condition: impl Fn(&Roster) -> bool) -> Roster {
        let mut changes = self.state.subscribe();
        let state = changes.wait_for(|state| condition(&state.roster)).await;
        state.expect("`self` has a sender").roster.clone()
    }

    /// Hands out this plan from now on.
    pub fn offer(&self, text: String) {
        self.state.send_modify(|state| state.plan = Some((Plan::digest_of(&text), text)));
    }

    /// Returns once the port is free.
    pub async fn stop(mut self) {
        self.server.shutdown().await;
    }
}

async fn serve(mut stream: TlsStream<TcpStream>, source: IpAddr, state: watch::Sender<State>) -> std::io::Result<()> {
    let request: Request = timeout(INVITATION_TIMEOUT, message::read(&mut stream, MAX_INVITATION_REQUEST)).await??;
    let mut answer = Answer::Unknown;
    let new_card = state.borrow().new_card(&request);
    // Connecting back keeps a mistyped address out of the plan.
    if let Some(Card { facts, link, .. }) = new_card
        && let Err(error) = connect(&facts.http, facts.dns.ip(), link).await
    {
        answer = Answer::Unreachable(format!("{error}; your request came from {source}"));
    } else {
        state.send_modify(|state| answer = state.answer(&request, source).unwrap_or_else(Answer::Rejected));
    }
    let response = codec::encode(&Response { clock: clock::system().seconds(), answer });
    message::write(&mut stream, &response).await
}

impl State {
    pub fn new(roster: Roster, report: fn(&str)) -> Self {
        Self { roster, plan: None, report }
    }

    /// The card with which the request would claim or change a seat.
    fn new_card(&self, request: &Request) -> Option<Card> {
        let index = self.roster.seats.iter().position(|seat| seat.secret == request.secret)?;
        let (card, mut roster) = (Card::parse(request.card.as_deref()?).ok()?, self.roster.clone());
        let is_new = roster.seats[index].card().is_none_or(|holder| holder.identity == card.identity && holder != card);
        roster.seats[index].card = Some(card.to_string());
        (is_new && self.roster.vacancies() > 0 && roster.check().is_ok()).then_some(card)
    }

    pub fn answer(&mut self, request: &Request, source: IpAddr) -> Result<Answer, String> {
        let Some(index) = self.roster.seats.iter().position(|seat| seat.secret == request.secret) else {
            return Ok(Answer::Unknown);
        };
        let card = request.card.as_deref().map(Card::parse).transpose().map_err(|error| error.to_string())?;
        match (self.roster.seats[index].card(), card) {
            (Some(holder), card) if card.as_ref().is_none_or(|card| card.identity != holder.identity) => {
                self.contest(index, source)?;
                Ok(Answer::Used(holder.to_string()))
            }
            (_, None) => Ok(Answer::Waiting(self.roster.vacancies())),
            (holder, Some(card)) => {
                if holder.as_ref() != Some(&card) {
                    self.claim(index, &card, source)?;
                }
                self.deliver(index, request.plan)
            }
        }
    }

    fn claim(&mut self, index: usize, card: &Card, source: IpAddr) -> Result<(), String> {
        let number = index + 1;
        if self.roster.vacancies() == 0 {
            return Err(format!(
                "the plan already has your earlier name and addresses. To change them, ask the inviter to repeat \
                 its command with --reinvite {number}"
            ));
        }
        let mut roster = self.roster.clone();
        roster.seats[index].card = Some(card.to_string());
        roster.check()?;
        self.commit(roster)?;
        let (name, vacant) = (&card.facts.name, self.roster.vacancies());
        (self.report)(&format!("{name} used invitation {number} from {source}; {vacant} still unused"));
        Ok(())
    }

    fn contest(&mut self, index: usize, source: IpAddr) -> Result<(), String> {
        if self.roster.seats[index].contested_from.is_some() {
            return Ok(());
        }
        let mut roster = self.roster.clone();
        roster.seats[index].contested_from = Some(source);
        if let Some(warning) = roster.seats[index].theft_warning(index + 1) {
            (self.report)(&warning);
        }
        self.commit(roster)
    }

    fn deliver(&mut self, index: usize, stored: Option<Digest>) -> Result<Answer, String> {
        match &self.plan {
            None => Ok(Answer::Waiting(self.roster.vacancies())),
            Some((digest, text)) if stored != Some(*digest) => Ok(Answer::Plan(text.clone())),
            Some(_) => {
                let mut roster = self.roster.clone();
                roster.seats[index].delivered = stored;
                self.commit(roster).map(|()| Answer::Current)
            }
        }
    }

    /// A claim must be durable before it is acknowledged, or a restart would make the invitation usable again.
    fn commit(&mut self, roster: Roster) -> Result<(), String> {
        if roster.seats != self.roster.seats
            && let Err(error) = roster.save()
        {
            (self.report)(&format!("warning: {error:#}"));
            return Err("the inviter cannot write to its disk".into());
        }
        self.roster = roster;
        Ok(())
    }
}
