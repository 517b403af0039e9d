//! Ends the holds on adopted logs, which stand in for those that a previous leader has granted.
//!
//! The intent of every copy in such a log was durable before the adoption. So the log is no longer
//! needed once each schedule partition has a durable outcome for its intents that name the log.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use highwater_env as env;
use highwater_log::schedule::ScheduleIndex;
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, PartitionIndex};

use super::{Schedules, sync_to};
use crate::Broker;
use crate::partition::Partition;
use crate::peers::PeerRequest;
use crate::registry::{Lookup, Readable};
use crate::router::PartitionRef;
use crate::step::Step;

/// The longest wait for a scheduler that is replaying its log, or failing.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

wire_structs! {
    struct FindTargetsInDoubt {
        sources: Vec<PartitionRef>,
    }

    /// The targets of the intents without a durable outcome.
    struct TargetsInDoubt {
        targets: Vec<PartitionRef>,
    }
}

impl PeerRequest for FindTargetsInDoubt {
    const KEY: i16 = 206;
    /// `None` for a source whose scheduler is not ready.
    type Response = Vec<Option<TargetsInDoubt>>;
}

impl Schedules {
    /// Must be called inside the async runtime.
    pub(in crate::background) fn follow_adoptions(self: &Arc<Self>) {
        if !self.partitions.deployment.leaders_can_move() {
            return;
        }
        let this = Arc::clone(self);
        // Detached: it ends at shutdown.
        drop(env::spawn(async move {
            tokio::select! {
                () = this.shutdown.requested() => {}
                () = this.end_adoption_holds() => {}
            }
        }));
    }

    async fn end_adoption_holds(&self) {
        let adopted = &self.partitions.adopted_targets;
        let mut held: Vec<Weak<Partition>> = Vec::new();
        loop {
            match held.is_empty() {
                true => adopted.added().await,
                false => self.router.clock().sleep(RETRY_BACKOFF).await,
            }
            // A response says nothing about a log that is adopted after the request.
            held.append(&mut adopted.take());
            let in_doubt = self.targets_in_doubt().await;
            held.retain(|partition| {
                let Some(partition) = partition.upgrade() else { return false };
                let id = PartitionRef { topic_id: partition.topic().id, index: partition.index() };
                if in_doubt.as_ref().is_some_and(|targets| !targets.contains(&id)) {
                    partition.end_adoption_hold();
                }
                partition.has_adoption_hold()
            });
        }
    }

    /// Returns `None` unless every schedule partition has responded.
    async fn targets_in_doubt(&self) -> Option<HashSet<PartitionRef>> {
        let mut items = Vec::new();
        for topic in self.configured_topics() {
            let indexes = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
            let sources = indexes.map(|index| PartitionRef { topic_id: topic.id, index });
            items.extend(sources.map(|source| (source, source)));
        }
        let request = |sources| FindTargetsInDoubt { sources };
        let call = self.router.call_leaders(&self.metadata.image(), items, request);
        let mut targets = HashSet::new();
        for response in call.await {
            targets.extend(response.ok()??.targets);
        }
        Some(targets)
    }

    async fn targets_in_doubt_of(&self, source: PartitionRef) -> Option<TargetsInDoubt> {
        let partition = match self.partitions.find_by_id(source.topic_id, source.index) {
            Lookup::Open(partition) => partition,
            Lookup::Closed(closed) => match closed.readable() {
                Readable::Open(partition) => partition,
                Readable::NoLog(_) => return Some(TargetsInDoubt::default()),
                Readable::OnDisk | Readable::Removed => return None,
            },
            Lookup::Unknown => return None,
        };
        let query = |index: &ScheduleIndex| {
            let targets = index.intents().iter().map(|intent| (&intent.target).into()).collect();
            (TargetsInDoubt { targets }, index.position())
        };
        let (in_doubt, replayed) = partition.query_schedule_index(query).await.ok()?;
        sync_to(&partition, replayed).await.ok()?;
        Some(in_doubt)
    }
}

pub(super) fn find_targets_in_doubt(
    broker: &Arc<Broker>,
    _: BrokerId,
    request: FindTargetsInDoubt,
) -> Step<Vec<Option<TargetsInDoubt>>> {
    let schedules = Arc::clone(&broker.background.schedules);
    Step::later(async move {
        let find = async |source| {
            let found = schedules.targets_in_doubt_of(source);
            schedules.router.clock().timeout(QUERY_TIMEOUT, found).await.ok().flatten()
        };
        join_all(request.sources.into_iter().map(find)).await
    })
}
