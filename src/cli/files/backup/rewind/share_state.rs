//! The state of share groups at the restore point.
//!
//! `__share_group_state` is pruned rather than compacted, so the snapshot from which a state at the
//! restore point follows may have been deleted since.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_coordinator::share_state::records::{self, ShareRecord};
use highwater_coordinator::share_state::{DeliveryState, SharePartitionKey, StoredStates};
use highwater_metadata::Image;
use highwater_types::{Offset, Timestamp, TopicPartition};

use super::waiting_letters::WaitingLetters;
use crate::backup::stored_log::{RestoredLog, for_each_record};

/// The share-partitions of one partition of `__share_group_state`.
#[derive(Debug, Default)]
pub(super) struct ShareStatesAt {
    states: StoredStates,
    /// Whether the earliest remaining records of each key give its state at the restore point.
    is_complete: BTreeMap<SharePartitionKey, bool>,
}

impl ShareStatesAt {
    /// Reads a log that has not been truncated yet.
    pub(super) fn read(log: &RestoredLog<'_>, at: Timestamp) -> io::Result<Self> {
        let mut read = Self::default();
        log.for_each_batch(|_, batch| {
            for_each_record(batch, |key, value| {
                if let Ok(Some(record)) = records::decode(key, value) {
                    read.observe(&record, batch.max_timestamp() <= at, at);
                }
            });
            io::Result::Ok(())
        })?;
        Ok(read)
    }

    fn observe(&mut self, record: &ShareRecord, is_kept: bool, at: Timestamp) {
        let settles = match record {
            ShareRecord::Snapshot(_, snapshot) => is_kept || snapshot.created > at,
            ShareRecord::Update(..) => false,
            ShareRecord::Tombstone(_) => is_kept,
        };
        let is_complete = self.is_complete.entry(record.key().clone()).or_insert(settles);
        if is_kept {
            *is_complete |= settles;
            self.states.apply(record);
        }
    }

    /// Adds the records whose dead letters were not known to be written.
    pub(super) fn add_waiting_letters(
        &self,
        image: &Image,
        waiting: &mut BTreeMap<TopicPartition, WaitingLetters>,
    ) {
        for key in self.states.with_held_records() {
            let Some(topic) = image.topic_by_id(key.topic_id) else { continue };
            let Some(snapshot) = self.states.get(key) else { continue };
            let name = TopicPartition { topic: topic.name.clone(), partition: key.partition };
            let letters = waiting.entry(name).or_default();
            let batches = snapshot.state.batches.iter();
            for batch in batches.filter(|batch| batch.state == DeliveryState::Archiving) {
                letters.insert(&key.group, batch.first, batch.last);
            }
        }
    }

    /// The groups for which some state at the restore point has been pruned.
    pub(super) fn incomplete_groups(&self) -> BTreeSet<&str> {
        let incomplete = self.is_complete.iter().filter(|(_, is_complete)| !**is_complete);
        incomplete.map(|(key, _)| &*key.group).collect()
    }

    /// For each share-partition, the offset below which its group had been given records.
    pub(super) fn delivered_ends<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (TopicPartition, Offset)> + 'a {
        self.states.keys().into_iter().filter_map(|key| {
            let topic = image.topic_by_id(key.topic_id)?;
            let end = self.states.get(&key)?.state.end_offset()?;
            Some((TopicPartition { topic: topic.name.clone(), partition: key.partition }, end))
        })
    }
}
