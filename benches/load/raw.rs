//! Pre-encoded Produce requests at maximum throughput, and the broker's CPU time per record.

use std::io;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::bare::{self, Durability, Traffic};
use crate::batches::{Batch, Codec, produce_request};
use crate::broker::{Meter, Target, Usage};
use crate::fetcher::read_all;
use crate::report::Report;
use crate::wire::{Connection, accept};

const READ_BACK_WITHIN: Duration = Duration::from_secs(60);
/// Upper bound on the bytes that a burst writes, so that they stay in the page cache.
const BYTES_MAX: u64 = 2 << 30;
/// The default of `index.interval.bytes`.
const INDEX_INTERVAL_BYTES: usize = 4096;

#[derive(clap::Args)]
pub(crate) struct Load {
    /// Bytes of a value.
    #[arg(long, default_value_t = 100)]
    pub(crate) size: usize,
    /// Bytes of a batch before compression; 1 makes batches of one record.
    #[arg(long, default_value_t = 64 << 10)]
    pub(crate) batch_bytes: usize,
    #[arg(long, default_value_t = 6)]
    pub(crate) partitions: i32,
    /// Partitions that each request writes to.
    #[arg(long, default_value_t = 1)]
    pub(crate) per_request: i32,
    #[arg(long, default_value_t = 4)]
    pub(crate) connections: usize,
    /// Requests in flight on each connection.
    #[arg(long, default_value_t = 5)]
    pub(crate) in_flight: usize,
    #[arg(long, value_enum, default_value = "none")]
    pub(crate) codec: Codec,
    #[command(flatten)]
    pub(crate) method: Method,
}

#[derive(Clone, Copy, Default, clap::Args)]
pub(crate) struct Method {
    /// Also send the same requests to a baseline server that only receives and writes them.
    #[arg(long)]
    beside_bare: bool,
    /// The same with a baseline server that responds after a group commit.
    #[arg(long)]
    beside_durable_bare: bool,
    /// Include the first write to each partition in the measurement.
    #[arg(long)]
    new_partitions: bool,
    /// Write for the whole time, beyond what the page cache holds, and check the log end offsets
    /// instead of reading the records back.
    #[arg(long)]
    sustained: bool,
}

pub(crate) struct Written {
    /// Records in the topic.
    pub(crate) stored: u64,
    /// Records written during the measured interval.
    pub(crate) records: u64,
    pub(crate) requests: u64,
    pub(crate) usage: Usage,
}

/// What the baseline server has done.
struct BareRun {
    records: u64,
    elapsed: Duration,
    cpu: Duration,
}

impl Load {
    pub(crate) fn run(
        &self,
        target: &Target,
        seconds: f64,
        directory: Option<&Path>,
    ) -> io::Result<Report> {
        let time = Duration::from_secs_f64(seconds);
        // Before the broker's turn, because deleting its topic keeps the disk busy.
        let durable = || self.bare(&target.topic, time, directory, Durability::Synced);
        let durable = self.method.beside_durable_bare.then(durable).transpose()?;
        let mut report = self.run_on(target, time)?;
        if self.method.beside_bare {
            let bare = self.bare(&target.topic, time / 2, directory, Durability::PageCache)?;
            report.add("bare_us_per_record", bare.cpu.as_secs_f64() * 1e6 / bare.records as f64);
        }
        if let Some(bare) = durable {
            report.add("bare_records_per_s", bare.records as f64 / bare.elapsed.as_secs_f64());
        }
        Ok(report)
    }

