//! Lets tests of a debug build put a bug into execution, the loader or the divergence monitor.

use std::sync::OnceLock;

static TRIGGER: OnceLock<String> = OnceLock::new();

/// Makes this process panic when it has executed a request, or loads a title, that contains `trigger`.
/// With `compare-histories`, it panics on each summary from a peer.
pub fn plant_panic(trigger: &str) {
    if !trigger.is_empty() {
        TRIGGER.get_or_init(|| trigger.into());
    }
}

pub(crate) fn check(place: &str, bytes: &[u8]) {
    if TRIGGER.get().is_some_and(|trigger| bytes.windows(trigger.len()).any(|it| it == trigger.as_bytes())) {
        panic!("planted in {place}");
    }
}
