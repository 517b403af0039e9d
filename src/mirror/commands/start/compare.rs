//! Finds how much of a local log is also the source's, for `mirror start`.

use std::ops::Range;

use highwater_broker::mirror::LocalLog;
use highwater_kafka_client::Client;
use highwater_kafka_client::mirroring::{FetchLimits, FetchSession, Led, Position};
use highwater_log::VerifiedBatches;
use highwater_types::{LeaderEpoch, Offset, TopicId};

use crate::identity::BatchIdentity;
use crate::problem::Problem;

const THROTTLED_FETCHES_MAX: usize = 10;

/// One partition on both sides.
pub(super) struct Comparison<'a> {
    pub(super) led: Led,
    pub(super) source_id: TopicId,
    /// From the source's log start offset to its high watermark.
    pub(super) source: Range<Offset>,
    pub(super) log: &'a LocalLog,
    pub(super) is_delayed: bool,
}

impl Comparison<'_> {
    /// The offset from which the local log has other records than the source, or else its end.
    /// Without any equal batch, that may be any offset from the source's log start on.
    pub(super) async fn common_end(&self, client: &mut Client) -> Result<Offset, Problem> {
        let local = self.log.offsets();
        let end = self.common_epochs_end(client, local.end.min(self.source.end)).await?;
        let first = self.source.start.max(local.start);
        if end <= first {
            return Ok(end.min(self.source.start));
        }
        if !self.differs(client, end.plus(-1)).await? {
            return Ok(end);
        }
        // The two logs share a prefix. This finds the first offset after it.
        let mut offsets = first..end.plus(-1);
        while !offsets.is_empty() {
            let middle = offsets.start.plus((offsets.end.get() - offsets.start.get()) / 2);
            match self.differs(client, middle).await? {
                true => offsets.end = middle,
                false => offsets.start = middle.plus(1),
            }
        }
        Ok(if offsets.end == first { self.source.start } else { offsets.end })
    }

    /// Lowers `end` to where the leader epochs of the two logs agree (KIP-101).
    async fn common_epochs_end(
        &self,
        client: &mut Client,
        mut end: Offset,
    ) -> Result<Offset, Problem> {
        while let Some(epoch) = self.log.epoch_at(end.plus(-1)).filter(|_| end > self.source.start)
        {
            let mut ends = client.epoch_ends(&[(self.led.clone(), epoch)]).await?;
            let Some((epoch, source_end)) = ends.pop().transpose()?.flatten() else { break };
            let local_end = self.log.end_of_epoch(epoch).map_or(end, |(_, local_end)| local_end);
            if source_end.min(local_end) >= end {
                break;
            }
            end = source_end.min(local_end);
        }
        Ok(end)
    }

    /// Compares the local batch at or after `offset`.
    async fn differs(&self, client: &mut Client, offset: Offset) -> Result<bool, Problem> {
        let Some(local) = self.log.with_batch(offset, BatchIdentity::of)? else { return Ok(false) };
        let offset = local.origin.last_offset;
        Ok(offset >= self.source.end
            || local.differs_from(&self.source_batch(client, offset).await?))
    }

    /// True if the local log is empty, and cannot take the source's first batch.
    pub(super) async fn ends_inside_batch(&self, client: &mut Client) -> Result<bool, Problem> {
        let local = self.log.offsets();
        if !local.is_empty() || self.source.is_empty() || self.source.start < local.start {
            return Ok(false);
        }
        // A source may have no batch to return, as after compaction. The mirror then goes on.
        let first = self.fetch_batch(client, self.source.start).await?;
        Ok(first.is_some_and(|first| first.origin.base_offset < local.end))
    }

    async fn source_batch(
        &self,
        client: &mut Client,
        offset: Offset,
    ) -> Result<BatchIdentity, Problem> {
        let invalid =
            || Problem::other(format!("the source returned no valid batch at offset {offset}"));
        self.fetch_batch(client, offset).await?.ok_or_else(invalid)
    }

    async fn fetch_batch(
        &self,
        client: &mut Client,
        offset: Offset,
    ) -> Result<Option<BatchIdentity>, Problem> {
        let Led { partition, leader_epoch } = &self.led;
        let mut session = FetchSession::without_session();
        let last_epoch = LeaderEpoch::NONE;
        session.set(
            partition,
            Position { topic_id: self.source_id, leader_epoch: *leader_epoch, offset, last_epoch },
        );
        let limits = FetchLimits::one_batch(self.is_delayed);
        let mut fetched = None;
        // A broker that throttles a client responds without records, and delays the next request.
        for _ in 0..THROTTLED_FETCHES_MAX {
            fetched = session.fetch(client, limits).await?.remove(partition).transpose()?;
            let is_empty = fetched.as_ref().is_none_or(|fetched| fetched.records.is_empty());
            if !is_empty || session.throttle_time.is_zero() {
                break;
            }
        }
        let records = fetched.map(|fetched| fetched.records).unwrap_or_default();
        match VerifiedBatches::verify(&records).0.first() {
            None if !session.throttle_time.is_zero() => {
                Err(Problem::other("a quota at the source keeps the logs from being compared"))
            }
            first => Ok(first.map(|first| BatchIdentity::of(&first))),
        }
    }
}
