//! Idempotent producers that run while the cluster is disturbed, with several batches in flight,
//! so that every step of a handover or a summary meets a write. They have a topic and oracles of
//! their own: each record is there once, in order, and at the offset that was acknowledged, and no
//! broker reports a log start or end offset below an acknowledged one.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use highwater::env::SeededRandom;
use highwater::log::builder::BatchTemplate;
use highwater::types::{ProducerEpoch, ProducerId};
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

pub const TOPIC: &str = "background";
/// Each has one producer.
pub const PARTITIONS: usize = 3;

/// Its producer also deletes records.
const TRIMMED_PARTITION: i32 = 0;
const IN_FLIGHT_MAX: usize = 4;
/// A round follows after this time of the network, or after `PAUSE_MAX` of real time.
const PAUSE_MS: i64 = 2_000;
const PAUSE_MAX: Duration = Duration::from_millis(80);
/// After this real time the client gives up its connection, and retries elsewhere.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(300);

pub struct Writers {
    is_stopped: Arc<AtomicBool>,
    /// Each returns the offsets that its partition must have.
    threads: Vec<JoinHandle<Range<i64>>>,
}

struct Writer {
    at: TopicPartition,
    random: SeededRandom,
    /// The acknowledged bounds. A record's offset is also its sequence number and its value.
    log_start: i64,
    log_end: i64,
    /// The highest offset in a DeleteRecords request.
    deleted_below: i64,
}

pub fn start(world: &mut World, seed: u64) {
    let configs = admin::configs(&[("internal.segment.bytes", "600"), ("retention.ms", "-1")]);
    admin::create_topic(&mut world.node, TOPIC, PARTITIONS, &configs).unwrap();
    let brokers = world.node.brokers();
    let is_stopped = Arc::new(AtomicBool::new(false));
    let spawn = |index: i32| {
        let at = TopicPartition { topic: TOPIC, index };
        let random = SeededRandom::new(seed + index as u64);
        let writer = Writer { at, random, log_start: 0, log_end: 0, deleted_below: 0 };
        let directory = brokers.directory.clone();
        let outside = Arc::clone(&brokers.outside);
        let is_stopped = Arc::clone(&is_stopped);
        thread::spawn(move || writer.run(&directory, &outside, &is_stopped))
    };
    let threads = (0..PARTITIONS as i32).map(spawn).collect();
    brokers.writers = Some(Writers { is_stopped, threads });
}

/// Needs a cluster without faults.
pub fn stop_and_check(world: &mut World) {
    let acknowledged = world.node.brokers().writers.take().unwrap().stop();
    for (index, offsets) in (0..).zip(acknowledged) {
        let at = TopicPartition { topic: TOPIC, index };
        let read =
            |world: &mut World| messages::read(&mut world.node, at, 0, Isolation::ReadCommitted);
        let Some(stored) = world.request(("Fetch", at), read) else { continue };
        for message in &stored {
            assert_eq!(message.value, Some(message.offset.to_string()), "a record of {at:?}");
        }
        let kept =
            stored.iter().map(|message| message.offset).filter(|offset| offsets.contains(offset));
        assert!(kept.eq(offsets.clone()), "{at:?} has lost some of the records {offsets:?}");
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
        outside: &Outside,
        is_stopped: &AtomicBool,
    ) -> Range<i64> {
        while !is_stopped.load(Ordering::Acquire) {
            if outside.gates.is_disturbed() {
                // The next round sends again whatever was not acknowledged.
                drop(self.send_round(directory));
            }
            outside.gates.wait(PAUSE_MS, PAUSE_MAX);
        }
        self.deleted_below..self.log_end
    }

    fn send_round(&mut self, directory: &Directory) -> io::Result<()> {
        let Some(leader) = directory.choose(Recipient::Leader(self.at), &self.random) else {
            return Ok(());
        };
        let mut connection = leader.connect(0, REQUEST_TIMEOUT)?;
        drop(leader);
        match below(&self.random, 6) {
            0 => self.check_bound(&mut connection, LATEST, self.log_end),
            1 | 2 if self.at.index == TRIMMED_PARTITION => {
                self.check_bound(&mut connection, EARLIEST, self.log_start)?;
                self.delete_records(&mut connection)
            }
            _ => self.produce(&mut connection),
        }
    }

    fn produce(&mut self, connection: &mut Connection) -> io::Result<()> {
        let numbers = self.log_end..=self.log_end + below(&self.random, IN_FLIGHT_MAX) as i64;
        numbers.clone().try_for_each(|number| connection.send(9, &self.request(number)))?;
        for number in numbers {
            let mut response = connection.receive::<ProduceRequest>(9)?;
            let result = response.responses.remove(0).partition_responses.remove(0);
            self.expect_success(result.error_code)?;
            assert_eq!(result.base_offset, number, "{:?}: the offset of a record", self.at);
            trace::cover("batches acknowledged beside the operations");
            self.log_end += 1;
        }
        Ok(())
    }

    fn check_bound(&self, connection: &mut Connection, timestamp: i64, min: i64) -> io::Result<()> {
        let request = data::list_offsets_request(TOPIC, self.at.index, timestamp);
        let listed = connection.call(7, &request)?.topics.remove(0).partitions.remove(0);
        self.expect_success(listed.error_code)?;
        assert!(listed.offset >= min, "{:?}: {listed:?} after {min} was acknowledged", self.at);
        Ok(())
    }

    fn delete_records(&mut self, connection: &mut Connection) -> io::Result<()> {
        self.deleted_below = self.log_end.min(self.deleted_below + 2);
        let request = data::delete_records_request(self.at, self.deleted_below);
        self.expect_success(connection.call(2, &request)?.topics[0].partitions[0].error_code)?;
        self.log_start = self.deleted_below;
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
        let message = Message { timestamp: START_TIME.get(), ..Message::new(number) };
        let batch = encode(&[message], template);
        produce_batch(TOPIC, self.at.index, batch)
    }
}
