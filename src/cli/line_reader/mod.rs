//! Splits streaming input into lines, whatever its encoding and line endings.
//!
//! A line ends with LF, CRLF or CR, as in Kafka's console producer. UTF-16 and UTF-32 are converted
//! to UTF-8 (`encoding`), and byte order marks are dropped. All other bytes pass through unchanged.

mod encoding;
#[cfg(test)]
mod tests;

use std::ops::Range;

use self::encoding::Decoder;

/// Kafka's default `socket.request.max.bytes`.
const LINE_BYTES_MAX: usize = 100 * 1024 * 1024;

/// How many CRs before an LF count as one line ending. A file that was converted to CRLF twice has
/// two.
const CARRIAGE_RETURNS_MAX: u64 = 2;

const UTF_8_BOM: &[u8] = b"\xef\xbb\xbf";

/// How the input is interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Text,
    /// Only LF ends a line, and every other byte is kept.
    Raw,
}

/// Why the rest of the input cannot be read. The lines before the error are valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TextError {
    #[error("line {line} is not valid {encoding}, the detected encoding of the input")]
    Encoding { line: u64, encoding: &'static str },
    #[error("line {line} is longer than {LINE_BYTES_MAX} bytes")]
    TooLong { line: u64 },
}

#[derive(Debug)]
pub(super) struct LineReader {
    mode: Mode,
    decoder: Decoder,
    /// The lines completed by the last `feed`, followed by the incomplete line, without line
    /// endings.
    bytes: Vec<u8>,
    lines: Vec<Range<usize>>,
    lines_before: u64,
    /// The number of consecutive CRs just read. If an LF follows, they all form one line ending.
    carriage_returns: u64,
}

impl LineReader {
    pub fn new(mode: Mode) -> Self {
        let decoder = Decoder::default();
        Self {
            mode,
            decoder,
            bytes: Vec::new(),
            lines: Vec::new(),
            lines_before: 0,
            carriage_returns: 0,
        }
    }

    /// Processes the next bytes and discards the lines of the previous call. Empty input marks the
    /// end of the stream.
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
        if input.is_empty() && (self.carriage_returns > 1 || !self.strip_bom(rest).is_empty()) {
            self.end_line();
        }
        Ok(())
    }

    /// The lines completed by the last `feed`, with their line numbers.
    pub fn lines(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let lines = self.lines.iter().map(|range| self.strip_bom(&self.bytes[range.clone()]));
        (self.lines_before + 1..).zip(lines)
    }

    /// The source encoding, if the input is being converted.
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
                (1..std::mem::take(&mut self.carriage_returns)).for_each(|_| self.end_line());
                self.bytes.extend_from_slice(content);
            }
            if end.is_some() && self.carriage_returns == 0 {
                self.end_line();
            }
            self.carriage_returns = if end == Some(b'\r') { self.carriage_returns + 1 } else { 0 };
            if self.carriage_returns > CARRIAGE_RETURNS_MAX {
                self.end_line();
                self.carriage_returns -= 1;
            }
        }
    }

    fn end_line(&mut self) {
        self.lines.push(self.line_start()..self.bytes.len());
    }

    fn line_start(&self) -> usize {
        self.lines.last().map_or(0, |last| last.end)
    }

    /// Concatenated files have a byte order mark at the start of each file.
    fn strip_bom<'a>(&self, line: &'a [u8]) -> &'a [u8] {
        line.strip_prefix(UTF_8_BOM).filter(|_| self.mode == Mode::Text).unwrap_or(line)
    }
}
