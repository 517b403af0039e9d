//! Two hundred clients that overload a broker, many of them misbehaving.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_env::{Random, SeededRandom};
use kafka_protocol::protocol::StrBytes;
use rdkafka::ClientContext;
use rdkafka::Message;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{
    BaseProducer, BaseRecord, DefaultProducerContext, Producer, ProducerContext, ThreadedProducer,
};

use super::PARTITIONS;
use super::ledger::{Ledger, TO_BE_ABORTED, digest};
use crate::harness::{TIMEOUT, config};
use crate::support::raw::{self, Connection};
use crate::support::requests::{fetch_request, produce_request};

const IDEMPOTENT: usize = 60;
const TRANSACTIONAL: usize = 20;
/// Clients that send batches just below the default maximum of 1 MiB.
const LARGE: usize = 40;
const LARGE_BYTES: usize = 1_000_000;
const SLOW_READERS: usize = 30;
const READ_NOTHING: usize = 30;
const BYTE_A_SECOND: usize = 20;

const CODECS: [&str; 4] = ["none", "lz4", "zstd", "snappy"];
/// Error codes that a client retries. Any other code fails the test.
const RETRIABLE: [i16; 4] = [5, 6, 7, 56];

/// The running client threads.
pub(crate) struct Clients {
    threads: Vec<JoinHandle<()>>,
    shared: Arc<Shared>,
}

struct Shared {
    address: String,
    topic: String,
    ledger: Arc<Ledger>,
    stopping: AtomicBool,
    retriable_errors: AtomicU64,
    disconnected: AtomicU64,
}

type Client = fn(&Shared, usize);

impl Clients {
    pub(crate) fn start(address: &str, topic: &str, ledger: &Arc<Ledger>) -> Self {
        let all: [(Client, usize); 6] = [
            (idempotent, IDEMPOTENT),
            (transactional, TRANSACTIONAL),
            (large, LARGE),
            (slow_reader, SLOW_READERS),
            (reads_nothing, READ_NOTHING),
            (byte_a_second, BYTE_A_SECOND),
        ];
        Self::start_some(address, topic, ledger, &all)
    }

    /// Starts only the stalled clients, which read nothing or send one byte a second.
    pub(crate) fn start_stalled(address: &str, topic: &str) -> Self {
        let silent: [(Client, usize); 2] = [(reads_nothing, 100), (byte_a_second, 100)];
        Self::start_some(address, topic, &Arc::default(), &silent)
    }

    fn start_some(
        address: &str,
        topic: &str,
        ledger: &Arc<Ledger>,
        kinds: &[(Client, usize)],
    ) -> Self {
        let shared = Arc::new(Shared {
            address: address.to_owned(),
            topic: topic.to_owned(),
            ledger: Arc::clone(ledger),
            stopping: AtomicBool::new(false),
            retriable_errors: AtomicU64::new(0),
            disconnected: AtomicU64::new(0),
        });
        let mut threads = Vec::new();
        for (client, count) in kinds.iter().copied() {
            for number in 0..count {
                let shared = Arc::clone(&shared);
                threads.push(std::thread::spawn(move || client(&shared, number)));
            }
        }
        Self { threads, shared }
    }

    /// Stops all clients and returns a summary of their retries.
    pub(crate) fn stop(mut self) -> String {
        self.shared.stopping.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("no client panicked"));
        let count = |of: &AtomicU64| of.load(Ordering::Relaxed);
        format!(
            "{} retriable errors, {} connections opened",
            count(&self.shared.retriable_errors),
            count(&self.shared.disconnected),
        )
    }
}

/// The clients of a failed test must not load the next one.
impl Drop for Clients {
    fn drop(&mut self) {
        self.shared.stopping.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Connects with short timeouts, so that the thread notices when it must stop.
    fn connect(&self) -> Option<TcpStream> {
        let stream = TcpStream::connect(&self.address).ok()?;
        stream.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        stream.set_write_timeout(Some(Duration::from_millis(200))).unwrap();
        Some(stream)
    }

    fn pause(&self, time: Duration) {
        let end = Instant::now() + time;
        while !self.is_stopping() && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Returns incompressible bytes.
fn noise(random: &SeededRandom, len: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        bytes.extend_from_slice(&random.next_u64().to_le_bytes());
    }
    bytes.truncate(len);
    bytes
}

/// Enters acknowledged records in the ledger.
struct Writes(Arc<Ledger>);

impl ClientContext for Writes {}

impl ProducerContext for Writes {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Ok(message) = result {
            let value = message.payload().unwrap_or_default();
            self.0.acknowledge(message.partition(), message.offset(), digest(value));
        }
    }
}

/// librdkafka with idempotence; values of a few bytes to 60 KiB.
fn idempotent(shared: &Shared, number: usize) {
    let random = SeededRandom::new(number as u64);
    let producer: BaseProducer<Writes> = config(&shared.address)
        .set("enable.idempotence", "true")
        .set("compression.type", CODECS[number % CODECS.len()])
        .set("linger.ms", "20")
        .set("queue.buffering.max.kbytes", "2048")
        .set("message.timeout.ms", "300000")
        .create_with_context(Writes(Arc::clone(&shared.ledger)))
        .expect("a producer");
    while !shared.is_stopping() {
        let len = 10 + (random.next_u64() % 60_000) as usize;
        let mut value = noise(&random, len / 2);
        value.resize(len, number as u8);
        let partition = (random.next_u64() % PARTITIONS as u64) as i32;
        let record: BaseRecord<'_, (), _> =
            BaseRecord::to(&shared.topic).partition(partition).payload(&value);
        match producer.send(record) {
            Ok(()) => producer.poll(Duration::ZERO),
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                producer.poll(Duration::from_millis(100))
            }
            Err((error, _)) => panic!("producer {number}: {error}"),
        };
    }
    producer.flush(5 * TIMEOUT).expect("the records in flight are acknowledged");
}

