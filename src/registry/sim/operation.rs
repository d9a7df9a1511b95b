//! The operations that simulated owners submit.

use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_registry::directory::protection::Protection;
use torrens_registry::internal::signed::Endorsement;
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Act {
    Register,
    /// Sets the address of `www`, given its last octet.
    Set(u8),
    Certify,
    /// Publishes a login key, given its number.
    Publish(u8),
    /// Passes the title to the key with this number, which must differ from the current one.
    Rekey(u8),
    /// Replaces 32 kB of records, given their content.
    #[cfg(test)]
    Fill(u8),
}

/// What the checks' model needs to know of a submitted operation.
#[derive(Clone, Debug)]
pub struct Submitted {
    pub digest: Digest,
    /// The envelope that it was sealed in.
    pub envelope: Option<Digest>,
    pub title: Name,
    pub owner: [u8; 32],
    pub act: Act,
    pub sequence: u64,
}

/// The key of [`Act::Rekey`].
pub fn next_key(number: u8) -> SecretKey {
    SecretKey::from_seed(&hash("torrens simulated rekey", &[&[number]]).0)
}

impl Act {
    pub fn action(self, title: &Name) -> Action {
        match self {
            Self::Register => Action::Register,
            Self::Set(last) => {
                let record = format!("www 300 A 192.0.2.{last}");
                let rrsets = parse_records(&[record], title, 300).expect("a valid record");
                let changes = rrsets.into_iter().map(|(name, rrset)| RecordChange::Put { name, rrset }).collect();
                Action::Set { changes }
            }
            Self::Publish(number) => {
                let owner = title.child(b"_ssh-user").expect("a short name");
                let keys = Rrset::new(Rtype::TXT, 300, vec![vec![1, number]]);
                Endorsement { owner, keys, digests: None }.to_action()
            }
            Self::Rekey(number) => {
                Action::Protect { protection: Box::new(Protection::none(next_key(number).public())) }
            }
            #[cfg(test)]
            Self::Fill(byte) => {
                let rrset = Rrset::new(Rtype::TXT, 300, vec![[[255].as_slice(), &[byte; 255]].concat().repeat(63)]);
                let names = [b"a", b"b"].map(|label| title.child(label).expect("a short name"));
                Action::Set { changes: names.map(|name| RecordChange::Put { name, rrset: rrset.clone() }).into() }
            }
            Self::Certify => {
                // The base point of P-256.
                let spki = "3059301306072a8648ce3d020106082a8648ce3d030107034200046b17d1f2e12c4247f8bce6e563a440f27703\
                            7d812deb33a0f4a13945d898c2964fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5";
                let public_key = data_encoding::HEXLOWER.decode(spki.as_bytes()).expect("a key in hexadecimal");
                Action::IssueCertificate { public_key, names: vec![title.clone()] }
            }
        }
    }
}
