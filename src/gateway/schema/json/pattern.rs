//! The regular expressions of a schema. The regex crate runs most of them, in linear time. Those
//! with look-around or backreferences, and those whose automaton would be too large, backtrack.
//!
//! A schema may also have a pattern that neither can run, as it may in Confluent's registry.
//!
//! A pattern is first translated from Java's syntax to that of the regex crate.

use std::fmt::Write as _;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::ErrorKind;

use super::backtrack::{Group, Program, Scope};
use crate::error::InvalidSchema;

const PATTERN_BYTES_MAX: usize = 4096;
/// The regex crate does not tell an automaton's size, only whether it fits a limit.
const AUTOMATON_SIZES: [usize; 3] = [16 << 10, 128 << 10, 1 << 20];
/// For each engine, all patterns of one schema.
const COMPILED_BYTES_MAX: usize = 16 << 20;
/// Ignoring the case of one large class takes milliseconds. For all patterns of one schema.
const FOLDED_CLASSES_MAX: usize = 64;

/// How the groups start that regex-syntax cannot parse.
const SPECIAL_GROUPS: [(&str, Scope); 5] = [
    ("?=", Scope::Ahead),
    ("?!", Scope::NotAhead),
    ("?<=", Scope::Behind),
    ("?<!", Scope::NotBehind),
    ("?>", Scope::Atomic),
];

/// In Java these classes have only ASCII characters.
const POSIX_CLASSES: [&str; 13] = [
    "Alnum", "Alpha", "ASCII", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct",
    "Space", "Upper", "XDigit",
];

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

/// A pattern in the syntax of the regex crate. What that lacks has become a capturing group.
#[derive(Default)]
struct Translation<'a> {
    text: String,
    /// What each capturing group of `text` stands for.
    groups: Vec<Group>,
    /// The name of each capturing group of the source, or an empty one.
    names: Vec<&'a str>,
    /// The source that is not translated yet.
    rest: &'a str,
    class_depth: usize,
    /// Backreferences cannot ignore case.
    may_ignore_case: bool,
    may_have_comments: bool,
    /// The properties, and the ranges that may reach beyond ASCII.
    large_classes: usize,
    /// What a quantifier would repeat.
    atom: Start,
    open_groups: Vec<(Start, Option<Group>)>,
}

/// A position in the translated text, and the number of groups before it.
#[derive(Clone, Copy, Default)]
struct Start {
    text: usize,
    groups: usize,
}

impl<'a> Translation<'a> {
    fn of(source: &'a str) -> Self {
        let mut this = Self {
            rest: source,
            may_ignore_case: has_flag(source, 'i'),
            may_have_comments: has_flag(source, 'x'),
            ..Self::default()
        };
        while let Some(next) = this.take_char() {
            match next {
                _ if this.class_depth > 0 => this.in_class(next),
                '*' | '+' | '?' | '{' => this.quantifier(next),
                _ => this.atom(next),
            }
        }
        this
    }

    fn folded_classes(&self) -> usize {
        if self.may_ignore_case { self.large_classes } else { 0 }
    }

    fn atom(&mut self, first: char) {
        self.atom = Start { text: self.text.len(), groups: self.groups.len() };
        match first {
            '\\' => self.escape(),
            '[' => self.class(),
            '(' => {
                self.group();
                self.open_groups.push((self.atom, self.groups.get(self.atom.groups).copied()));
            }
            ')' => {
                self.atom = self.open_groups.pop().map_or(self.atom, |(start, _)| start);
                self.text.push(')');
            }
            _ => self.text.push(first),
        }
    }

    fn in_class(&mut self, next: char) {
        match next {
            '\\' => self.escape(),
            '[' => self.class(),
            _ => {
                let reaches_far = self.rest.starts_with(|end: char| end == '\\' || !end.is_ascii());
                self.large_classes += usize::from(next == '-' && reaches_far);
                self.class_depth -= usize::from(next == ']');
                self.text.push(next);
            }
        }
    }

    /// A possessive quantifier becomes an atomic group.
    fn quantifier(&mut self, first: char) {
        self.text.push(first);
        if first == '{' {
            let len = self.rest.find(|c: char| !c.is_ascii_digit() && c != ',').unwrap_or(0);
            let bounds =
                self.take_bytes(if self.rest[len..].starts_with('}') { len + 1 } else { 0 });
            self.text.push_str(bounds);
        }
        if self.take("+") {
            self.text.insert(self.atom.text, '(');
            self.text.push(')');
            self.groups.insert(self.atom.groups, Group::Scope(Scope::Atomic));
        }
    }

