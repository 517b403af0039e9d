//! Idempotent producers that run while the cluster is disturbed, with several batches in flight,
//! so that every step of a handover or a summary meets a write. They have topics and oracles of
//! their own: each record is there once, in order, and at the offset that was acknowledged, and no
//! broker reports a log start or end offset below one that was reported before.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use highwater_env::SeededRandom;
use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::messages::ProduceRequest;

use super::brokers::{Directory, Recipient};
use super::links::Outside;
use crate::client::data::{self, EARLIEST, Isolation, LATEST};
use crate::client::{TopicPartition, admin, check, messages};
use crate::node::START_TIME;
use crate::support::raw::Connection;
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, encode};
use crate::support::simulated_disk::below;
use crate::trace;
use crate::world::World;

const TOPIC: &str = "background";
/// Its producer also deletes records.
const TRIMMED: TopicPartition = TopicPartition { topic: TOPIC, index: 0 };
pub const PLAIN: TopicPartition = TopicPartition { topic: TOPIC, index: 1 };
/// The records at even offsets have the same key.
pub const COMPACTED: TopicPartition = TopicPartition { topic: "background-compacted", index: 0 };
/// Each has one producer.
pub const PARTITIONS: [TopicPartition; 3] = [TRIMMED, PLAIN, COMPACTED];

const IN_FLIGHT_MAX: usize = 4;
/// A broker recognizes the retries of this many batches.
const RECENT_BATCHES: i64 = 5;
/// A round follows after this time of the network, or after `PAUSE_MAX` of real time.
const PAUSE_MS: i64 = 2_000;
const PAUSE_MAX: Duration = Duration::from_millis(80);
/// After this real time the client gives up its connection, and retries elsewhere.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(300);

pub struct Writers {
    pub is_paused: Arc<AtomicBool>,
    is_stopped: Arc<AtomicBool>,
    /// Each returns the offsets that its partition must have.
    threads: Vec<JoinHandle<Range<i64>>>,
}

struct Writer {
    at: TopicPartition,
    random: SeededRandom,
    outside: Arc<Outside>,
    /// The end of the acknowledged records. A record's offset is also its sequence number and its
    /// value.
    log_end: i64,
    sent_end: i64,
    /// The broker that has acknowledged the last record.
    last_leader: Option<SocketAddr>,
    /// The highest offset in a DeleteRecords request.
    deleted_below: i64,
}

pub fn start(world: &mut World, seed: u64) {
    for (topic, count, policy) in [(TOPIC, 2, "delete"), (COMPACTED.topic, 1, "compact")] {
        let configs = admin::configs(&[
            ("internal.segment.bytes", "600"),
            ("retention.ms", "-1"),
            ("cleanup.policy", policy),
        ]);
        admin::create_topic(&mut world.node, topic, count, &configs).unwrap();
    }
    let brokers = world.node.brokers();
    let is_paused = Arc::new(AtomicBool::new(false));
    let is_stopped = Arc::new(AtomicBool::new(false));
    let spawn = |(at, number): (TopicPartition, u64)| {
        brokers.outside.audit.promise(at, 0..0);
        let writer = Writer {
            at,
            random: SeededRandom::new(seed + number),
            outside: Arc::clone(&brokers.outside),
            log_end: 0,
            sent_end: 0,
            last_leader: None,
            deleted_below: 0,
        };
        let directory = brokers.directory.clone();
        let is_paused = Arc::clone(&is_paused);
        let is_stopped = Arc::clone(&is_stopped);
        thread::spawn(move || writer.run(&directory, &is_paused, &is_stopped))
    };
    let threads = PARTITIONS.into_iter().zip(0..).map(spawn).collect();
    brokers.writers = Some(Writers { is_paused, is_stopped, threads });
}

/// Checks and deletes their topics. Needs a cluster without faults.
pub fn remove(world: &mut World) {
    stop_and_check(world);
    world.node.brokers().outside.audit.promises.lock().clear();
    for topic in [TOPIC, COMPACTED.topic] {
        admin::delete_topic(&mut world.node, topic).unwrap();
    }
}

/// Needs a cluster without faults.
pub fn stop_and_check(world: &mut World) {
    let acknowledged = world.node.brokers().writers.take().unwrap().stop();
    for (at, offsets) in PARTITIONS.into_iter().zip(acknowledged) {
        let read =
            |world: &mut World| messages::read(&mut world.node, at, 0, Isolation::ReadCommitted);
        let Some(stored) = world.request(("Fetch", at), read) else { continue };
        for message in &stored {
            assert_eq!(message.value, Some(message.offset.to_string()), "a record of {at:?}");
        }
        let must_stay =
            |offset: &i64| offsets.contains(offset) && (at != COMPACTED || offset % 2 == 1);
        let kept = stored.iter().map(|message| message.offset).filter(must_stay);
        assert!(
            kept.eq(offsets.clone().filter(must_stay)),
            "{at:?} has lost some of the records {offsets:?}"
        );
    }
}

