//! Commands for name owners.

pub(super) mod agent;
pub(super) mod cert;
pub(super) mod key;
pub(super) mod notarise;
mod recipient;
pub(super) mod title;
pub(super) mod ui;
