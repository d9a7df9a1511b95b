//! The keys with which a member votes after an epoch change, and its statements about them.

use super::{Access, Keeper};
use crate::host::LabelOf;
use crate::{Host, Replica, share_use};
use torrens_core::crypto::bls::HeadShare;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_state::epochs::{Claim, EpochStatement, EpochStep, NewKeys, RotationStatement};
use torrens_state::rosters::{self, RosterStatement};
use torrens_state::{Epochal, Machine};
use torrens_threshold::keygen::{Keys, Purpose, Secrets, Share, Stage};
use torrens_threshold::keys::KeyNumber;

/// What the replica has prepared for a transition.
#[derive(Default)]
pub(super) struct Prepared {
    /// This member's next keys, once they are stored under this entry.
    keys: Option<(KeyNumber, NewKeys)>,
    /// This member's confirmation of those keys, for this entry and claim.
    confirmation: Option<((KeyNumber, Claim), RotationStatement)>,
    /// This member's signature share for the endorsement message with this digest.
    endorsement: Option<(Digest, HeadShare)>,
    /// This member's statement for the next roster, on the message with this digest.
    roster: Option<(Digest, RosterStatement)>,
}

impl Prepared {
    pub fn block_key(&self) -> Option<PublicKey> {
        self.keys.map(|(_, keys)| keys.block_key)
    }

    /// This member's stored keys for the transition `entry`, once the store has been read.
    pub fn keys_for(&self, entry: KeyNumber) -> Option<NewKeys> {
        self.keys.filter(|(stored, _)| *stored == entry).map(|(_, keys)| keys)
    }
}

impl<H: Host> Replica<H> {
    /// Gives consensus the block key and the shares that it lacks, as far as the store has them.
    pub(super) fn supply_credentials(
        &mut self,
        keys: &Keys<LabelOf<H>>,
        keeper: &mut Keeper<LabelOf<H>>,
        access: &mut Access<'_>,
    ) {
        let member = self.machine.membership().peer(self.peer_id).filter(|_| self.block_key().is_none());
        if let Some((entry, public)) = member.and_then(|member| Some((member.key_entry?, member.block_key)))
            && keeper.read_key_entry != Some(entry)
            && let Some(secrets) = access.attempt(|store| store.read(entry))
        {
            keeper.read_key_entry = Some(entry);
            if let Some(key) = secrets.and_then(|it| it.block_key()).filter(|key| key.public() == public) {
                self.set_block_key(key);
            }
        }
        let stored = |stage, purpose| {
            let key = keys.sharing(stage, &purpose)?;
            let tended = keeper.keys.get(&key.number()).filter(|tended| tended.has_share)?;
            Some((key, tended.seat?, tended.secrets.as_ref()?))
        };
        if self.needs_closing_share()
            && let Some((key, seat, secrets)) = stored(Stage::Previous, Purpose::Heads)
            && let Some(Share::Heads(head)) = key.share(seat, secrets)
        {
            self.set_closing_share(head);
        }
        if !self.has_credentials()
            && self.block_key().is_some()
            && let [Some(coin), Some(head), Some(sealing)] = Purpose::CONSENSUS.map(|it| stored(Stage::Current, it))
            && let [Some(Share::Coin(coin)), Some(Share::Heads(head)), Some(Share::Sealing(sealing))] =
                [coin, head, sealing].map(|(key, seat, secrets)| key.share(seat, secrets))
        {
            self.set_credentials(coin, head, sealing);
        }
    }

    /// Publishes this member's keys for the next epoch, and later confirms or disputes them. Returns whether the state needs
    /// nothing from it now.
    pub(super) fn announce_keys(&mut self, prepared: &mut Prepared, access: &mut Access<'_>, fresh: &[u8; 32]) -> bool {
        let transition = self.machine.core().epochs.transition.as_ref();
        let member = transition.and_then(|it| Some((it.key_entry, it.member(self.peer_id)?.new_keys)));
        let Some((entry, announced)) = member else { return true };
        if !self.can_make_statements() {
            return false;
        }
        if prepared.keys.is_none_or(|(stored, _)| stored != entry) {
            prepared.keys = self.stored_keys(entry, access, fresh).map(|keys| (entry, keys));
        }
        let Some((_, keys)) = prepared.keys else { return false };
        let Some(announced) = announced else {
            self.say(entry, EpochStep::NewKeys(keys));
            return false;
        };
        let statement = match self.machine.core().epochs.claim(self.peer_id) {
            Some(claim) if announced != keys && claim.can_be_disputed() => Some(RotationStatement::dispute(entry)),
            Some(claim) if announced == keys && claim.can_be_confirmed() && self.machine.is_dealt() => {
                self.confirmation((entry, claim), prepared, access)
            }
            _ => return true,
        };
        statement.and_then(H::rotation_statement).into_iter().for_each(|it| _ = self.make_statement(it));
        false
    }

