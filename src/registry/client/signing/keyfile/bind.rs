//! Keys as BIND's tools have them: `dnssec-keygen -T KEY` makes a pair of files for each, and `nsupdate -k` signs with
//! it.
//!
//! ```text
//! KNAME+ALGORITHM+TAG.private   Private-key-format: v1.3, Algorithm: 15 (ED25519), PrivateKey: the seed in base64
//! KNAME+ALGORITHM+TAG.key       the KEY record
//! ```

use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use super::{Complaint, write_new};
use crate::files::rollback::Rollback;
use crate::input::InputError;
use torrens_core::constant_time::BASE64;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_registry::directory::publish::owner_key;
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::Rtype;
use torrens_zone::sig0::key_tag;

const FORMAT: &str = "Private-key-format: ";
const ALGORITHM: &str = "Algorithm: ";
const KEY: &str = "PrivateKey: ";

/// Whether a file is to be one of the two.
pub(super) fn is_meant(text: &str) -> bool {
    text.lines().any(|line| line.trim_start().starts_with(FORMAT) || line.contains(" IN KEY "))
}

pub(super) fn parse(text: &str) -> Result<SecretKey, Complaint> {
    let field = |name: &str| {
        let mut lines = text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with([';', '#']));
        lines.find_map(|(at, line)| Some((at + 1, line.split_once(name)?.1.split_whitespace().next()?)))
    };
    if field(FORMAT).is_none() {
        return Err((None, "this is a public key; use the matching .private file".to_owned()));
    }
    let (line, algorithm) = field(ALGORITHM).unwrap_or((1, "none"));
    if algorithm != "15" {
        let what = "the algorithm is not 15 (ED25519): create a key with `dnssec-keygen -T KEY -a ED25519 -n ENTITY`";
        return Err((Some(line), what.to_owned()));
    }
    let (line, key) = field(KEY).ok_or_else(|| (None, format!("missing `{}` line", KEY.trim_end())))?;
    let seed = BASE64.decode(key);
    let seed = seed.and_then(|seed| Some(Zeroizing::new(<[u8; 32]>::try_from(seed.as_slice()).ok()?)));
    seed.map(|seed| SecretKey::from_seed(&seed))
        .ok_or_else(|| (Some(line), "expected a base64-encoded 32-byte key".into()))
}

/// Writes the two files into a folder, neither over another, and gives the path of the private one.
pub fn export(folder: &Path, name: &Name, key: &SecretKey) -> Result<PathBuf, InputError> {
    let record = owner_key(&key.public());
    let rdata = &record.rdatas()[0];
    // BIND writes the slash of an RFC 2317 name in the same way.
    let stem = format!("K{}+{:03}+{:05}", name.to_string().replace('/', "%2F"), rdata[3], key_tag(rdata));
    let private = folder.join(format!("{stem}.private"));
    let seed = BASE64.encode(&*key.seed());
    let text = Zeroizing::new(format!("{FORMAT}v1.3\n{ALGORITHM}15 (ED25519)\n{KEY}{}\n", *seed));
    write_new(&private, &text, 0o600)?;
    let mut rollback = Rollback::default();
    rollback.created(&private);
    let record = format!("{name} IN KEY {}\n", rdata_to_text(Rtype::KEY, rdata));
    write_new(&folder.join(format!("{stem}.key")), &record, 0o644)?;
    rollback.commit();
    Ok(private)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signing::keyfile::load;

    /// As `dnssec-keygen -T KEY -a ED25519 -n ENTITY alice.names.example` wrote it.
    const PRIVATE: &str = "Private-key-format: v1.3\nAlgorithm: 15 (ED25519)\n\
        PrivateKey: 2avFO6zBMVn/bzFyY1yQYGRz+9loZKDK6bnvuY2JQkU=\nCreated: 20261223195557\nPublish: 20261223195557\n\
        Activate: 20261223195557\n";
    const PUBLIC: &str = "alice.names.example. IN KEY 512 3 15 OeRhtyQ02ZRACgPgEGRUsQHBxt1ui56HqHaNPv3QLhU=\n";

    #[test]
    fn a_key_of_dnssec_keygen_is_read_and_written_back() {
        let key = parse(PRIVATE).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let name = Name::parse("alice.names.example.", None).unwrap();
        let path = export(folder.path(), &name, &key).unwrap();
        assert_eq!(path.file_name().unwrap(), "Kalice.names.example.+015+32448.private");
        assert_eq!(std::fs::read_to_string(path.with_extension("key")).unwrap(), PUBLIC);
        assert_eq!(load(&path).unwrap().public(), key.public());
        assert!(export(folder.path(), &name, &key).is_err(), "never over a file");
    }

    #[test]
    fn passing_the_wrong_file_reports_the_right_one() {
        let complaint = |text: &str| super::super::parse(text).err().unwrap();
        assert!(complaint(PUBLIC).1.contains(".private"));
        assert_eq!(complaint(&PRIVATE.replace("15 (ED25519)", "13 (ECDSAP256SHA256)")).0, Some(2));
        assert_eq!(complaint(&PRIVATE.replace("2avF", "2av")).0, Some(3));
    }
}
