//! The limits on making up a record from a schema, which can be recursive or grow exponentially.

use jiff::Timestamp;

use super::error::InvalidRecord;
use super::limits::descend;

/// The value of every string.
pub(super) const TEXT: &str = "text";

/// Beyond this many values, whatever is optional is left out.
const VALUES_SHOWN: usize = 2000;
const VALUES_MAX: usize = 50_000;

/// `T` identifies a type of the schema.
pub(super) struct Example<T> {
    pub(super) now: Timestamp,
    /// The types around the current value.
    enclosing: Vec<T>,
    values: usize,
}

impl<T: PartialEq> Example<T> {
    pub(super) fn new(now_ms: i64) -> Self {
        let now = Timestamp::from_millisecond(now_ms).unwrap_or_default();
        Self { now, enclosing: Vec::new(), values: 0 }
    }

    /// Whether to include an optional value of this type.
    pub(super) fn may_expand(&self, of: &T) -> bool {
        self.values < VALUES_SHOWN && !self.enclosing.contains(of)
    }

    pub(super) fn enter(&mut self, of: T) -> Result<(), InvalidRecord> {
        descend(self.enclosing.len())?;
        self.enclosing.push(of);
        self.add_bytes(0)
    }

    pub(super) fn leave(&mut self) {
        self.enclosing.pop();
    }

    /// Counts a value of this size.
    pub(super) fn add_bytes(&mut self, len: usize) -> Result<(), InvalidRecord> {
        self.values = self.values.saturating_add(1 + len / 16);
        if self.values > VALUES_MAX {
            return Err(InvalidRecord::new("the smallest record is too large for an example"));
        }
        Ok(())
    }
}
