//! Finds how much of each local log is also the source's, for `mirror start`. All partitions of a
//! leader take each step together, so the round trips do not depend on their number.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use highwater_broker::mirror::LocalLog;
use highwater_config::{Delivery, TopicSettings};
use highwater_kafka_client::Client;
use highwater_kafka_client::mirroring::{FetchLimits, Led, Position};
use highwater_log::VerifiedBatches;
use highwater_metadata::ConfigResource;
use highwater_types::{LeaderEpoch, Offset, TopicId, TopicPartition};

use crate::commands::promote::first_own_epoch;
use crate::context::Context;
use crate::identity::BatchIdentity;
use crate::problem::Problem;

const THROTTLED_FETCHES_MAX: usize = 10;
/// A batch of up to this size is fetched together with those of other partitions.
const SMALL_BATCH_BYTES: i32 = 8 << 10;
const PARTITIONS_PER_FETCH: u8 = 128;

#[derive(Default)]
pub(super) struct Compared {
    /// The offset from which the local log has other records than the source, or else its end.
    /// Without any equal batch, that may be any offset from the source's log start on.
    pub(super) common: Offset,
    /// The local log is empty, and cannot take the source's first batch.
    pub(super) ends_inside_batch: bool,
}

/// One partition on both sides.
pub(super) struct Comparison {
    pub(super) leader: i32,
    led: Led,
    source_id: TopicId,
    /// From the source's log start offset to its high watermark.
    source: Range<Offset>,
    log: LocalLog,
    is_delayed: bool,
    is_compacted: bool,
    /// The logs are equal before these offsets, and differ or end after them.
    unknown: Range<Offset>,
    /// The offset that is compared next.
    probe: Offset,
}

/// The first batch from the fetch offset on, for the partitions that have one.
type Batches = HashMap<TopicPartition, BatchIdentity>;

/// The partitions must have the leader to which `client` is connected, and be sorted.
pub(super) async fn compare_all(
    client: &mut Client,
    comparisons: &mut [Comparison],
) -> Result<Vec<(TopicPartition, Compared)>, Problem> {
    let includes_delayed = comparisons.iter().any(|comparison| comparison.is_delayed);
    compare_epochs(client, comparisons).await?;
    compare_batches(client, comparisons, includes_delayed).await?;
    let empty = comparisons.iter().filter(|comparison| comparison.may_end_inside_batch());
    let starts = empty.map(|comparison| comparison.position(comparison.source.start)).collect();
    let firsts = first_batches(client, starts, includes_delayed).await?;
    let results = comparisons.iter().map(|comparison| {
        let name = &comparison.led.partition;
        let compared = comparison.result(firsts.get(name)).map_err(|problem| problem.during(name));
        compared.map(|compared| (name.clone(), compared))
    });
    results.collect()
}

/// Lowers the end of each search to where the leader epochs of the two logs agree (KIP-101).
async fn compare_epochs(client: &mut Client, all: &mut [Comparison]) -> Result<(), Problem> {
    let mut unsettled: Vec<_> = all.iter_mut().collect();
    while !unsettled.is_empty() {
        let mut asked = Vec::new();
        let mut epochs = Vec::new();
        for comparison in std::mem::take(&mut unsettled) {
            if let Some(epoch) = comparison.last_epoch() {
                epochs.push((comparison.led.clone(), epoch));
                asked.push(comparison);
            }
        }
        for (comparison, end) in asked.into_iter().zip(client.epoch_ends(&epochs).await?) {
            let Some((epoch, source_end)) = end? else { continue };
            let local_end = comparison.log.end_of_epoch(epoch).map_or(source_end, |(_, end)| end);
            if source_end.min(local_end) < comparison.unknown.end {
                comparison.unknown.end = source_end.min(local_end);
                unsettled.push(comparison);
            }
        }
    }
    Ok(())
}

/// Compares the last batches, and bisects the logs in which those differ.
async fn compare_batches(
    client: &mut Client,
    all: &mut [Comparison],
    includes_delayed: bool,
) -> Result<(), Problem> {
    for comparison in all.iter_mut() {
        comparison.probe = comparison.unknown.end.plus(-1);
    }
    loop {
        let mut asked = Vec::new();
        for comparison in all.iter_mut() {
            let local = comparison.next_local_batch();
            if let Some(local) =
                local.map_err(|problem| problem.during(&comparison.led.partition))?
            {
                asked.push((comparison, local));
            }
        }
        if asked.is_empty() {
            return Ok(());
        }
        let positions =
            asked.iter().map(|(comparison, local)| comparison.position(local.origin.last_offset));
        let batches = first_batches(client, positions.collect(), includes_delayed).await?;
        for (comparison, local) in asked {
            let name = &comparison.led.partition;
            let differs = match batches.get(name) {
                Some(source) => local.differs_from(source),
                // Compaction has removed this batch and all later ones.
                None if comparison.is_compacted => false,
                None => {
                    let offset = local.origin.last_offset;
                    let text = format!("the source returned no valid batch at offset {offset}");
                    return Err(Problem::other(text).during(name));
                }
            };
            comparison.narrow(differs);
        }
    }
}

