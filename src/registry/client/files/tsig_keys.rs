//! `tsig.keys`: TSIG keys, one to a line as `dig -y` takes them, or as the `key` statements of BIND, Knot or NSD.
//!
//! ```text
//! # algorithm:name:secret in Base64; `openssl rand -base64 32` makes a secret
//! hmac-sha256:transfer.example.:K8XJ…=
//! ```

mod syntax;

use std::path::Path;
use std::sync::Arc;

use super::{ConfigError, file};
use crate::limits::MAX_TSIG_KEYS;
use torrens_zone::access::TsigKey;

/// Reads the file, if nobody but its owner can.
pub fn read(path: &Path) -> Result<Vec<Arc<TsigKey>>, ConfigError> {
    parse(path, &file::read_secret(path)?)
}

/// Parses text that was read from `path`.
#[doc(hidden)]
pub fn parse(path: &Path, text: &str) -> Result<Vec<Arc<TsigKey>>, ConfigError> {
    let mut keys: Vec<Arc<TsigKey>> = Vec::new();
    for (line, key) in syntax::keys(text) {
        let wrong = |what: String| ConfigError::new(path, line, what);
        let key = key.map_err(wrong)?;
        if keys.iter().any(|other| other.name == key.name) {
            return Err(wrong(format!("duplicate key {}", key.name)));
        }
        if keys.len() == MAX_TSIG_KEYS {
            return Err(wrong(format!("more than {MAX_TSIG_KEYS} keys")));
        }
        keys.push(Arc::new(key));
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn read_text(text: &str, mode: u32) -> Result<Vec<Arc<TsigKey>>, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tsig.keys");
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        read(&path).map_err(|error| error.to_string())
    }

    const KEY: &str = "hmac-sha256:a.:MDEyMzQ1Njc4OWFiY2RlZg==";

    #[test]
    fn the_key_file_must_be_private() {
        let two = format!("# ours\n\n{KEY}\n  hmac-sha512:b.:MDEyMzQ1Njc4OWFiY2RlZg==\n");
        assert_eq!(read_text(&two, 0o600).unwrap().len(), 2);
        assert!(read_text(&two, 0o640).unwrap_err().contains("chmod 600"));
    }

    /// It contains what starts a comment elsewhere.
    const SECRET: &str = "//8yMzQ1Njc4OWFiY2RlZg==";

    #[test]
    fn each_servers_format_gives_the_same_keys() {
        for text in [
            "key \"a\" {\n\talgorithm hmac-sha256;\n\tsecret \"$\";\n};\nkey b{secret \"$\";algorithm \"HMAC-SHA512\";};",
            "/* key c {\n}; */ key a. { // ours\n algorithm hmac-sha256.; secret $; } # end\nhmac-sha512:b:$",
            "# hmac-sha256:a:$\nkey:\n  - id: a\n    algorithm: hmac-sha256\n    secret: $\n  - id: b\n    comment: \"a b\"\n    secret: $\n    algorithm: hmac-sha512",
            "key:\n\tname: \"a\"\n\tsecret: \"$\"\nkey:\n\talgorithm: sha512\n\tname: b\n\tsecret: '$'\n",
            "a. hmac-sha256. $\nb. hmac-sha512. $\n",
        ] {
            let keys = read_text(&text.replace('$', SECRET), 0o600).unwrap_or_else(|error| panic!("{text}: {error}"));
            let found = Vec::from_iter(keys.iter().map(|key| format!("{} {}", key.name, key.algorithm)));
            assert_eq!(found, ["a. hmac-sha256", "b. hmac-sha512"], "{text}");
            assert!(keys.iter().all(|key| key.secret() == b"\xff\xff23456789abcdef"), "{text}");
        }
    }

    #[test]
    fn a_faulty_statement_names_its_cause() {
        for (text, expected) in [
            ("\nkey a { algorithm hmac-md5; secret \"$\"; };", ":2: the algorithm must be"),
            ("key a { algorithm hmac-sha256; };", ":1: the key has no secret"),
            ("key a { secret \"$\"; };", ":1: the key has no algorithm"),
            ("key:\n name: a\n secret: $\n name: b\n secret: $", ":1: the key has the same setting twice"),
            ("key a { algorithm hmac-sha256; secret \"$\"; };\nzone a { };", ":2: invalid TSIG key"),
            ("/* hmac-sha256:a:$", ":1: "),
            ("$", ":1: invalid TSIG key"),
        ] {
            let error = read_text(&text.replace('$', &SECRET.replace('/', "A")), 0o600).unwrap_err();
            assert!(error.contains(expected) && !error.contains("MzQ1"), "{text}: {error}");
        }
    }

    #[test]
    fn errors_give_the_line_and_quote_no_secret() {
        for (text, expected) in
            [(format!("{KEY}\n{KEY}"), ":2: duplicate key a."), (format!("\nx{KEY}"), ":2: the algorithm")]
        {
            let error = read_text(&text, 0o600).unwrap_err();
            assert!(error.contains(expected) && !error.contains("MDE"), "{error}");
        }
    }
}
