//! Where the passphrase of locked keys comes from.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

use crate::limits::MAX_INPUT_FILE;
use torrens_core::limits::MIN_PASSPHRASE;
use torrens_core::text::{self, BOM};

/// From the file that was named, from the credential `passphrase` of a service, or from whoever sits at the terminal.
pub fn find(named: Option<&Path>, credentials: Option<&Path>) -> Result<Zeroizing<String>, String> {
    if let Some(path) = named.map(Path::to_owned).or_else(|| credential(credentials)) {
        let file = File::open(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        return first_line(&mut BufReader::new(file)).map_err(|error| format!("{}: {error}", path.display()));
    }
    if !std::io::stdin().is_terminal() {
        return Err(
            "locked, and there is no terminal to prompt for its passphrase: use --passphrase-file, or give the \
             service a credential named `passphrase`"
                .into(),
        );
    }
    ask().map_err(|error| format!("cannot read the passphrase from the terminal: {error}"))
}

pub(crate) fn credential(credentials: Option<&Path>) -> Option<PathBuf> {
    credentials.map(|folder| folder.join("passphrase")).filter(|path| path.exists())
}

/// The passphrase of `secrets.key` in `directory`, for an operator's command: from the named file, from the encrypted
/// systemd credential beside the keys, or from the terminal.
#[doc(hidden)]
pub fn of_keys(named: Option<&Path>, directory: &Path) -> Result<Zeroizing<String>, String> {
    match sealed(directory) {
        Some(path) if named.is_none() => unseal(&path).map_err(|cause| {
            format!(
                "cannot unseal {} ({cause}). Run this as root. If the TPM or the Secure Boot state has changed, pass the \
                 recovery passphrase with --passphrase-file, and seal it again (docs/operators/tpm.md)",
                path.display()
            )
        }),
        _ => find(named, None),
    }
}

/// A passphrase to lock a file with. `keys` is the directory, if that file is `secrets.key`.
#[doc(hidden)]
pub fn choose(named: Option<&Path>, keys: Option<&Path>) -> Result<Zeroizing<String>, String> {
    let is_typed = named.is_none() && keys.and_then(sealed).is_none();
    if is_typed && !std::io::stdin().is_terminal() {
        return Err("there is no terminal to prompt for a new passphrase: use --passphrase-file".into());
    }
    loop {
        if is_typed {
            eprintln!("Enter a new passphrase twice.");
        }
        let passphrase = keys.map_or_else(|| find(named, None), |keys| of_keys(named, keys))?;
        let mistake = if passphrase.chars().count() < MIN_PASSPHRASE {
            format!("the passphrase must have at least {MIN_PASSPHRASE} characters: use several unrelated words")
        } else if is_typed && find(None, None)? != passphrase {
            "the passphrases do not match".into()
        } else {
            return Ok(passphrase);
        };
        if !is_typed {
            return Err(mistake);
        }
        eprintln!("{mistake}");
    }
}

fn sealed(directory: &Path) -> Option<PathBuf> {
    Some(directory.join("passphrase.cred")).filter(|path| path.exists())
}

fn unseal(path: &Path) -> std::io::Result<Zeroizing<String>> {
    let output = Command::new("systemd-creds").args(["decrypt", "--name=passphrase", "--"]).arg(path).arg("-").output();
    let output = output.map_err(|error| std::io::Error::other(format!("cannot run systemd-creds: {error}")))?;
    let plaintext = Zeroizing::new(output.stdout);
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(std::io::Error::other(errors.lines().last().unwrap_or("systemd-creds failed").to_owned()));
    }
    first_line(&mut plaintext.as_slice())
}

fn first_line(from: &mut dyn BufRead) -> std::io::Result<Zeroizing<String>> {
    let is_utf16 = text::is_utf16(from.fill_buf()?);
    // Allocated once, so that growing leaves no copy behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_INPUT_FILE as usize + 1));
    let mut from = from.take(MAX_INPUT_FILE + 1);
    // A pipe may stay open after the first line.
    let length = if is_utf16 { from.read_to_end(&mut bytes) } else { from.read_until(b'\n', &mut bytes) }?;
    if length as u64 > MAX_INPUT_FILE {
        return Err(std::io::Error::other(format!("the passphrase is longer than {MAX_INPUT_FILE} bytes")));
    }
    let decoded = text::decode(&bytes).map_err(std::io::Error::other)?;
    // Spaces, and carriage returns within the line, are part of the passphrase.
    let line = match str::from_utf8(&bytes) {
        Ok(line) if !is_utf16 => line.strip_prefix(BOM).unwrap_or(line).trim_end_matches(['\r', '\n']),
        _ => decoded.lines().next().unwrap_or_default(),
    };
    Ok(Zeroizing::new(line.to_owned()))
}

/// What is typed is not shown. Keys are read one by one, so that Ctrl-C leaves the terminal as it was.
fn ask() -> std::io::Result<Zeroizing<String>> {
    let mut stdin = std::io::stdin().lock();
    let shown = tcgetattr(&stdin)?;
    let mut hidden = shown.clone();
    hidden.local_modes -= LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG;
    hidden.special_codes[SpecialCodeIndex::VMIN] = 1;
    hidden.special_codes[SpecialCodeIndex::VTIME] = 0;
    eprint!("Passphrase: ");
    std::io::stderr().flush()?;
    tcsetattr(&stdin, OptionalActions::Flush, &hidden)?;
    let typed = read_keys(&mut stdin);
    tcsetattr(&stdin, OptionalActions::Flush, &shown)?;
    eprintln!();
    typed
}

fn read_keys(from: &mut impl Read) -> std::io::Result<Zeroizing<String>> {
    const CANCEL: [u8; 2] = [3, 4];
    const BACKSPACE: [u8; 2] = [8, 127];
    let mut typed = Zeroizing::new(String::with_capacity(1024));
    let mut letter = Zeroizing::new(Vec::with_capacity(4));
    let mut key = [0];
    loop {
        from.read_exact(&mut key)?;
        match key[0] {
            b'\r' | b'\n' => return Ok(typed),
            cancel if CANCEL.contains(&cancel) => return Err(ErrorKind::Interrupted.into()),
            back if BACKSPACE.contains(&back) => drop(typed.pop()),
            byte => {
                letter.push(byte);
                if let Ok(text) = std::str::from_utf8(&letter) {
                    typed.push_str(text);
                    letter.clear();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_of_the_file_does_not_change_the_passphrase() {
        let text = "\u{feff}grünes Pferd \r\ncomment";
        for bytes in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            assert_eq!(*first_line(&mut &bytes[..]).unwrap(), "grünes Pferd ");
        }
    }

    #[test]
    fn keystrokes_edit_the_passphrase_and_ctrl_c_cancels() {
        let typed = |keys: &str| read_keys(&mut keys.as_bytes()).map(|typed| typed.to_string());
        assert_eq!(typed("pferdä\u{7f}e\n").unwrap(), "pferde");
        assert_eq!(typed("horse\u{3}\n").unwrap_err().kind(), ErrorKind::Interrupted);
    }
}
