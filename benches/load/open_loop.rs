//! Open-loop load at a fixed rate, whether or not the broker keeps up. Latency counts from the time
//! at which a burst was due, which avoids coordinated omission.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::batches::{Batch, Codec, ProducerFields, batch_in, produce_request, seal};
use crate::broker::{Meter, Target, Usage};
use crate::fetcher::Fetcher;
use crate::machine::paced_syncs;
use crate::raw::prime;
use crate::report::Report;
use crate::wire::{Connection, accept};

const WARM: Duration = Duration::from_secs(2);
/// Time allowed after the last burst for reading all records.
const READ_WITHIN: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub(crate) struct Load {
    /// Records per second, sent as one request each millisecond, round-robin over the partitions
    /// on one connection.
    #[arg(long, default_value_t = 20_000)]
    rate: u64,
    /// Bytes of a value.
    #[arg(long, default_value_t = 100)]
    size: usize,
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Partitions that each request divides its records among.
    #[arg(long, default_value_t = 1, requires = "no_consumer")]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    per_request: i32,
    /// Measure only acknowledgements. The consumer has no fetch session, so with many partitions
    /// its requests would dominate the load.
    #[arg(long)]
    no_consumer: bool,
    /// Also measure a write and sync of one request's bytes, at the same pace.
    #[arg(long)]
    beside_sync: bool,
}

/// When bursts are due.
#[derive(Clone, Copy)]
struct Schedule {
    started: Instant,
    bursts: u64,
    /// The first burst after the warm-up.
    counted: u64,
}

impl Schedule {
    fn due(&self, burst: u64) -> Instant {
        self.started + Duration::from_millis(burst)
    }
}

impl Load {
    pub(crate) fn run(
        &self,
        target: &Target,
        seconds: f64,
        directory: Option<&Path>,
    ) -> io::Result<Report> {
        if self.partitions % self.per_request != 0 {
            return Err(io::Error::other("--partitions must be a multiple of --per-request"));
        }
        let per_request = u64::from(self.per_request.unsigned_abs());
        let records = (self.rate / 1000 / per_request).max(1) as usize;
        let batch = Batch::new(&ProducerFields::NON_IDEMPOTENT, records, self.size, Codec::None)?;
        let in_request = batch.records * per_request;
        let mut report = Report::default();
        if self.beside_sync {
            let bytes = batch.bytes.len() * per_request as usize;
            report = report.percentiles("sync_", paced_syncs(directory, bytes)?);
        }
        let mut control = Connection::open_buffered(&target.address)?;
        control.create_topic(&target.topic, self.partitions)?;
        // A consumer expects only bursts, and the warm-up suffices for its few partitions.
        let initial_requests = if self.no_consumer {
            prime(&mut control, &self.requests(&target.topic, &batch), &batch)?
        } else {
            0
        };
        let counted = WARM.min(Duration::from_secs_f64(seconds)).as_millis() as u64;
        let schedule = Schedule {
            started: Instant::now() + Duration::from_millis(50),
            bursts: counted + (seconds * 1e3) as u64,
            counted,
        };
        let (acks, ends, usage) = self.play(target, &batch, schedule)?;
        let acknowledged = (initial_requests + schedule.bursts) * in_request;
        control.check_stored(&target.topic, self.partitions, acknowledged)?;
        control.delete_topic(&target.topic)?;
        let sent = acks.len() as f64 * in_request as f64;
        if let Some(ends) = ends {
            if ends.len() != acks.len() {
                let text = format!("{} batches acknowledged, {} read", acks.len(), ends.len());
                return Err(io::Error::other(text));
            }
            report = report.percentiles("end_to_end_", ends);
        }
        Ok(report
            .percentiles("ack_", acks)
            .with("broker_us_per_record", usage.broker.as_secs_f64() * 1e6 / sent)
            .with("broker_cores", usage.broker_cores())
            .with("client_cores", usage.client_cores()))
    }

    fn requests(&self, topic: &str, batch: &Batch) -> Vec<Vec<u8>> {
        let partitions: Vec<i32> = (0..self.partitions).collect();
        let together = partitions.chunks(self.per_request as usize);
        together.map(|together| produce_request(topic, together, batch)).collect()
    }

