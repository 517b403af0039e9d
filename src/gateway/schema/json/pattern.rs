//! The regular expressions of a schema. The regex crate runs most of them, in linear time. Those
//! with look-around or backreferences, and those whose automaton would be too large, backtrack.
//!
//! A schema may also have a pattern that neither can run, as it may in Confluent's registry.

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::ErrorKind;

use super::super::error::InvalidSchema;
use super::program::{Group, Program};
use super::translation::Translation;

const PATTERN_BYTES_MAX: usize = 4096;
/// The regex crate does not tell an automaton's size, only whether it fits a limit.
const AUTOMATON_SIZES: [usize; 3] = [16 << 10, 128 << 10, 1 << 20];
/// For each engine, all patterns of one schema.
const COMPILED_BYTES_MAX: usize = 16 << 20;
/// Ignoring the case of one large class takes milliseconds. For all patterns of one schema.
const FOLDED_CLASSES_MAX: usize = 64;

pub(super) enum Pattern {
    Linear {
        regex: Regex,
        /// Proportional to the worst time to match one byte.
        work_per_byte: usize,
    },
    Backtracking(Program),
    /// It is too large, or has syntax that only other dialects have.
    Unsupported,
}

/// Why it is not known whether a text matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Undecided {
    Unsupported,
    TooCostly,
}

impl Pattern {
    /// Takes its work from `work_left`, whose unit is comparing 16 bytes.
    pub(super) fn matches(&self, text: &str, work_left: &mut usize) -> Result<bool, Undecided> {
        match self {
            Pattern::Linear { regex, work_per_byte } => {
                let work = (text.len() + 1).saturating_mul(*work_per_byte);
                *work_left = work_left.checked_sub(work).ok_or(Undecided::TooCostly)?;
                Ok(regex.is_match(text))
            }
            Pattern::Backtracking(program) => program.matches(text, work_left),
            Pattern::Unsupported => Err(Undecided::Unsupported),
        }
    }
}

#[derive(Default)]
pub(super) struct Patterns {
    /// The memory of all compiled patterns.
    pub(super) bytes: usize,
    /// The size of the automata, including the abandoned ones. It bounds the time to compile.
    attempted_bytes: usize,
    program_bytes: usize,
    folded_classes: usize,
}

impl Patterns {
    pub(super) fn compile(&mut self, source: &str) -> Result<Pattern, InvalidSchema> {
        if source.len() > PATTERN_BYTES_MAX {
            return Ok(Pattern::Unsupported);
        }
        let translation = Translation::of(source);
        let folded_classes = translation.folded_classes();
        let Translation { text, groups, may_have_comments, .. } = translation;
        let is_regular = groups.iter().all(|group| matches!(group, Group::Capture(_)));
        if let Err(error) = regex_syntax::ast::parse::Parser::new().parse(&text) {
            return match error.kind() {
                // These are errors in every dialect. Earlier releases have stored them behind a
                // look-around.
                kind @ (ErrorKind::GroupUnclosed
                | ErrorKind::GroupUnopened
                | ErrorKind::ClassUnclosed)
                    if is_regular =>
                {
                    Err(InvalidSchema::new(kind).within("pattern", source))
                }
                _ => Ok(Pattern::Unsupported),
            };
        }
        // A parenthesis in a comment would be taken for a group.
        if self.folded_classes + folded_classes > FOLDED_CLASSES_MAX
            || may_have_comments && !is_regular
        {
            return Ok(Pattern::Unsupported);
        }
        self.folded_classes += folded_classes;
        let linear = if is_regular { self.linear(&text) } else { None };
        Ok(linear.or_else(|| self.backtracking(&text, &groups)).unwrap_or(Pattern::Unsupported))
    }

    fn linear(&mut self, text: &str) -> Option<Pattern> {
        for size in AUTOMATON_SIZES {
            if self.attempted_bytes + size > COMPILED_BYTES_MAX {
                break;
            }
            self.attempted_bytes += size;
            if let Ok(regex) = RegexBuilder::new(text).size_limit(size).build() {
                self.bytes += size;
                return Some(Pattern::Linear { regex, work_per_byte: size >> 12 });
            }
        }
        None
    }

    fn backtracking(&mut self, text: &str, groups: &[Group]) -> Option<Pattern> {
        if self.program_bytes > COMPILED_BYTES_MAX {
            return None;
        }
        // Unicode's classes can take long to build, even if little of them remains.
        self.program_bytes += 16 * text.len();
        let program = Program::compile(&regex_syntax::parse(text).ok()?, groups)?;
        self.program_bytes += program.memory_bytes();
        if self.program_bytes > COMPILED_BYTES_MAX {
            return None;
        }
        self.bytes += program.memory_bytes();
        Some(Pattern::Backtracking(program))
    }
}
