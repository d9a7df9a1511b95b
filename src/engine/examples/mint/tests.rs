use std::collections::BTreeSet;
use std::rc::Rc;

use torrens_engine::codec;
use torrens_engine::crypto::ed25519::SecretKey;
use torrens_engine::sim::{self, FinalState, Simulation};

use crate::service::{self, Action, BALANCES, ISSUED, MAX_ENCODED, Mint, OpeningBalances, Request, SPENT};
use crate::wallet::Withdrawal;

const FUNDS: u64 = 3;

#[test]
fn the_scenario_succeeds() {
    super::main().unwrap();
}

fn alice() -> SecretKey {
    SecretKey::from_seed(&[1; 32])
}

/// Withdraws more than the account has, replays withdrawals, and spends the same few tokens again and again.
fn workload() -> impl FnMut(&mut sim::Client) -> Vec<u8> + Clone {
    let mut withdrawals: Vec<Rc<Withdrawal>> = Vec::new();
    move |client| {
        let finish = |done: &sim::Completed| {
            withdrawals.iter().find(|withdrawal| withdrawal.request == done.request)?.finish(&done.signatures)
        };
        match client.completed().iter().find_map(finish) {
            Some(tokens) if client.below(4) > 0 => {
                tokens[client.below(2) as usize].spend(SecretKey::generate(client).public())
            }
            Some(_) => withdrawals[0].request.clone(),
            None => {
                let mint = service::token_key(client.public_key(service::TOKEN_KEY)).unwrap();
                let withdrawal = Rc::new(Withdrawal::new(mint, &alice(), 2, client));
                withdrawals.push(Rc::clone(&withdrawal));
                withdrawal.request.clone()
            }
        }
    }
}

/// No token is accepted twice, and every unit is either in an account or in an unspent token.
fn money_is_conserved(state: &FinalState) -> Result<(), String> {
    let (mut spent, mut refused) = (BTreeSet::new(), 0);
    for done in &state.executed {
        if let Ok(Request { action: Action::Spend { token, .. }, .. }) = codec::decode(&done.request, MAX_ENCODED) {
            refused += usize::from(done.result == Err(service::DOUBLE_SPEND.into()));
            if done.result.is_ok() && !spent.insert(token.0) {
                return Err(format!("the token at position {} was already spent", done.position));
            }
        }
    }
    let rows = |prefix| state.rows.iter().filter(move |(key, _)| key.starts_with(prefix)).map(|(_, value)| value);
    let in_accounts: u64 = rows(BALANCES).map(|row| codec::decode::<u64>(row, MAX_ENCODED).unwrap()).sum();
    let (issued, redeemed) = (rows(ISSUED).count() as u64, rows(SPENT).count() as u64);
    if redeemed > issued || in_accounts + issued - redeemed != FUNDS {
        return Err(format!("{in_accounts} units are in accounts after {issued} tokens issued and {redeemed} spent"));
    }
    if refused == 0 { Err("the workload attempted no double spend".into()) } else { Ok(()) }
}

#[test]
fn money_is_conserved_with_byzantine_replicas() {
    let opening: OpeningBalances = vec![(alice().public(), FUNDS)];
    let simulation = Simulation::<Mint>::new(workload()).parameters(&codec::encode(&opening));
    simulation.requests(14).seeds(0..2).invariant(money_is_conserved).run().unwrap();
}
