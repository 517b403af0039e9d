//! UTF-16 and UTF-32, as editors and shells on Windows save text.

/// One encoding in one byte order.
#[derive(Debug)]
pub struct WideEncoding {
    pub name: &'static str,
    /// The byte order mark, which is as long as one code unit.
    pub mark: &'static [u8],
    is_big_endian: bool,
}

/// UTF-32LE comes before UTF-16LE, whose mark is a prefix of its own.
pub const WIDE_ENCODINGS: [WideEncoding; 4] = [
    WideEncoding { name: "UTF-32LE", mark: b"\xff\xfe\0\0", is_big_endian: false },
    WideEncoding { name: "UTF-32BE", mark: b"\0\0\xfe\xff", is_big_endian: true },
    WideEncoding { name: "UTF-16LE", mark: b"\xff\xfe", is_big_endian: false },
    WideEncoding { name: "UTF-16BE", mark: b"\xfe\xff", is_big_endian: true },
];

impl WideEncoding {
    /// Decodes the valid prefix of `bytes`. Returns the text, its encoded length, and whether the
    /// rest may be an incomplete valid character.
    pub fn decode_prefix(&self, bytes: &[u8]) -> (String, usize, bool) {
        let width = self.mark.len();
        let push = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
        let mut units = bytes.chunks_exact(width).map(|unit| match self.is_big_endian {
            true => unit.iter().fold(0, push),
            false => unit.iter().rev().fold(0, push),
        });
        let mut text = String::with_capacity(bytes.len() / width);
        let mut used = 0;
        while let Some(unit) = units.next() {
            let (character, len) = if width == 2 && (0xd800..0xdc00).contains(&unit) {
                let Some(low) = units.next() else { break };
                (char::decode_utf16([unit as u16, low as u16]).next().and_then(Result::ok), 4)
            } else {
                (char::from_u32(unit), width)
            };
            let Some(character) = character else { return (text, used, false) };
            text.push(character);
            used += len;
        }
        (text, used, true)
    }
}
