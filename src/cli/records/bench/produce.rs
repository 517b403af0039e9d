//! `highwater bench produce`: several producers take records from one schedule. The latency
//! statistics and report lines are those of `kafka-producer-perf-test`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Parser, value_parser};
use futures_util::future::try_join_all;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_env::{Clock, Random, SeededRandom, SystemClock};
use highwater_kafka_client::{Cluster, Producer};
use highwater_types::PartitionIndex;

use super::MEBIBYTE;
use crate::consume::consumer::select_partitions;
use crate::produce::{AcksName, CodecName, describe_or_create, new_batch};

const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Values are slices of random text with this many different starts, which is more than the
/// compression codecs look back within a batch.
const PAYLOAD_STARTS: u64 = 1024 * 1024;

/// About the size of a record apart from its value.
const RECORD_OVERHEAD: u32 = 12;

#[derive(Debug, Args)]
pub struct ProduceArguments {
    #[command(flatten)]
    workload: Workload,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Parser)]
pub(crate) struct Workload {
    /// Topic to write to; created if the broker creates topics automatically
    topic: String,
    /// Number of records
    #[arg(
        long,
        short = 'n',
        alias = "num-records",
        value_name = "N",
        default_value_t = 100_000,
        value_parser = value_parser!(u64).range(1..=1 << 48)
    )]
    records: u64,
    /// Size of each value, which consists of random capital letters
    #[arg(
        long,
        value_name = "BYTES",
        default_value_t = 1024,
        value_parser = value_parser!(u32).range(..=100 << 20)
    )]
    record_size: u32,
    /// Records per second; -1 for no limit
    #[arg(
        long,
        value_name = "N",
        default_value_t = -1,
        allow_negative_numbers = true,
        value_parser = throughput
    )]
    throughput: i64,
    /// Largest uncompressed size of a batch
    #[arg(
        long,
        value_name = "BYTES",
        default_value_t = 256 * 1024,
        value_parser = value_parser!(u32).range(..=100 << 20)
    )]
    batch_size: u32,
    /// Number of producers, each with one request in flight
    #[arg(
        long,
        value_name = "N",
        default_value_t = 4,
        value_parser = value_parser!(u16).range(1..=1000)
    )]
    producers: u16,
    /// Compression codec
    #[arg(long, short, value_enum, default_value_t = CodecName::None)]
    pub(crate) codec: CodecName,
    /// Acknowledgement to wait for
    #[arg(long, short, value_enum, default_value_t = AcksName::All)]
    pub(crate) acks: AcksName,
}

fn throughput(text: &str) -> Result<i64, &'static str> {
    text.parse().ok().filter(|rate| *rate > 0 || *rate == -1).ok_or("expected -1, or 1 or more")
}

/// The state that the producers share.
struct Run<'a> {
    arguments: &'a Workload,
    partitions: Vec<PartitionIndex>,
    payload: Vec<u8>,
    /// Started with the run.
    clock: SystemClock,
    next_record: Cell<u64>,
    next_partition: Cell<usize>,
    report: RefCell<Report<'a>>,
}

struct Report<'a> {
    out: &'a mut dyn Write,
    total: Latencies,
    interval: Latencies,
    interval_start: Duration,
}

pub(super) async fn run(
    arguments: &ProduceArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    run_workload(arguments.address.cluster().await?, &arguments.workload, out).await
}

pub(crate) async fn run_workload(
    mut cluster: Cluster,
    arguments: &Workload,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let topic = &arguments.topic;
    let partitions =
        select_partitions(&describe_or_create(&mut cluster, topic).await?, topic, &[])?;
    let producers = (0..arguments.producers)
        .map(|_| Producer::new(cluster.fork(), topic, arguments.acks.into()));
    let producers = try_join_all(producers).await?;
    let random = SeededRandom::new(0);
    let payload = 0..PAYLOAD_STARTS + u64::from(arguments.record_size);
    let run = Run {
        arguments,
        partitions,
        payload: payload.map(|_| b'A' + (random.next_u64() % 26) as u8).collect(),
        clock: SystemClock::default(),
        next_record: Cell::new(0),
        next_partition: Cell::new(0),
        report: RefCell::new(Report {
            out,
            total: Latencies::default(),
            interval: Latencies::default(),
            interval_start: Duration::ZERO,
        }),
    };
    try_join_all(producers.into_iter().map(|producer| run.produce(producer))).await?;
    let Report { out, total, .. } = run.report.into_inner();
    Ok(writeln!(out, "{}", total.summary_line(run.clock.monotonic(), arguments.record_size))?)
}

