//! Finds out why a partition does not advance, by fetching it alone.
//!
//! Compaction may have removed the last batch of its log, as that of Redpanda and of Kafka before
//! 3.9.2 can (KAFKA-17076). A fetch below its high watermark then returns no record. So does one
//! that waits for a tiered segment, and skipping that would lose records. Therefore only a
//! compacted topic has gaps, which Kafka does not tier, and only if a probe confirms it.
//!
//! Or its next batch exceeds the memory for a response. A broker returns such a batch whatever the
//! limits of the fetch, so it would hold up all partitions of the session.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_kafka_client::Client;
use highwater_kafka_client::mirroring::{FetchLimits, Position};
use highwater_log::VerifiedBatches;
use highwater_types::{LeaderEpoch, Offset, TopicPartition};

use super::{Fetcher, Setback, WAIT_MAX};
use crate::problem::Problem;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Each probe of a gap holds up the fetches for [`WAIT_MAX`].
const PROBES_MAX: usize = 8;
/// Only a restart with more memory or the source's retention helps with an oversized batch.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Stalls {
    next_check_at: Duration,
    /// The compacted partitions that were behind at the last check, with the offset to reach.
    behind: BTreeMap<TopicPartition, (Position, Offset)>,
}

impl Fetcher<'_> {
    /// Follows a response that had room for more records.
    pub(super) async fn skip_gaps(&mut self, client: &mut Client) -> Result<(), Problem> {
        if self.context.monotonic() < self.stalls.next_check_at {
            return Ok(());
        }
        let behind = self.behind();
        let previous = std::mem::replace(&mut self.stalls.behind, behind);
        let stalled = previous
            .iter()
            .filter(|(name, (position, _))| self.session.position(name) == Some(*position))
            .map(|(name, (position, _))| (name.clone(), *position));
        let stalled: Vec<_> = stalled.take(PROBES_MAX).collect();
        let limits =
            FetchLimits { wait: WAIT_MAX, ..FetchLimits::one_batch(self.includes_delayed) };
        let mut gaps = BTreeMap::new();
        let probe = client.fetch_each(stalled.chunks(1), limits, |fetched, is_throttled| {
            for (name, result) in fetched {
                let Ok(fetched) = result else { continue };
                if fetched.records.is_empty() && fetched.diverges_at.is_none() && !is_throttled {
                    gaps.insert(name, fetched.high_watermark);
                }
            }
        });
        probe.await?;
        self.stalls.next_check_at = self.context.monotonic() + CHECK_INTERVAL;
        for (name, high_watermark) in gaps {
            self.reassign();
            let (position, end) = previous[&name];
            if self.session.position(&name) == Some(position)
                && let Err(setback) = self.skip_gap(&name, position, end.min(high_watermark))
            {
                self.set_back(&name, setback);
            }
        }
        Ok(())
    }

    fn behind(&self) -> BTreeMap<TopicPartition, (Position, Offset)> {
        let status = self.context.status.borrow();
        let compacted =
            self.cursors.iter().filter(|(_, cursor)| cursor.following.tombstone_ms.is_some());
        let behind = compacted.filter_map(|(name, _)| {
            let position = self.session.position(name)?;
            let source = status.partition(name)?;
            let high_watermark = source.high_watermark?;
            let bound = source.bounds.as_ref().map_or(high_watermark, |bounds| bounds.end);
            let end = high_watermark.min(bound);
            (position.offset < end).then(|| (name.clone(), (position, end)))
        });
        behind.collect()
    }

    /// The source has no batch from `position` to `end`.
    fn skip_gap(
        &mut self,
        name: &TopicPartition,
        position: Position,
        end: Offset,
    ) -> Result<(), Setback> {
        let destination = &self.context.destination;
        let topic_id = self.cursors[name].following.local_id;
        let log_end = destination.log(topic_id, name.partition)?.offsets().end;
        if end < log_end.max(position.offset) {
            return Ok(());
        }
        if log_end < position.offset {
            // The source's log starts there.
            self.append(name, VerifiedBatches::default(), position.offset..position.offset)?;
        }
        let local = destination.log(topic_id, name.partition)?.offsets();
        if local.end < end {
            self.check_tombstones(name, &local, local.start, || true)?;
            destination.skip_to((topic_id, name.partition), end)?;
        }
        self.cursor(name).expected = None;
        self.session.set(name, Position { offset: end, last_epoch: LeaderEpoch::NONE, ..position });
        self.with_status(name, |partition| partition.is_verified = true);
        Ok(())
    }

    /// Fetches the next batch of each suspect that has joined the session, alone. One that is too
    /// large leaves the session again.
    pub(super) async fn probe_suspects(&mut self) -> Result<(), Problem> {
        self.suspects.retain(|name| self.cursors.contains_key(name));
        let mut connection = None;
        for name in self.suspects.clone() {
            let Some(position) = self.session.position(&name) else { continue };
            let next = self.cursors[&name].expected.map(|last| last.origin.last_offset.plus(1));
            let position = Position { offset: next.unwrap_or(position.offset), ..position };
            let probe = [(name.clone(), position)];
            let limits = FetchLimits::one_batch(self.includes_delayed);
            let mut client = match connection.take() {
                Some(client) => client,
                None => self.connect().await?,
            };
            match client.fetch_each(probe.chunks(1), limits, |_, _| ()).await {
                Ok(()) => {
                    self.suspects.remove(&name);
                    connection = Some(client);
                }
                Err(error) if error.is_oversized() => {
                    self.session.remove(&name);
                    self.waiting.insert(name.clone(), self.context.monotonic() + RETRY_INTERVAL);
                    let problem = Problem::other(error).during("its next batch is too large");
                    self.with_status(&name, |partition| partition.fail(problem));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
