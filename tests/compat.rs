//! Compatibility with earlier releases, checked against files that those releases wrote.

#[rustfmt::skip]
#[path = "compat/surface/rust_paths.rs"]
mod rust_paths;
