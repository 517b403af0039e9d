//! The regular expressions of a schema. They run in linear time, so look-around and backreferences
//! cannot be evaluated. A schema may still have them, as it may in Confluent's registry.

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::ErrorKind;

use super::super::error::InvalidSchema;

const PATTERN_BYTES_MAX: usize = 4096;
/// The regex crate does not tell a program's size, only whether it fits a limit.
const PROGRAM_SIZES: [usize; 3] = [16 << 10, 128 << 10, 1 << 20];
/// All programs of one schema.
const PROGRAM_BYTES_MAX: usize = 16 << 20;

pub(super) struct Pattern {
    /// `None` if the pattern is too large or uses what the regex crate lacks.
    pub(super) regex: Option<Regex>,
    /// Proportional to the worst time to match one byte.
    pub(super) work_per_byte: usize,
}

impl Pattern {
    pub(super) fn matches(&self, text: &str) -> bool {
        self.regex.as_ref().is_some_and(|regex| regex.is_match(text))
    }
}

#[derive(Default)]
pub(super) struct Patterns {
    pub(super) bytes: usize,
}

impl Patterns {
    pub(super) fn compile(&mut self, source: &str) -> Result<Pattern, InvalidSchema> {
        let unsupported = Pattern { regex: None, work_per_byte: 0 };
        if source.len() > PATTERN_BYTES_MAX {
            return Ok(unsupported);
        }
        let translated = translate(source);
        if let Err(error) = regex_syntax::ast::parse::Parser::new().parse(&translated) {
            return match error.kind() {
                // These are errors in every dialect.
                kind @ (ErrorKind::GroupUnclosed
                | ErrorKind::GroupUnopened
                | ErrorKind::ClassUnclosed) => {
                    Err(InvalidSchema::new(kind).within("pattern", source))
                }
                _ => Ok(unsupported),
            };
        }
        for size in PROGRAM_SIZES {
            if self.bytes + size > PROGRAM_BYTES_MAX {
                break;
            }
            self.bytes += size;
            if let Ok(regex) = RegexBuilder::new(&translated).size_limit(size).build() {
                return Ok(Pattern { regex: Some(regex), work_per_byte: size >> 12 });
            }
        }
        Ok(unsupported)
    }
}

/// Spells out the escapes whose meaning in the regex crate is not the ASCII one. boon would do the
/// same, but it parses the pattern again for each.
fn translate(source: &str) -> String {
    let mut translated = String::new();
    let mut chars = source.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            translated.push(c);
            continue;
        }
        match chars.next() {
            Some('d') => translated.push_str("[0-9]"),
            Some('D') => translated.push_str("[^0-9]"),
            Some('w') => translated.push_str("[0-9A-Za-z_]"),
            Some('W') => translated.push_str("[^0-9A-Za-z_]"),
            Some('s') => translated.push_str(r"[\t-\r ]"),
            Some('S') => translated.push_str(r"[^\t-\r ]"),
            Some('a') => translated.push_str(r"\x07"),
            Some(literal @ ('<' | '>')) => translated.push(literal),
            other => translated.extend(['\\'].into_iter().chain(other)),
        }
    }
    translated
}
