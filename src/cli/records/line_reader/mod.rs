//! Splits streaming input into lines.
//!
//! A line ends with LF, CRLF or CR, as in Kafka's console producer. UTF-16 with a byte order mark
//! is converted to UTF-8, and byte order marks are dropped. All other bytes pass through unchanged.

#[cfg(test)]
mod tests;

use std::io::{self, BufRead, BufReader};
use std::ops::Range;

use encoding_rs_io::DecodeReaderBytesBuilder;
use highwater_config::UNDECODED;

pub(super) const INPUT_BYTES: usize = 512 * 1024;

/// Kafka's default `socket.request.max.bytes`.
const LINE_BYTES_MAX: usize = 100 * 1024 * 1024;

/// How many CRs before an LF count as one line ending. A file that was converted to CRLF twice has
/// two.
const CARRIAGE_RETURNS_MAX: u64 = 2;

const UTF_8_BOM: &[u8] = b"\xef\xbb\xbf";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Text,
    /// Text that has been converted from UTF-16.
    Converted,
    /// Only LF ends a line, and every other byte is kept.
    Raw,
}

/// Why the rest of the input cannot be read. The lines before the error are valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TextError {
    #[error("line {line} is not valid UTF-16, which the byte order mark of the input names")]
    Encoding { line: u64 },
    #[error("line {line} is longer than {LINE_BYTES_MAX} bytes")]
    TooLong { line: u64 },
}

#[derive(Debug)]
pub(super) struct LineReader {
    mode: Mode,
    /// The lines completed by the last `feed`, followed by the incomplete line, without line
    /// endings.
    bytes: Vec<u8>,
    lines: Vec<Range<usize>>,
    lines_before: u64,
    /// The number of consecutive CRs just read. If an LF follows, they all form one line ending.
    carriage_returns: u64,
}

/// Returns text in the form that a [`LineReader`] takes. Waits for its first bytes.
pub(super) fn decode<'a>(
    mut input: impl BufRead + 'a,
) -> io::Result<(Box<dyn BufRead + 'a>, Mode)> {
    // The decoder waits for three bytes, which would hold back a short line that is typed.
    match input.fill_buf()? {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {}
        // A terminal reports its end only once.
        [] => return Ok((Box::new(io::empty()), Mode::Text)),
        _ => return Ok((Box::new(input), Mode::Text)),
    }
    let decoder = DecodeReaderBytesBuilder::new().build_with_buffer(input, vec![0; INPUT_BYTES])?;
    Ok((Box::new(BufReader::with_capacity(INPUT_BYTES, decoder)), Mode::Converted))
}

impl LineReader {
    pub fn new(mode: Mode) -> Self {
        Self { mode, bytes: Vec::new(), lines: Vec::new(), lines_before: 0, carriage_returns: 0 }
    }

    /// Processes the next bytes and discards the lines of the previous call. Empty input marks the
    /// end of the stream.
    pub fn feed(&mut self, input: &[u8]) -> Result<(), TextError> {
        self.bytes.drain(..self.line_start());
        self.lines_before += self.lines.len() as u64;
        self.lines.clear();
        self.split(input);
        let rest = &self.bytes[self.line_start()..];
        if rest.len() > LINE_BYTES_MAX {
            return Err(TextError::TooLong { line: self.next_line() });
        }
        if input.is_empty() && (self.carriage_returns > 1 || !self.strip_bom(rest).is_empty()) {
            self.end_line();
        }
        if self.mode != Mode::Converted {
            return Ok(());
        }
        let undecoded =
            self.lines().position(|(_, line)| String::from_utf8_lossy(line).contains(UNDECODED));
        let Some(index) = undecoded else { return Ok(()) };
        self.lines.truncate(index);
        Err(TextError::Encoding { line: self.next_line() })
    }

    /// The lines completed by the last `feed`, with their line numbers.
    pub fn lines(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let lines = self.lines.iter().map(|range| self.strip_bom(&self.bytes[range.clone()]));
        (self.lines_before + 1..).zip(lines)
    }

    fn next_line(&self) -> u64 {
        self.lines_before + self.lines.len() as u64 + 1
    }

    fn split(&mut self, input: &[u8]) {
        let is_text = self.mode != Mode::Raw;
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
        if self.mode == Mode::Raw { line } else { line.strip_prefix(UTF_8_BOM).unwrap_or(line) }
    }
}