impl Writers {
    fn stop(&mut self) -> Vec<Range<i64>> {
        self.is_stopped.store(true, Ordering::Release);
        self.threads.drain(..).map(|thread| thread.join().unwrap_or_default()).collect()
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Writer {
    fn run(
        mut self,
        directory: &Directory,
        is_paused: &AtomicBool,
        is_stopped: &AtomicBool,
    ) -> Range<i64> {
        while !is_stopped.load(Ordering::Acquire) {
            if self.outside.gates.is_disturbed() && !is_paused.load(Ordering::Acquire) {
                // The next round sends again whatever was not acknowledged.
                drop(self.send_round(directory));
            }
            self.outside.gates.wait(PAUSE_MS, PAUSE_MAX);
        }
        self.deleted_below..self.log_end
    }

    fn send_round(&mut self, directory: &Directory) -> io::Result<()> {
        let Some(leader) = directory.choose(Recipient::Leader(self.at), &self.random) else {
            return Ok(());
        };
        let address = leader.addresses[0];
        let mut connection = leader.connect(0, REQUEST_TIMEOUT)?;
        drop(leader);
        let promised = self.outside.audit.promises.lock()[&self.at].clone();
        match below(&self.random, 6) {
            0 => {
                let end = self.list_offset(&mut connection, LATEST, promised.end)?;
                self.outside.audit.promise(self.at, 0..end);
                Ok(())
            }
            1 | 2 if self.at == TRIMMED => {
                self.list_offset(&mut connection, EARLIEST, promised.start)?;
                self.delete_records(&mut connection)
            }
            _ => self.produce(&mut connection, address),
        }
    }

    /// A new leader first gets the recent batches again, as if their responses had been lost.
    fn produce(&mut self, connection: &mut Connection, leader: SocketAddr) -> io::Result<()> {
        let oldest_retry = (self.sent_end - RECENT_BATCHES).max(self.deleted_below);
        let first = if self.last_leader == Some(leader) { self.log_end } else { oldest_retry };
        let numbers = first..=self.log_end + below(&self.random, IN_FLIGHT_MAX) as i64;
        self.sent_end = self.sent_end.max(numbers.end() + 1);
        numbers.clone().try_for_each(|number| connection.send(9, &self.request(number)))?;
        for number in numbers {
            let mut response = connection.receive::<ProduceRequest>(9)?;
            let result = response.responses.remove(0).partition_responses.remove(0);
            self.expect_success(result.error_code)?;
            assert_eq!(result.base_offset, number, "{:?}: the offset of a record", self.at);
            trace::cover("batches acknowledged beside the operations");
            self.log_end = self.log_end.max(number + 1);
            self.outside.audit.promise(self.at, 0..self.log_end);
        }
        self.last_leader = Some(leader);
        Ok(())
    }

    fn list_offset(
        &self,
        connection: &mut Connection,
        timestamp: i64,
        min: i64,
    ) -> io::Result<i64> {
        let request = data::list_offsets_request(self.at.topic, self.at.index, timestamp);
        let listed = connection.call(7, &request)?.topics.remove(0).partitions.remove(0);
        self.expect_success(listed.error_code)?;
        assert!(listed.offset >= min, "{:?}: {listed:?} after a broker reported {min}", self.at);
        Ok(listed.offset)
    }

    fn delete_records(&mut self, connection: &mut Connection) -> io::Result<()> {
        self.deleted_below = self.log_end.min(self.deleted_below + 2);
        let request = data::delete_records_request(self.at, self.deleted_below);
        self.expect_success(connection.call(2, &request)?.topics[0].partitions[0].error_code)?;
        self.outside.audit.promise(self.at, self.deleted_below..self.deleted_below);
        Ok(())
    }

    /// Only a retriable error may end a round.
    fn expect_success(&self, error_code: i16) -> io::Result<()> {
        check(error_code).map_err(|failure| {
            assert!(failure.is_retriable(), "{:?} at {}: {failure:?}", self.at, self.log_end);
            io::ErrorKind::Other.into()
        })
    }

    fn request(&self, number: i64) -> ProduceRequest {
        let template = BatchTemplate {
            producer_id: ProducerId::new(1 << 40),
            producer_epoch: ProducerEpoch::new(0),
            base_sequence: number as i32,
            ..BatchTemplate::default()
        };
        // A broker expires a producer by the timestamp of its last record.
        let timestamp = START_TIME.get();
        let key = Some((number % 2 * number).to_string().into_bytes());
        let batch = encode(&[Message { timestamp, key, ..Message::new(number) }], template);
        produce_batch(self.at.topic, self.at.index, batch)
    }
}
