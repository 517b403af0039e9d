//! Splits input into lines, however it was saved, as it arrives.
//!
//! A line ends with LF, CRLF or CR, as for Kafka's console producer. UTF-16 and UTF-32 are
//! converted to UTF-8 (`encoding`), and byte order marks are dropped. Other bytes pass unchanged.

mod encoding;
#[cfg(test)]
mod tests;

use std::ops::Range;

use self::encoding::Decoder;

/// Kafka's default for the size of a request.
const LINE_BYTES_MAX: usize = 100 * 1024 * 1024;

/// CRs before an LF that count as one line end: a file that was converted twice has two.
const RETURNS_MAX: u64 = 2;

const UTF_8_MARK: &[u8] = b"\xef\xbb\xbf";

/// How input is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Text,
    /// Only LF ends a line, and every other byte is kept.
    Raw,
}

/// Why the input ends early. The lines before it are valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TextError {
    #[error("line {line} is not valid {encoding}, which the input begins in")]
    Encoding { line: u64, encoding: &'static str },
    #[error("line {line} is longer than {LINE_BYTES_MAX} bytes")]
    TooLong { line: u64 },
}

#[derive(Debug)]
pub(super) struct LineReader {
    mode: Mode,
    decoder: Decoder,
    /// The complete lines of the last call, then the incomplete one; without line ends.
    bytes: Vec<u8>,
    lines: Vec<Range<usize>>,
    lines_before: u64,
    /// CRs since the last other byte. With an LF after them they are all one line end.
    returns: u64,
}

impl LineReader {
    pub fn new(mode: Mode) -> Self {
        let decoder = Decoder::default();
        Self { mode, decoder, bytes: Vec::new(), lines: Vec::new(), lines_before: 0, returns: 0 }
    }

    /// Takes the next bytes, none at the end of the input, and forgets the lines of the last call.
    pub fn feed(&mut self, input: &[u8]) -> Result<(), TextError> {
        self.bytes.drain(..self.line_start());
        self.lines_before += self.lines.len() as u64;
        self.lines.clear();
        let invalid = match self.mode {
            Mode::Raw => {
                self.split(input);
                None
            }
            Mode::Text => {
                let (decoded, invalid) = self.decoder.decode(input);
                self.split(&decoded);
                invalid
            }
        };
        let line = self.lines_before + self.lines.len() as u64 + 1;
        if let Some(encoding) = invalid {
            return Err(TextError::Encoding { line, encoding });
        }
        let rest = &self.bytes[self.line_start()..];
        if rest.len() > LINE_BYTES_MAX {
            return Err(TextError::TooLong { line });
        }
        if input.is_empty()
            && let Some(encoding) = self.decoder.misread(rest)
        {
            return Err(TextError::Encoding { line, encoding });
        }
        if input.is_empty() && (self.returns > 1 || !self.without_mark(rest).is_empty()) {
            self.end_line();
        }
        Ok(())
    }

    /// The lines that the last call has completed, with their numbers.
    pub fn lines(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let lines = self.lines.iter().map(|range| self.without_mark(&self.bytes[range.clone()]));
        (self.lines_before + 1..).zip(lines)
    }

    /// The encoding that is converted from, if any.
    pub fn encoding(&self) -> Option<&'static str> {
        self.decoder.name()
    }

    fn split(&mut self, input: &[u8]) {
        let is_text = self.mode == Mode::Text;
        let is_end = |byte: &u8| *byte == b'\n' || is_text && *byte == b'\r';
        for piece in input.split_inclusive(is_end) {
            let end = piece.last().copied().filter(is_end);
            let content = &piece[..piece.len() - usize::from(end.is_some())];
            if !content.is_empty() {
                (1..std::mem::take(&mut self.returns)).for_each(|_| self.end_line());
                self.bytes.extend_from_slice(content);
            }
            if end.is_some() && self.returns == 0 {
                self.end_line();
            }
            self.returns = if end == Some(b'\r') { self.returns + 1 } else { 0 };
            if self.returns > RETURNS_MAX {
                self.end_line();
                self.returns -= 1;
            }
        }
    }

    fn end_line(&mut self) {
        self.lines.push(self.line_start()..self.bytes.len());
    }

    fn line_start(&self) -> usize {
        self.lines.last().map_or(0, |last| last.end)
    }

    /// Concatenated files have a mark at the start of each.
    fn without_mark<'a>(&self, line: &'a [u8]) -> &'a [u8] {
        line.strip_prefix(UTF_8_MARK).filter(|_| self.mode == Mode::Text).unwrap_or(line)
    }
}
