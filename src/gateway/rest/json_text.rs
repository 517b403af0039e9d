//! Works on JSON text without parsing it: removes its formatting, and finds the ends of objects
//! that arrive in pieces.

pub const DEPTH_MAX: usize = 128;

#[derive(Debug, thiserror::Error)]
#[error("JSON is nested over {DEPTH_MAX} deep")]
pub struct TooDeep;

/// The compact form of valid JSON, so that a key has the same bytes, and so the same partition,
/// however a client writes it. Numbers and the order of fields are kept as they are.
pub fn compacted(json: &str) -> Result<Vec<u8>, TooDeep> {
    let mut buffer = Vec::new();
    append_compacted(json, &mut buffer).map(|()| buffer)
}

/// Like [`compacted`], at the end of `buffer`.
pub(super) fn append_compacted(json: &str, buffer: &mut Vec<u8>) -> Result<(), TooDeep> {
    let start = buffer.len();
    buffer.extend_from_slice(json.as_bytes());
    let len = compact(&mut buffer[start..]).ok_or(TooDeep)?;
    buffer.truncate(start + len);
    Ok(())
}

/// Drops the white space between tokens and the escapes that JSON does not need, in place. `text`
/// is valid JSON. Returns its new length, or `None` if it is nested deeper than [`DEPTH_MAX`].
fn compact(text: &mut [u8]) -> Option<usize> {
    let mut read = 0;
    let mut written = 0;
    let mut depth = 0_usize;
    while let Some(&byte) = text.get(read) {
        match byte {
            b'"' => {
                (read, written) = move_string(text, read, written);
                continue;
            }
            b' ' | b'\t' | b'\n' | b'\r' => {
                read += 1;
                continue;
            }
            b'[' | b'{' if depth == DEPTH_MAX => return None,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        text[written] = byte;
        read += 1;
        written += 1;
    }
    Some(written)
}

/// Moves the string at `start` down to `target`, and returns where it ended and where it ends now.
fn move_string(text: &mut [u8], start: usize, target: usize) -> (usize, usize) {
    let (end, may_shrink) = scan_string(text, start);
    let shorter = may_shrink.then(|| with_fewest_escapes(&text[start..end])).flatten();
    if let Some(shorter) = shorter.filter(|shorter| shorter.len() < end - start) {
        text[target..target + shorter.len()].copy_from_slice(&shorter);
        return (end, target + shorter.len());
    }
    if target < start {
        text.copy_within(start..end, target);
    }
    (end, target + end - start)
}

/// Returns the position behind the closing quote, and whether an escape may be unnecessary.
fn scan_string(text: &[u8], start: usize) -> (usize, bool) {
    let mut at = start + 1;
    let mut may_shrink = false;
    let is_special = |byte: &u8| matches!(byte, b'"' | b'\\');
    while let Some(distance) = text.get(at..).and_then(|rest| rest.iter().position(is_special)) {
        at += distance;
        if text[at] == b'"' {
            return (at + 1, may_shrink);
        }
        may_shrink |= matches!(text.get(at + 1), Some(b'u' | b'/'));
        at += 2;
    }
    (text.len(), false)
}

/// `None` for a string with half a surrogate pair.
fn with_fewest_escapes(string: &[u8]) -> Option<Vec<u8>> {
    serde_json::to_vec(&serde_json::from_slice::<String>(string).ok()?).ok()
}

/// The position within a sequence of JSON objects. It does not validate them.
#[derive(Debug, Default)]
pub struct Splitter {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    /// Consumes `piece` up to the end of the current object, and returns that length. Returns
    /// `None` if the object continues in the next piece.
    pub fn find_end(&mut self, piece: &[u8]) -> Option<usize> {
        let is_end = |byte: &u8| {
            match (self.is_structural(*byte), byte) {
                (true, b'{') => self.depth += 1,
                (true, b'}') => self.depth = self.depth.saturating_sub(1),
                _ => return false,
            }
            self.depth == 0
        };
        piece.iter().position(is_end).map(|index| index + 1)
    }

    /// Consumes one byte, and returns whether it is outside of all strings.
    fn is_structural(&mut self, byte: u8) -> bool {
        let was_in_string = self.is_in_string;
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' if was_in_string => self.is_escaped = true,
            b'"' => self.is_in_string = !was_in_string,
            _ => {}
        }
        !was_in_string && !self.is_in_string
    }
}
