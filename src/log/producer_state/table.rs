//! The producers of one partition, ordered by id and stored compactly.
//!
//! Most producers in a large table have written a single batch, and take 56 bytes. Entries are kept
//! in sorted chunks: a hash table would need three times its contents while it grows, and snapshots
//! need the entries in order anyway.

use std::borrow::Cow;

use highwater_types::{Offset, ProducerEpoch, ProducerId, Timestamp};

use super::{ProducerStateEntry, RecentBatch};

/// Maximum entries in a chunk, which bounds what an insertion moves.
const CHUNK_ENTRIES_MAX: usize = 128;
/// A chunk grows by at most this many entries at a time.
const CHUNK_STEP_ENTRIES: usize = 16;
/// The allocator's overhead per allocation.
const ALLOCATION_BYTES: usize = 16;
const CHUNK_BYTES: usize = 2 * size_of::<Vec<Entry>>() + ALLOCATION_BYTES;
const BOXED_BYTES: usize = size_of::<ProducerStateEntry>() + ALLOCATION_BYTES;

/// Seconds since the Unix epoch, by the broker's clock.
pub(super) type Seconds = u32;

/// A sorted map from producer id to producer state.
#[derive(Debug, Default)]
pub(super) struct ProducerTable {
    /// No chunk is empty.
    chunks: Vec<Vec<Entry>>,
    len: usize,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) id: ProducerId,
    /// The time of the producer's last write.
    pub(super) active_at: Seconds,
    state: State,
}

#[derive(Debug)]
enum State {
    /// At most one batch, and no open transaction.
    Compact {
        epoch: ProducerEpoch,
        coordinator_epoch: i32,
        last_timestamp: Timestamp,
        /// −1 without a batch.
        last_offset: Offset,
        last_sequence: i32,
        offset_delta: i32,
        /// How much older the batch is than `last_timestamp`.
        batch_age_ms: i32,
    },
    Boxed(Box<ProducerStateEntry>),
}

impl ProducerTable {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Bytes of heap memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<&Entry> {
        let (chunk, at) = self.position(id);
        at.ok().map(|at| &self.chunks[chunk][at])
    }