    fn bare(
        &self,
        topic: &str,
        time: Duration,
        directory: Option<&Path>,
        durability: Durability,
    ) -> io::Result<BareRun> {
        let batch = Batch::of_bytes(self.batch_bytes, self.size, self.codec)?;
        let requests = self.requests(topic, &batch);
        let traffic = Traffic {
            connections: self.connections,
            request_bytes: requests[0].len(),
            writes: self.per_request.unsigned_abs() as usize,
            durability,
        };
        let ((requests, elapsed), cpu) = bare::serve(traffic, directory, |address| {
            let started = Instant::now();
            let sent =
                self.repeat_all(address, &requests, self.bytes_max(), &batch, started + time)?;
            Ok((sent, started.elapsed()))
        })?;
        Ok(BareRun { records: requests * self.records_in_request(&batch), elapsed, cpu })
    }

    fn run_on(&self, target: &Target, time: Duration) -> io::Result<Report> {
        let written = self.write(target, time, self.bytes_max())?;
        let mut control = Connection::open_buffered(&target.address)?;
        control.check_stored(&target.topic, self.partitions, written.stored)?;
        let report = match self.method.sustained {
            true => Report::default(),
            false => self.read_back(target, &written)?,
        };
        control.delete_topic(&target.topic)?;
        let usage = &written.usage;
        let records = written.records as f64;
        let seconds = usage.elapsed.as_secs_f64();
        Ok(report
            .with("records_per_s", records / seconds)
            .with("mb_per_s", records * self.size as f64 / 1e6 / seconds)
            .with("broker_us_per_record", usage.broker.as_secs_f64() * 1e6 / records)
            .with(
                "broker_us_per_request",
                usage.broker.as_secs_f64() * 1e6 / written.requests as f64,
            )
            .with("broker_cores", usage.broker_cores())
            .with("client_cores", usage.client_cores())
            .with("memory_mib", target.memory_mib()))
    }

    fn read_back(&self, target: &Target, written: &Written) -> io::Result<Report> {
        let meter = Meter::start(target);
        let read = read_all(target, self.partitions, 1, written.stored, READ_BACK_WITHIN)?;
        let reading = meter.stop();
        let gigabytes = read.iter().map(|reader| reader.bytes as f64 / 1e9).sum::<f64>();
        let measured_gigabytes = gigabytes * written.records as f64 / written.stored as f64;
        Ok(Report::default()
            .with("log_mb_per_s", measured_gigabytes * 1e3 / written.usage.elapsed.as_secs_f64())
            .with("read_back_broker_s_per_gb", reading.broker.as_secs_f64() / gigabytes)
            .with("read_back_gb_per_s", gigabytes / reading.elapsed.as_secs_f64()))
    }

    fn bytes_max(&self) -> u64 {
        if self.method.sustained { u64::MAX } else { BYTES_MAX }
    }

    /// Creates the topic and writes until `time` has passed or `bytes_max` are written.
    pub(crate) fn write(
        &self,
        target: &Target,
        time: Duration,
        bytes_max: u64,
    ) -> io::Result<Written> {
        let batch = Batch::of_bytes(self.batch_bytes, self.size, self.codec)?;
        let requests = self.requests(&target.topic, &batch);
        let mut control = Connection::open_buffered(&target.address)?;
        control.create_topic(&target.topic, self.partitions)?;
        let touched =
            if self.method.new_partitions { 0 } else { prime(&mut control, &requests, &batch)? };
        let in_request = self.records_in_request(&batch);
        let meter = Meter::start(target);
        let end = Instant::now() + time;
        let sent = self.repeat_all(&target.address, &requests, bytes_max, &batch, end);
        let usage = meter.stop();
        let requests = sent?;
        Ok(Written {
            stored: (requests + touched) * in_request,
            records: requests * in_request,
            requests,
            usage,
        })
    }

