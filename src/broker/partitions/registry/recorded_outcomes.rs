//! Reads from `__transaction_state` what became of transactions that are open in a partition.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use highwater_coordinator::transactions::{
    OutcomeQuery, OutcomeSearch, RecordedOutcome, TransactionRecord, decode,
};
use highwater_log::{LogEntryKind, LogView};
use highwater_types::{Offset, PartitionIndex, ProducerId};

use super::{Lookup, PartitionRegistry};
use crate::internal_topics::TRANSACTION_STATE;

impl PartitionRegistry {
    /// Reads all of `__transaction_state` on a single node. A result is `None` if a partition that
    /// may have it cannot be read. Blocks.
    pub fn read_outcomes(
        self: &Arc<Self>,
        queries: &[OutcomeQuery],
    ) -> Vec<Option<RecordedOutcome>> {
        let shards = self.shards_on_disk(&self.metadata.image(), TRANSACTION_STATE);
        self.read_outcomes_in(&shards, queries)
    }

    /// As [`Self::read_outcomes`], in these partitions only.
    pub fn read_outcomes_in(
        self: &Arc<Self>,
        shards: &[PartitionIndex],
        queries: &[OutcomeQuery],
    ) -> Vec<Option<RecordedOutcome>> {
        let mut found = vec![RecordedOutcome::UnknownProducer; queries.len()];
        let mut has_read_all = true;
        for &shard in shards {
            let Some(of_shard) = self.search_shard(shard, queries) else {
                has_read_all = false;
                continue;
            };
            for (found, of_shard) in found.iter_mut().zip(of_shard) {
                if *found == RecordedOutcome::UnknownProducer
                    || *found == RecordedOutcome::InDoubt
                        && of_shard != RecordedOutcome::UnknownProducer
                {
                    *found = of_shard;
                }
            }
        }
        let is_final = |found: &_| has_read_all || *found != RecordedOutcome::UnknownProducer;
        found.into_iter().map(|found| Some(found).filter(is_final)).collect()
    }

    /// Loading the shard reports why its log cannot be read.
    fn search_shard(
        self: &Arc<Self>,
        shard: PartitionIndex,
        queries: &[OutcomeQuery],
    ) -> Option<Vec<RecordedOutcome>> {
        let partition = match self.find_by_name(TRANSACTION_STATE, shard) {
            Lookup::Open(partition) => partition,
            Lookup::Closed(closed) => closed.ensure_open().ok()?,
            Lookup::Unknown => return None,
        };
        let found = search_log(&partition.offsets().view, queries);
        partition.count_read_descriptors();
        found.ok()
    }
}

fn search_log(view: &LogView, queries: &[OutcomeQuery]) -> io::Result<Vec<RecordedOutcome>> {
    let by_producer = by_producer(queries);
    let mut searches: Vec<_> = queries.iter().cloned().map(OutcomeSearch::new).collect();
    // Gaps are counted, so that one does not have to visit every search.
    let mut gaps = 0_u64;
    let mut gaps_seen = vec![0; queries.len()];
    let mut next_offset = Offset::ZERO;
    let mut has_invalid = false;
    view.read_entries(&mut |entry| {
        gaps += u64::from(entry.offset != next_offset);
        next_offset = entry.offset.plus(1);
        let LogEntryKind::Record { key: Some(key), value, .. } = entry.kind else { return };
        let decoded = decode(key, value);
        gaps += u64::from(decoded.is_err());
        has_invalid |= decoded.is_err();
        let Ok(Some(TransactionRecord { value: Some((record, _)), .. })) = decoded else { return };
        let previous_id = Some(record.previous_id).filter(|id| *id != record.producer.id);
        let ids = previous_id.iter().chain([&record.producer.id]);
        for index in ids.filter_map(|id| by_producer.get(id)).flatten() {
            let follows_gap = std::mem::replace(&mut gaps_seen[*index], gaps) != gaps;
            searches[*index].visit(&record, follows_gap);
        }
    })?;
    // A record that cannot be decoded may be the one that is looked for.
    let finish = |search: &OutcomeSearch| match search.finish() {
        RecordedOutcome::NeverEnded | RecordedOutcome::UnknownProducer if has_invalid => {
            RecordedOutcome::InDoubt
        }
        found => found,
    };
    Ok(searches.iter().map(finish).collect())
}

pub fn by_producer(queries: &[OutcomeQuery]) -> HashMap<ProducerId, Vec<usize>> {
    let mut indexes = HashMap::<_, Vec<_>>::new();
    for (index, query) in queries.iter().enumerate() {
        indexes.entry(query.producer.id).or_default().push(index);
    }
    indexes
}