    /// Iterates in producer id order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.chunks.iter().flatten()
    }

    /// Applies `change` to a producer, inserting an empty entry first if it is unknown.
    pub(super) fn update<T>(
        &mut self,
        id: ProducerId,
        active_at: Seconds,
        change: impl FnOnce(&mut ProducerStateEntry) -> T,
    ) -> T {
        let (chunk, at) = match self.position(id) {
            (chunk, Ok(at)) => (chunk, at),
            (chunk, Err(at)) => {
                let state = State::of(ProducerStateEntry::unknown());
                self.insert(chunk, at, Entry { id, active_at, state })
            }
        };
        let entry = &mut self.chunks[chunk][at];
        entry.active_at = active_at;
        self.bytes -= entry.state.boxed_bytes();
        let result = entry.state.update(change);
        self.bytes += entry.state.boxed_bytes();
        result
    }

    /// Keeps the entries for which `keep` is true, and frees the memory of the others.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&Entry) -> bool) {
        let mut kept: Vec<Vec<Entry>> = Vec::new();
        for mut chunk in std::mem::take(&mut self.chunks) {
            let len_before = chunk.len();
            chunk.retain(&mut keep);
            match kept.last_mut() {
                _ if chunk.is_empty() => {}
                Some(last) if last.len() + chunk.len() <= CHUNK_ENTRIES_MAX => {
                    last.reserve_exact(chunk.len());
                    last.append(&mut chunk);
                }
                _ => {
                    if chunk.len() < len_before {
                        chunk.shrink_to_fit();
                    }
                    kept.push(chunk);
                }
            }
        }
        self.chunks = kept;
        self.len = self.chunks.iter().map(Vec::len).sum();
        self.bytes = self.chunks.iter().map(chunk_bytes).sum::<usize>()
            + self.iter().map(|entry| entry.state.boxed_bytes()).sum::<usize>();
    }

    /// Returns the chunk for `id` and the result of a binary search in it.
    fn position(&self, id: ProducerId) -> (usize, Result<usize, usize>) {
        let chunk = self.chunks.partition_point(|chunk| chunk[0].id <= id).saturating_sub(1);
        let entries = self.chunks.get(chunk).map_or(&[][..], Vec::as_slice);
        (chunk, entries.binary_search_by_key(&id, |entry| entry.id))
    }

    /// Inserts an entry, splitting a full chunk; returns its final chunk and index.
    fn insert(&mut self, mut chunk: usize, mut at: usize, entry: Entry) -> (usize, usize) {
        if self.chunks.is_empty() {
            self.chunks.reserve_exact(1);
            self.chunks.push(Vec::new());
            self.bytes += CHUNK_BYTES;
        } else if self.chunks[chunk].len() == CHUNK_ENTRIES_MAX {
            // Ids mostly increase; splitting at the end then leaves full chunks full.
            let is_last = chunk + 1 == self.chunks.len() && at == CHUNK_ENTRIES_MAX;
            let split_at = if is_last { at } else { CHUNK_ENTRIES_MAX / 2 };
            self.split(chunk, split_at);
            if at >= split_at {
                chunk += 1;
                at -= split_at;
            }
        }
        let entries = &mut self.chunks[chunk];
        self.bytes -= chunk_bytes(entries);
        if entries.len() == entries.capacity() {
            entries.reserve_exact(entries.len().clamp(1, CHUNK_STEP_ENTRIES));
        }
        entries.insert(at, entry);
        self.bytes += chunk_bytes(entries);
        self.len += 1;
        (chunk, at)
    }

    fn split(&mut self, chunk: usize, at: usize) {
        let lower = &mut self.chunks[chunk];
        self.bytes -= chunk_bytes(lower);
        let upper = lower.split_off(at);
        lower.shrink_to_fit();
        self.bytes += chunk_bytes(lower) + chunk_bytes(&upper);
        self.chunks.insert(chunk + 1, upper);
    }
}

fn chunk_bytes(chunk: &Vec<Entry>) -> usize {
    CHUNK_BYTES + size_of::<Entry>() * chunk.capacity()
}

impl Entry {
    pub(super) fn producer(&self) -> Cow<'_, ProducerStateEntry> {
        self.state.expand()
    }

    /// True if further batches need no additional memory.
    pub(super) fn is_full_size(&self) -> bool {
        matches!(self.state, State::Boxed(_))
    }

    pub(super) fn has_open_transaction(&self) -> bool {
        matches!(&self.state, State::Boxed(producer) if producer.transaction_first_offset.is_some())
    }

    /// True if only a marker is known for the current epoch, so no retry depends on the entry.
    pub(super) fn has_no_batch(&self) -> bool {
        matches!(&self.state, State::Compact { last_offset, .. } if last_offset.get() < 0)
    }

    /// Approximate bytes that evicting the entry frees.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.state.boxed_bytes()
    }
}

impl State {
    fn of(producer: ProducerStateEntry) -> Self {
        Self::compact(&producer).unwrap_or_else(|| Self::Boxed(Box::new(producer)))
    }

    fn compact(producer: &ProducerStateEntry) -> Option<Self> {
        if producer.recent_batches.len() > 1 || producer.transaction_first_offset.is_some() {
            return None;
        }
        let ProducerStateEntry { epoch, coordinator_epoch, last_timestamp, .. } = *producer;
        let batch = match producer.recent_batches.first() {
            Some(batch) if batch.last_offset < Offset::ZERO => return None,
            Some(batch) => *batch,
            None => RecentBatch {
                last_sequence: -1,
                last_offset: Offset::NONE,
                offset_delta: 0,
                timestamp: last_timestamp,
            },
        };
        let batch_age_ms = last_timestamp.get().checked_sub(batch.timestamp.get())?;
        Some(Self::Compact {
            epoch,
            coordinator_epoch,
            last_timestamp,
            last_offset: batch.last_offset,
            last_sequence: batch.last_sequence,
            offset_delta: batch.offset_delta,
            batch_age_ms: i32::try_from(batch_age_ms).ok()?,
        })
    }

