//! Reads a partition to its end as Kafka's consumer does.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;

use crate::client::data::{self, EARLIEST, Isolation};
use crate::client::{Failure, TopicPartition};
use crate::records::{self, Record};
use crate::world::World;

#[derive(Clone, Copy, Debug)]
pub struct Consumed {
    pub record: Record,
    /// The record is in an aborted transaction, so a `read_committed` consumer drops it.
    pub is_aborted: bool,
}

#[derive(Debug)]
pub struct Scan {
    /// The offsets that the consumer has passed without an error.
    pub covered: Range<i64>,
    /// Keyed by offset.
    pub records: BTreeMap<i64, Consumed>,
    /// The highest log start offset seen.
    pub log_start: i64,
    /// The leader epoch and the end offset of the last batch.
    pub last_batch: Option<(i32, i64)>,
    pub reached_end: bool,
}

pub fn scan(world: &mut World, at: TopicPartition, from: i64, isolation: Isolation) -> Scan {
    let mut scan = Scan {
        covered: from..from,
        records: BTreeMap::new(),
        log_start: 0,
        last_batch: None,
        reached_end: false,
    };
    let bytes_max = world.pick(&[700, 1 << 20]).unwrap();
    while !scan.reached_end {
        let fetched = world.request(("Fetch", at, scan.covered.end, isolation), |world| {
            match data::fetch(&mut world.node, at, scan.covered.end, isolation, bytes_max) {
                Ok(fetched) => {
                    scan.consume(&fetched, isolation);
                    Ok(())
                }
                Err(failure @ Failure::Error(ResponseError::OffsetOutOfRange)) => {
                    let start = data::list_offset(&mut world.node, at, EARLIEST, isolation)?;
                    (start > scan.covered.end).then_some(()).ok_or(failure)?;
                    scan.covered.end = start;
                    scan.log_start = start;
                    Ok(())
                }
                Err(failure) => Err(failure),
            }
        });
        if fetched.is_none() {
            break;
        }
    }
    scan
}

impl Scan {
    fn consume(&mut self, fetched: &PartitionData, isolation: Isolation) {
        let end = match isolation {
            Isolation::ReadUncommitted => fetched.high_watermark,
            Isolation::ReadCommitted => fetched.last_stable_offset,
        };
        self.log_start = self.log_start.max(fetched.log_start_offset);
        let bytes = fetched.records.clone().unwrap_or_default();
        let position = self.covered.end;
        let mut announced = fetched.aborted_transactions.clone().unwrap_or_default();
        let mut aborting = BTreeSet::new();
        for range in records::split(&bytes) {
            let batch = records::decode(&bytes[range]).expect("no damaged batch is served");
            assert!(batch.offsets.start < end, "{:?} served beyond the end {end}", batch.offsets);
            let begun = announced
                .extract_if(.., |transaction| transaction.first_offset < batch.offsets.end);
            aborting.extend(begun.map(|transaction| transaction.producer_id.0));
            if batch.is_abort_marker {
                aborting.remove(&batch.transaction.unwrap());
            }
            let is_aborted = batch.transaction.is_some_and(|id| aborting.contains(&id));
            for (offset, record) in batch.records.into_iter().filter(|record| record.0 >= position)
            {
                assert!(offset >= self.covered.end, "offset {offset} is served out of order");
                self.records.insert(offset, Consumed { record, is_aborted });
            }
            self.covered.end = self.covered.end.max(batch.offsets.end);
            self.last_batch = Some((batch.leader_epoch, batch.offsets.end));
        }
        self.reached_end = self.covered.end >= end;
        if !self.reached_end && self.covered.end == position {
            assert!(bytes.is_empty(), "no whole batch is served at offset {position}");
            // No batch remains below the end offset, so the scan is complete.
            self.covered.end = end;
            self.reached_end = true;
        }
    }
}
