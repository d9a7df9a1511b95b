//! DNS data types: names, RRsets, RDATA, zone files and signed zones. These are plain values, independent of owners and
//! operations; `directory` decides who may change them.
//!
//! | Module | Contents |
//! |---|---|
//! | [`name`], [`name_ref`] | owned and borrowed domain names |
//! | [`rrset`] | RRsets |
//! | [`rdata`] | the presentation and wire format of each record type |
//! | [`case`] | which names in RDATA keep their case |
//! | [`delegation`] | which records a delegation hides |
//! | [`confusable`] | look-alike characters in names |
//! | [`prefix`] | address prefixes and their reverse names |
//! | [`records`] | which records may coexist |
//! | [`master`] | the parser for zone files and owners' records |
//! | [`signed`] | one version of a signed zone, as it is served |
//! | [`differences`] | the changes from one version to the next |
//! | [`wire`] | the DNS message parser |
//! | [`update`], [`sig0`] | DNS UPDATE messages and their SIG(0) signatures |
#![forbid(unsafe_code)]

pub mod access;
#[doc(hidden)]
pub mod case;
#[doc(hidden)]
pub mod confusable;
#[doc(hidden)]
pub mod delegation;
pub mod differences;
mod frozen_text;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod label;
#[doc(hidden)]
pub mod limits;
mod lint;
pub mod master;
pub mod name;
pub mod name_ref;
#[doc(hidden)]
pub mod prefix;
pub mod rdata;
pub mod records;
pub mod rrset;
pub mod sig0;
pub mod signed;
pub mod update;
pub mod view;
mod visits;
pub mod wire;
