//! The TSIG key of the agent, and a file with it for each DNS client, so that nobody has to print or copy the secret.
//!
//! ```text
//! tsig.key        algorithm:name:secret, for `knsupdate -k`; made once, and read at every start
//! nsupdate.key    for `nsupdate -k`
//! certbot.ini     for `certbot --dns-rfc2136-credentials`
//! lego.env        shell variables for lego; version 5 still reads the names of version 4
//! ```

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand_core::{OsRng, RngCore};
use zeroize::Zeroizing;

use torrens_client::files::{ConfigError, file, tsig_keys};
use torrens_client::internal::durable;
use torrens_client::shell::shell_word;
use torrens_core::constant_time::BASE64;
use torrens_zone::access::TsigKey;

/// As tools know the key.
const NAME: &str = "torrens-agent";
const SECRET: u32 = 0o600;
const KEY: &str = "tsig.key";
const LEGO: &str = "lego.env";

/// Where an agent listens if it is not told.
pub const ADDRESS: &str = "127.0.0.1:5310";

/// The folder in a user's `state` for the agent at this address. Each has one of its own: who may use one agent may not
/// use the others, which have other keys. Earlier releases had one for all, and whose files are there keeps it.
pub fn folder(state: &Path, server: SocketAddr) -> PathBuf {
    let first = state.join("agent");
    let written = fs::read_to_string(first.join(LEGO)).unwrap_or_default();
    if server.to_string() == ADDRESS || written.starts_with(&nameserver(server)) {
        return first;
    }
    match server.ip() {
        IpAddr::V4(Ipv4Addr::LOCALHOST) => state.join(format!("agent-{}", server.port())),
        ip => state.join(format!("agent-{ip}-{}", server.port())),
    }
}

/// First line of the file for lego.
fn nameserver(server: SocketAddr) -> String {
    format!("RFC2136_NAMESERVER={server}\n")
}

/// Returns the TSIG keys in `folder`, generating one if necessary, and writes the clients' files for the first key.
pub fn prepare(folder: &Path, server: SocketAddr) -> Result<Vec<Arc<TsigKey>>, ConfigError> {
    prepare_with_key(folder, server, None)
}

/// Like [`prepare`], but reads the keys from `key_file` if it is given.
#[doc(hidden)]
pub fn prepare_with_key(
    folder: &Path,
    server: SocketAddr,
    key_file: Option<&Path>,
) -> Result<Vec<Arc<TsigKey>>, ConfigError> {
    let made = durable::create_dir_all(folder, 0o700);
    made.map_err(|error| ConfigError::new(folder, None, format!("cannot create the directory: {error}")))?;
    let repaired = remove_group_access(folder);
    if repaired > 0 {
        tracing::warn!("removed group access from {repaired} private files in {}", folder.display());
    }
    let path = key_file.map_or_else(|| folder.join(KEY), Path::to_owned);
    if key_file.is_none() && !path.exists() {
        let mut secret = Zeroizing::new([0; 32]);
        OsRng.fill_bytes(&mut *secret);
        let secret = BASE64.encode(&*secret);
        let line = Zeroizing::new(format!("hmac-sha256:{NAME}:{}\n", *secret));
        file::write_new(&path, line.as_bytes(), SECRET)?;
    }
    let text = if key_file.is_some() { file::read_credential(&path)? } else { read_secret(&path)? };
    let keys = tsig_keys::parse(&path, &text)?;
    let Some(key) = keys.first() else {
        let remedy = key_file.map_or("delete the file to generate a new one", |_| "expected algorithm:name:secret");
        return Err(ConfigError::new(&path, None, format!("contains no key: {remedy}")));
    };
    for (name, text) in files(key, server) {
        // The key file may be this folder's `nsupdate.key`, with further keys.
        if !fs::canonicalize(folder.join(name)).is_ok_and(|it| fs::canonicalize(&path).is_ok_and(|source| source == it))
        {
            file::replace(&folder.join(name), text.as_bytes(), SECRET)?;
        }
    }
    Ok(keys)
}

/// Reads a secret in the agent's directory. Its group may read it only if it is a mounted Secret, which root owns and
/// nobody can write. Otherwise a member of the group could have put it there.
pub(crate) fn read_secret(path: &Path) -> Result<Zeroizing<String>, ConfigError> {
    let is_mounted = fs::metadata(path).is_ok_and(|metadata| metadata.uid() == 0 && metadata.permissions().readonly());
    if is_mounted { file::read_credential(path) } else { file::read_secret(path) }
}

/// Undoes `fsGroup`, with which Kubernetes makes every file of a volume group-writable at each mount. Returns the number
/// of files changed.
///
/// Symbolic links, files that all users can access and files that cannot be changed are skipped. If such a file is an
/// exposed secret, its reader reports that.
fn remove_group_access(folder: &Path) -> usize {
    let repair = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => remove_group_access(&entry.path()),
        Ok(metadata) if metadata.is_file() && metadata.permissions().mode() & 0o077 == 0o060 => {
            usize::from(fs::set_permissions(entry.path(), fs::Permissions::from_mode(SECRET)).is_ok())
        }
        _ => 0,
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(repair).sum()
}