    fn expand(&self) -> Cow<'_, ProducerStateEntry> {
        match *self {
            Self::Boxed(ref producer) => Cow::Borrowed(producer),
            Self::Compact {
                epoch,
                coordinator_epoch,
                last_timestamp,
                last_offset,
                last_sequence,
                offset_delta,
                batch_age_ms,
            } => {
                let timestamp = Timestamp::new(last_timestamp.get() - i64::from(batch_age_ms));
                let batch = RecentBatch { last_sequence, last_offset, offset_delta, timestamp };
                Cow::Owned(ProducerStateEntry {
                    epoch,
                    coordinator_epoch,
                    last_timestamp,
                    transaction_first_offset: None,
                    recent_batches: (last_offset >= Offset::ZERO)
                        .then_some(batch)
                        .into_iter()
                        .collect(),
                })
            }
        }
    }

    fn update<T>(&mut self, change: impl FnOnce(&mut ProducerStateEntry) -> T) -> T {
        if let Self::Boxed(producer) = self {
            let result = change(producer);
            if let Some(compact) = Self::compact(producer) {
                *self = compact;
            }
            return result;
        }
        let mut producer = self.expand().into_owned();
        let result = change(&mut producer);
        *self = Self::of(producer);
        result
    }

    fn boxed_bytes(&self) -> usize {
        if matches!(self, Self::Boxed(_)) { BOXED_BYTES } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_env::{Random, SeededRandom};

    use super::*;

    fn change(producer: &mut ProducerStateEntry, draw: u64) {
        let timestamp = Timestamp::new((draw.cast_signed()) >> (draw % 64));
        producer.last_timestamp = timestamp;
        match draw / 64 % 4 {
            0 => producer.recent_batches.clear(),
            1 => producer.transaction_first_offset = (draw & 1 == 0).then_some(Offset::new(7)),
            2 if producer.recent_batches.len() < 5 => producer.recent_batches.push(RecentBatch {
                last_sequence: 9,
                last_offset: Offset::new((draw >> 40).cast_signed()),
                offset_delta: 3,
                timestamp,
            }),
            _ => producer.coordinator_epoch += 1,
        }
    }

    #[test]
    fn the_table_behaves_like_a_btree_map() {
        let random = SeededRandom::new(1);
        let mut table = ProducerTable::default();
        let mut map = BTreeMap::new();
        for step in 1..=20_000 {
            let id = ProducerId::new((random.next_u64() % 3_000).cast_signed());
            let draw = random.next_u64();
            table.update(id, 0, |producer| change(producer, draw));
            change(map.entry(id).or_insert_with(ProducerStateEntry::unknown), draw);
            assert_eq!(table.get(id).map(Entry::producer).as_deref(), map.get(&id));
            if step % 4_000 == 0 {
                let counted = table.bytes();
                table.retain(|_| true);
                assert!(table.bytes() <= counted && counted < table.bytes() * 5 / 4);
                table.retain(|entry| entry.id.get() % 3 != step % 3);
                map.retain(|id, _| id.get() % 3 != step % 3);
                assert!(table.iter().map(|entry| entry.id).eq(map.keys().copied()));
            }
        }
        table.retain(|_| false);
        assert_eq!((table.len(), table.bytes()), (0, 0));
    }

    #[test]
    fn a_producer_that_wrote_once_takes_under_sixty_bytes() {
        let mut table = ProducerTable::default();
        for id in 0..10_000 {
            table.update(ProducerId::new(id), 0, |producer| change(producer, 128));
        }
        assert!(table.bytes() < 58 * table.len(), "{}", table.bytes());
    }
}
