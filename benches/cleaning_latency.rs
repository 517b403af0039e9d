//! The cleaner's effect on produce latency: round trips at a fixed rate, alternately without the
//! cleaner and while it compacts 1 GiB of 100-byte records with one distinct key per ten records.
//!
//! ```text
//! cargo bench --bench cleaning_latency -- --mib 1024 --rounds 3 --durability fsync
//! ```
//!
//! A request is due every millisecond regardless of earlier responses, and its latency counts from
//! that time. A single disk stall of 100 ms determines the p99 of its round, with or without the
//! cleaner. The last lines therefore report the median ratio over the rounds, the same ratio for
//! two runs without the cleaner (the machine's noise), and the percentiles of all requests.
#![allow(
    missing_docs,
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark panics, prints, and uses real files, threads and clocks"
)]

use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Parser;
use highwater_env::{Random, SeededRandom};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_test_support as support;
use highwater_types::Timestamp;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, IncrementalAlterConfigsRequest, ProduceRequest,
};
use kafka_protocol::protocol::StrBytes;

use self::support::raw::{self, Connection};

const TIMEOUT: Duration = Duration::from_secs(120);
const RECORD_BYTES: usize = 100;
const KEY_BYTES: usize = 16;
const RECORDS_PER_KEY: u64 = 10;
const BATCH_RECORDS: usize = 1_000;
/// Produce requests per second, and the records in each.
const RATE: u32 = 1_000;
const BURST: usize = 20;
const NOT_CLEANED_YET: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "134217728"),
    ("min.cleanable.dirty.ratio", "1.0"),
    // Keeps the files of one round from being deleted during a later measurement.
    ("file.delete.delay.ms", "86400000"),
];

#[derive(Parser)]
struct Options {
    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,
    #[arg(long, default_value = support::process::binary())]
    binary: PathBuf,
    /// Parent of the broker's temporary data directory.
    #[arg(long, default_value = ".")]
    directory: PathBuf,
    #[arg(long, default_value = "fsync")]
    durability: String,
    #[arg(long, default_value_t = 1024)]
    mib: u64,
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Pause before each comparison. The filled log releases its preallocated space within 20 s,
    /// which can stall a disk mounted with `discard` and distort either measurement.
    #[arg(long, default_value_t = 25)]
    rest_seconds: u64,
}

fn main() -> io::Result<()> {
    let options = Options::parse();
    let directory = tempfile::tempdir_in(&options.directory)?;
    let broker = Broker::start(&options, directory.path())?;
    let mut connection = broker.connect()?;
    create(&mut connection, "probe", &[])?;
    let mut ratios = Vec::new();
    let mut noise = Vec::new();
    let mut all_alone = Load::default();
    let mut all_cleaning = Load::default();
    for round in 0..options.rounds {
        let topic = format!("compacted-{round}");
        create(&mut connection, &topic, &NOT_CLEANED_YET)?;
        fill(&mut connection, &topic, options.mib << 20)?;
        thread::sleep(Duration::from_secs(options.rest_seconds));
        let before = Load::alone(&broker)?;
        let alone = Load::alone(&broker)?;
        let cpu = broker.cpu()?;
        let started = Instant::now();
        let cleaning = Load::during(&broker, || {
            set(&mut connection, &topic, "min.cleanable.dirty.ratio", "0.0")?;
            wait_until_cleaned(directory.path(), &topic)
        })?;
        let took = started.elapsed().as_secs_f64();
        let cpu = broker.cpu()? - cpu;
        let ratio = cleaning.millis(99) / alone.millis(99);
        println!(
            "round {round}: {} MiB cleaned in {took:.2} s, broker CPU {cpu:.2} s",
            options.mib
        );
        println!(
            "round {round}: alone {alone}; while it cleans {cleaning}; p99 {ratio:.2} times as high"
        );
        ratios.push(ratio);
        noise.push(alone.millis(99) / before.millis(99));
        all_alone.add(alone);
        all_cleaning.add(cleaning);
    }
    if options.rounds > 0 {
        println!("p99 while it cleans, by p99 alone: {}", median(ratios));
        println!("p99 alone, by p99 alone just before: {}", median(noise));
        println!("all rounds: alone {all_alone}; while it cleans {all_cleaning}");
    }
    Ok(())
}

fn median(mut ratios: Vec<f64>) -> String {
    ratios.sort_by(f64::total_cmp);
    format!("{:.2} in the median of {ratios:.2?}", ratios[ratios.len() / 2])
}

/// The broker process under test.
struct Broker {
    process: Child,
    address: String,
    metrics: String,
}

impl Broker {
    fn start(options: &Options, directory: &Path) -> io::Result<Self> {
        let [address, metrics] = [free_address()?, free_address()?];
        let settings = [
            "log.cleaner.backoff.ms=0".to_owned(),
            format!("highwater.http.listen={metrics}"),
            format!("highwater.durability={}", options.durability),
        ];
        let process = Command::new(&options.binary)
            .arg("--data-dir")
            .arg(directory)
            .args(["--listen", &address])
            .args(settings.iter().flat_map(|setting| ["--set", setting]))
            .env("RUST_LOG", "warn")
            .stdout(Stdio::null())
            .spawn()?;
        let broker = Self { process, address, metrics };
        let end = Instant::now() + TIMEOUT;
        while TcpStream::connect(&broker.address).is_err() {
            assert!(Instant::now() < end, "no broker on {}", broker.address);
            thread::sleep(Duration::from_millis(5));
        }
        Ok(broker)
    }

    fn connect(&self) -> io::Result<Connection> {
        Connection::open(&self.address, TIMEOUT)
    }