/// The startup message, with an example command for each client.
#[doc(hidden)]
pub fn introduction(address: SocketAddr, others: &[SocketAddr], folder: &Path, key_file: Option<&Path>) -> String {
    let form = if key_file.is_none() { " as algorithm:name:secret" } else { "" };
    let key_file = key_file.map_or_else(|| folder.join(KEY), Path::to_owned);
    let (folder, resolver) = (shell_word(&folder.to_string_lossy()), shell_word(&address.to_string()));
    let (key_file, ip, port) = (key_file.display(), address.ip(), address.port());
    let others: String = others.iter().map(|other| format!("Also listening on {other}.\n")).collect();
    format!(
        "Listening on {address}. Example client commands:\n  \
         certbot   certbot certonly --dns-rfc2136 --dns-rfc2136-credentials {folder}/certbot.ini -d NAME\n  \
         lego 5    (set -a; . {folder}/lego.env; lego run --accept-tos --dns dnsupdate --dns.propagation.disable-ans \
         --dns.resolvers {resolver} -d NAME)\n  \
         lego 4    (set -a; . {folder}/lego.env; lego --accept-tos --dns rfc2136 --dns.disable-cp \
         --dns.resolvers {resolver} -m EMAIL -d NAME run)\n  \
         nsupdate  nsupdate -k {folder}/nsupdate.key    # first input line: server {ip} {port}\n\
         For other clients, the TSIG key is in {key_file}{form}.\n{others}"
    )
}

fn files(key: &TsigKey, server: SocketAddr) -> [(&'static str, Zeroizing<String>); 3] {
    let (name, secret) = (key.name.to_host(), BASE64.encode(key.secret()));
    let (algorithm, secret, address, port) = (key.algorithm, &*secret, server.ip(), server.port());
    let nsupdate = format!("key \"{name}\" {{\n\talgorithm {algorithm};\n\tsecret \"{secret}\";\n}};\n");
    let certbot = format!(
        "dns_rfc2136_server = {address}\ndns_rfc2136_port = {port}\ndns_rfc2136_name = {name}.\n\
         dns_rfc2136_secret = {secret}\ndns_rfc2136_algorithm = {}\n",
        algorithm.to_string().to_uppercase()
    );
    let lego = format!(
        "{}RFC2136_TSIG_ALGORITHM={algorithm}.\nRFC2136_TSIG_KEY={name}.\nRFC2136_TSIG_SECRET={secret}\n",
        nameserver(server)
    );
    [("nsupdate.key", nsupdate), ("certbot.ini", certbot), (LEGO, lego)]
        .map(|(file, text)| (file, Zeroizing::new(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_at_two_addresses_share_no_secret() {
        let state = tempfile::tempdir().unwrap();
        let [first, second, far] =
            [ADDRESS, "127.0.0.1:5311", "[::1]:5310"].map(|address| address.parse::<SocketAddr>().unwrap());
        let folders = [first, second, far].map(|server| folder(state.path(), server));
        let names = folders.each_ref().map(|folder| folder.strip_prefix(state.path()).unwrap().to_str().unwrap());
        assert_eq!(names, ["agent", "agent-5311", "agent-::1-5310"]);
        let secret = |server: SocketAddr| {
            *prepare(&folder(state.path(), server), server).unwrap()[0].secret().first_chunk::<32>().unwrap()
        };
        let before = secret(first);
        assert_ne!(secret(second), before);
        assert_eq!(secret(first), before);

        // An earlier release had listened elsewhere, and its tools know the way.
        let state = tempfile::tempdir().unwrap();
        prepare(&state.path().join("agent"), second).unwrap();
        assert_eq!(folder(state.path(), second), state.path().join("agent"));
        assert_eq!(folder(state.path(), far), state.path().join("agent-::1-5310"));
    }

    #[test]
    fn the_secret_is_created_once_and_is_private() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("agent");
        let server = "127.0.0.1:5310".parse().unwrap();
        let first = prepare(&folder, server).unwrap();
        let again = prepare(&folder, server).unwrap();
        assert_eq!((again.len(), again[0].secret()), (1, first[0].secret()));
        let secret = data_encoding::BASE64.encode(first[0].secret());
        for name in ["tsig.key", "nsupdate.key", "certbot.ini", "lego.env"] {
            let path = folder.join(name);
            assert!(fs::read_to_string(&path).unwrap().contains(&secret), "{name}");
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, SECRET, "{name}");
        }
    }

    #[test]
    fn group_access_is_removed_but_a_public_secret_is_refused() {
        let state = tempfile::tempdir().unwrap();
        let (folder, outside, server) = (state.path().join("agent"), state.path().join("x"), ADDRESS.parse().unwrap());
        let chmod = |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        let (first, key) = (prepare(&folder, server).unwrap(), folder.join(KEY));
        fs::write(&outside, "").unwrap();
        std::os::unix::fs::symlink(&outside, folder.join("link")).unwrap();
        chmod(&outside, 0o660);
        chmod(&key, 0o660);
        assert_eq!(prepare(&folder, server).unwrap()[0].secret(), first[0].secret());
        assert_eq!((mode(&key), mode(&outside)), (SECRET, 0o660));
        for exposed in [0o664, 0o640] {
            chmod(&key, exposed);
            assert!(prepare(&folder, server).is_err_and(|error| error.to_string().contains("chmod 600")));
        }
    }

    #[test]
    fn a_missing_key_file_is_not_generated() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("typo");
        assert!(prepare_with_key(folder.path(), ADDRESS.parse().unwrap(), Some(&path)).is_err() && !path.exists());
    }

    #[test]
    fn example_commands_quote_paths_and_addresses() {
        let text = introduction("[::1]:53".parse().unwrap(), &[], Path::new("/my state"), None);
        assert!(text.contains(". '/my state'/lego.env;") && text.contains("--dns.resolvers '[::1]:53' "), "{text}");
    }
}
