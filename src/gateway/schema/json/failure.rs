//! How the validation of a record fails: by a mismatch, or by taking too much work.

use super::super::error::InvalidRecord;
use super::graph::Node;
use super::pattern::{Pattern, Undecided};

const APPLICATIONS_MAX: usize = 250_000;
/// The unit of work is comparing 16 bytes.
const WORK_PER_APPLICATION: usize = 64;

pub(super) type Outcome<'a> = Result<(), Failure<'a>>;

pub(super) enum Failure<'a> {
    /// Most are those of alternatives, and are never described.
    Mismatch {
        describe: Box<dyn FnOnce() -> String + 'a>,
        /// From the value to the root.
        path: Vec<Place<'a>>,
    },
    /// The verdict is unknown, so no `not` or `anyOf` can make the record valid.
    Abort(InvalidRecord),
}

pub(super) enum Place<'a> {
    Item(usize),
    Member(&'a str),
}

/// The work that is left for one record.
#[derive(Clone, Copy)]
pub(super) struct Work(usize);

pub(super) fn mismatch<'a>(describe: impl FnOnce() -> String + 'a) -> Outcome<'a> {
    Err(Failure::Mismatch { describe: Box::new(describe), path: Vec::new() })
}

impl<'a> Failure<'a> {
    pub(super) fn within(mut self, place: Place<'a>) -> Self {
        if let Failure::Mismatch { path, .. } = &mut self {
            path.push(place);
        }
        self
    }

    pub(super) fn depth(&self) -> usize {
        if let Failure::Mismatch { path, .. } = self { path.len() } else { 0 }
    }
}

impl From<InvalidRecord> for Failure<'_> {
    fn from(error: InvalidRecord) -> Self {
        Failure::Abort(error)
    }
}

impl From<Failure<'_>> for InvalidRecord {
    fn from(failure: Failure<'_>) -> Self {
        let enclose = |error: Self, place| match place {
            Place::Item(index) => error.within(index),
            Place::Member(key) => error.within(key.replace('~', "~0").replace('/', "~1")),
        };
        match failure {
            Failure::Mismatch { describe, path } => {
                path.into_iter().fold(Self::new(describe()), enclose)
            }
            Failure::Abort(error) => error,
        }
    }
}

impl Default for Work {
    fn default() -> Self {
        Work(APPLICATIONS_MAX * WORK_PER_APPLICATION)
    }
}

impl Work {
    pub(super) fn charge_application(&mut self) -> Result<(), InvalidRecord> {
        self.charge(WORK_PER_APPLICATION)
    }

    pub(super) fn charge(&mut self, work: usize) -> Result<(), InvalidRecord> {
        self.0 = self.0.checked_sub(work).ok_or_else(|| {
            InvalidRecord::new(format_args!(
                "validation exceeds the limit of about {APPLICATIONS_MAX} applied subschemas"
            ))
        })?;
        Ok(())
    }

    /// `pattern` is one of `node`.
    pub(super) fn matches(
        &mut self,
        node: &Node,
        pattern: &Pattern,
        text: &str,
    ) -> Result<bool, InvalidRecord> {
        pattern.matches(text, &mut self.0).map_err(|undecided| {
            let cause = match undecided {
                Undecided::Unsupported => "is too large, or has unsupported syntax",
                Undecided::TooCostly => "takes too many steps for this record",
            };
            let location = &node.location;
            InvalidRecord::new(format_args!("cannot validate: a pattern at '{location}' {cause}"))
        })
    }
}
