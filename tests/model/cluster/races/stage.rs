//! What the script of a race can do.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::client::data::{self, Isolation};
use crate::client::{Reply, TopicPartition, admin};
use crate::cluster::audit::Promises;
use crate::cluster::calls::Call;
use crate::cluster::gates::{Pace, ProcessId};
use crate::cluster::links::Outside;
use crate::cluster::process::Ending;
use crate::cluster::traps::{Catch, Trap, TrapId};
use crate::cluster::{Brokers, HANG_TIMEOUT, Recipient, ranked, settle, writers};
use crate::node::Node;
use crate::support::scheduling::decode;
use crate::support::simulated_disk::SimulatedDisk;
use crate::trace;
use crate::world::World;

/// After this time of the network, a script gives up waiting. A request to the store would fail
/// soon afterwards.
const PATIENCE_MS: i64 = 8_000;

pub struct Stage<'a> {
    pub world: &'a mut World,
    pub outside: Arc<Outside>,
    /// The node ids of three brokers. The controller gets the operator's requests.
    pub controller: i32,
    pub first: i32,
    pub second: i32,
}

impl<'a> Stage<'a> {
    pub fn new(world: &'a mut World) -> Self {
        let brokers = world.node.brokers();
        let [controller, first, second] = [0, 1, 2].map(|rank| ranked(brokers, rank).unwrap());
        brokers.default_recipient = Recipient::Controller;
        let outside = Arc::clone(&brokers.outside);
        outside.audit.start();
        let mut stage = Self { world, outside, controller, first, second };
        stage.resume();
        stage
    }

    pub fn finish(mut self) {
        self.pause_writers(false);
        settle(self.world);
        self.audit();
        self.outside.audit.finish();
        self.brokers().default_recipient = Recipient::Any;
    }

    pub fn brokers(&mut self) -> &mut Brokers {
        self.world.node.brokers()
    }

    /// Waits until the running brokers serve all partitions, which opens all traps.
    pub fn settle(&mut self) {
        self.brokers().settle();
        self.world.node.close_connections();
        self.resume();
    }

    fn resume(&mut self) {
        self.brokers().disturb();
        self.outside.gates.set_pace(Pace::Real);
    }

    pub fn process(&mut self, node: i32) -> ProcessId {
        self.brokers().processes[&node].id
    }

    /// The sender is a process. `None` stands for all.
    pub fn trap(&self, sender: Option<ProcessId>, call: Call, catch: Catch) -> TrapId {
        self.outside.gates.with_traps(|traps| traps.set(Trap { sender, call, catch }))
    }

    /// Stops the next such request of a broker.
    pub fn trap_next(&mut self, node: i32, call: Call) -> TrapId {
        let sender = self.process(node);
        self.trap(Some(sender), call, Catch::FirstRequest)
    }

    /// As [`Self::trap_next`], after the request has taken effect.
    pub fn trap_next_response(&mut self, node: i32, call: Call) -> TrapId {
        let sender = self.process(node);
        self.trap(Some(sender), call, Catch::FirstResponse)
    }

    /// Stops all such requests of a broker.
    pub fn trap_all(&mut self, node: i32, call: Call) -> TrapId {
        let sender = self.process(node);
        self.trap(Some(sender), call, Catch::AllRequests)
    }

    #[track_caller]
    pub fn until_caught(&mut self, trap: TrapId) -> Option<()> {
        self.until(|stage| stage.outside.gates.with_traps(|traps| traps.has_caught(trap)))
    }

    pub fn open(&self, trap: TrapId) {
        trace::detail(format_args!("{} ms: {trap:?} is opened", self.outside.gates.now_ms()));
        self.outside.gates.with_traps(|traps| traps.open(trap));
    }

    #[track_caller]
    pub fn until(&mut self, holds: impl Fn(&mut Self) -> bool) -> Option<()> {
        self.until_some(|stage| holds(stage).then_some(()))
    }

    /// Repeats a request until it succeeds.
    #[track_caller]
    pub fn retry<T>(&mut self, request: impl Fn(&mut Node) -> Reply<T>) -> Option<T> {
        self.until_some(|stage| request(&mut stage.world.node).ok())
    }

    #[track_caller]
    fn until_some<T>(&mut self, attempt: impl Fn(&mut Self) -> Option<T>) -> Option<T> {
        let end_ms = self.outside.gates.now_ms() + PATIENCE_MS;
        let deadline = Instant::now() + HANG_TIMEOUT;
        loop {
            if let Some(result) = attempt(self) {
                return Some(result);
            }
            assert!(trace::first_panic().is_none(), "a thread has panicked");
            if self.outside.gates.now_ms() > end_ms || Instant::now() > deadline {
                let note = format!("gave up at {}", std::panic::Location::caller());
                println!("{note}");
                trace::detail(note);
                return None;
            }
            self.outside.gates.wait(10, Duration::from_millis(10));
        }
    }

