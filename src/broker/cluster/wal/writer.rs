//! Packs the queued changes into log objects, and starts their uploads.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use highwater_broker_partitions::partition::{Partition, TakenSync, UnloggedChanges};
use highwater_env::is_out_of_descriptors;
use highwater_metadata::etcd::Deposed;
use highwater_storage::remote::wal::{IN_FLIGHT_MAX, LogObject, Section};

use super::confirmer::{InFlight, STALL_TIMEOUT};
use super::queue::Group;
use super::{StopOnDrop, Wal};

const OBJECT_BYTES_MAX: usize = 8 << 20;
/// The bounds of the interval between objects, when it follows the latency of the store.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
const ATTACHED_INTERVAL_MIN: Duration = Duration::from_millis(1);
const INTERVAL_MAX: Duration = Duration::from_millis(250);
/// A client sends its requests in a burst. An idle writer waits one part in this many of a PUT for
/// the rest of it, which would otherwise wait for a second PUT.
const LINGER_PARTS: u32 = 32;
const HEDGE_AFTER_MIN: Duration = Duration::from_millis(100);
const LATENCY_SAMPLES: usize = 32;
const DESCRIPTOR_BACKOFF: Duration = Duration::from_millis(20);

pub(super) fn run(wal: &Arc<Wal>, uploads: Sender<InFlight>) {
    let _stop = StopOnDrop(Arc::clone(wal));
    let mut writer = Writer { wal, uploads, number: 0, object: object(wal, 0), syncs: Vec::new() };
    let clock = wal.incarnation.clock();
    let mut next_start = Duration::ZERO;
    let mut linger = Duration::ZERO;
    while let Some(group) = wal.queue.take(next_start.saturating_sub(clock.monotonic()), linger) {
        let started = clock.monotonic();
        let first = writer.number;
        if let Err(error) = writer.write(group) {
            return wal.incarnation.step_down(&error);
        }
        // After a group that has filled an object, waiting would save no request.
        if writer.number == first + 1 {
            let median = wal.latencies.lock().percentile(50).min(INTERVAL_MAX);
            let least =
                if wal.attachment.is_attached() { ATTACHED_INTERVAL_MIN } else { INTERVAL_MIN };
            let interval = wal.settings.interval.unwrap_or(median.max(least));
            next_start = started + interval;
            linger = median.min(interval) / LINGER_PARTS;
        }
    }
}

struct Writer<'a> {
    wal: &'a Wal,
    uploads: Sender<InFlight>,
    number: u64,
    object: LogObject,
    /// Complete once `object` is confirmed.
    syncs: Vec<(Arc<Partition>, TakenSync)>,
}

impl Writer<'_> {
    fn write(&mut self, group: Group) -> io::Result<()> {
        for adoption in group.adoptions {
            self.add(&Section::Adoption(adoption))?;
        }
        for partition in group.partitions {
            let changes = partition.take_unlogged();
            let written = match partition.is_offline() {
                true => Err(io::Error::other("its files are unusable")),
                false => self.add_changes(&partition, &changes),
            };
            match written {
                // Its topic was deleted, so a replay ignores the log.
                _ if partition.is_retired() && !partition.is_released() => {}
                Ok(()) => self.syncs.push((partition, changes.sync)),
                Err(error) => {
                    return Err(io::Error::other(format!("{}: {error}", partition.name())));
                }
            }
        }
        self.send(1).map_err(io::Error::other)
    }

    /// Waits out a lack of descriptors, which another broker would soon have too. A replay skips
    /// the batches that a second attempt repeats.
    fn add_changes(&mut self, partition: &Partition, changes: &UnloggedChanges) -> io::Result<()> {
        let wal = self.wal;
        let clock = wal.incarnation.clock();
        let mut deadline = None;
        loop {
            let read = || changes.read(&mut |section| self.add(section));
            let result = partition.directory().open_logs().retry(read);
            if !result.as_ref().is_err_and(is_out_of_descriptors)
                || clock.monotonic() >= *deadline.get_or_insert(clock.monotonic() + STALL_TIMEOUT)
                || wal.incarnation.ended().is_requested()
            {
                return result;
            }
            wal.queue.pause(DESCRIPTOR_BACKOFF);
        }
    }

    fn add(&mut self, section: &Section<'_>) -> io::Result<()> {
        let full = (self.wal.memory.limit_bytes() / IN_FLIGHT_MAX as usize).min(OBJECT_BYTES_MAX);
        if self.object.content_bytes() >= full {
            self.send(0).map_err(io::Error::other)?;
        }
        self.object.add(section);
        Ok(())
    }

    /// Starts the upload of the object, unless it is empty. It is the last one of `groups`.
    fn send(&mut self, groups: u64) -> Result<(), Deposed> {
        let wal = self.wal;
        let bytes = self.object.content_bytes() as u64;
        let number = self.number;
        let mut put = None;
        if bytes > 0 {
            wal.queue.wait_for_slot(self.number)?;
            self.number += 1;
            let full = std::mem::replace(&mut self.object, object(wal, self.number));
            let confirmed_end = wal.queue.position().objects;
            let hedge_after = (2 * wal.latencies.lock().percentile(95)).max(HEDGE_AFTER_MIN);
            let stop = wal.incarnation.ended().clone();
            let session = wal.attachment.route(number);
            put = Some(full.put(&wal.store, session.as_ref(), confirmed_end, hedge_after, stop));
        }
        let syncs = std::mem::take(&mut self.syncs);
        self.uploads
            .send(InFlight { put, number, bytes, is_row: false, syncs, groups })
            .map_err(|_| Deposed)
    }
}

fn object(wal: &Wal, number: u64) -> LogObject {
    LogObject::new(wal.incarnation.wal(), number, wal.memory.empty_permit())
}

/// The durations of the most recent uploads.
#[derive(Debug, Default)]
pub(super) struct PutLatencies(VecDeque<Duration>);

impl PutLatencies {
    pub(super) fn record(&mut self, latency: Duration) {
        self.0.truncate(LATENCY_SAMPLES - 1);
        self.0.push_front(latency);
    }

    fn percentile(&self, percent: usize) -> Duration {
        let mut sorted = Vec::from_iter(self.0.iter().copied());
        sorted.sort_unstable();
        sorted.get(sorted.len() * percent / 100).copied().unwrap_or_default()
    }
}
