//! Bytes of a file to text.

use super::parse::resembles_master_file;
use torrens_core::text::{self, secret};

/// Returns the message that must replace parse errors in `text`, if quoting it could reveal a secret.
#[doc(hidden)]
pub fn redaction(text: &str) -> Option<&'static str> {
    if !resembles_master_file(text) {
        Some("not a zone file: no line is a valid record or directive, such as www 300 IN A 192.0.2.1")
    } else if secret::is_recognized(text) {
        Some("invalid entry; details are hidden because the file appears to contain a key: remove the key first")
    } else {
        None
    }
}

/// The text of a master file. Bytes that are no UTF-8 become escapes (RFC 1035 §5.1): in a comment they do not matter,
/// and in a string they stay what they are, as in BIND.
pub fn text_from_bytes(bytes: Vec<u8>) -> Result<String, String> {
    if text::is_utf16(&bytes) {
        return text::decode(&bytes).map(|mut text| std::mem::take(&mut *text)).map_err(|error| error.to_string());
    }
    let bytes = match String::from_utf8(bytes) {
        // Without any LF, the lines end in CR. Otherwise a CR may be data in a quoted string.
        Ok(text) if !text.contains('\n') => return Ok(text.replace('\r', "\n")),
        Ok(text) => return Ok(text),
        Err(error) => error.into_bytes(),
    };
    let mut text = String::with_capacity(bytes.len() + bytes.len() / 8);
    for chunk in bytes.utf8_chunks() {
        text += chunk.valid();
        for byte in chunk.invalid() {
            // A backslash before it already escapes it.
            let backslashes = text.bytes().rev().take_while(|&byte| byte == b'\\').count();
            text += &format!("{}{byte:03}", if backslashes % 2 == 0 { "\\" } else { "" });
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_single_invalid_record_is_shown() {
        assert_eq!(redaction(&format!("www 300 IN TXT {}", "\"text\" ".repeat(20_000))), None);
        assert_eq!(redaction("www 300 IN A 192.0.2"), None);
        assert!(redaction("a password IN use").is_some());
    }
}
