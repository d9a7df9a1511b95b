//! DNS data: names, RRsets, RDATA, master files, signed zones. Pure values that know no owner and no operation.
//!
//! [`name`] and [`name_ref`] are a name with its own bytes and one that borrows them; [`rrset`] is a set of records,
//! [`rdata`] what each type says in text and on the wire, [`records`] which may stand side by side. [`master`] reads
//! zones from files and records from owners; [`signed`] is a version of a zone as it is served, [`differences`] the way
//! from one to the next; [`wire`] reads messages, [`update`] and [`sig0`] those that are to change a zone. Who may
//! change what is the law of titles, `directory`.

pub mod differences;
mod frozen_text;
pub mod master;
pub mod name;
pub mod name_ref;
pub mod rdata;
pub mod records;
pub mod rrset;
pub mod sig0;
pub mod signed;
pub mod update;
pub mod wire;
