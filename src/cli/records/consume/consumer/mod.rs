//! A consumer for commands that print records, with an optional group membership.
//!
//! Fetching and heartbeats run on a thread of their own, so the command may block on its output for
//! any time without losing its partitions. The command takes one `Delivery` at a time and
//! confirms it once it has flushed the records. Only confirmed offsets are committed: after a
//! crash, records can be delivered again, but none is skipped.

mod group;
mod position;
mod range;
mod reader;

use std::collections::BTreeMap;
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_cli_base::process::Signals;
use highwater_cli_base::{CommandError, connect};
use highwater_env::{self as env, Clock, Shutdown, SystemClock};
use highwater_kafka_client::{Cluster, GroupType, PartitionKey, Subscription};
use highwater_log::Isolation;
use highwater_types::Offset;
use tokio::sync::{mpsc, oneshot};

pub use self::position::StartPosition;
pub(crate) use self::range::{DecodedFetch, RangeReader, decode};
pub use self::range::{OffsetRange, offset_ranges, select_partitions};
use self::reader::Reader;
use crate::record::Record;

/// How long a command has to finish its output after a signal.
const EXIT_GRACE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct ConsumerOptions {
    /// Supplies the metadata. The consumer opens its own connections, and retries if that fails.
    pub cluster: Cluster,
    pub source: Source,
    pub isolation: Isolation,
    pub on_signal: OnSignal,
}

#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// These partitions from these offsets on, without end.
    Positions(BTreeMap<PartitionKey, Offset>),
    /// The partitions that a group assigns.
    Group(GroupOptions),
}

#[derive(Clone, Debug)]
pub(crate) struct GroupOptions {
    pub id: String,
    pub protocol: GroupType,
    pub subscription: Subscription,
    /// Where to start in a partition that has no committed offset within its log.
    pub start: StartPosition,
    pub commits: bool,
    /// Whether to stop at the end offsets that the partitions had when they were assigned.
    pub stops_at_end: bool,
}

/// What SIGINT, SIGTERM and SIGHUP do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnSignal {
    /// They end the process at once.
    Terminate,
    /// The consumer commits and leaves its group, and [`Consumer::next`] returns `None`.
    Stop,
}

/// Consecutive records of one partition; never empty.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub partition: PartitionKey,
    pub records: Vec<Record>,
    /// The size of the batches as they were fetched.
    pub bytes: u64,
    /// The offset after the records and any transaction markers that follow them.
    next_offset: Offset,
    receipt: oneshot::Sender<Offset>,
}

impl Delivery {
    /// Reports that the first `count` records have been written out and flushed. The consumer
    /// delivers the others again.
    pub fn confirm(self, count: usize) {
        let next = self.records.get(count).map_or(self.next_offset, |record| record.offset);
        // The consumer no longer waits if it has given up the partition.
        let _ = self.receipt.send(next);
    }
}

/// The handle of a running consumer. End it with [`Consumer::close`].
#[derive(Debug)]
pub(crate) struct Consumer {
    deliveries: mpsc::Receiver<Delivery>,
    stop: Shutdown,
    /// Requested once the command has finished its output.
    closed: Shutdown,
    thread: JoinHandle<Result<(), CommandError>>,
}

impl Consumer {
    pub fn start(options: ConsumerOptions) -> Result<Self, CommandError> {
        let (sender, deliveries) = mpsc::channel(1);
        let stop = Shutdown::default();
        let closed = Shutdown::default();
        let worker_stop = stop.clone();
        let worker_closed = closed.clone();
        let work = move || connect::run(work(options, sender, worker_stop, worker_closed));
        Ok(Self { deliveries, stop, closed, thread: env::spawn_thread("consumer", work)? })
    }

    /// Waits for records; the previous delivery must have been confirmed. Returns `None` at the
    /// end, after a signal, or after an error, which [`Consumer::close`] returns. Cancel safe.
    pub async fn next(&mut self) -> Option<Delivery> {
        loop {
            let delivery = self.deliveries.recv().await?;
            // Otherwise a rebalance has taken the partition away in the meantime.
            if !delivery.receipt.is_closed() {
                return Some(delivery);
            }
        }
    }

    /// Commits the confirmed offsets and leaves the group. Blocks until that is done.
    pub fn close(self) -> Result<(), CommandError> {
        self.stop.request();
        self.closed.request();
        drop(self.deliveries);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// The consumer's thread.
async fn work(
    options: ConsumerOptions,
    deliveries: mpsc::Sender<Delivery>,
    stop: Shutdown,
    closed: Shutdown,
) -> Result<(), CommandError> {
    let signals = (options.on_signal == OnSignal::Stop).then(Signals::new).transpose()?;
    let mut consuming = std::pin::pin!(consume(&options, deliveries, &stop));
    let Some(mut signals) = signals else { return consuming.await };
    let result = tokio::select! {
        result = &mut consuming => result,
        _ = signals.next() => {
            stop.request();
            consuming.await
        }
    };
    if !stop.is_requested() {
        tokio::select! {
            () = closed.requested() => {}
            _ = signals.next() => {}
        }
    }
    // A command that is blocked on its output cannot return, and the signal must still end it.
    let clock: &dyn Clock = &SystemClock::default();
    if clock.timeout(EXIT_GRACE, closed.requested()).await.is_err() {
        env::raise_default_interrupt();
    }
    result
}

async fn consume(
    options: &ConsumerOptions,
    deliveries: mpsc::Sender<Delivery>,
    stop: &Shutdown,
) -> Result<(), CommandError> {
    let cluster = options.cluster.fork();
    let reader = Reader::new(deliveries, options.isolation);
    match &options.source {
        Source::Group(group) => group::consume(cluster, group, &reader, stop).await,
        Source::Positions(positions) => {
            reader.assign(positions.clone());
            tokio::select! {
                result = reader.read(cluster, None) => Ok(result?),
                () = stop.requested() => Ok(()),
            }
        }
    }
}
