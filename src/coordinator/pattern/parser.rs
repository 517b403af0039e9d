//! Parses the syntax of RE2/J 1.8 with its default flags. The tests compare it with results
//! recorded from that library.

use std::collections::HashSet;

use super::class::{self, Class, Part};
use super::program::{Assertion, Builder, Instruction, Program};

/// The longest string in a record key, which is where a subscribed pattern is stored.
const PATTERN_BYTES_MAX: usize = i16::MAX as usize;

/// The largest count in `{n,m}`.
const REPETITIONS_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SyntaxError {
    #[error("it is longer than {PATTERN_BYTES_MAX} bytes")]
    TooLong,
    #[error("it is too large: with its repetitions written out, the limit is {0} elements")]
    TooLarge(usize),
    #[error("unbalanced parenthesis")]
    UnbalancedParenthesis,
    #[error("missing closing ]")]
    MissingBracket,
    #[error("missing argument to repetition operator")]
    MissingRepetitionOperand,
    #[error("invalid nested repetition operator")]
    NestedRepetition,
    #[error("invalid repeat count: the limit is {REPETITIONS_MAX}")]
    RepeatCount,
    #[error("invalid escape sequence")]
    Escape,
    #[error("invalid character class range or name")]
    ClassRange,
    #[error("invalid or duplicate name of a capture group")]
    GroupName,
    #[error("invalid or unsupported syntax after (?")]
    Flags,
}

type Result<T> = std::result::Result<T, SyntaxError>;

#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    ignores_case: bool,
    multi_line: bool,
    dot_matches_newline: bool,
}

#[derive(Default)]
struct Parser<'a> {
    rest: &'a str,
    builder: Builder,
    flags: Flags,
    /// The flags to restore at the end of each open group.
    outer_flags: Vec<Flags>,
    group_names: HashSet<&'a str>,
    /// The distance in bytes from the last `:]` to the end of the pattern.
    last_posix_end: Option<usize>,
    follows_repetition: bool,
}

pub(super) fn compile(pattern: &str) -> Result<Program> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(SyntaxError::TooLong);
    }
    let last_posix_end = pattern.rfind(":]").map(|at| pattern.len() - at);
    let mut parser = Parser { rest: pattern, last_posix_end, ..Parser::default() };
    while let Some(first) = parser.next() {
        parser.token(first)?;
        // RE2/J treats a `{` as a repetition here even if it was a literal.
        parser.follows_repetition = matches!(first, '*' | '+' | '?' | '{');
    }
    parser.builder.finish()
}

impl<'a> Parser<'a> {
    fn token(&mut self, first: char) -> Result<()> {
        let Flags { multi_line, dot_matches_newline, .. } = self.flags;
        match first {
            '(' => self.group()?,
            '|' => self.builder.next_alternative()?,
            ')' => {
                self.builder.close_group()?;
                self.flags = self.outer_flags.pop().unwrap_or_default();
            }
            '^' if multi_line => self.assert(Assertion::LineStart),
            '^' => self.assert(Assertion::TextStart),
            '$' if multi_line => self.assert(Assertion::LineEnd),
            '$' => self.assert(Assertion::TextEnd),
            '.' if dot_matches_newline => self.class(Vec::new(), true),
            '.' => self.class(vec![Part::Range(0x0a, 0x0a)], true),
            '[' => self.bracketed_class()?,
            '*' => self.repeat(0, None)?,
            '+' => self.repeat(1, None)?,
            '?' => self.repeat(0, Some(1))?,
            '{' => self.counted_repetition()?,
            '\\' => self.backslash()?,
            other => self.literal(other.into()),
        }
        Ok(())
    }

    fn group(&mut self) -> Result<()> {
        if self.eat("?P<") || self.eat("?<") {
            let name = self.until(">").ok_or(SyntaxError::GroupName)?;
            let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            if name.is_empty() || !is_word || !self.group_names.insert(name) {
                return Err(SyntaxError::GroupName);
            }
        } else if self.eat("?") {
            return self.flag_group();
        }
        self.open_group();
        Ok(())
    }

