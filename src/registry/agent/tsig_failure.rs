//! Explains a failed TSIG verification. Clients often show only NOTAUTH, and BADKEY has two causes.

use std::sync::Arc;

use torrens_dns::tsig::Failure;
use torrens_zone::access::{TsigAlgorithm, TsigKey};
use torrens_zone::name::Name;
use torrens_zone::wire::{Reader, name_at};

/// Bytes of a record's type, class, TTL and length.
const FIXED_FIELDS: usize = 10;
/// Bytes of the time and the fudge (RFC 8945 §4.2).
const TIMERS: usize = 8;

/// The TSIG record of `message` starts at `at`.
pub(crate) fn cause(failure: &Failure, keys: &[Arc<TsigKey>], message: &[u8], at: usize, now: u32) -> String {
    let (name, algorithm, mac_size) = match (failure, fields(message, at)) {
        (Failure::Malformed, _) | (_, None) => return "malformed TSIG record".into(),
        (Failure::BadTime(_, signed), _) => {
            let side = if *signed > u64::from(now) { "ahead of" } else { "behind" };
            let seconds = signed.abs_diff(now.into());
            return format!("the TSIG time is {seconds} s {side} the agent's clock: synchronize the clocks");
        }
        (Failure::Unsigned(_), Some(fields)) => fields,
    };
    let Some(key) = keys.iter().find(|key| key.name == name) else {
        let known: Vec<String> = keys.iter().map(|key| key.name.to_string()).collect();
        return format!("unknown TSIG key name {name}: configure the client with {}", known.join(" or "));
    };
    let bits = match key.algorithm {
        TsigAlgorithm::HmacSha256 => 256,
        TsigAlgorithm::HmacSha384 => 384,
        TsigAlgorithm::HmacSha512 => 512,
    };
    if key.algorithm.wire() != algorithm.as_wire() {
        format!(
            "wrong TSIG algorithm {} for key {name}: configure the client with {}",
            algorithm.to_host(),
            key.algorithm
        )
    } else if mac_size < bits / 8 {
        format!("truncated TSIG signature for key {name}: configure the client to send all {bits} bits")
    } else {
        format!("wrong TSIG secret for key {name}: copy it to the client again")
    }
}

/// The key name, the algorithm and the size of the MAC.
fn fields(message: &[u8], at: usize) -> Option<(Name, Name, u16)> {
    let (name, length) = name_at(message, at)?;
    let rdata = message.get(at + length + FIXED_FIELDS..)?;
    let (algorithm, length) = name_at(rdata, 0)?;
    let mac_size = Reader(rdata.get(length + TIMERS..)?).number().ok()?;
    Some((name.as_ref().to_name(), algorithm.as_ref().to_name(), mac_size))
}
