//! An UPDATE message (RFC 2136 §2): the zone, what has to be true of it, and what is to change.
//!
//! ```text
//! section        class   type   RDATA
//! prerequisites  ANY     ANY    none     the name is in use                                            (§2.4.4)
//!                ANY     a type none     there is an RRset of this type                                (§2.4.1)
//!                NONE    ANY    none     the name is not in use                                        (§2.4.5)
//!                NONE    a type none     there is no RRset of this type                                (§2.4.3)
//!                zone's  a type some     the RRset has exactly the records of this type that are given (§2.4.2)
//! update         zone's  a type some     add the record                                                (§2.5.1)
//!                ANY     a type none     delete the RRset                                              (§2.5.2)
//!                ANY     ANY    none     delete all RRsets of the name                                 (§2.5.3)
//!                NONE    a type some     delete the record                                             (§2.5.4)
//! ```
//!
//! Deviations and choices:
//! - The form of all sections is checked before any prerequisite is (§3.2 and §3.4.1 have them in turn).
//! - RDATA is read by the rules for owners' records ([`crate::rdata`]): what they do not take is FORMERR.
//! - The name of the zone is never compressed: nothing stands before it.

use super::name::Name;
use super::rrset::Rtype;
use super::wire::{CLASS_IN, HEADER, Rcode, Reader, expand_rdata, name_at};
use crate::case::{Case, canonical};
use crate::limits::MAX_TTL;

/// Opcode of UPDATE (§1.3).
pub const UPDATE: u8 = 5;

const CLASS_NONE: u16 = 254;
const CLASS_ANY: u16 = 255;
/// Types that stand in questions only: AXFR, MAILB, MAILA. ANY has a meaning here.
const QUESTIONS_ONLY: [u16; 3] = [252, 253, 254];

/// Why an update is not done: the code for whoever asked, and words for the owner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    pub rcode: Rcode,
    pub why: String,
}

impl Refusal {
    pub fn new(rcode: Rcode, why: impl Into<String>) -> Self {
        Self { rcode, why: why.into() }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Update {
    pub zone: Name,
    pub prerequisites: Vec<Prerequisite>,
    /// In the order in which they are done.
    pub changes: Vec<Change>,
    /// Where the signature begins in the message.
    pub signature: Option<Signature>,
}

impl Update {
    /// Converts the names in all RDATA to lower case.
    #[doc(hidden)]
    #[must_use]
    pub fn into_lowercase(mut self) -> Self {
        for prerequisite in &mut self.prerequisites {
            if let Prerequisite::Has { rtype, rdata, .. } = prerequisite {
                *rdata = canonical(*rtype, rdata).into_owned();
            }
        }
        for change in &mut self.changes {
            if let Change::Add { rtype, rdata, .. } | Change::DeleteRecord { rtype, rdata, .. } = change {
                *rdata = canonical(*rtype, rdata).into_owned();
            }
        }
        self
    }

    /// Lowers each TTL to at most [`MAX_TTL`]. Returns the owner of a record that this changed.
    #[doc(hidden)]
    pub fn cap_ttls(&mut self) -> Option<Name> {
        let mut capped = None;
        for change in &mut self.changes {
            if let Change::Add { name, ttl, .. } = change
                && *ttl > MAX_TTL
            {
                (*ttl, capped) = (MAX_TTL, Some(name.clone()));
            }
        }
        capped
    }
}

/// The last record of a message that is signed, and where it begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signature {
    /// RFC 8945 §5.1.
    Tsig(usize),
    /// RFC 2931 §3.1.
    Sig0(usize),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Prerequisite {
    InUse {
        name: Name,
    },
    NotInUse {
        name: Name,
    },
    Exists {
        name: Name,
        rtype: Rtype,
    },
    Missing {
        name: Name,
        rtype: Rtype,
    },
    /// One record of an RRset that is to have no others than those given.
    Has {
        name: Name,
        rtype: Rtype,
        rdata: Vec<u8>,
    },
}

impl Prerequisite {
    pub fn name(&self) -> &Name {
        let (Self::InUse { name }
        | Self::NotInUse { name }
        | Self::Exists { name, .. }
        | Self::Missing { name, .. }
        | Self::Has { name, .. }) = self;
        name
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    Add { name: Name, rtype: Rtype, ttl: u32, rdata: Vec<u8> },
    DeleteRrset { name: Name, rtype: Rtype },
    DeleteName { name: Name },
    DeleteRecord { name: Name, rtype: Rtype, rdata: Vec<u8> },
}

impl Change {
    pub fn name(&self) -> &Name {
        let (Self::Add { name, .. }
        | Self::DeleteRrset { name, .. }
        | Self::DeleteName { name }
        | Self::DeleteRecord { name, .. }) = self;
        name
    }
}

/// Reads an UPDATE message; any bytes give a result.
pub fn read(message: &[u8]) -> Result<Update, Refusal> {
    read_preserving_case(message).map(Update::into_lowercase)
}

/// Like [`read`], but names in RDATA keep their case.
#[doc(hidden)]
pub fn read_preserving_case(message: &[u8]) -> Result<Update, Refusal> {
    let header: &[u8; HEADER] = message.first_chunk().ok_or_else(|| malformed("the message header is truncated"))?;
    let count = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
    if count(4) != 1 {
        return Err(malformed("an update must specify exactly one zone (RFC 2136 §3.1.1)"));
    }
    let mut records = Records { message, rest: Reader(&message[HEADER..]) };
    let section = records.rest.question().map_err(|_| malformed("malformed zone section"))?;
    let (zone, kind) = section.split_at(section.len() - 4);
    let zone = Name::from_wire(zone).map_err(|error| malformed(format!("invalid zone name: {error}")))?;
    if kind[..2] != Rtype::SOA.0.to_be_bytes() {
        return Err(malformed("the type in the zone section must be SOA (RFC 2136 §3.1.1)"));
    }
    if kind[2..] != CLASS_IN.to_be_bytes() {
        return Err(Refusal::new(Rcode::NOTAUTH, "only class IN is supported"));
    }
    let prerequisites = (0..count(6)).map(|_| records.next()?.prerequisite(&zone)).collect::<Result<_, _>>()?;
    let changes = (0..count(8)).map(|_| records.next()?.change(&zone)).collect::<Result<_, _>>()?;
    let mut signature = None;
    for _ in 0..count(10) {
        let record = records.next()?;
        if signature.is_some() {
            return Err(malformed("the signature must be the last record (RFC 8945 §5.1, RFC 2931 §3.1)"));
        }
        signature = match record.rtype {
            Rtype::TSIG => Some(Signature::Tsig(record.begin)),
            Rtype::SIG => Some(Signature::Sig0(record.begin)),
            _ => None,
        };
    }
    if !records.rest.0.is_empty() {
        return Err(malformed("trailing data after the last record"));
    }
    Ok(Update { zone, prerequisites, changes, signature })
}

fn malformed(why: impl Into<String>) -> Refusal {
    Refusal::new(Rcode::FORMERR, why)
}

/// What is still to be read of the sections after the first.
struct Records<'m> {
    message: &'m [u8],
    rest: Reader<'m>,
}

impl<'m> Records<'m> {
    fn next(&mut self) -> Result<Record<'m>, Refusal> {
        let unreadable = || malformed("malformed record");
        let begin = self.message.len() - self.rest.0.len();
        let record = self.rest.record().map_err(|_| unreadable())?;
        let end = self.message.len() - self.rest.0.len();
        let (owner, _) = name_at(self.message, begin).ok_or_else(unreadable)?;
        Ok(Record {
            message: self.message,
            begin,
            rdata: (end - record.rdata.len(), end),
            name: owner.as_ref().to_name(),
            rtype: record.rtype,
            class: record.class,
            ttl: u32::from_be_bytes(record.ttl),
        })
    }
}

struct Record<'m> {
    message: &'m [u8],
    /// Where it stands in the message, and from where to where its RDATA does.
    begin: usize,
    rdata: (usize, usize),
    name: Name,
    rtype: Rtype,
    class: u16,
    ttl: u32,
}