    /// Parses what follows `(?`: flags for the rest of the enclosing group, or for a new group.
    fn flag_group(&mut self) -> Result<()> {
        let mut flags = self.flags;
        let mut enable = true;
        let mut previous = '?';
        loop {
            let current = self.next().ok_or(SyntaxError::Flags)?;
            match current {
                'i' => flags.ignores_case = enable,
                'm' => flags.multi_line = enable,
                's' => flags.dot_matches_newline = enable,
                'U' => {}
                '-' if enable => enable = false,
                ':' | ')' if previous != '-' => {
                    if current == ':' {
                        self.open_group();
                    }
                    self.flags = flags;
                    return Ok(());
                }
                _ => return Err(SyntaxError::Flags),
            }
            previous = current;
        }
    }

    fn open_group(&mut self) {
        self.outer_flags.push(self.flags);
        self.builder.open_group();
    }

    /// A `{` that does not start `{n}`, `{n,}` or `{n,m}` is a literal.
    fn counted_repetition(&mut self) -> Result<()> {
        let start = self.rest;
        let Some((min, max)) = self.counts() else {
            self.rest = start;
            self.literal('{'.into());
            return Ok(());
        };
        if !(min..=REPETITIONS_MAX).contains(&max.unwrap_or(min)) {
            return Err(SyntaxError::RepeatCount);
        }
        self.repeat(min, max)
    }

    fn counts(&mut self) -> Option<(usize, Option<usize>)> {
        let min = self.number()?;
        if self.eat(",}") {
            return Some((min, None));
        }
        let max = if self.eat(",") { self.number()? } else { min };
        self.eat("}").then_some((min, Some(max)))
    }

    /// Decimal digits without a leading zero.
    fn number(&mut self) -> Option<usize> {
        let digits;
        (digits, self.rest) =
            self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        let is_valid = digits == "0" || !(digits.is_empty() || digits.starts_with('0'));
        is_valid.then(|| digits.parse().unwrap_or(usize::MAX))
    }

    fn repeat(&mut self, min: usize, max: Option<usize>) -> Result<()> {
        // A non-greedy repetition matches the same whole names.
        self.eat("?");
        if self.follows_repetition {
            return Err(SyntaxError::NestedRepetition);
        }
        self.builder.repeat(min, max)
    }

    fn backslash(&mut self) -> Result<()> {
        if self.eat("A") {
            self.assert(Assertion::TextStart);
        } else if self.eat("z") {
            self.assert(Assertion::TextEnd);
        } else if self.eat("b") {
            self.assert(Assertion::WordBoundary);
        } else if self.eat("B") {
            self.assert(Assertion::NoWordBoundary);
        } else if self.eat("Q") {
            let quoted = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
            quoted.chars().for_each(|character| self.literal(character.into()));
        } else if let Some(part) = self.escaped_class()? {
            self.class(vec![part], false);
        } else {
            let character = self.escaped_character().ok_or(SyntaxError::Escape)?;
            self.literal(character);
        }
        Ok(())
    }

    /// Parses a Perl or Unicode class after a backslash, if there is one.
    fn escaped_class(&mut self) -> Result<Option<Part>> {
        let Some(letter) = self.rest.chars().next() else { return Ok(None) };
        if !matches!(letter, 'p' | 'P') {
            return Ok(class::perl(letter).inspect(|_| self.rest = &self.rest[1..]));
        }
        let start = &self.rest[1..];
        self.rest = start;
        let name = match self.next() {
            Some('{') => self.until("}"),
            single => single.map(|letter| &start[..letter.len_utf8()]),
        };
        let (name, has_caret) = strip_caret(name.ok_or(SyntaxError::ClassRange)?);
        let ranges = class::unicode(name).ok_or(SyntaxError::ClassRange)?;
        let is_negated = has_caret != (letter == 'P');
        Ok(Some(match name {
            "Ll" => Part::Lowercase { ranges, is_negated },
            _ => Part::Named { ranges, is_negated },
        }))
    }

