//! Producer state beside the segments: `.snapshot` files (the byte format is in `format::producer_snapshot`).

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::format::producer_snapshot::{self, ProducerEntry};
use super::log::Unsynced;
use super::producers::{Producer, Producers, RECENT_BATCHES_MAX, RecentBatch};
use super::segment::{FileKind, file_name};
use super::sweep::base_of;
use crate::env::{FileSystem, OpenMode};
use crate::types::{Offset, ProducerId, Timestamp};

/// The state as Kafka's snapshots hold it: of each producer only the newest batch.
pub(super) fn encode(producers: &Producers) -> Vec<u8> {
    let sorted = producers.sorted().into_iter();
    producer_snapshot::encode(
        sorted.map(|(id, producer)| to_entry(id, producer, producer.recent.last())),
    )
}

/// The state as interim snapshots hold it: in front of a producer's entry, one for each of its older batches.
pub(super) fn encode_with_recent(producers: &Producers) -> Vec<u8> {
    let mut entries = Vec::new();
    for (id, producer) in producers.sorted() {
        let older = &producer.recent[..producer.recent.len().saturating_sub(1)];
        entries.extend(older.iter().map(|batch| ProducerEntry {
            timestamp: batch.timestamp,
            ..to_entry(id, producer, Some(batch))
        }));
        entries.push(to_entry(id, producer, producer.recent.last()));
    }
    producer_snapshot::encode(entries.into_iter())
}

fn to_entry(id: ProducerId, producer: &Producer, batch: Option<&RecentBatch>) -> ProducerEntry {
    ProducerEntry {
        producer_id: id,
        producer_epoch: producer.epoch,
        last_sequence: batch.map_or(-1, |batch| batch.last_sequence),
        last_offset: batch.map_or(Offset::NONE, |batch| batch.last_offset),
        offset_delta: batch.map_or(0, |batch| batch.offset_delta),
        timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        transaction_first_offset: producer.transaction_start,
    }
}

/// The state that a snapshot file holds, without producers that have expired.
pub(super) fn decode(
    bytes: &[u8],
    now: Timestamp,
    expiration_ms: i64,
) -> Result<Producers, producer_snapshot::SnapshotDamage> {
    let mut producers = Producers::default();
    for entries in producer_snapshot::decode(bytes)?.chunk_by(|a, b| a.producer_id == b.producer_id)
    {
        let newest = entries.last().expect("a chunk is not empty");
        let recent = &entries[entries.len().saturating_sub(RECENT_BATCHES_MAX)..];
        let producer = Producer {
            epoch: newest.producer_epoch,
            coordinator_epoch: newest.coordinator_epoch,
            last_timestamp: newest.timestamp,
            transaction_start: newest.transaction_first_offset,
            recent: recent.iter().filter_map(to_batch).collect(),
        };
        if !producer.is_expired(now, expiration_ms) {
            producers.restore(newest.producer_id, producer);
        }
    }
    Ok(producers)
}

/// Only a marker was seen of a producer without an offset.
fn to_batch(entry: &ProducerEntry) -> Option<RecentBatch> {
    (entry.last_offset >= Offset::ZERO).then_some(RecentBatch {
        last_sequence: entry.last_sequence,
        last_offset: entry.last_offset,
        offset_delta: entry.offset_delta,
        timestamp: entry.timestamp,
    })
}

/// The snapshot files of one partition while it is opened.
#[derive(Debug)]
pub(super) struct SnapshotFiles {
    files: Arc<dyn FileSystem>,
    directory: PathBuf,
    offsets: BTreeSet<Offset>,
}

impl SnapshotFiles {
    /// Those among the names in a directory.
    pub(super) fn among(
        names: &BTreeSet<String>,
        files: Arc<dyn FileSystem>,
        directory: &Path,
    ) -> Self {
        let is_snapshot =
            |(name, base): &(&String, Offset)| **name == file_name(*base, FileKind::Snapshot);
        let named = names.iter().filter_map(|name| Some((name, base_of(name)?)));
        let offsets = named.filter(is_snapshot).map(|(_, base)| base).collect();
        Self { files, directory: directory.to_owned(), offsets }
    }

    /// Where the newest one is.
    pub(super) fn newest(&self) -> Option<Offset> {
        self.offsets.last().copied()
    }

    /// The state of the newest good snapshot at or below `at`, and its offset; nothing from offset 0 on if there is none.
    /// Damaged ones are removed.
    pub(super) fn load(
        &mut self,
        at: Offset,
        now: Timestamp,
        expiration_ms: i64,
    ) -> io::Result<(Offset, Producers)> {
        while let Some(&offset) = self.offsets.range(..=at).next_back() {
            let path = self.path(offset);
            let bytes = self.files.read(&path)?.unwrap_or_default();
            match decode(&bytes, now, expiration_ms) {
                Ok(producers) => return Ok((offset, producers)),
                Err(damage) => {
                    tracing::warn!(file = %path.display(), %damage, "a producer snapshot is removed");
                    self.remove(offset)?;
                }
            }
        }
        Ok((Offset::ZERO, Producers::default()))
    }

    /// Writes a snapshot at `at`, unless the log is empty.
    pub(super) fn write(
        &mut self,
        at: Offset,
        producers: &Producers,
        unsynced: &mut Unsynced,
    ) -> io::Result<()> {
        if at == Offset::ZERO {
            return Ok(());
        }
        let file = self.files.open(&self.path(at), OpenMode::CreateOrTruncate)?;
        file.write_all_at(&encode(producers), 0)?;
        unsynced.files.push(file);
        self.offsets.insert(at);
        Ok(())
    }

    /// Removes those behind the end of the log, and those that belong to no segment, but for the newest one.
    pub(super) fn remove_stray(
        &mut self,
        bases: &BTreeSet<Offset>,
        log_end: Offset,
    ) -> io::Result<()> {
        let newest = self.offsets.range(..=log_end).next_back().copied();
        let is_stray = |offset: &&Offset| {
            **offset > log_end || (!bases.contains(offset) && Some(**offset) != newest)
        };
        let stray: Vec<Offset> = self.offsets.iter().filter(is_stray).copied().collect();
        stray.into_iter().try_for_each(|offset| self.remove(offset))
    }

    /// Removes every snapshot.
    pub(super) fn remove_all(&mut self) -> io::Result<()> {
        std::mem::take(&mut self.offsets).into_iter().try_for_each(|offset| self.remove(offset))
    }

    fn remove(&mut self, offset: Offset) -> io::Result<()> {
        self.offsets.remove(&offset);
        self.files.remove_file(&self.path(offset))
    }

    fn path(&self, offset: Offset) -> PathBuf {
        self.directory.join(file_name(offset, FileKind::Snapshot))
    }
}
