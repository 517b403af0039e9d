//! Catch-up reads of a topic that exceeds the broker's caches, and tail reads of a growing topic.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::batches::{Batch, Codec, produce_request};
use crate::broker::{Meter, Target};
use crate::fetcher::{Fetcher, read_all};
use crate::open_loop::{precise_sleep, sleep_until};
use crate::raw;
use crate::report::Report;
use crate::wire::{Connection, accept};

const PARTITIONS: i32 = 4;
const TAIL_PARTITIONS: i32 = 6;
const SIZE: usize = 1024;
const WRITE_WITHIN: Duration = Duration::from_secs(60);
const READ_WITHIN: Duration = Duration::from_secs(120);
/// Records per millisecond, and the number of batches that carry them.
const TAIL_RECORDS: usize = 48;
const TAIL_BATCHES: u64 = 3;

#[derive(clap::Args)]
pub(crate) struct CatchUp {
    /// Readers, each of which reads everything.
    #[arg(long, value_delimiter = ',', default_value = "1,4")]
    readers: Vec<usize>,
    /// Size of the topic in MiB.
    #[arg(long, default_value_t = 1024)]
    mib: u64,
}

impl CatchUp {
    pub(crate) fn run(&self, target: &Target) -> io::Result<Report> {
        let load = raw::Load {
            size: SIZE,
            batch_bytes: 64 << 10,
            partitions: PARTITIONS,
            per_request: 1,
            connections: 2,
            in_flight: 5,
            codec: Codec::None,
            method: raw::Method::default(),
        };
        let written = load.write(target, WRITE_WITHIN, self.mib << 20)?;
        let mut report = Report::default();
        for readers in &self.readers {
            let read_before = target.bytes_read();
            let meter = Meter::start(target);
            let read = read_all(target, PARTITIONS, *readers, written.stored, READ_WITHIN)?;
            let usage = meter.stop();
            let gigabytes = read.iter().map(|reader| reader.bytes as f64 / 1e9).sum::<f64>();
            report = report
                .with(
                    format!("readers{readers}_broker_s_per_gb"),
                    usage.broker.as_secs_f64() / gigabytes,
                )
                .with(
                    format!("readers{readers}_gb_per_s"),
                    gigabytes / usage.elapsed.as_secs_f64(),
                );
            if let Some((before, after)) = read_before.zip(target.bytes_read()) {
                let ratio = (after - before) as f64 / 1e9 / gigabytes;
                report.add(format!("readers{readers}_read_per_sent"), ratio);
            }
        }
        Connection::open_buffered(&target.address)?.delete_topic(&target.topic)?;
        Ok(report.with("memory_mib", target.memory_mib()))
    }
}

#[derive(clap::Args)]
pub(crate) struct Tail {
    /// Readers of all partitions.
    #[arg(long, default_value_t = 1)]
    readers: usize,
}

impl Tail {
    /// Produces 48,000 records of 1 KiB a second. Every reader must receive all of them.
    pub(crate) fn run(&self, target: &Target, seconds: f64) -> io::Result<Report> {
        Connection::open_buffered(&target.address)?.create_topic(&target.topic, TAIL_PARTITIONS)?;
        let written = AtomicU64::new(0);
        let over = AtomicBool::new(false);
        let read = || {
            let mut fetcher = Fetcher::open(&target.address, &target.topic, TAIL_PARTITIONS)?;
            let mut limit = Instant::now() + READ_WITHIN;
            while !over.load(Ordering::Acquire) || fetcher.records < written.load(Ordering::Acquire)
            {
                fetcher.poll(|_, _| ())?;
                if !over.load(Ordering::Acquire) {
                    limit = Instant::now() + READ_WITHIN;
                }
                if Instant::now() > limit {
                    return Err(io::Error::other("a reader is missing records"));
                }
            }
            Ok(fetcher.bytes)
        };
        let (usage, bytes) = thread::scope(|scope| {
            let readers: Vec<_> = (0..self.readers).map(|_| scope.spawn(read)).collect();
            let meter = Meter::start(target);
            let records = produce_at_fixed_rate(target, Duration::from_secs_f64(seconds));
            let usage = meter.stop();
            written.store(*records.as_ref().unwrap_or(&0), Ordering::Release);
            over.store(true, Ordering::Release);
            let bytes = readers
                .into_iter()
                .map(|reader| reader.join().expect("a reader does not panic"))
                .sum::<io::Result<u64>>();
            records.and(bytes).map(|bytes| (usage, bytes))
        })?;
        Connection::open_buffered(&target.address)?.delete_topic(&target.topic)?;
        Ok(Report::default()
            .with("broker_cores", usage.broker_cores())
            .with("client_cores", usage.client_cores())
            .with("read_mb_per_s", bytes as f64 / 1e6 / usage.elapsed.as_secs_f64()))
    }
}

/// Sends three batches each millisecond on one connection. Returns the number of records.
fn produce_at_fixed_rate(target: &Target, time: Duration) -> io::Result<u64> {
    let batch = Batch::new(
        &crate::batches::ProducerFields::NON_IDEMPOTENT,
        TAIL_RECORDS / TAIL_BATCHES as usize,
        SIZE,
        Codec::None,
    )?;
    let requests: Vec<_> =
        (0..TAIL_PARTITIONS).map(|p| produce_request(&target.topic, &[p], &batch)).collect();
    let mut sender = Connection::open_buffered(&target.address)?;
    let mut receiver = sender.try_clone()?;
    let bursts = time.as_millis() as u64;
    thread::scope(|scope| {
        let responses = scope.spawn(move || {
            (0..bursts * TAIL_BATCHES).try_for_each(|_| accept(receiver.receive_frame()?))
        });
        precise_sleep();
        let started = Instant::now();
        let mut turn = requests.iter().cycle();
        for burst in 0..bursts {
            sleep_until(started + Duration::from_millis(burst));
            for request in turn.by_ref().take(TAIL_BATCHES as usize) {
                sender.send_bytes(request)?;
            }
        }
        responses.join().expect("the receiver does not panic")?;
        Ok(bursts * TAIL_BATCHES * batch.records)
    })
}