    /// Sends on all connections until `end` or `bytes_max`. Returns the number of acknowledged
    /// requests.
    fn repeat_all(
        &self,
        address: &str,
        requests: &[Vec<u8>],
        bytes_max: u64,
        batch: &Batch,
        end: Instant,
    ) -> io::Result<u64> {
        let request_bytes = self.records_in_request(batch) * self.size as u64;
        let quota = bytes_max / request_bytes / self.connections as u64;
        thread::scope(|scope| {
            let send = |number: usize| {
                let mut requests = requests.to_vec();
                // Each connection starts with a different partition.
                let first = number % requests.len();
                requests.rotate_left(first);
                scope.spawn(move || repeat(address, &requests, self.in_flight, quota.max(1), end))
            };
            let threads: Vec<_> = (0..self.connections).map(send).collect();
            threads
                .into_iter()
                .map(|thread| thread.join().expect("a load thread does not panic"))
                .sum()
        })
    }

    fn records_in_request(&self, batch: &Batch) -> u64 {
        batch.records * u64::from(self.per_request.unsigned_abs())
    }

    fn requests(&self, topic: &str, batch: &Batch) -> Vec<Vec<u8>> {
        let partitions: Vec<i32> = (0..self.partitions).collect();
        let together = partitions.chunks(self.per_request as usize);
        together.map(|together| produce_request(topic, together, batch)).collect()
    }
}

/// Writes to each partition until it has an index entry, to keep one-time costs out of the
/// measurement: Highwater creates a log on its first append, and Kafka is slow to write the first
/// entry of an index. Returns the number of requests.
pub(crate) fn prime(
    connection: &mut Connection,
    requests: &[Vec<u8>],
    batch: &Batch,
) -> io::Result<u64> {
    let count = requests.len() * (INDEX_INTERVAL_BYTES / batch.bytes.len() + 2);
    for request in requests.iter().cycle().take(count) {
        connection.send_bytes(request)?;
        accept(connection.receive_frame()?)?;
    }
    Ok(count as u64)
}

/// Keeps `in_flight` requests in flight until `end` or until `quota` were sent. Returns the number
/// acknowledged.
fn repeat(
    address: &str,
    requests: &[Vec<u8>],
    in_flight: usize,
    quota: u64,
    end: Instant,
) -> io::Result<u64> {
    let mut connection = Connection::open_buffered(address)?;
    let mut turn = requests.iter().cycle();
    let mut sent = 0;
    let mut acknowledged = 0;
    loop {
        while sent - acknowledged < in_flight as u64 && sent < quota && Instant::now() < end {
            let request = turn.next().ok_or_else(|| io::Error::other("no partitions"))?;
            connection.send_bytes(request)?;
            sent += 1;
        }
        if sent == acknowledged {
            return Ok(acknowledged);
        }
        accept(connection.receive_frame()?)?;
        acknowledged += 1;
    }
}

/// Writes and reads small, large, uncompressed and compressed batches for `seconds`.
pub(crate) fn warm(target: &Target, seconds: f64) -> io::Result<Report> {
    let end = Instant::now() + Duration::from_secs_f64(seconds);
    let plain = Load {
        size: 100,
        batch_bytes: 16 << 10,
        partitions: 6,
        per_request: 1,
        connections: 4,
        in_flight: 5,
        codec: Codec::None,
        method: Method::default(),
    };
    let kinds = [
        Load { size: 1024, batch_bytes: 64 << 10, codec: Codec::Lz4, ..plain },
        Load { batch_bytes: 1, connections: 2, ..plain },
        Load { codec: Codec::Zstd, ..plain },
        Load { batch_bytes: 4 << 10, partitions: 64, per_request: 16, ..plain },
        plain,
    ];
    let turn = Duration::from_secs_f64((seconds / kinds.len() as f64).min(1.5));
    for (number, load) in kinds.iter().cycle().enumerate() {
        if number >= kinds.len() && Instant::now() >= end {
            break;
        }
        let target = target.with_topic(format!("{}-{number}", target.topic));
        let written = load.write(&target, turn, BYTES_MAX / 8)?;
        read_all(&target, load.partitions, 1, written.stored, READ_BACK_WITHIN)?;
        Connection::open_buffered(&target.address)?.delete_topic(&target.topic)?;
    }
    Ok(Report::default())
}
