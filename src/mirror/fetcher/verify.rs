//! Finds where a waiting partition goes on, and checks that the source still has its records.

use std::collections::HashMap;
use std::ops::Range;

use highwater_kafka_client::mirroring::{Led, Position};
use highwater_kafka_client::{Client, OffsetAt};
use highwater_log::FOLLOWED_OFFSET_MAX;
use highwater_types::{LeaderEpoch, Offset, TopicPartition};

use super::{Fetcher, Setback, diverged};
use crate::identity::BatchIdentity;
use crate::problem::Problem;

/// The most partitions that are checked between two fetches.
const PARTITIONS_MAX: usize = 10_000;

/// The end of a local log.
struct LocalEnd {
    led: Led,
    offsets: Range<Offset>,
    last: Option<BatchIdentity>,
}

impl LocalEnd {
    fn last_epoch(&self) -> LeaderEpoch {
        self.last.map_or(LeaderEpoch::NONE, |last| last.origin.epoch)
    }
}

impl Fetcher<'_> {
    /// Adds the partitions whose wait is over to the session. An error is that of the connection.
    pub(super) async fn verify_due(&mut self, client: &mut Client) -> Result<(), Problem> {
        let ends = self.read_due_ends().await;
        if ends.is_empty() {
            return Ok(());
        }
        let led: Vec<_> = ends.iter().map(|end| end.led.clone()).collect();
        let log_starts = client.offsets_of(&led, OffsetAt::Earliest).await?;
        let with_epoch = ends.iter().filter(|end| end.last_epoch() > LeaderEpoch::NONE);
        let epochs: Vec<_> = with_epoch.map(|end| (end.led.clone(), end.last_epoch())).collect();
        let mut epoch_ends = client.epoch_ends(&epochs).await?.into_iter();
        let mut doubted = led;
        doubted.retain(|led| {
            self.cursors.get(&led.partition).is_some_and(|cursor| cursor.out_of_range.is_some())
        });
        let source_ends = client.offsets_of(&doubted, OffsetAt::Latest).await?;
        let mut source_ends: HashMap<_, _> =
            doubted.into_iter().map(|led| led.partition).zip(source_ends).collect();
        self.reassign();
        for (end, log_start) in ends.into_iter().zip(log_starts) {
            let has_epoch = end.last_epoch() > LeaderEpoch::NONE;
            let epoch_end = has_epoch.then(|| epoch_ends.next()).flatten().unwrap_or(Ok(None));
            let name = end.led.partition.clone();
            // Otherwise it has been reassigned meanwhile.
            if !self.cursors.contains_key(&name) || self.waiting.contains_key(&name) {
                continue;
            }
            let resumed = match (log_start, epoch_end, source_ends.remove(&name).transpose()) {
                (Ok(log_start), Ok(epoch_end), Ok(source_end)) => {
                    self.resume(&end, log_start, epoch_end, source_end)
                }
                (Err(error), _, _) | (_, Err(error), _) | (_, _, Err(error)) => Err(error.into()),
            };
            resumed.unwrap_or_else(|setback| self.set_back(&name, setback));
        }
        Ok(())
    }

    async fn read_due_ends(&mut self) -> Vec<LocalEnd> {
        let now = self.context.monotonic();
        let due = self.waiting.iter().filter(|(_, at)| **at <= now).take(PARTITIONS_MAX);
        let due: Vec<_> = due.map(|(name, _)| name.clone()).collect();
        let mut ends = Vec::new();
        for name in due {
            self.share_thread().await;
            if self.waiting.remove(&name).is_some() {
                match self.read_end(&name) {
                    Ok(end) => ends.push(end),
                    Err(problem) => self.set_back(&name, problem.into()),
                }
            }
        }
        ends
    }

    fn read_end(&self, name: &TopicPartition) -> Result<LocalEnd, Problem> {
        let cursor = &self.cursors[name];
        let log = self.context.destination.log(cursor.following.local_id, name.partition)?;
        let offsets = log.offsets();
        let last = log.with_batch(offsets.end.plus(-1), BatchIdentity::of)?;
        let led = Led { partition: name.clone(), leader_epoch: cursor.leader_epoch };
        Ok(LocalEnd { led, offsets, last })
    }

    /// `epoch_end` is the source's response for the epoch of the last local batch.
    /// `source_end` is its high watermark, if it has called the fetch offset out of range.
    fn resume(
        &mut self,
        end: &LocalEnd,
        log_start: Offset,
        epoch_end: Option<(LeaderEpoch, Offset)>,
        source_end: Option<Offset>,
    ) -> Result<(), Setback> {
        let name = &end.led.partition;
        if !(Offset::ZERO..=FOLLOWED_OFFSET_MAX).contains(&log_start) {
            let text = format!("the source's log starts at offset {log_start}");
            return Err(Problem::other(text).into());
        }
        let floor = self.with_status(name, |partition| {
            partition.is_verified = false;
            partition.bounds.as_ref().map(|bounds| bounds.start)
        });
        let cursor = self.cursors.get_mut(name).expect("the caller has looked it up");
        if let Some((offset, source_end)) = cursor.out_of_range.take().zip(source_end) {
            if (log_start..offset).contains(&source_end) && source_end < end.offsets.end {
                let how = format!("the source's log does not reach offset {offset}");
                return Err(diverged(name, how));
            }
            // Kafka has the same error for an unknown epoch, and for a missing tiered segment.
            cursor.omits_last_epoch |= offset >= log_start;
        }
        let log_start = log_start.max(floor.flatten().unwrap_or(Offset::ZERO));
        cursor.expected = end.last.filter(|last| last.origin.last_offset >= log_start);
        if cursor.expected.is_some()
            && let Some((epoch, offset)) = epoch_end
            && (offset < end.offsets.end || epoch < end.last_epoch())
        {
            let how = format!("its leader epoch {epoch} ends at offset {offset} there");
            return Err(diverged(name, format!("{how}, and the local log at {}", end.offsets.end)));
        }
        let next = end.offsets.end.max(log_start);
        let position = Position {
            topic_id: cursor.source_id,
            leader_epoch: cursor.leader_epoch,
            offset: cursor.expected.map_or(next, |last| last.origin.last_offset),
            last_epoch: LeaderEpoch::NONE,
        };
        self.session.set(name, position);
        Ok(())
    }
}
