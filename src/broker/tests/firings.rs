//! The fencing of firings, with the requests in orders that a network can produce.

use std::sync::{Arc, Weak};

use highwater_broker_partitions::partition::{FiringToken, Partition};
use highwater_broker_partitions::registry::Lookup;
use highwater_broker_peers::PeerRequest;
use highwater_broker_peers::router::PartitionRef;
use highwater_broker_schedules::FIRING_THREADS_MAX;
use highwater_broker_schedules::messages::*;
use highwater_config::BrokerSettings;
use highwater_env::{Clock, Env, ManualClock};
use highwater_log::schedule::headers::PROVENANCE;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{Offset, PartitionIndex, Timestamp, Uuid};
use tempfile::TempDir;

use crate::Broker;

/// A schedule partition that is not on this broker.
const SOURCE: PartitionRef = PartitionRef { topic_id: Uuid::ZERO, index: PartitionIndex::new(0) };

/// The leader of a target, into which offset 7 of `timers-0` is fired.
struct Leader {
    broker: Arc<Broker>,
    target: PartitionRef,
    _directory: TempDir,
}

impl Leader {
    fn start() -> Self {
        Self::start_in(Env::system())
    }

    fn start_in(env: Env) -> Self {
        let directory = TempDir::new().unwrap();
        let broker = super::open_in(env, directory.path(), BrokerSettings::default());
        broker.admin().create_missing_topic("out", &[]).unwrap();
        let topic_id = broker.metadata.image().topic("out").unwrap().id;
        let target = PartitionRef { topic_id, index: PartitionIndex::new(0) };
        Self { broker, target, _directory: directory }
    }

    async fn call<R: PeerRequest>(&self, request: R) -> R::Response {
        self.broker.router.call(self.broker.settings.node_id, request).await.unwrap()
    }

    async fn begin(&self) -> FiringToken {
        let request = BeginFirings { source: SOURCE, targets: vec![self.target] };
        self.call(request).await.remove(0).token
    }

    /// Returns true if the record was appended.
    async fn append(&self, token: &FiringToken) -> bool {
        let mut batch = BatchBuilder::new(BatchTemplate::default());
        let headers = PROVENANCE.iter().zip(["timers", "0", "7", "1", "1"]);
        let headers = headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        batch.append_with_headers(Timestamp::new(1), None, None, headers.collect::<Vec<_>>());
        let batches = vec![batch.build().unwrap().into()];
        let firings = vec![FiringBatches { target: self.target, token: token.clone(), batches }];
        self.call(AppendFirings { source: SOURCE, firings }).await.remove(0).error.is_none()
    }

    async fn search(&self) -> SearchedFiring {
        let request = SearchFiring {
            source: SOURCE,
            source_topic: "timers".to_owned(),
            target: self.target,
            from: Offset::ZERO,
            records: vec![Offset::new(7)],
        };
        let searched = self.call(request).await;
        assert_eq!(searched.error, None);
        searched
    }

    /// Returns the first offset that is still held.
    async fn release(&self, token: FiringToken) -> Option<Offset> {
        let target = self.target;
        let broker = &self.broker;
        let holds = vec![LeasedHold { target, token }];
        self.call(ReleaseHolds { source: SOURCE, holds }).await;
        open(broker.partitions.find_by_id(target.topic_id, target.index)).first_held()
    }
}

fn open(lookup: Lookup) -> Arc<Partition> {
    match lookup {
        Lookup::Open(partition) => partition,
        Lookup::Closed(closed) => closed.ensure_open().unwrap(),
        Lookup::Unknown => panic!("the partition does not exist"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_append_that_arrives_after_the_search_is_fenced() {
    let leader = Leader::start();
    let late = leader.begin().await;
    assert!(leader.search().await.found.is_empty());
    assert!(!leader.append(&late).await);
    let current = leader.begin().await;
    assert!(!leader.append(&late).await);
    assert!(leader.append(&current).await);
    assert!(!leader.append(&current).await);
    let searched = leader.search().await;
    assert_eq!((searched.found.len(), searched.log_end_offset), (1, Offset::new(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn late_requests_do_not_end_the_hold_of_a_search() {
    let leader = Leader::start();
    let token = leader.begin().await;
    assert!(leader.append(&token).await);
    let searched = leader.search().await;
    leader.begin().await;
    assert_eq!(leader.release(token).await, Some(Offset::ZERO));
    assert_eq!(leader.release(searched.token).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_hold_of_a_source_on_another_broker_ends_after_its_lease() {
    let clock = Arc::new(ManualClock::with_timers(Timestamp::new(0)));
    let leader =
        Leader::start_in(Env { clock: Arc::clone(&clock) as Arc<dyn Clock>, ..Env::system() });
    let broker = &leader.broker;
    let schedule = [("highwater.delivery.mode", "schedule")];
    broker.admin().create_missing_topic("timers", &schedule).unwrap();
    let find = |name| open(broker.partitions.find_by_name(name, PartitionIndex::new(0)));
    let target = find("out");
    let timers = find("timers");
    let local = PartitionRef { topic_id: timers.topic().id, index: timers.index() };
    target.fence_firings(SOURCE, &Weak::new(), Offset::new(1)).unwrap();
    target.fence_firings(local, &Arc::downgrade(&timers), Offset::new(2)).unwrap();
    assert_eq!(target.first_held(), Some(Offset::new(1)));
    clock.advance_ms(5 * 60_000);
    target.holds_settled(Offset::new(2)).await;
    assert_eq!(target.first_held(), Some(Offset::new(2)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_outlasts_its_lease_until_every_schedule_partition_has_responded() {
    let clock = Arc::new(ManualClock::with_timers(Timestamp::new(0)));
    let leader =
        Leader::start_in(Env { clock: Arc::clone(&clock) as Arc<dyn Clock>, ..Env::system() });
    let broker = &leader.broker;
    let schedules = &broker.schedules;
    let schedule = [("highwater.delivery.mode", "schedule")];
    broker.admin().create_missing_topic("timers", &schedule).unwrap();
    let find = |name| open(broker.partitions.find_by_name(name, PartitionIndex::new(0)));
    let target = find("out");
    // Without a thread, no scheduler responds.
    let threads = schedules.firing_threads.acquire_many(FIRING_THREADS_MAX as u32).await;
    find("timers");
    target.fence_firings(SOURCE, &Weak::new(), Offset::new(1)).unwrap();
    while target.unclaimed_hold().is_none() {
        assert_eq!(target.first_held(), Some(Offset::new(1)));
        clock.advance_ms(60_000);
        tokio::task::yield_now().await;
    }
    drop(threads);
    while target.first_held().is_some() {
        clock.advance_ms(1);
        tokio::task::yield_now().await;
    }
}