    /// Parses the escape after a backslash into a code point.
    fn escaped_character(&mut self) -> Option<u32> {
        let octal_digits =
            self.rest.bytes().take(3).take_while(|byte| (b'0'..=b'7').contains(byte)).count();
        // A single digit other than 0 would be a back-reference.
        if octal_digits > 1 || self.rest.starts_with('0') {
            let digits;
            (digits, self.rest) = self.rest.split_at(octal_digits);
            return u32::from_str_radix(digits, 8).ok();
        }
        match self.next()? {
            'x' if self.eat("{") => hexadecimal(self.until("}")?),
            'x' => {
                let digits;
                (digits, self.rest) = self.rest.split_at_checked(2)?;
                hexadecimal(digits)
            }
            'a' => Some(0x07),
            'f' => Some(0x0c),
            'n' => Some(0x0a),
            'r' => Some(0x0d),
            't' => Some(0x09),
            'v' => Some(0x0b),
            other => (!other.is_ascii_alphanumeric()).then_some(other.into()),
        }
    }

    /// Parses what follows `[`. There are no nested classes or set operations, and a leading `]` is
    /// a literal.
    fn bracketed_class(&mut self) -> Result<()> {
        let is_negated = self.eat("^");
        let mut parts = vec![self.class_part()?];
        while !self.eat("]") {
            parts.push(self.class_part()?);
        }
        self.class(parts, is_negated);
        Ok(())
    }

    fn class_part(&mut self) -> Result<Part> {
        let start = self.rest;
        if self.last_posix_end.is_some_and(|end| end < start.len()) && self.eat("[:") {
            let (name, is_negated) = strip_caret(self.until(":]").unwrap_or_default());
            let ranges = class::posix(name).ok_or(SyntaxError::ClassRange)?;
            return Ok(Part::Named { ranges, is_negated });
        }
        if self.eat("\\")
            && let Some(part) = self.escaped_class()?
        {
            return Ok(part);
        }
        self.rest = start;
        let low = self.class_character()?;
        let is_range = !self.rest.starts_with("-]") && self.eat("-");
        let high = if is_range { self.class_character()? } else { low };
        if high < low { Err(SyntaxError::ClassRange) } else { Ok(Part::Range(low, high)) }
    }

    fn class_character(&mut self) -> Result<u32> {
        match self.next().ok_or(SyntaxError::MissingBracket)? {
            '\\' => self.escaped_character().ok_or(SyntaxError::Escape),
            other => Ok(other.into()),
        }
    }

    fn literal(&mut self, character: u32) {
        let ignores_case = self.flags.ignores_case;
        self.builder.push(Instruction::Literal { character, ignores_case });
    }

    fn class(&mut self, parts: Vec<Part>, is_negated: bool) {
        self.builder.push_class(Class { parts, is_negated, ignores_case: self.flags.ignores_case });
    }

    fn assert(&mut self, assertion: Assertion) {
        self.builder.push(Instruction::Assert(assertion));
    }

    fn next(&mut self) -> Option<char> {
        let first = self.rest.chars().next()?;
        self.rest = &self.rest[first.len_utf8()..];
        Some(first)
    }

    /// Skips `prefix` if it is next.
    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// The text before the next `end`; both are consumed.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let text;
        (text, self.rest) = self.rest.split_once(end)?;
        Some(text)
    }
}

fn strip_caret(name: &str) -> (&str, bool) {
    name.strip_prefix('^').map_or((name, false), |name| (name, true))
}

fn hexadecimal(digits: &str) -> Option<u32> {
    let value = u32::from_str_radix(digits, 16).ok()?;
    (!digits.starts_with('+') && value <= char::MAX.into()).then_some(value)
}
