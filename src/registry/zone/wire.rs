//! What is on the wire in any DNS message (RFC 1035 §4, RFC 6891): its header, names and records, read without copies
//! but where a name is compressed.

use std::fmt;

use arrayvec::ArrayVec;

use super::name_ref::NameBuffer;
use super::rrset::Rtype;
use crate::case::Case;
use crate::limits::MAX_NAME;

/// Bytes of a message header (RFC 1035 §4.1.1).
pub const HEADER: usize = 12;

/// The Internet class.
pub const CLASS_IN: u16 = 1;

/// The Chaos class, where servers tell about themselves.
pub const CLASS_CHAOS: u16 = 3;

/// The OPT record of a query (RFC 6891 §6.1.2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Edns<'m> {
    pub version: u8,
    /// Bytes that the client can take in one datagram.
    pub udp_size: u16,
    pub dnssec_ok: bool,
    /// Options, well-formed: (code, length, value) up to the end.
    pub options: &'m [u8],
}

impl<'m> Edns<'m> {
    /// Code and value of each option.
    pub fn options(&self) -> impl Iterator<Item = (u16, &'m [u8])> + use<'m> {
        let mut rest = self.options;
        std::iter::from_fn(move || {
            let (header, after) = rest.split_first_chunk::<4>()?;
            let length = usize::from(u16::from_be_bytes([header[2], header[3]]));
            let (value, next) = after.split_at_checked(length)?;
            rest = next;
            Some((u16::from_be_bytes([header[0], header[1]]), value))
        })
    }
}

/// Bytes that are no DNS message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed;

/// What is still to be read of a message.
pub struct Reader<'m>(pub &'m [u8]);

impl<'m> Reader<'m> {
    pub fn take(&mut self, length: usize) -> Result<&'m [u8], Malformed> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(taken)
    }

    pub fn number(&mut self) -> Result<u16, Malformed> {
        let bytes = self.take(2)?;
        Ok(u16::from_be_bytes([bytes[0], bytes[1]]))
    }

    /// The question section: name, type, class.
    pub fn question(&mut self) -> Result<&'m [u8], Malformed> {
        let mut length = 0;
        loop {
            match *self.0.get(length).ok_or(Malformed)? {
                0 => break,
                label @ 1..=63 => length += 1 + usize::from(label),
                _ => return Err(Malformed),
            }
            if length >= MAX_NAME {
                return Err(Malformed);
            }
        }
        self.take(length + 1 + 4)
    }

    pub fn record(&mut self) -> Result<Record<'m>, Malformed> {
        let owner = self.owner()?;
        let rtype = Rtype(self.number()?);
        let class = self.number()?;
        let ttl = self.take(4)?;
        let length = self.number()?;
        let rdata = self.take(usize::from(length))?;
        Ok(Record { owner, rtype, class, ttl: [ttl[0], ttl[1], ttl[2], ttl[3]], rdata })
    }

    /// An owner name, its pointer not followed: only its length matters.
    fn owner(&mut self) -> Result<&'m [u8], Malformed> {
        let mut length = 0;
        loop {
            match *self.0.get(length).ok_or(Malformed)? {
                0 => return self.take(length + 1),
                label @ 1..=63 => length += 1 + usize::from(label),
                0xc0.. => return self.take(length + 2),
                _ => return Err(Malformed),
            }
            if length >= MAX_NAME {
                return Err(Malformed);
            }
        }
    }
}

pub struct Record<'m> {
    pub owner: &'m [u8],
    pub rtype: Rtype,
    pub class: u16,
    pub ttl: [u8; 4],
    pub rdata: &'m [u8],
}

impl<'m> Record<'m> {
    /// SERIAL of a SOA record: the first of the five numbers that are its last 20 bytes, after two names.
    pub fn serial(&self) -> Option<u32> {
        let numbers = self.rdata.len().checked_sub(20).filter(|at| *at >= 2)?;
        Some(u32::from_be_bytes(self.rdata[numbers..numbers + 4].try_into().ok()?))
    }

    pub fn as_edns(&self) -> Result<Edns<'m>, Malformed> {
        let mut options = Reader(self.rdata);
        while !options.0.is_empty() {
            options.number()?;
            let length = options.number()?;
            options.take(usize::from(length))?;
        }
        Ok(Edns { version: self.ttl[1], udp_size: self.class, dnssec_ok: self.ttl[2] & 0x80 != 0, options: self.rdata })
    }
}

