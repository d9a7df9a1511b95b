//! Compatibility of the libraries with earlier releases. See `README.md`.

mod engine;
#[rustfmt::skip]
#[path = "surface/680fe25b/rust/mod.rs"]
mod api_680fe25b;
#[rustfmt::skip]
#[path = "surface/766affaf/rust/mod.rs"]
mod api_766affaf;
#[rustfmt::skip]
#[path = "surface/a0e7fcb1/rust/mod.rs"]
mod api_a0e7fcb1;
#[rustfmt::skip]
#[path = "surface/b77f640c/rust/mod.rs"]
mod api_b77f640c;
#[rustfmt::skip]
#[path = "surface/e28d6614/rust/mod.rs"]
mod api_e28d6614;
#[rustfmt::skip]
#[path = "surface/5139d82/rust_members.rs"]
mod members_5139d82;
#[rustfmt::skip]
#[path = "surface/5139d82/rust_paths.rs"]
mod paths_5139d82;

/// A type alias of a generic enum would pass the generated lists, but not these imports.
#[test]
fn variants_of_released_enums_can_be_imported() {
    use torrens::replica::pool::Kind::{self, Envelope, Operation};
    use torrens::signing::KeyId::{self, Authority, Zone};

    let (kind, key): (Kind, KeyId) = (Envelope { seen_at: None }, Authority);
    assert!(!matches!(kind, Operation { .. }) && !matches!(key, Zone(_)));
}
