//! The checkpoint of a schedule index (`schedule-index.state`): the state that replaying the
//! log up to one position yields, and the runs that belong to it. It is replaced atomically.
//!
//! ```text
//! version i16 (0) · topic id uuid · schedule time i64 · its lead over the wall clock i64
//! position i64 · base offset i64 and CRC i32 of the batch before it
//! commit in progress: count i32 (0 or 1) · (producer id i64, next offset i64)
//! open transactions:  count i32 · (producer id i64, first offset i64) ...
//! open intents:       count i32 · intent as in the firing log ...
//! runs by due time, then runs by id: count i32 · id i64 ...
//! pending offsets:    count i32 · (first offset i64, bitmap of 64 offsets i64) ...
//! CRC-32C u32 of all the above
//! ```

use std::collections::BTreeMap;
use std::io;

use highwater_storage::checksum;
use highwater_types::wire::{Reader, Writer};
use highwater_types::{Offset, ProducerId, TopicId};

use super::firing_log::{Intent, read_list, read_offset};
use super::offset_set::OffsetSet;
use super::run::{damage, file_name, verified};

pub const CHECKPOINT_FILE: &str = "schedule-index.state";
const VERSION: i16 = 0;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) topic_id: TopicId,
    pub(super) clock: SavedClock,
    pub(super) state: ReplayState,
    /// The ids of the runs by due time and by id.
    pub(super) runs: [Vec<u64>; 2],
}

/// The scheduler's clock when a checkpoint was taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SavedClock {
    pub now_ms: i64,
    /// How far it was ahead of the wall clock.
    pub lead_ms: i64,
}

/// What the log below `position` amounts to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReplayState {
    pub(super) position: Offset,
    /// The base offset and checksum of the last batch, which tie a checkpoint to its log.
    pub(super) last_batch: (Offset, u32),
    /// The transaction whose commit marker precedes `position`, and the offset from which its
    /// records have yet to be applied.
    pub(super) commit: Option<(ProducerId, Offset)>,
    /// The first offset of each open transaction.
    pub(super) open: BTreeMap<ProducerId, Offset>,
    /// The intents without an outcome, oldest first. A target has several only after a repair.
    pub(super) intents: Vec<Intent>,
    pub(super) pending: OffsetSet,
}

impl Checkpoint {
    pub(super) fn encode(&self) -> Vec<u8> {
        let state = &self.state;
        let mut to = Writer::new(256, false);
        to.int16(VERSION);
        to.uuid(self.topic_id);
        let (last_offset, last_crc) = state.last_batch;
        for field in
            [self.clock.now_ms, self.clock.lead_ms, state.position.get(), last_offset.get()]
        {
            to.int64(field);
        }
        to.int32(last_crc.cast_signed());
        let open = state.open.iter().map(|(producer, first)| (*producer, *first));
        for transactions in [Vec::from_iter(state.commit), open.collect()] {
            to.len(Some(transactions.len()));
            for (producer, offset) in transactions {
                to.int64(producer.get());
                to.int64(offset.get());
            }
        }
        to.len(Some(state.intents.len()));
        state.intents.iter().for_each(|intent| intent.write(&mut to));
        for ids in &self.runs {
            to.len(Some(ids.len()));
            ids.iter().for_each(|id| to.int64(id.cast_signed()));
        }
        state.pending.write(&mut to);
        let mut bytes = Vec::from(to.into_inner());
        bytes.extend(checksum::crc32c(&bytes).to_be_bytes());
        bytes
    }

    pub(super) fn run_files(&self) -> Vec<String> {
        self.runs.iter().flatten().copied().map(file_name).collect()
    }

    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        let from = &mut Reader::new(verified(bytes)?, false);
        match Self::read(from) {
            Some(checkpoint) if from.remaining() == 0 => Ok(checkpoint),
            _ => Err(damage("the checkpoint is malformed or has a newer version")),
        }
    }

    fn read(from: &mut Reader<'_>) -> Option<Self> {
        let transaction =
            |from: &mut Reader<'_>| Some((ProducerId::new(from.int64().ok()?), read_offset(from)?));
        let run_id = |from: &mut Reader<'_>| from.int64().ok().map(i64::cast_unsigned);
        from.int16().ok().filter(|version| *version == VERSION)?;
        let topic_id = from.uuid().ok()?;
        let clock = SavedClock { now_ms: from.int64().ok()?, lead_ms: from.int64().ok()? };
        let position = read_offset(from)?;
        let last_batch = (read_offset(from)?, from.int32().ok()?.cast_unsigned());
        let commit = read_list(from, transaction)?.pop();
        let open = read_list(from, transaction)?.into_iter().collect();
        let intents = read_list(from, Intent::read)?;
        let runs = [read_list(from, run_id)?, read_list(from, run_id)?];
        let pending = OffsetSet::read(from)?;
        let state = ReplayState { position, last_batch, commit, open, intents, pending };
        Some(Self { topic_id, clock, state, runs })
    }
}

/// The names of the files that a checkpoint refers to.
pub fn run_files_of(checkpoint: &[u8]) -> io::Result<Vec<String>> {
    Ok(Checkpoint::decode(checkpoint)?.run_files())
}