impl Run<'_> {
    /// Sends one batch after another, each to the next partition.
    async fn produce(&self, mut producer: Producer) -> Result<(), CommandError> {
        while let Some(records) = self.take_records().await {
            let sent = self.clock.monotonic();
            let position = self.next_partition.get();
            self.next_partition.set((position + 1) % self.partitions.len());
            let partition = self.partitions[position];
            let mut batch = new_batch(self.arguments.codec, producer.sequence(partition));
            let now = self.clock.wall();
            let size = self.arguments.record_size as usize;
            for record in records.clone() {
                let start = (record.wrapping_mul(size as u64) % PAYLOAD_STARTS) as usize;
                batch.append(now, None, Some(&self.payload[start..start + size]));
            }
            let count = batch.count();
            let batches = BTreeMap::from([(partition, (Bytes::from(batch.build()?), count))]);
            for (_, result) in producer.send(&batches).await {
                result?;
            }
            self.acknowledge(records, sent)?;
        }
        Ok(())
    }

    /// Waits until records are due and takes up to a batch of them; `None` when all are taken.
    async fn take_records(&self) -> Option<Range<u64>> {
        let Workload { records, record_size, batch_size, throughput, .. } = *self.arguments;
        let batch_records = u64::from(batch_size / (record_size + RECORD_OVERHEAD)).max(1);
        loop {
            let first = Some(self.next_record.get()).filter(|first| *first < records)?;
            let now = self.clock.monotonic();
            let mut end = records.min(first + batch_records);
            if let Some(due) = self.due(first) {
                if due > now {
                    self.clock.sleep(due - now).await;
                    continue;
                }
                let due_by_now = (now.as_secs_f64() * throughput as f64) as u64;
                end = end.min(due_by_now.max(first).saturating_add(1));
            }
            self.next_record.set(end);
            return Some(first..end);
        }
    }

    /// When a record is to be sent; `None` without a throughput limit.
    fn due(&self, record: u64) -> Option<Duration> {
        let rate = Some(self.arguments.throughput).filter(|rate| *rate > 0)?;
        Some(Duration::from_secs_f64(record as f64 / rate as f64))
    }

    fn acknowledge(&self, records: Range<u64>, sent: Duration) -> io::Result<()> {
        let now = self.clock.monotonic();
        let report = &mut *self.report.borrow_mut();
        let mut add = |since: Duration, count| {
            report.total.add(now.saturating_sub(since), count);
            report.interval.add(now.saturating_sub(since), count);
        };
        match self.due(records.start) {
            Some(_) => records.filter_map(|record| self.due(record)).for_each(|due| add(due, 1)),
            None => add(sent, records.end - records.start),
        }
        let elapsed = now - report.interval_start;
        if elapsed >= REPORT_INTERVAL {
            let interval = std::mem::take(&mut report.interval);
            report.interval_start = now;
            writeln!(
                report.out,
                "{}",
                interval.interval_line(elapsed, self.arguments.record_size)
            )?;
            report.out.flush()?;
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
struct Latencies {
    /// The number of records by latency in whole milliseconds.
    histogram: BTreeMap<u128, u64>,
    records: u64,
    sum_ms: f64,
    max_ms: f64,
}

impl Latencies {
    pub fn add(&mut self, latency: Duration, records: u64) {
        let millis = latency.as_secs_f64() * 1000.0;
        *self.histogram.entry(latency.as_millis()).or_default() += records;
        self.records += records;
        self.sum_ms += millis * records as f64;
        self.max_ms = self.max_ms.max(millis);
    }

    pub fn interval_line(&self, elapsed: Duration, record_bytes: u32) -> String {
        let (rate, megabytes, average) = self.rates(elapsed, record_bytes);
        format!(
            "{} records sent, {rate:.1} records/sec ({megabytes:.2} MB/sec), {average:.1} ms avg \
             latency, {:.1} ms max latency.",
            self.records, self.max_ms
        )
    }

    pub fn summary_line(&self, elapsed: Duration, record_bytes: u32) -> String {
        let (rate, megabytes, average) = self.rates(elapsed, record_bytes);
        let [p50, p95, p99, p999] = [500, 950, 990, 999].map(|per_mille| self.quantile(per_mille));
        format!(
            "{} records sent, {rate:.6} records/sec ({megabytes:.2} MB/sec), {average:.2} ms avg \
             latency, {:.2} ms max latency, {p50} ms 50th, {p95} ms 95th, {p99} ms 99th, {p999} ms \
             99.9th.",
            self.records, self.max_ms
        )
    }

    /// Records per second, megabytes per second and the average latency.
    fn rates(&self, elapsed: Duration, record_bytes: u32) -> (f64, f64, f64) {
        let rate = self.records as f64 / elapsed.as_secs_f64();
        (rate, rate * f64::from(record_bytes) / MEBIBYTE, self.sum_ms / self.records as f64)
    }

    fn quantile(&self, per_mille: u128) -> u128 {
        let rank = u128::from(self.records) * per_mille / 1000;
        let mut seen = 0;
        let mut buckets = self.histogram.iter();
        let bucket = buckets.find(|(_, count)| {
            seen += u128::from(**count);
            seen > rank
        });
        bucket.map_or(0, |(millis, _)| *millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_weighted_by_records() {
        let mut latencies = Latencies::default();
        for (millis, records) in [(1, 900), (10, 80), (100, 19), (1000, 1)] {
            latencies.add(Duration::from_millis(millis), records);
        }
        assert_eq!(
            latencies.summary_line(Duration::from_secs(2), 1024),
            "1000 records sent, 500.000000 records/sec (0.49 MB/sec), 4.60 ms avg latency, 1000.00 \
             ms max latency, 1 ms 50th, 10 ms 95th, 100 ms 99th, 1000 ms 99.9th."
        );
    }
}
