//! A workload with every operation that removes data: segment rolls, retention, DeleteRecords, and
//! deleting and recreating a topic. Steps may fail; the ledger records what was acknowledged.

use highwater_broker::{Acks, DeleteRecords};
use highwater_env::ManualClock;
use highwater_metadata::{NewTopic, TopicRef};
use highwater_types::{Offset, Timestamp, TopicName};

use super::ledger::{Incarnation, Ledger, SharedClock, record, value};
use crate::support::broker::{BrokerRun, LONG_TIMEOUT, NODE, Node, RETENTION_CHECK_MS, only};
use crate::support::simulated_disk::SimulatedDisk;

const BEGIN: Timestamp = Timestamp::new(1_700_000_000_000);

/// Three records fill a segment.
const SEGMENTS: (&str, &str) = ("internal.segment.bytes", "400");

/// A node on a simulated disk, with the ledger of its responses.
pub struct Machine {
    pub disk: SimulatedDisk,
    pub clock: SharedClock,
    pub node: Node,
    pub ledger: Ledger,
}

impl Machine {
    pub fn new() -> Self {
        let disk = SimulatedDisk::new();
        let clock = SharedClock::new(ManualClock::new(BEGIN));
        let node = Node::on_simulated_disk(&disk, &clock);
        Self { disk, clock, node, ledger: Ledger::default() }
    }

    /// Runs the whole workload.
    pub async fn run_workload(&mut self, run: &BrokerRun) {
        self.create(run, "kept", &[SEGMENTS]);
        self.send(run, "kept", 5).await;
        self.create(run, "cut", &[SEGMENTS]);
        self.send(run, "cut", 5).await;
        self.delete_records(run, "cut", 4).await;
        self.create(run, "expiring", &[SEGMENTS, ("retention.bytes", "400")]);
        self.send(run, "expiring", 7).await;
        self.create(run, "expired", &[("retention.ms", "200000")]);
        self.send(run, "expired", 2).await;
        self.create(run, "gone", &[]);
        self.send(run, "gone", 2).await;
        self.run_housekeeping(run);
        self.delete(run, "gone");
        self.create(run, "gone", &[]);
        self.send(run, "gone", 1).await;
        // Each send also waits out the syncs that retention depends on.
        self.send(run, "expiring", 1).await;
        self.run_housekeeping(run);
        self.send(run, "kept", 2).await;
        self.run_housekeeping(run);
    }

    /// Responses count as acknowledged only before the power cut.
    fn has_power(&self) -> bool {
        self.disk.has_power()
    }

    fn incarnation(&mut self, topic: &'static str) -> (usize, &mut Incarnation) {
        let all = self.ledger.0.entry(topic).or_default();
        (all.len() - 1, all.last_mut().expect("the topic was created"))
    }

    fn create(&mut self, run: &BrokerRun, name: &'static str, configs: &[(&str, &str)]) {
        let topic = NewTopic {
            name: TopicName::new(name).unwrap(),
            partitions: vec![vec![NODE]],
            configs: configs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
        };
        let created = only(run.broker.metadata.add_topics(vec![topic])).is_ok();
        // A creation that failed because the previous topic still exists is not a new incarnation.
        if self.has_power() && !created && self.ledger.0.contains_key(name) {
            return;
        }
        let told_created = created && self.has_power();
        let one = Incarnation { create_acknowledged: told_created, ..Incarnation::default() };
        self.ledger.0.entry(name).or_default().push(one);
    }

    fn delete(&mut self, run: &BrokerRun, name: &'static str) {
        self.incarnation(name).1.delete_attempted = true;
        let topic = TopicRef::Name(TopicName::new(name).unwrap());
        let deleted = only(run.broker.metadata.delete_topics(vec![topic])).is_ok();
        run.broker.background.apply_image();
        let told_deleted = deleted && self.has_power();
        self.incarnation(name).1.delete_acknowledged = told_deleted;
    }

    async fn send(&mut self, run: &BrokerRun, topic: &'static str, count: usize) {
        for _ in 0..count {
            let timestamp = BEGIN.get();
            let (incarnation, one) = self.incarnation(topic);
            let number = one.records_sent;
            let acknowledged_before = one.acknowledged.len();
            one.records_sent += 1;
            let value = value(topic, incarnation, number);
            // The sequence is the attempt number; failed batches are not retried.
            let record = record(topic, &value, number, timestamp);
            let sent = run.send(topic, 0, Acks::All, &record).await;
            let has_power = self.has_power();
            if let (Ok(appended), true) = (sent, has_power) {
                let one = self.incarnation(topic).1;
                one.acknowledged.insert(appended.base_offset.get(), value);
                assert!(one.acknowledged.len() > acknowledged_before, "an offset was given twice");
            }
        }
    }

    async fn delete_records(&mut self, run: &BrokerRun, topic: &'static str, before: i64) {
        self.incarnation(topic).1.log_start_attempted = before;
        let request = DeleteRecords { partition: run.find(topic, 0), before: Offset::new(before) };
        let deleted =
            only(run.broker.data_plane.delete_records(vec![request], LONG_TIMEOUT).finish().await);
        if deleted.is_ok() && self.has_power() {
            self.incarnation(topic).1.log_start_acknowledged = before;
        }
    }

    /// Runs retention, file removal and checkpoints.
    fn run_housekeeping(&mut self, run: &BrokerRun) {
        for topic in ["expiring", "expired"] {
            let one = self.incarnation(topic).1;
            one.log_start_attempted = one.records_sent as i64;
        }
        self.clock.advance_ms(RETENTION_CHECK_MS);
        run.broker.background.run_due_jobs();
    }
}
