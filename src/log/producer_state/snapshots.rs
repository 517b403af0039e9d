//! Reads and writes producer state as `.snapshot` files; `format::producer_snapshot` has the byte
//! format.
//!
//! Both directions stream in chunks, so that a million producers need no second copy in memory.

use std::io;

use highwater_env::{File, Mistake};
use highwater_records::format::producer_snapshot::{
    self, ENTRY_LEN, HEADER_LEN, Header, ProducerEntry, SnapshotDamage,
};
use highwater_types::{Offset, ProducerId, Timestamp};

use super::{ProducerState, ProducerStateEntry, RECENT_BATCHES_MAX, RecentBatch};
use crate::segment::txn_index::OpenTransactions;

/// Bytes of entries that are read or written at a time.
const CHUNK_BYTES: usize = 1024 * ENTRY_LEN;

/// Which batches of each producer a snapshot holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotBatches {
    /// Only the newest, as in Kafka's snapshots.
    Newest,
    /// All recent ones, for interim snapshots: an entry for each older batch precedes the
    /// producer's entry.
    AllRecent,
}

impl SnapshotBatches {
    /// A broker that continues a log starts from a snapshot, and must recognize a retry of any
    /// request in flight.
    pub(crate) fn for_export() -> Self {
        if Mistake::SnapshotOneBatch.is_planted() { Self::Newest } else { Self::AllRecent }
    }

    fn older_batches(self, producer: &ProducerStateEntry) -> &[RecentBatch] {
        match (self, &producer.recent_batches[..]) {
            (Self::AllRecent, [older @ .., _]) => older,
            (Self::AllRecent | Self::Newest, _) => &[],
        }
    }
}

/// Writes a snapshot into an empty file. The header is written last, with the first chunk.
pub(crate) fn write(
    file: &dyn File,
    producers: &ProducerState,
    batches: SnapshotBatches,
) -> io::Result<()> {
    let older: usize =
        producers.sorted().map(|(_, producer)| batches.older_batches(&producer).len()).sum();
    let mut header = Header::new(producers.len() + older);
    let mut first_chunk = vec![0; HEADER_LEN];
    let mut chunk = Vec::new();
    let mut rest = producers.sorted_for_snapshot();
    let mut fill = |chunk: &mut Vec<u8>| {
        while chunk.len() < CHUNK_BYTES
            && let Some((id, producer)) = rest.next()
        {
            entries(id, &producer, batches)
                .for_each(|entry| producer_snapshot::push(chunk, &entry));
        }
    };
    fill(&mut first_chunk);
    header.update(&first_chunk[HEADER_LEN..]);
    let mut position = first_chunk.len() as u64;
    fill(&mut chunk);
    while !chunk.is_empty() {
        header.update(&chunk);
        file.write_all_at(&chunk, position)?;
        position += chunk.len() as u64;
        chunk.clear();
        fill(&mut chunk);
    }
    first_chunk[..HEADER_LEN].copy_from_slice(&header.encode());
    file.write_all_at(&first_chunk, 0)
}

/// Returns a snapshot with all recent batches, for a summary of a write-ahead log.
pub(crate) fn encode(producers: &ProducerState) -> Vec<u8> {
    let mut all = Vec::new();
    for (id, producer) in producers.sorted_for_snapshot() {
        all.extend(entries(id, &producer, SnapshotBatches::AllRecent));
    }
    producer_snapshot::encode(all.into_iter())
}

fn entries(
    id: ProducerId,
    producer: &ProducerStateEntry,
    batches: SnapshotBatches,
) -> impl Iterator<Item = ProducerEntry> {
    let older = batches.older_batches(producer).iter().map(move |batch| ProducerEntry {
        timestamp: batch.timestamp,
        ..to_entry(id, producer, Some(batch))
    });
    older.chain([to_entry(id, producer, producer.recent_batches.last())])
}

fn to_entry(
    id: ProducerId,
    producer: &ProducerStateEntry,
    batch: Option<&RecentBatch>,
) -> ProducerEntry {
    ProducerEntry {
        producer_id: id,
        producer_epoch: producer.epoch,
        last_sequence: batch.map_or(-1, |batch| batch.last_sequence),
        last_offset: batch.map_or(Offset::NONE, |batch| batch.last_offset),
        offset_delta: batch.map_or(0, |batch| batch.offset_delta),
        timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        transaction_first_offset: producer.transaction_first_offset,
    }
}

/// Calls `each` for every entry. The checksum is verified only at the end, so the caller must
/// discard the entries if the inner result is an error.
fn read_entries(
    file: &dyn File,
    mut each: impl FnMut(ProducerEntry),
) -> io::Result<Result<(), SnapshotDamage>> {
    let len = file.len()?;
    let mut chunk = vec![0; len.min((HEADER_LEN + CHUNK_BYTES) as u64) as usize];
    let mut read = file.read_at(&mut chunk, 0)?;
    let mut header = match Header::decode(&chunk[..read]) {
        Ok(header) => header,
        Err(damage) => return Ok(Err(damage)),
    };
    let mut position = 0;
    let mut start = HEADER_LEN;
    loop {
        header.update(&chunk[start..read]);
        producer_snapshot::decode_entries(&chunk[start..read]).for_each(&mut each);
        position += read as u64;
        if position >= len || read == 0 {
            return Ok(header.verify());
        }
        chunk.resize(CHUNK_BYTES, 0);
        read = file.read_at(&mut chunk, position)?;
        start = 0;
    }
}

/// Restores the unexpired producers of a snapshot into `producers`.
pub(crate) fn read_producer_state(
    file: &dyn File,
    producers: &mut ProducerState,
    now: Timestamp,
    expiration_ms: i64,
) -> io::Result<Result<(), SnapshotDamage>> {
    let mut restore = |(id, producer): (ProducerId, ProducerStateEntry)| {
        if !producer.is_expired(now, expiration_ms) {
            producers.restore(id, producer);
        }
    };
    let mut current: Option<(ProducerId, ProducerStateEntry)> = None;
    let verified = read_entries(file, |entry| {
        if let Some(complete) = current.take_if(|(id, _)| *id != entry.producer_id) {
            restore(complete);
        }
        let mut recent = current.take().map(|(_, older)| older.recent_batches).unwrap_or_default();
        if recent.len() == RECENT_BATCHES_MAX {
            recent.remove(0);
        }
        recent.extend(to_batch(&entry));
        let producer = ProducerStateEntry {
            epoch: entry.producer_epoch,
            coordinator_epoch: entry.coordinator_epoch,
            last_timestamp: entry.timestamp,
            transaction_first_offset: entry.transaction_first_offset,
            recent_batches: recent,
        };
        current = Some((entry.producer_id, producer));
    })?;
    current.into_iter().for_each(restore);
    Ok(verified)
}

/// Returns the transactions that are open in a snapshot, or `None` if it is corrupt.
pub(crate) fn open_transactions(file: &dyn File) -> io::Result<Option<OpenTransactions>> {
    let mut open = OpenTransactions::default();
    let verified = read_entries(file, |entry| {
        if let Some(first_offset) = entry.transaction_first_offset {
            open.add(entry.producer_id, first_offset);
        }
    })?;
    Ok(verified.ok().map(|()| open))
}

/// An entry without an offset belongs to a producer that has written only a marker.
fn to_batch(entry: &ProducerEntry) -> Option<RecentBatch> {
    (entry.last_offset >= Offset::ZERO).then_some(RecentBatch {
        last_sequence: entry.last_sequence,
        last_offset: entry.last_offset,
        offset_delta: entry.offset_delta,
        timestamp: entry.timestamp,
    })
}