    /// Returns acknowledgement latencies, end-to-end latencies if there is a consumer, and the CPU
    /// usage of the measured bursts.
    fn play(
        &self,
        target: &Target,
        batch: &Batch,
        schedule: Schedule,
    ) -> io::Result<(Vec<Duration>, Option<Vec<Duration>>, Usage)> {
        let mut sender = Connection::open_buffered(&target.address)?;
        let receiver = sender.try_clone()?;
        let open = || Fetcher::open(&target.address, &target.topic, self.partitions);
        let fetcher = (!self.no_consumer).then(open).transpose()?;
        let requests = self.requests(&target.topic, batch);
        let failed = AtomicBool::new(false);
        let records = schedule.bursts * batch.records;
        let note = |result: io::Result<Vec<Duration>>| {
            failed.fetch_or(result.is_err(), Ordering::Relaxed);
            result
        };
        thread::scope(|scope| {
            let send = scope.spawn(|| {
                let sent = send_bursts(&mut sender, requests, batch, schedule, &failed);
                note(sent.map(|()| Vec::new()))
            });
            let take = scope.spawn(|| note(receive_responses(receiver, schedule, &failed)));
            let read = fetcher.map(|fetcher| {
                let fetcher = fetcher.with_stamp_at(batch.value_at);
                scope.spawn(|| note(read_stamps(fetcher, records, schedule, &failed)))
            });
            sleep_until(schedule.due(schedule.counted));
            let meter = Meter::start(target);
            sleep_until(schedule.due(schedule.bursts));
            let usage = meter.stop();
            send.join().expect("the sender does not panic")?;
            let acks = take.join().expect("the receiver does not panic")?;
            let ends = read.map(|read| read.join().expect("the reader does not panic"));
            Ok((acks, ends.transpose()?, usage))
        })
    }
}

/// The first value in the last batch of each burst is the number of the burst.
fn send_bursts(
    sender: &mut Connection,
    mut requests: Vec<Vec<u8>>,
    batch: &Batch,
    schedule: Schedule,
    failed: &AtomicBool,
) -> io::Result<()> {
    precise_sleep();
    for burst in 0..schedule.bursts {
        let turn = burst as usize % requests.len();
        let request = &mut requests[turn];
        let place = batch_in(request, batch);
        let bytes = &mut request[place];
        bytes[batch.value_at..batch.value_at + 8].copy_from_slice(&burst.to_be_bytes());
        seal(bytes);
        sleep_until(schedule.due(burst));
        if failed.load(Ordering::Relaxed) {
            return Ok(());
        }
        sender.send_bytes(request)?;
    }
    Ok(())
}

fn receive_responses(
    mut receiver: Connection,
    schedule: Schedule,
    failed: &AtomicBool,
) -> io::Result<Vec<Duration>> {
    let mut times = Vec::with_capacity(schedule.bursts as usize);
    for burst in 0..schedule.bursts {
        if failed.load(Ordering::Relaxed) {
            break;
        }
        accept(receiver.receive_frame()?)?;
        if burst >= schedule.counted {
            times.push(schedule.due(burst).elapsed());
        }
    }
    Ok(times)
}

fn read_stamps(
    mut fetcher: Fetcher,
    records: u64,
    schedule: Schedule,
    failed: &AtomicBool,
) -> io::Result<Vec<Duration>> {
    let mut times = Vec::with_capacity(schedule.bursts as usize);
    let limit = schedule.due(schedule.bursts) + READ_WITHIN;
    while fetcher.records < records && Instant::now() < limit && !failed.load(Ordering::Relaxed) {
        fetcher.poll(|burst, _| {
            if burst >= schedule.counted {
                times.push(schedule.due(burst).elapsed());
            }
        })?;
    }
    Ok(times)
}

pub(crate) fn sleep_until(due: Instant) {
    let left = due.saturating_duration_since(Instant::now());
    if !left.is_zero() {
        thread::sleep(left);
    }
}

/// Minimizes this thread's timer slack, which is 50 us by default on Linux.
pub(crate) fn precise_sleep() {
    // SAFETY: only sets an attribute of the calling thread.
    #[cfg(target_os = "linux")]
    unsafe {
        libc::prctl(libc::PR_SET_TIMERSLACK, 1)
    };
}