impl Record<'_> {
    fn prerequisite(self, zone: &Name) -> Result<Prerequisite, Refusal> {
        self.check_zone(zone)?;
        if self.ttl != 0 {
            return Err(malformed(format!("the prerequisite for {} has a nonzero TTL (RFC 2136 §3.2.1)", self.name)));
        }
        match (self.class, self.rtype) {
            (CLASS_IN, rtype) if rtype != Rtype::ANY => {
                let rdata = self.rdata()?;
                Ok(Prerequisite::Has { name: self.name, rtype, rdata })
            }
            (CLASS_ANY | CLASS_NONE, _) if !self.is_empty() => Err(self.odd()),
            (CLASS_ANY, Rtype::ANY) => Ok(Prerequisite::InUse { name: self.name }),
            (CLASS_ANY, rtype) => Ok(Prerequisite::Exists { name: self.name, rtype }),
            (CLASS_NONE, Rtype::ANY) => Ok(Prerequisite::NotInUse { name: self.name }),
            (CLASS_NONE, rtype) => Ok(Prerequisite::Missing { name: self.name, rtype }),
            _ => Err(self.odd()),
        }
    }

    fn change(self, zone: &Name) -> Result<Change, Refusal> {
        self.check_zone(zone)?;
        let is_data = self.rtype != Rtype::ANY && !QUESTIONS_ONLY.contains(&self.rtype.0);
        if self.class != CLASS_IN && self.ttl != 0 {
            return Err(malformed(format!("the deletion at {} has a nonzero TTL (RFC 2136 §3.4.1.2)", self.name)));
        }
        match (self.class, self.rtype) {
            (CLASS_IN, rtype) if is_data => {
                let rdata = self.rdata()?;
                Ok(Change::Add { name: self.name, rtype, ttl: self.ttl, rdata })
            }
            (CLASS_NONE, rtype) if is_data => {
                let rdata = self.rdata()?;
                Ok(Change::DeleteRecord { name: self.name, rtype, rdata })
            }
            (CLASS_ANY, Rtype::ANY) if self.is_empty() => Ok(Change::DeleteName { name: self.name }),
            (CLASS_ANY, rtype) if is_data && self.is_empty() => Ok(Change::DeleteRrset { name: self.name, rtype }),
            _ => Err(self.odd()),
        }
    }

    fn check_zone(&self, zone: &Name) -> Result<(), Refusal> {
        if self.name.is_within(zone) {
            return Ok(());
        }
        Err(Refusal::new(Rcode::NOTZONE, format!("{} is outside the zone {zone}", self.name)))
    }

    fn is_empty(&self) -> bool {
        self.rdata.0 == self.rdata.1
    }

    fn rdata(&self) -> Result<Vec<u8>, Refusal> {
        let rdata = expand_rdata(Case::Preserved, self.message, self.rdata, self.rtype).ok_or_else(|| self.odd())?;
        let checked = Case::Preserved.check_rdata(self.rtype, &rdata);
        checked.map_err(|error| malformed(format!("{} {}: {error}", self.name, self.rtype)))
    }

    fn odd(&self) -> Refusal {
        malformed(format!(
            "{} {} with class {} is not a valid prerequisite or update (RFC 2136 §2.4, §2.5)",
            self.name, self.rtype, self.class
        ))
    }
}
