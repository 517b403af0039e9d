//! The interface through which the runtime reads and writes the log of a shard.

use std::fmt::Debug;
use std::pin::Pin;

use highwater_types::{
    LeaderEpoch, Offset, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionMarker,
};

use crate::machine::{DEFAULT_MESSAGE_BYTES_MAX, KeyValue, LogProducer, TransactionResult};

pub type LogFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// One partition of an internal topic.
pub trait ShardLog: Debug + Send + Sync + 'static {
    /// False if another broker coordinates the shard, or has done so since this value was created.
    /// The coordinator then closes the shard. Never blocks.
    fn is_local(&self) -> bool {
        true
    }

    /// The only leader epoch in which this value can be used, or none if the leader never changes.
    fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch::NONE
    }

    /// False unless the log is local, and also while it is being adopted or handed over. Never
    /// blocks.
    fn is_served(&self) -> bool {
        true
    }

    /// Completes when the log is served or not local, or has been neither for too long.
    fn until_settled(&self) -> LogFuture<()> {
        Box::pin(std::future::ready(()))
    }

    /// Withdraws what has been reported about a log that is no longer local.
    fn forget_reports(&self) {}

    /// False if the log has never been written, so there is nothing to replay. Never blocks.
    fn exists(&self) -> bool;

    /// Passes every record and transaction marker to `each`, in log order. Blocks.
    fn read(&self, each: &mut dyn FnMut(LoggedEntry<'_>)) -> Result<(), ShardLogError>;

    /// As [`ShardLog::read`], with the losses between the entries.
    fn replay(&self, each: &mut dyn FnMut(Replayed<'_>)) -> Result<(), ShardLogError> {
        self.read(&mut |entry| each(Replayed::Entry(entry)))
    }

    /// Reports the records that a load has skipped because they are invalid.
    fn report_invalid(&self, _count: u64) {}

    /// The log's producer state. Blocks. Called after [`ShardLog::read`], with no concurrent
    /// append.
    fn producers(&self) -> Result<Vec<LogProducer>, ShardLogError>;

    /// Starts to sync the entries that a load has read and that are not durable, if there are any.
    /// An append or a sync that failed may have left them. Never blocks.
    fn sync_replayed(&self) -> Option<Written> {
        None
    }

    /// Appends batches in order; successive calls are also ordered. If one batch fails, the earlier
    /// ones may remain in the log.
    fn append(&self, batches: Vec<LogBatch>, now: Timestamp) -> Append;

    /// Waits until `written` is as durable as the topic's config requires. Returns `None` if it
    /// already is.
    fn durable(&self, written: Written) -> Option<LogFuture<Result<(), ShardLogError>>>;

    /// `max.message.bytes` of the topic. Never blocks.
    fn message_bytes_max(&self) -> usize {
        DEFAULT_MESSAGE_BYTES_MAX
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogBatch {
    /// Records, which are transactional if a producer is given.
    Records(Option<ProducerIdAndEpoch>, Vec<KeyValue>),
    Marker(TransactionMarker),
}

/// The log cannot be read or written. The cause has been logged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ShardLogError(pub String);

/// An append that either completed inline or must wait for the disk.
pub enum Append {
    Done(Result<Written, ShardLogError>),
    /// Runs on the blocking pool when the future is polled.
    Blocking(LogFuture<Result<Written, ShardLogError>>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The log end offset after the append.
    pub end: Offset,
    /// True if responses must wait for an fsync.
    pub must_sync: bool,
}

/// What a load finds in the log.
#[derive(Clone, Copy, Debug)]
pub enum Replayed<'a> {
    Entry(LoggedEntry<'a>),
    /// A repair has given up entries here.
    Loss,
}

#[derive(Clone, Copy, Debug)]
pub struct LoggedEntry<'a> {
    pub offset: Offset,
    pub entry: Logged<'a>,
}

#[derive(Clone, Copy, Debug)]
pub enum Logged<'a> {
    /// A record with a key.
    Record {
        key: &'a [u8],
        /// The value; `None` is a tombstone.
        value: Option<&'a [u8]>,
        /// The producer id, if the record is transactional.
        transaction: Option<ProducerId>,
    },
    Marker {
        producer: ProducerId,
        outcome: TransactionResult,
    },
}