    /// Gives the brokers time for something that they must not do.
    pub fn pass(&self, duration_ms: i64) {
        self.outside.gates.wait(duration_ms, HANG_TIMEOUT);
    }

    /// As [`Self::pass`], for their timers.
    pub fn skip(&self, duration_ms: i64) {
        self.outside.gates.set_pace(Pace::SkipIdleTime);
        self.pass(duration_ms);
        self.outside.gates.set_pace(Pace::Real);
    }

    pub fn audit(&self) {
        self.outside.audit.stop_changes().audit(&self.outside, "a step of a race".to_owned());
    }

    pub fn promises(&self) -> Promises {
        self.outside.audit.promises.lock().clone()
    }

    /// The store must have the records that a consumer gets, as it must have the acknowledged ones.
    pub fn consume(&mut self) -> Option<()> {
        for (at, promised) in self.promises() {
            let isolation = Isolation::ReadUncommitted;
            let fetched = data::fetch(&mut self.world.node, at, promised.end, isolation, 1 << 20);
            let (_, end) = decode(&fetched.ok()?.records.unwrap_or_default());
            self.outside.audit.promise(at, 0..end.unwrap_or(0));
        }
        Some(())
    }

    /// Waits until each writer has added that many records.
    #[track_caller]
    pub fn until_written(&mut self, records: i64) -> Option<()> {
        let before = self.promises();
        self.until(|stage| {
            stage.promises().iter().all(|(at, now)| now.end >= before[at].end + records)
        })
    }

    /// Waits until the leader has uploaded all records of a partition.
    #[track_caller]
    pub fn until_tiered(&mut self, at: TopicPartition) -> Option<()> {
        self.until(|stage| {
            let leader = stage.brokers().choose(Recipient::NewestLeader(at));
            let logs = leader.iter().flat_map(|leader| leader.broker.partitions.open_partitions());
            let mut logs = logs.filter(|log| log.name().topic.as_str() == at.topic);
            logs.any(|log| log.index().get() == at.index && log.offsets().view.export_bytes() == 0)
        })
    }

    pub fn pause_writers(&mut self, is_paused: bool) {
        let writers = self.brokers().writers.as_ref().expect("they run");
        writers.is_paused.store(is_paused, Ordering::Release);
    }

    /// Does not wait for the partition to move.
    pub fn assign(&mut self, at: TopicPartition, node: i32) -> Option<()> {
        trace::detail(format_args!("{at:?} is assigned to broker {node}"));
        self.world.request(at, |world| admin::reassign(&mut world.node, at, &[node]))
    }

    #[track_caller]
    pub fn move_to(&mut self, at: TopicPartition, node: i32) -> Option<()> {
        self.assign(at, node)?;
        self.until_led_by(at, node)
    }

    #[track_caller]
    pub fn until_led_by(&mut self, at: TopicPartition, node: i32) -> Option<()> {
        self.until(|stage| {
            let leader = stage.brokers().choose(Recipient::NewestLeader(at));
            leader.is_some_and(|leader| {
                leader.broker.settings.node_id.get() == node && leader.leads(at)
            })
        })
    }

    /// Gives one broker all partitions of the writers, so that the others are idle.
    pub fn gather(&mut self, node: i32) -> Option<()> {
        writers::PARTITIONS.into_iter().try_for_each(|at| self.assign(at, node))?;
        self.settle();
        self.until_written(1)
    }

    /// Kills a broker, and has the others notice at once.
    pub fn crash(&mut self, node: i32) {
        self.brokers().end(node, Ending::Kill);
        self.outside.etcd.expire_lease_of(node);
    }

    /// Stops a broker and starts it again, up to its first such call.
    #[track_caller]
    pub fn restart_up_to(&mut self, node: i32, call: Call, catch: Catch) -> Option<TrapId> {
        self.brokers().end(node, Ending::Stop);
        self.settle();
        let trap = self.trap(Some(self.outside.gates.next_process()), call, catch);
        self.brokers().start(node, SimulatedDisk::new());
        self.until_caught(trap).map(|()| trap)
    }

    /// The store must not keep the write-ahead log of a broker that has ended.
    pub fn expect_no_unused_wal(&mut self) {
        let store = Arc::clone(&self.outside);
        self.brokers().wait_until("the unused write-ahead logs are deleted", |brokers| {
            let keys = store.store.keys("bucket/cluster/wal/");
            let wals: BTreeSet<_> = keys.iter().map(|key| key.split('/').nth(3)).collect();
            wals.len() == brokers.processes.len()
        });
    }
}