    /// Signs a confirmation of the announced keys. It reads them from the store again, because they may have been lost
    /// since the announcement.
    fn confirmation(
        &self,
        (entry, claim): (KeyNumber, Claim),
        prepared: &mut Prepared,
        access: &mut Access<'_>,
    ) -> Option<RotationStatement> {
        if prepared.confirmation.is_none_or(|(made_for, _)| made_for != (entry, claim)) {
            let stored = access.attempt(|store| store.read(entry))?.and_then(|secrets| secrets.block_key());
            let key = stored.filter(|key| prepared.keys.is_some_and(|(_, keys)| keys.block_key == key.public()));
            let Some(key) = key else {
                prepared.keys = None;
                return None;
            };
            let statement = RotationStatement::confirm(&self.machine.core().network, entry, self.peer_id, claim, &key);
            prepared.confirmation = Some(((entry, claim), statement));
        }
        prepared.confirmation.map(|(_, statement)| statement)
    }

    /// The keys under `entry`, which is created if it does not exist.
    fn stored_keys(&mut self, entry: KeyNumber, access: &mut Access<'_>, fresh: &[u8; 32]) -> Option<NewKeys> {
        let secrets = match access.attempt(|store| store.read(entry))?.filter(|it| it.block_key().is_some()) {
            Some(secrets) => secrets,
            None => {
                let secrets = Secrets::for_member_keys(self.entropy(fresh).as_flattened());
                access.attempt(|store| store.write(entry, &secrets))?;
                secrets
            }
        };
        Some(NewKeys::new(
            &self.machine.core().network,
            entry,
            self.peer_id,
            &secrets.block_key()?,
            &secrets.link_key()?,
        ))
    }

    /// Endorses the next state root key. Returns whether the state has this member's share, or needs none.
    pub(super) fn endorse_head_key(&mut self, prepared: &mut Prepared) -> bool {
        let wanted =
            self.machine.core().epochs.transition.as_ref().zip(self.seat).zip(self.machine.endorsement_message());
        let Some(((transition, seat), message)) = wanted else { return true };
        if transition.endorsement_shares.iter().any(|(author, _)| *author == seat) {
            return true;
        }
        if prepared.endorsement.is_none_or(|(signed, _)| signed != message) {
            let share = self.head_secret().and_then(|secret| share_use::next_state_root_key(secret, &self.machine));
            prepared.endorsement = share.map(|share| (message, share));
        }
        let (entry, share) = (transition.key_entry, prepared.endorsement.filter(|_| self.can_make_statements()));
        share.into_iter().for_each(|(_, share)| self.say(entry, EpochStep::Endorse(share)));
        false
    }

    /// Announces this member's post-quantum key, or endorses the next roster. Returns whether the state needs neither.
    pub(super) fn sign_for_roster(&mut self, prepared: &mut Prepared) -> bool {
        let Some(message) = self.speaker().and_then(|it| rosters::needed_from(&self.machine, it)) else { return true };
        let Some(message) = message.filter(|_| self.can_make_statements()) else { return false };
        // Each signature differs, and the pool should get only one.
        prepared.roster.take_if(|(signed, _)| *signed != message);
        let secret = &self.member_secret;
        let sign = || (message, RosterStatement { signature: secret.countersign(&message), binding: secret.binding() });
        let (_, statement) = prepared.roster.get_or_insert_with(sign);
        H::roster_statement(statement.clone()).into_iter().for_each(|it| _ = self.make_statement(it));
        false
    }

    /// Submits an epoch statement. The caller repeats this until the state shows the step, which also covers a full
    /// pool.
    fn say(&mut self, transition: KeyNumber, step: EpochStep) {
        _ = self.make_statement(EpochStatement { transition, step }.into());
    }
}
