//! Decodes the text files that people write: configuration, passwords and schemas.
//!
//! A file is UTF-8, or the UTF-16 that its byte order mark names. A comment may hold any bytes.

use std::io;
use std::path::Path;

use highwater_env::read_regular_file;
use regex::Regex;

/// A key or value did not decode. It is not quoted, since it may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not UTF-8; save the file as UTF-8")]
pub struct EncodingError {
    /// Counted from 1.
    pub line: usize,
}

/// What replaces invalid bytes, and what UTF-16 without a byte order mark is full of.
pub const UNDECODED: [char; 2] = [char::REPLACEMENT_CHARACTER, '\0'];

/// Reads a regular file of at most `bytes_max` bytes with [`decode_text_lossy`]. Blocks.
pub fn read_text_file(path: &Path, bytes_max: u64) -> io::Result<String> {
    Ok(decode_text_lossy(&read_regular_file(path, bytes_max)?))
}

/// Returns the text of a file, with `\n` for every kind of line end. The caller refuses a key or
/// value that has one of [`UNDECODED`].
pub fn decode_text_lossy(bytes: &[u8]) -> String {
    let (text, _, _) = encoding_rs::UTF_8.decode(bytes);
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Decodes a file that has no comments, such as a password.
pub fn decode_text(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = decode_text_lossy(bytes);
    match text.find(UNDECODED) {
        Some(position) => Err(EncodingError::at(&text, position)),
        None => Ok(text),
    }
}

/// Decodes a file that has the comments and string literals of C: JAAS, Avro or Protobuf.
pub fn decode_commented_text(bytes: &[u8]) -> Result<String, EncodingError> {
    const TOKEN: &str = r#"//.*|/\*(?s:.*?)\*/|"(?:[^"\\\n]|\\.)*"|'.*?'|[\x00\x{fffd}]"#;
    let text = decode_text_lossy(bytes);
    if !text.contains(UNDECODED) {
        return Ok(text);
    }
    for token in Regex::new(TOKEN).expect("the pattern is valid").find_iter(&text) {
        if !token.as_str().starts_with('/') && token.as_str().contains(UNDECODED) {
            return Err(EncodingError::at(&text, token.start()));
        }
    }
    Ok(text)
}

impl EncodingError {
    fn at(text: &str, position: usize) -> Self {
        Self { line: text[..position].matches('\n').count() + 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_comment_may_hold_bytes_that_do_not_decode() {
        for comment in [&b"// caf\xe9\na"[..], b"/* it's\n\"caf\xe9\" */ a = \"b\""] {
            assert!(decode_commented_text(comment).is_ok(), "{comment:?}");
            assert!(decode_text(comment).is_err(), "{comment:?}");
        }
        for value in [&b"a = \"http://caf\xe9\""[..], b"a = '//\xe9'", b"caf\xe9", b"a\0=\0"] {
            let file = [b"// first\r\n", value].concat();
            assert_eq!(decode_commented_text(&file), Err(EncodingError { line: 2 }), "{value:?}");
            assert_eq!(decode_text(&file), Err(EncodingError { line: 2 }), "{value:?}");
        }
    }
}
