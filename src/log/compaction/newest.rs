//! How a round learns which record of each key is the newest: by a map in memory, or through a
//! temporary file where the keys do not fit.

use std::sync::Arc;

use super::key_map::KeyMap;
use super::mapping::{Mapping, Target};
use super::source::CleaningSource;
use super::spill::{NumberedRecords, SPILL_MEMORY_BYTES_MIN, Spill};
use super::superseded::Superseded;
use super::{CleanError, CleaningLimits, DirtyRange, Pace};
use crate::env::ByteBudget;
use crate::types::Offset;

/// Bytes of the bits of superseded records beside those of the map: one for so many. A map of 128 MiB, which is full at five
/// million keys, has bits for 67 million records beside it.
const BITS_SHARE: usize = 16;

/// The result of the first pass.
#[derive(Debug)]
pub(super) struct Newest {
    pub(super) keys: KeyMap,
    pub(super) superseded: Superseded,
    /// In the place of the other two, which are empty then.
    pub(super) numbered: Option<NumberedRecords>,
    /// It holds for every record below this offset.
    pub(super) end: Offset,
}

/// The first pass of a round.
pub(super) struct FirstPass<'p> {
    pub(super) source: &'p CleaningSource,
    pub(super) range: DirtyRange,
    pub(super) limits: CleaningLimits,
    pub(super) budget: &'p Arc<ByteBudget>,
    pub(super) pace: &'p dyn Pace,
}

impl FirstPass<'_> {
    /// Covers all of the range if it can. Blocks.
    pub(super) fn run(&self) -> Result<Newest, CleanError> {
        let mapped = self.map()?;
        let mapped_to = mapped.end;
        if mapped_to >= self.range.to || self.limits.keys.bytes_max < SPILL_MEMORY_BYTES_MIN {
            return Ok(mapped);
        }
        drop(mapped);
        match self.spill() {
            Ok(spilled) if spilled.end >= mapped_to => return Ok(spilled),
            // The clean part alone has more records than there are bits.
            Ok(_) => {}
            Err(error @ (CleanError::NoRoom | CleanError::NoMemory)) => tracing::warn!(
                directory = %self.source.directory.display(), %error,
                "sorting keys through a temporary file failed; the log is cleaned in several rounds"
            ),
            Err(error) => return Err(error),
        }
        self.map()
    }

    fn map(&self) -> Result<Newest, CleanError> {
        let mut keys = self.empty_map();
        let bits_max = self.limits.keys.bytes_max / BITS_SHARE;
        let mut superseded = Superseded::new(self.range.from, bits_max, Arc::clone(self.budget));
        let end = self.read(self.range, &mut keys, Target::Map(&mut superseded))?;
        Ok(Newest { keys, superseded, numbered: None, end })
    }

    /// The clean part is read too, since no map will be left to look its keys up in.
    fn spill(&self) -> Result<Newest, CleanError> {
        let mut keys = self.empty_map();
        let mut spill = Spill::create(self.source, self.limits.keys, self.budget)?;
        let whole = DirtyRange { from: Offset::ZERO, to: self.range.to };
        let end = self.read(whole, &mut keys, Target::Spill(&mut spill))?;
        let superseded = Superseded::new(self.range.from, 0, Arc::clone(self.budget));
        Ok(Newest { keys, superseded, numbered: Some(spill.resolve(self.pace)?), end })
    }

    fn empty_map(&self) -> KeyMap {
        KeyMap::new(self.limits.keys, Arc::clone(self.budget), self.source.env.random.next_u64())
    }

    fn read(
        &self,
        range: DirtyRange,
        keys: &mut KeyMap,
        target: Target<'_>,
    ) -> Result<Offset, CleanError> {
        let (source, pace, read_bytes) = (self.source, self.pace, self.limits.buffer_bytes);
        Mapping { source, range, keys, target, read_bytes, pace, found: Vec::new() }.run()
    }
}