/// Transactions of a few records each; one in four is aborted.
fn transactional(shared: &Shared, number: usize) {
    let random = SeededRandom::new(1_000 + number as u64);
    // An abort waits for all delivery reports, so this producer needs a polling thread.
    let producer: ThreadedProducer<DefaultProducerContext> = config(&shared.address)
        .set("transactional.id", format!("{}-{number}", shared.topic))
        .set("transaction.timeout.ms", "600000")
        .create()
        .expect("a producer");
    until_done("init", || producer.init_transactions(TIMEOUT));
    while !shared.is_stopping() {
        producer.begin_transaction().expect("begun");
        let aborted = random.next_u64().is_multiple_of(4);
        for _ in 0..5 {
            let mut value = if aborted { TO_BE_ABORTED.to_vec() } else { b"committed".to_vec() };
            value.extend_from_slice(&noise(&random, 2_000));
            let partition = (random.next_u64() % PARTITIONS as u64) as i32;
            let record: BaseRecord<'_, (), _> =
                BaseRecord::to(&shared.topic).partition(partition).payload(&value);
            producer
                .send(record)
                .map_err(|(error, _)| error)
                .expect("space in the producer's queue");
        }
        if aborted {
            until_done("abort", || producer.abort_transaction(TIMEOUT));
        } else {
            until_done("commit", || producer.commit_transaction(TIMEOUT));
        }
    }
}

/// Retries while librdkafka reports the error as retriable.
fn until_done(what: &str, step: impl Fn() -> Result<(), KafkaError>) {
    let end = Instant::now() + 5 * TIMEOUT;
    loop {
        match step() {
            Ok(()) => return,
            Err(KafkaError::Transaction(error)) if error.is_retriable() && Instant::now() < end => {
            }
            Err(KafkaError::Flush(_)) if Instant::now() < end => {}
            Err(error) => panic!("{what}: {error}"),
        }
    }
}

/// Sends large batches one at a time. Each gets a response, or its connection is closed.
fn large(shared: &Shared, number: usize) {
    let random = SeededRandom::new(2_000 + number as u64);
    while !shared.is_stopping() {
        let Ok(mut connection) = Connection::open(&shared.address, TIMEOUT) else { continue };
        shared.disconnected.fetch_add(1, Ordering::Relaxed);
        while !shared.is_stopping() {
            let value = Bytes::from(noise(&random, LARGE_BYTES));
            let partition = number as i32;
            let digest = digest(&value);
            let request = produce_request(&shared.topic, partition, value);
            // The batch may have been appended, but it was not acknowledged.
            let Ok(response) = connection.call(9, &request) else { break };
            let result = &response.responses[0].partition_responses[0];
            match result.error_code {
                0 => shared.ledger.acknowledge(partition, result.base_offset, digest),
                code if RETRIABLE.contains(&code) => {
                    shared.retriable_errors.fetch_add(1, Ordering::Relaxed);
                }
                code => panic!("error {code}"),
            }
        }
    }
}

/// Fetches 50 MiB and reads the response at 100 KiB a second.
fn slow_reader(shared: &Shared, _number: usize) {
    let request = raw::frame(12, &fetch_request(&shared.topic, PARTITIONS));
    let mut buffer = vec![0; 10_000];
    while !shared.is_stopping() {
        let Some(mut stream) = shared.connect() else { continue };
        if stream.write_all(&request).is_err() {
            continue;
        }
        while !shared.is_stopping() {
            match stream.read(&mut buffer) {
                Ok(0) => break,
                Ok(_) => shared.pause(Duration::from_millis(100)),
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(_) => break,
            }
        }
        shared.disconnected.fetch_add(1, Ordering::Relaxed);
    }
}

/// Pipelines fetches until the broker stops reading them, and never reads a response.
fn reads_nothing(shared: &Shared, _number: usize) {
    let request = raw::frame(12, &fetch_request(&shared.topic, PARTITIONS));
    let Some(mut stream) = shared.connect() else { return };
    while !shared.is_stopping() && stream.write_all(&request).is_ok() {}
    shared.pause(Duration::from_secs(86_400));
}

/// Sends a large request too slowly to ever complete it.
fn byte_a_second(shared: &Shared, number: usize) {
    let value = Bytes::from(vec![7; LARGE_BYTES]);
    let request = raw::frame(9, &produce_request(&shared.topic, number as i32 % PARTITIONS, value));
    let Some(mut stream) = shared.connect() else { return };
    for byte in &request {
        if shared.is_stopping() || stream.write_all(&[*byte]).is_err() {
            return;
        }
        shared.pause(Duration::from_secs(1));
    }
}

/// Deletes the topic of a finished round.
pub(crate) fn delete_topic(address: &str, topic: &str) {
    let mut connection = Connection::open(address, TIMEOUT).unwrap();
    let name = StrBytes::from_string(topic.to_owned()).into();
    let request = kafka_protocol::messages::DeleteTopicsRequest::default()
        .with_topic_names(vec![name])
        .with_timeout_ms(60_000);
    let response = connection.call(5, &request).unwrap();
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}
