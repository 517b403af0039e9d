//! The calls of one scheduler to the leaders of its targets.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use highwater_broker_partitions::partition::{FiringToken, Partition};
use highwater_broker_peers::router::{LeaderCallError, PartitionRef, Router, leader_of};
use highwater_broker_peers::{PeerError, PeerRequest};
use highwater_log::schedule::firing_log::{Intent, Target};
use highwater_metadata::MetadataStore;
use highwater_observe::{info, warn};
use highwater_types::{Offset, TopicPartition};

use super::Schedules;
use super::messages::{
    AppendFirings, BeginFirings, FiringBatches, LeasedHold, ReleaseHolds, SearchFiring,
    SearchedFiring, partition_of,
};

/// The most target topics that one scheduler searches at a time.
const SEARCHES_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct TargetLeaders {
    router: Arc<Router>,
    metadata: Arc<MetadataStore>,
    source: PartitionRef,
    source_name: TopicPartition,
}

/// The decision of an intent in doubt.
#[derive(Debug, Default)]
pub(super) struct Resolved {
    /// The offsets of each fired record in the source and in the target.
    pub(super) fired: Vec<(Offset, Offset)>,
    /// Releases the hold on them; `None` if the target was deleted.
    pub(super) token: Option<FiringToken>,
}

pub(super) type Searched = (Target, Result<Resolved, String>);

impl TargetLeaders {
    pub(super) fn of(schedules: &Schedules, source: &Partition) -> Arc<Self> {
        Arc::new(Self {
            router: Arc::clone(&schedules.router),
            metadata: Arc::clone(&schedules.metadata),
            source: PartitionRef { topic_id: source.topic().id, index: source.index() },
            source_name: source.name(),
        })
    }

    /// Returns a token and the log end offset of each target. No earlier token stays valid.
    pub(super) async fn begin(
        &self,
        targets: Vec<PartitionRef>,
    ) -> Vec<Result<(FiringToken, Offset), String>> {
        let items = targets.into_iter().map(|target| (target, target)).collect();
        let request = |targets| BeginFirings { source: self.source, targets };
        let call = self.router.call_leaders(&self.metadata.image(), items, request);
        let results = call.await.into_iter().map(|result| {
            flatten(result.map(|begun| (begun.error, (begun.token, begun.log_end_offset))))
        });
        results.collect()
    }

    /// Returns the offsets of each firing's records, once they are durable. After an error, any of
    /// them may have been appended, or may still be.
    pub(super) async fn append(
        &self,
        firings: Vec<FiringBatches>,
    ) -> Vec<Result<Vec<Offset>, String>> {
        let items = firings.into_iter().map(|firing| (firing.target, firing)).collect();
        let request = |firings| AppendFirings { source: self.source, firings };
        let call = self.router.call_leaders(&self.metadata.image(), items, request);
        let results = call.await.into_iter();
        results.map(|result| flatten(result.map(|firing| (firing.error, firing.offsets)))).collect()
    }

    /// Ignores errors, because a hold that is not released ends after its lease.
    pub(super) async fn release(&self, holds: Vec<LeasedHold>) {
        let items = holds.into_iter().map(|hold| (hold.target, hold)).collect();
        let request = |holds| ReleaseHolds { source: self.source, holds };
        let call = self.router.call_leaders(&self.metadata.image(), items, request);
        call.await;
    }

    /// Fences and decides intents in doubt. A failure blocks its topic, so the other intents of
    /// that topic are left out.
    pub(super) async fn search(self: &Arc<Self>, intents: Vec<Intent>) -> Vec<Searched> {
        let mut by_topic: BTreeMap<_, Vec<Intent>> = BTreeMap::new();
        for intent in intents {
            by_topic.entry(intent.target.topic_id).or_default().push(intent);
        }
        let searches: Vec<_> =
            by_topic.into_values().map(|intents| Arc::clone(self).search_topic(intents)).collect();
        stream::iter(searches).buffer_unordered(SEARCHES_MAX).concat().await
    }

    async fn search_topic(self: Arc<Self>, intents: Vec<Intent>) -> Vec<Searched> {
        let mut searched = Vec::new();
        for intent in intents {
            let result = self.search_partition(&intent).await;
            let has_failed = result.is_err();
            searched.push((intent.target, result));
            if has_failed {
                break;
            }
        }
        searched
    }

    async fn search_partition(&self, intent: &Intent) -> Result<Resolved, String> {
        if self.metadata.image().topic_by_id(intent.target.topic_id).is_none() {
            // The records were deleted with the topic, if they were ever there.
            return Ok(Resolved::default());
        }
        let mut missing: HashSet<Offset> = intent.offsets.iter().copied().collect();
        let mut fired = Vec::new();
        let mut from = intent.search_from;
        let mut end = None::<Offset>;
        loop {
            let part = self.search_from(&intent.target, from, &missing).await?;
            let found = part.found.iter().filter(|firing| missing.remove(&firing.source_offset));
            fired.extend(found.map(|firing| (firing.source_offset, firing.target_offset)));
            // Nothing was fired after the first fence, and a new leader's log may be shorter.
            let end = *end.insert(end.unwrap_or(part.log_end_offset).min(part.log_end_offset));
            from = part.next_offset;
            if missing.is_empty() || from >= end {
                report_search(&self.source_name, intent, fired.len(), part.log_start_offset);
                return Ok(Resolved { fired, token: Some(part.token) });
            }
        }
    }

    async fn search_from(
        &self,
        target: &Target,
        from: Offset,
        missing: &HashSet<Offset>,
    ) -> Result<SearchedFiring, String> {
        let request = SearchFiring {
            source: self.source,
            source_topic: self.source_name.topic.to_string(),
            target: partition_of(target),
            from,
            records: missing.iter().copied().collect(),
        };
        let leader = leader_of(&self.metadata.image(), request.target);
        let leader = leader.ok_or_else(|| LeaderCallError::NoLeader.to_string())?;
        // This broker's own search may wait for the object store too.
        let timeout = request.timeout();
        let response =
            self.router.clock().timeout(timeout, self.router.call(leader, request)).await;
        let response = response.unwrap_or(Err(PeerError::TimedOut));
        let response = response.map_err(|error| LeaderCallError::Failed(leader, error));
        flatten(response.map(|mut searched| (searched.error.take(), searched)))
    }
}

/// Joins the error of a call with the error in its result.
fn flatten<T>(result: Result<(Option<String>, T), LeaderCallError>) -> Result<T, String> {
    let (error, value) = result.map_err(|error| error.to_string())?;
    error.map_or(Ok(value), Err)
}

/// Logs the result of a search. `log_start` is that of the target.
fn report_search(source: &TopicPartition, intent: &Intent, found: usize, log_start: Offset) {
    let Target { topic, partition, .. } = intent.target.clone();
    let target = TopicPartition { topic, partition };
    let records = intent.offsets.len();
    if found < records && log_start > intent.search_from {
        warn!(partition = %source, %target, "records were deleted from a target while a firing was in doubt; firing again what is not there");
    }
    info!(partition = %source, %target, records, found, "resolved an interrupted firing; the records that were not found stay pending");
}
