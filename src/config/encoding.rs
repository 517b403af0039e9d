//! Text encodings of a properties file.
//!
//! UTF-16 and UTF-32 are recognized by their byte order mark or, without one, by their NUL bytes.
//! Anything else is read line by line: as UTF-8 where that is valid, otherwise as Latin-1, which
//! is what Java assumes. A Latin-1 comment therefore cannot garble a UTF-8 path.

/// A decoded file.
#[derive(Debug)]
pub(super) struct Decoded {
    pub(super) text: String,
    /// The name of the encoding if it is UTF-16 or UTF-32.
    pub(super) wide: Option<&'static str>,
}

/// Why a file is not text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum EncodingError {
    #[error(
        "the file starts with the byte order mark of {0} but is not valid {0}; save it as UTF-8"
    )]
    Invalid(&'static str),
    #[error(
        "the file contains NUL bytes but is neither UTF-16 nor UTF-32: it is binary or mixes \
         encodings; save it as UTF-8"
    )]
    Binary,
}

struct WideEncoding {
    name: &'static str,
    /// As long as one code unit.
    mark: &'static [u8],
    big_endian: bool,
}

/// UTF-32LE comes before UTF-16LE, whose mark is a prefix of its own.
const WIDE_ENCODINGS: [WideEncoding; 4] = [
    WideEncoding { name: "UTF-32LE", mark: b"\xff\xfe\0\0", big_endian: false },
    WideEncoding { name: "UTF-32BE", mark: b"\0\0\xfe\xff", big_endian: true },
    WideEncoding { name: "UTF-16LE", mark: b"\xff\xfe", big_endian: false },
    WideEncoding { name: "UTF-16BE", mark: b"\xfe\xff", big_endian: true },
];

const UTF_8_MARK: &[u8] = b"\xef\xbb\xbf";

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, EncodingError> {
    for encoding in &WIDE_ENCODINGS {
        if let Some(body) = bytes.strip_prefix(encoding.mark) {
            return encoding.decode(body).ok_or(EncodingError::Invalid(encoding.name));
        }
    }
    if !bytes.contains(&0) {
        return Ok(Decoded { text: decode_narrow(bytes), wide: None });
    }
    // Keys and line ends are ASCII; the wrong byte order turns them into other scripts.
    let ascii = |decoded: &Decoded| decoded.text.bytes().filter(u8::is_ascii).count();
    let candidates = WIDE_ENCODINGS.iter().filter_map(|encoding| encoding.decode(bytes));
    candidates.max_by_key(ascii).ok_or(EncodingError::Binary)
}

/// UTF-8 or Latin-1, decided for each line.
pub(super) fn decode_narrow(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        // Concatenated files have a mark at the start of each part.
        let line = line.strip_prefix(UTF_8_MARK).unwrap_or(line);
        match std::str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            Err(_) => text.extend(line.iter().copied().map(char::from)),
        }
    }
    text
}

impl WideEncoding {
    /// `None` unless the bytes are valid in this encoding and hold no NUL character.
    fn decode(&self, bytes: &[u8]) -> Option<Decoded> {
        let units = bytes.chunks_exact(self.mark.len());
        if !units.remainder().is_empty() {
            return None;
        }
        let push = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
        let units = units.map(|unit| match self.big_endian {
            true => unit.iter().fold(0, push),
            false => unit.iter().rev().fold(0, push),
        });
        let text: String = match self.mark.len() {
            2 => char::decode_utf16(units.map(|unit| unit as u16)).map(Result::ok).collect(),
            _ => units.map(char::from_u32).collect::<Option<_>>(),
        }?;
        (!text.contains('\0')).then_some(Decoded { text, wide: Some(self.name) })
    }
}