/// The name at `at`, its pointers followed, each to a place before all that was read of the name; and the bytes it
/// takes at `at` itself.
pub fn name_at(message: &[u8], at: usize) -> Option<(NameBuffer, usize)> {
    let (wire, length) = expand_name(message, at)?;
    Some((NameBuffer::from_wire(&wire).ok()?, length))
}

fn expand_name(message: &[u8], at: usize) -> Option<(ArrayVec<u8, MAX_NAME>, usize)> {
    let mut wire = ArrayVec::<u8, MAX_NAME>::new();
    let (mut position, mut first, mut length) = (at, at, None);
    loop {
        match *message.get(position)? {
            0 => {
                wire.try_push(0).ok()?;
                return Some((wire, length.unwrap_or_else(|| position + 1 - at)));
            }
            label @ 1..=63 => {
                let end = position + 1 + usize::from(label);
                wire.try_extend_from_slice(message.get(position..end)?).ok()?;
                position = end;
            }
            high @ 0xc0.. => {
                let target = usize::from(u16::from_be_bytes([high & 0x3f, *message.get(position + 1)?]));
                length = length.or_else(|| Some(position + 2 - at));
                first = Some(target).filter(|&target| target < first)?;
                position = target;
            }
            _ => return None,
        }
    }
}

/// RDATA without compression: bytes before the names in it, and how many of them (RFC 3597 §4).
pub fn uncompressed(message: &[u8], at: usize, end: usize, rtype: Rtype) -> Option<Vec<u8>> {
    expand_rdata(Case::Lower, message, (at, end), rtype)
}

pub(crate) fn expand_rdata(case: Case, message: &[u8], (at, end): (usize, usize), rtype: Rtype) -> Option<Vec<u8>> {
    let (before, names) = match rtype.0 {
        // NS, MD, MF, CNAME, MB, MG, MR, PTR, DNAME
        2..=5 | 7..=9 | 12 | 39 => (0, 1),
        // SOA, MINFO, RP
        6 | 14 | 17 => (0, 2),
        // MX, AFSDB, RT, KX
        15 | 18 | 21 | 36 => (2, 1),
        // PX
        26 => (2, 2),
        // SRV
        33 => (6, 1),
        _ => (0, 0),
    };
    let mut position = at + before;
    let mut rdata = message.get(at..position.min(end))?.to_vec();
    for _ in 0..names {
        let (mut name, length) = expand_name(message.get(..end)?, position)?;
        if case == Case::Lower {
            name.make_ascii_lowercase();
        }
        rdata.extend_from_slice(&name);
        position += length;
    }
    rdata.extend_from_slice(message.get(position..end)?);
    Some(rdata)
}

/// A response code, extended bits included (RFC 6891 §6.1.3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rcode(pub u16);

impl Rcode {
    pub const NOERROR: Self = Self(0);
    pub const FORMERR: Self = Self(1);
    pub const SERVFAIL: Self = Self(2);
    pub const NXDOMAIN: Self = Self(3);
    pub const NOTIMP: Self = Self(4);
    pub const REFUSED: Self = Self(5);
    pub const YXDOMAIN: Self = Self(6);
    pub const YXRRSET: Self = Self(7);
    pub const NXRRSET: Self = Self(8);
    pub const NOTAUTH: Self = Self(9);
    pub const NOTZONE: Self = Self(10);
    pub const BADVERS: Self = Self(16);
    pub const BADCOOKIE: Self = Self(23);
}

impl fmt::Display for Rcode {
    /// The name, as tools print it, or the number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NAMES: [&str; 11] = [
            "NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED", "YXDOMAIN", "YXRRSET", "NXRRSET",
            "NOTAUTH", "NOTZONE",
        ];
        match NAMES.get(usize::from(self.0)) {
            Some(name) => f.write_str(name),
            None => write!(f, "{}", self.0),
        }
    }
}

/// An extended error (RFC 8914 §4).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExtendedError(pub u16);

impl ExtendedError {
    pub const NOT_READY: Self = Self(14);
    pub const NOT_AUTHORITATIVE: Self = Self(20);
}