    /// Spells out the escapes whose meaning in the regex crate is not the ASCII one.
    fn escape(&mut self) {
        if let Some(number) = self.backreference() {
            self.groups.push(Group::Backreference(number));
            // The parser would drop the repetition of an empty group.
            return self.text.push_str("(.)");
        }
        match self.take_char() {
            Some('d') => self.text.push_str("[0-9]"),
            Some('D') => self.text.push_str("[^0-9]"),
            Some('w') => self.text.push_str("[0-9A-Za-z_]"),
            Some('W') => self.text.push_str("[^0-9A-Za-z_]"),
            Some('s') => self.text.push_str(r"[\t-\r ]"),
            Some('S') => self.text.push_str(r"[^\t-\r ]"),
            Some('a') => self.text.push_str(r"\x07"),
            Some(literal @ ('<' | '>')) => self.text.push(literal),
            Some(letter @ ('p' | 'P' | 'x' | 'u')) => self.escape_with_argument(letter),
            Some(other) => _ = write!(self.text, "\\{other}"),
            None => self.text.push('\\'),
        }
    }

    fn escape_with_argument(&mut self, letter: char) {
        let is_property = matches!(letter, 'p' | 'P');
        let len = match letter {
            _ if self.rest.starts_with('{') => self.rest.find('}').map_or(0, |end| end + 1),
            'u' => 4,
            'x' => 2,
            _ => 1,
        };
        let argument = self.take_bytes(len);
        let name = argument.trim_matches(['{', '}']);
        if is_property && POSIX_CLASSES.contains(&name) {
            let negation = if letter == 'P' { "^" } else { "" };
            _ = write!(self.text, "[[:{negation}{}:]]", name.to_ascii_lowercase());
        } else {
            self.large_classes += usize::from(is_property);
            _ = write!(self.text, "\\{letter}{argument}");
        }
    }

    /// Takes the number or the name of an earlier group, and returns its number.
    fn backreference(&mut self) -> Option<usize> {
        if self.class_depth > 0 || self.may_ignore_case {
            return None;
        }
        let (number, rest) = match self.rest.strip_prefix("k<") {
            Some(named) => {
                let (name, rest) = named.split_once('>')?;
                (1 + self.names.iter().position(|of| *of == name)?, rest)
            }
            None if self.rest.starts_with('0') => return None,
            None => {
                let len = self.rest.bytes().take_while(u8::is_ascii_digit).count();
                let (digits, rest) = self.rest.split_at(len);
                (digits.parse().ok()?, rest)
            }
        };
        // Within its own group or a look-behind, its length would not be known.
        let is_obstacle = |(_, group): &(Start, Option<Group>)| match group {
            Some(Group::Scope(scope)) => matches!(scope, Scope::Behind | Scope::NotBehind),
            _ => *group == Some(Group::Capture(number)),
        };
        (number <= self.names.len() && !self.open_groups.iter().any(is_obstacle)).then(|| {
            self.rest = rest;
            number
        })
    }

    /// A bracket at the start of a class does not close it.
    fn class(&mut self) {
        self.class_depth += 1;
        self.text.push('[');
        for start in ["^", "]"] {
            if self.take(start) {
                self.text.push_str(start);
            }
        }
    }

    fn group(&mut self) {
        self.text.push('(');
        if let Some((_, scope)) = SPECIAL_GROUPS.iter().find(|(start, _)| self.take(start)) {
            return self.groups.push(Group::Scope(*scope));
        }
        let named = ["?<", "?P<"].iter().find_map(|start| self.rest.strip_prefix(start));
        if named.is_some() || !self.rest.starts_with('?') {
            let name = named.and_then(|named| named.split_once('>')).map_or("", |(name, _)| name);
            self.names.push(name);
            self.groups.push(Group::Capture(self.names.len()));
        }
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Takes nothing unless `len` is between two characters.
    fn take_bytes(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(len).unwrap_or(("", self.rest));
        self.rest = rest;
        taken
    }

    fn take_char(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }
}

/// Whether something that looks like a group of flags names `flag`.
fn has_flag(source: &str, flag: char) -> bool {
    let mut groups = source.split("(?").skip(1);
    groups.any(|group| group.chars().take_while(char::is_ascii_alphabetic).any(|c| c == flag))
}