    fn metric(&self, name: &str) -> io::Result<f64> {
        let mut stream = TcpStream::connect(&self.metrics)?;
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        line.ok_or_else(|| io::Error::other(format!("no metric {name}")))
    }

    /// Seconds of CPU so far.
    fn cpu(&self) -> io::Result<f64> {
        self.metric("process_cpu_seconds_total")
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Watches the checkpoint file, because requests to the broker would add load.
fn wait_until_cleaned(directory: &Path, topic: &str) -> io::Result<()> {
    let end = Instant::now() + TIMEOUT;
    while !fs::read_to_string(directory.join("cleaner-offset-checkpoint"))
        .is_ok_and(|cleaned| cleaned.contains(topic))
    {
        if Instant::now() > end {
            return Err(io::Error::other(format!("{topic} is not cleaned after {TIMEOUT:?}")));
        }
        thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

fn free_address() -> io::Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn create(connection: &mut Connection, name: &str, configs: &[(&str, &str)]) -> io::Result<()> {
    let config = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let topic = CreatableTopic::default()
        .with_name(text(name).into())
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(configs.iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    expect_none(connection.call(5, &request)?.topics[0].error_code, "CreateTopics")
}

fn set(connection: &mut Connection, topic: &str, key: &str, value: &str) -> io::Result<()> {
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_config_operation(0)
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    expect_none(connection.call(1, &request)?.responses[0].error_code, "IncrementalAlterConfigs")
}

fn expect_none(code: i16, of: &str) -> io::Result<()> {
    if code == 0 { Ok(()) } else { Err(io::Error::other(format!("{of}: error {code}"))) }
}

fn produce(topic: &str, batch: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(0).with_records(Some(batch));
    let topic =
        TopicProduceData::default().with_name(text(topic).into()).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![topic])
}

/// Builds a batch whose keys are drawn from `0..keys`, or are null.
fn batch(random: &SeededRandom, records: usize, keys: Option<u64>) -> Bytes {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let now = Timestamp::new(now.unwrap_or_default().as_millis() as i64);
    let mut builder = BatchBuilder::new(BatchTemplate::default());
    for _ in 0..records {
        let key = keys.map(|keys| format!("{:0KEY_BYTES$}", random.next_u64() % keys));
        let mut value = [0; RECORD_BYTES - KEY_BYTES];
        value.chunks_mut(8).for_each(|word| {
            word.copy_from_slice(&random.next_u64().to_le_bytes()[..word.len()]);
        });
        builder.append(now, key.as_ref().map(String::as_bytes), Some(&value));
    }
    Bytes::from(builder.build().expect("a small batch"))
}

fn fill(connection: &mut Connection, topic: &str, bytes: u64) -> io::Result<()> {
    let random = SeededRandom::new(1);
    let keys = bytes / RECORD_BYTES as u64 / RECORDS_PER_KEY;
    for _ in 0..bytes / (RECORD_BYTES * BATCH_RECORDS) as u64 {
        let request = produce(topic, batch(&random, BATCH_RECORDS, Some(keys)));
        let response = connection.call(9, &request)?;
        expect_none(response.responses[0].partition_responses[0].error_code, "Produce")?;
    }
    Ok(())
}

/// Latencies of requests sent at a fixed rate, in ascending order.
#[derive(Default)]
struct Load(Vec<Duration>);

impl Load {
    /// Measures without the cleaner, for about as long as a compaction takes.
    fn alone(broker: &Broker) -> io::Result<Self> {
        Self::during(broker, || {
            thread::sleep(Duration::from_secs(10));
            Ok(())
        })
    }

    /// Measures while `work` runs.
    fn during(broker: &Broker, work: impl FnOnce() -> io::Result<()>) -> io::Result<Self> {
        let mut stream = TcpStream::connect(&broker.address)?;
        stream.set_nodelay(true)?;
        let mut responses = stream.try_clone()?;
        let over = Arc::new(AtomicBool::new(false));
        let (due_sender, due_times) = mpsc::channel::<Instant>();
        let reader = thread::spawn(move || -> io::Result<Vec<Duration>> {
            let mut times = Vec::new();
            for due in due_times {
                let mut length = [0; 4];
                responses.read_exact(&mut length)?;
                let mut response = vec![0; u32::from_be_bytes(length) as usize];
                responses.read_exact(&mut response)?;
                times.push(due.elapsed());
            }
            Ok(times)
        });
        let sender = thread::spawn({
            let over = Arc::clone(&over);
            let frame = raw::frame(9, &produce("probe", batch(&SeededRandom::new(2), BURST, None)));
            move || -> io::Result<()> {
                let started = Instant::now();
                for number in 0.. {
                    if over.load(Ordering::Relaxed) {
                        break;
                    }
                    let due = started + Duration::from_secs(1) * number / RATE;
                    thread::sleep(due.saturating_duration_since(Instant::now()));
                    due_sender.send(due).map_err(io::Error::other)?;
                    stream.write_all(&frame)?;
                }
                Ok(())
            }
        });
        let worked = work();
        over.store(true, Ordering::Relaxed);
        sender.join().expect("no panic")?;
        let mut times = reader.join().expect("no panic")?;
        worked?;
        times.sort_unstable();
        Ok(Self(times))
    }

    fn add(&mut self, other: Self) {
        self.0.extend(other.0);
        self.0.sort_unstable();
    }

    fn millis(&self, percentile: usize) -> f64 {
        self.0[self.0.len() * percentile / 100].as_secs_f64() * 1e3
    }
}

impl std::fmt::Display for Load {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [p50, p90, p99] = [50, 90, 99].map(|percentile| self.millis(percentile));
        write!(f, "p50 {p50:.2}, p90 {p90:.2}, p99 {p99:.2} ms of {} requests", self.0.len())
    }
}