impl Comparison {
    pub(super) fn new(
        context: &Context,
        name: TopicPartition,
        log: LocalLog,
        source: Range<Offset>,
    ) -> Self {
        let destination = &context.destination;
        let overrides = destination.image().overrides(&ConfigResource::Topic(name.topic.clone()));
        let settings = TopicSettings::resolve(destination.configs().layers(), &overrides);
        let status = context.status.borrow();
        let partition =
            status.partition(&name).expect("the source has at least the local partitions");
        let local = log.offsets();
        Self {
            leader: partition.leader,
            source_id: status.topics[&name.topic].id,
            led: Led { partition: name, leader_epoch: partition.leader_epoch },
            is_delayed: Delivery::of(&overrides).delay_ms() > 0,
            is_compacted: settings.cleanup_policy.compact,
            unknown: local.start.max(source.start)..local.end.min(source.end),
            probe: Offset::NONE,
            source,
            log,
        }
    }

    fn last_epoch(&self) -> Option<LeaderEpoch> {
        if self.unknown.end <= self.source.start {
            return None;
        }
        self.log.epoch_at(self.unknown.end.plus(-1))
    }

    /// The batch that must be compared with the source's next, unless the search has ended.
    fn next_local_batch(&mut self) -> Result<Option<BatchIdentity>, Problem> {
        while !self.unknown.is_empty() {
            match self.log.with_batch(self.probe, BatchIdentity::of)? {
                None => self.narrow(false),
                Some(local) if local.origin.last_offset >= self.source.end => self.narrow(true),
                local => return Ok(local),
            }
        }
        Ok(None)
    }

    /// Takes the outcome for the local batch at or after the probe.
    fn narrow(&mut self, differs: bool) {
        if differs {
            self.unknown.end = self.probe;
        } else {
            self.unknown.start = self.probe.plus(1);
        }
        let Range { start, end } = self.unknown;
        self.probe = start.plus((end.get() - start.get()) / 2);
    }

    fn may_end_inside_batch(&self) -> bool {
        let local = self.log.offsets();
        local.is_empty() && !self.source.is_empty() && self.source.start >= local.start
    }

    fn position(&self, offset: Offset) -> (TopicPartition, Position) {
        let position = Position {
            topic_id: self.source_id,
            leader_epoch: self.led.leader_epoch,
            offset,
            last_epoch: LeaderEpoch::NONE,
        };
        (self.led.partition.clone(), position)
    }

    /// `first` is the source's first batch, if the local log may end inside it.
    fn result(&self, first: Option<&BatchIdentity>) -> Result<Compared, Problem> {
        let local = self.log.offsets();
        let mut common = self.unknown.end;
        if common <= local.start.max(self.source.start) {
            common = common.min(self.source.start);
        }
        let is_promoted = self.log.epoch_at(common) >= Some(first_own_epoch(self.led.leader_epoch));
        // The source may commit what the promotion has aborted, so readers must go back to it.
        if common < local.end
            && is_promoted
            && let Some(aborted) = self.log.first_aborted_from(common)?
        {
            common = aborted.max(self.source.start).min(common);
        }
        let ends_inside_batch = first.is_some_and(|first| first.origin.base_offset < local.end);
        Ok(Compared { common, ends_inside_batch })
    }
}

/// Fetches the small batches together, and then each other one with a request of its own, since a
/// broker exceeds the limits of a fetch only for its first batch.
async fn first_batches(
    client: &mut Client,
    positions: BTreeMap<TopicPartition, Position>,
    includes_delayed: bool,
) -> Result<Batches, Problem> {
    let alone = FetchLimits::one_batch(includes_delayed);
    let bytes_max = SMALL_BATCH_BYTES * i32::from(PARTITIONS_PER_FETCH);
    let together = FetchLimits { bytes_max, partition_bytes_max: SMALL_BATCH_BYTES, ..alone };
    let mut missing: Vec<_> = positions.into_iter().collect();
    let mut batches = Batches::new();
    let requests = missing.chunks(PARTITIONS_PER_FETCH.into());
    fetch_into(&mut batches, client, requests, together).await?;
    // A broker that throttles a client responds without records, and delays the next request.
    for _ in 0..THROTTLED_FETCHES_MAX {
        missing.retain(|(name, _)| !batches.contains_key(name));
        let is_throttled = fetch_into(&mut batches, client, missing.chunks(1), alone).await?;
        if !is_throttled || missing.iter().all(|(name, _)| batches.contains_key(name)) {
            return Ok(batches);
        }
    }
    Err(Problem::other("a quota at the source keeps the logs from being compared"))
}

/// Returns true if a quota has limited a response.
async fn fetch_into(
    batches: &mut Batches,
    client: &mut Client,
    requests: std::slice::Chunks<'_, (TopicPartition, Position)>,
    limits: FetchLimits,
) -> Result<bool, Problem> {
    let mut outcome = Ok(false);
    let fetch = client.fetch_each(requests, limits, |fetched, is_throttled| {
        if let Ok(any) = &mut outcome {
            *any |= is_throttled;
        }
        for (name, result) in fetched {
            match result.map_err(Problem::from).and_then(|fetched| first_of(&fetched.records)) {
                Ok(first) => batches.extend(first.map(|first| (name, first))),
                Err(problem) => outcome = Err(problem.during(name)),
            }
        }
    });
    fetch.await?;
    outcome
}

fn first_of(records: &[u8]) -> Result<Option<BatchIdentity>, Problem> {
    let (batches, invalid) = VerifiedBatches::verify(records);
    match (batches.first(), invalid) {
        (None, Some(invalid)) => Err(Problem::source_failed(invalid)),
        (first, _) => Ok(first.map(|first| BatchIdentity::of(&first))),
    }
}
