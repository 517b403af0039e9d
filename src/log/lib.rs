//! The log engine: the storage of one partition in Kafka's on-disk format.
//!
//! A [`Log`] belongs to one appender at a time (`&mut self`); all other threads read the immutable
//! [`LogView`] that it publishes. Nothing here depends on the network, tokio or other partitions.
//!
//! The modules form layers; each imports only from the rows above its own.
//!
//! | modules | content |
//! |---|---|
//! | `error`, `slice`, `loss` | error and result types; the batch that covers lost offsets |
//! | `validation` | stateless checks of a produced batch |
//! | `leader_epochs` | the leader epoch cache |
//! | `segment` | one segment with its indexes |
//! | `producer_state` | sequences, transactions, verification and snapshots |
//! | `tail` | the in-memory cache of the newest batches |
//! | `read` | the view: fetches, timestamp lookups and aborted transactions |
//! | `write` | the log: append, roll, sync and retention |
//! | `recovery`, `compaction` | opening a log and rebuilding its state; the log cleaner |
//! | `moving`, `repair` | future logs in another log directory; offline repair |
//! | `tiering` | uploads to the object store, the tier manifest, and the deletion of objects |
//! | `schedule` | the headers, the firing log and the index of schedule topics |

#![deny(unsafe_code)]

pub mod compaction;
mod divergence_mark;
mod error;
mod leader_epochs;
mod loss;
pub mod moving;
mod partitioner;
mod producer_state;
mod read;
mod recovery;
pub mod repair;
mod round_mark;
pub mod schedule;
mod segment;
mod slice;
mod tail;
pub mod tiering;
mod truncation;
mod validation;
mod write;

pub use divergence_mark::is_divergence_mark;
pub use error::{AppendError, OpenError};
pub use highwater_records::aborted::AbortedFilter;
pub use highwater_records::builder::{BatchBuilder, BatchTemplate, HeaderField};
pub use highwater_records::marker::build_marker;
pub use highwater_records::owned::{OwnedHeader, OwnedRecord};
pub use highwater_records::scan::{ScanEnd, StoredBatch, scan as scan_batches};
pub use highwater_records::schema_id::{Framed, Guid, RecordPart, Route, SchemaId};
pub use leader_epochs::LeaderEpochs;
pub use loss::{SKIPPED_OFFSETS, covers_loss};
pub use partitioner::{librdkafka_partition_of, partition_of};
pub use producer_state::ProducerMemory;
pub use producer_state::verification::StaleEpoch;
pub use read::batches::{BatchQuery, BatchRead, BatchSpan};
pub use read::records::{LogEntry, LogEntryKind, Scanned, StoredRecord, visit_batch};
pub use read::verified::ReadAhead;
pub use read::view::{
    AbortedTransaction, Isolation, LogView, OffsetAtTime, ReadError, ReadLimit, TimeQuery,
};
pub use recovery::damage::{DamageRules, Evidence};
pub use recovery::journal::{DirectoryHistory, StoredJournal};
pub use recovery::lost_segments::is_loss_mark;
pub use recovery::open::{LogStartCheckpoint, OpenLog, RecoveryProgress, StartMode};
pub use recovery::partition_directory::{
    create_empty_segment, is_log_of, remove_log_files, segment_bases, sync_new_log, topic_id_in,
};
pub use recovery::tier_manifest::read_tier_manifest;
pub use schedule::headers::{
    DELIVER_AFTER, DELIVER_AT, DELIVER_PARTITION, DELIVER_TOPIC, EXPIRES_AT,
    Instruction as ScheduleInstruction, SCHEDULE_ID, SCHEDULE_OFFSET,
    is_copied as is_copied_when_fired,
};
pub use schedule::history::{
    DueOrder, History as ScheduleHistory, Scheduled, Selection as ScheduleSelection,
    State as ScheduleState, Window as ScheduleWindow,
};
pub use segment::checked_scan::is_corrupt_batch;
pub use segment::remote::RemoteFolder;
pub use slice::{Part, Slice};
pub use tail::pool::TailPool;
pub use truncation::Truncation;
pub use validation::{
    Admission, BatchRejection, BatchRules, Origin, ValidatedBatch, VerificationGuard,
    begins_transactional, validate_batch, validate_batch_inline, validate_framing,
};
pub use write::append::Appended;
pub use write::follower::{FOLLOWED_EPOCH_MAX, FOLLOWED_OFFSET_MAX, InvalidBatch, VerifiedBatches};
pub use write::log::{ActiveProducer, Log, SyncWork};
pub use write::retention::{Deleted, Removal};
