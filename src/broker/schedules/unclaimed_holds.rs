//! Ends the holds for which no schedule partition has a lease: those on adopted logs, and those
//! whose leases have expired.
//!
//! The intent of every copy in such a log was durable before the hold began. So the log is no
//! longer needed once each schedule partition has a durable outcome for its intents that name the
//! log. Nothing else ends the hold, because a copy that is deleted before its search fires again.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_peers::peer_requests;
use highwater_broker_peers::router::PartitionRef;
use highwater_env::{self as env, Step};
use highwater_log::schedule::ScheduleIndex;
use highwater_observe::warn;
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, PartitionIndex, TopicPartition};

use super::messages::partition_of;
use super::{Schedules, SourceLog, sync_to};

/// The longest wait for a scheduler that is replaying its log, or failing.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// Many times the duration of a failover.
const WARNING_INTERVAL: Duration = Duration::from_secs(5 * 60);

wire_structs! {
    struct FindTargetsInDoubt {
        sources: Vec<PartitionRef>,
    }

    /// The targets of the intents without a durable outcome.
    struct TargetsInDoubt {
        targets: Vec<PartitionRef>,
    }
}

peer_requests! {
    /// `None` for a source whose scheduler is not ready.
    206 FindTargetsInDoubt -> Vec<Option<TargetsInDoubt>>;
}

impl Schedules {
    pub(super) fn add_unclaimed(self: &Arc<Self>, partition: Weak<Partition>) {
        let mut added = self.unclaimed.lock();
        if added.is_none() {
            let this = Arc::clone(self);
            // Detached: it ends with the last hold, or at shutdown.
            drop(env::spawn(async move {
                tokio::select! {
                    () = this.shutdown.requested() => {}
                    () = this.end_unclaimed_holds() => {}
                }
            }));
        }
        added.get_or_insert_default().push(partition);
    }

    async fn end_unclaimed_holds(&self) {
        let clock = self.router.clock();
        let mut held = Vec::new();
        let mut next_warning = clock.monotonic() + WARNING_INTERVAL;
        while self.take_unclaimed(&mut held) {
            match self.end_unneeded(&mut held).await {
                Err(schedule) if clock.monotonic() >= next_warning => {
                    warn!(%schedule, partitions = held.len(), "a schedule partition does not respond, so partitions that it may have fired into delete no records; repair it, or delete its topic");
                    next_warning = clock.monotonic() + WARNING_INTERVAL;
                }
                Err(_) => {}
                Ok(()) => next_warning = clock.monotonic() + WARNING_INTERVAL,
            }
            if !held.is_empty() {
                clock.sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Adds the new holds to `held`. Returns false if there is none at all, and the task must end.
    fn take_unclaimed(&self, held: &mut Vec<Weak<Partition>>) -> bool {
        let mut added = self.unclaimed.lock();
        held.extend(added.take().into_iter().flatten());
        *added = (!held.is_empty()).then(Vec::new);
        added.is_some()
    }

    /// Leaves the logs in `held` that keep their holds. Fails with a schedule partition that has
    /// not responded.
    async fn end_unneeded(&self, held: &mut Vec<Weak<Partition>>) -> Result<(), TopicPartition> {
        // A response says nothing about what a hold takes over after the request.
        let with_hold = |log: Weak<Partition>| Some((log.upgrade()?.unclaimed_hold()?, log));
        let holds = Vec::from_iter(held.drain(..).filter_map(with_hold));
        let in_doubt = self.targets_in_doubt().await;
        for (hold, log) in holds {
            let Some(partition) = log.upgrade() else { continue };
            let id = PartitionRef { topic_id: partition.topic().id, index: partition.index() };
            let is_unneeded = in_doubt.as_ref().is_ok_and(|targets| !targets.contains(&id));
            if !(is_unneeded && partition.end_unclaimed_hold(hold)) {
                held.push(log);
            }
        }
        in_doubt.map(drop)
    }

    async fn targets_in_doubt(&self) -> Result<HashSet<PartitionRef>, TopicPartition> {
        let mut names = Vec::new();
        let mut items = Vec::new();
        for topic in self.configured_topics() {
            for index in (0..).take(topic.partitions.len()).map(PartitionIndex::new) {
                let source = PartitionRef { topic_id: topic.id, index };
                names.push(TopicPartition { topic: topic.name.clone(), partition: index });
                items.push((source, source));
            }
        }
        let request = |sources| FindTargetsInDoubt { sources };
        let call = self.router.call_leaders(&self.metadata.image(), items, request);
        let mut targets = HashSet::new();
        for (name, response) in names.into_iter().zip(call.await) {
            targets.extend(response.ok().flatten().ok_or(name)?.targets);
        }
        Ok(targets)
    }

    async fn targets_in_doubt_of(&self, source: PartitionRef) -> Option<TargetsInDoubt> {
        let SourceLog::Open(partition) = self.find_source(source)? else {
            return Some(TargetsInDoubt::default());
        };
        let query = |index: &ScheduleIndex| {
            let targets =
                index.intents().iter().map(|intent| partition_of(&intent.target)).collect();
            (TargetsInDoubt { targets }, index.position())
        };
        let (in_doubt, replayed) = partition.query_schedule_index(query).await.ok()?;
        sync_to(&partition, replayed).await.ok()?;
        Some(in_doubt)
    }
}

pub(super) fn find_targets_in_doubt(
    schedules: &Arc<Schedules>,
    _: BrokerId,
    request: FindTargetsInDoubt,
) -> Step<Vec<Option<TargetsInDoubt>>> {
    let schedules = Arc::clone(schedules);
    Step::later(async move {
        let find = async |source| {
            let found = schedules.targets_in_doubt_of(source);
            schedules.router.clock().timeout(QUERY_TIMEOUT, found).await.ok().flatten()
        };
        join_all(request.sources.into_iter().map(find)).await
    })
}
