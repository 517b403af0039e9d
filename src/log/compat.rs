//! Released methods that were renamed, and released types that lack a case of today's. The facade
//! exports these types under their released paths; new code does not use them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_records::batch::BatchHeader;
use highwater_records::reader::ReadRecordError;
use highwater_types::{Offset, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionVersion};

use crate::compaction::{CleanError, CleanerStats, Round};
use crate::moving::{CopyError, CopySource, FutureLog};
use crate::{
    BatchRules, Log, OpenError, OpenLog, RecoveryProgress, Removal, StaleEpoch, SyncWork,
    ValidatedBatch, VerificationGuard,
};

impl CleanError {
    #[doc(hidden)]
    pub fn of_write(error: io::Error) -> Self {
        Self::from_write(error)
    }

    #[doc(hidden)]
    pub fn of_read(error: io::Error) -> Self {
        Self::from_read(error)
    }
}

impl CopySource {
    #[doc(hidden)]
    pub fn log_start(&self) -> highwater_types::Offset {
        self.log_start_offset()
    }
}

impl Log {
    #[doc(hidden)]
    pub fn has_searched_indexes(&self) -> bool {
        self.has_rebuilt_indexes()
    }

    #[doc(hidden)]
    pub fn save_searched_indexes(&mut self) {
        self.save_rebuilt_indexes()
    }

    #[doc(hidden)]
    pub fn open_watched(args: OpenLog, progress: &dyn RecoveryProgress) -> Result<Self, OpenError> {
        Self::open_with_progress(args, progress)
    }

    #[doc(hidden)]
    pub fn rest(&mut self) -> bool {
        self.release_idle()
    }

    #[doc(hidden)]
    pub fn end(&mut self, error: &io::Error) {
        self.mark_failed(error)
    }

    #[doc(hidden)]
    pub fn synced(&mut self, work: &SyncWork) {
        self.mark_synced(work)
    }

    #[doc(hidden)]
    pub fn active_base(&self) -> Offset {
        self.active_base_offset()
    }

    #[doc(hidden)]
    pub fn raise_log_start(&mut self, to: Offset) -> bool {
        self.raise_log_start_offset(to)
    }

    #[doc(hidden)]
    pub fn begin_join(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> Result<Option<VerificationGuard>, StaleEpoch> {
        self.start_verification(producer, sequence, version, now)
    }

    #[doc(hidden)]
    pub fn give_up_join(&mut self, producer: ProducerId, guard: VerificationGuard) {
        self.cancel_verification(producer, guard)
    }

    #[doc(hidden)]
    pub fn first_unstable(&mut self, high_watermark: Offset) -> Option<Offset> {
        self.first_unstable_offset(high_watermark)
    }

    #[doc(hidden)]
    pub fn oldest_open_written(&self) -> Option<Timestamp> {
        self.oldest_transaction_last_write()
    }

    #[doc(hidden)]
    pub fn is_there(&self) -> io::Result<bool> {
        self.is_active_file_intact()
    }

    #[doc(hidden)]
    pub fn put_back(&mut self, removal: Removal) {
        self.requeue_removal(removal)
    }

    #[doc(hidden)]
    pub fn moved(&mut self) {
        self.finish_move()
    }

    #[doc(hidden)]
    pub fn leave(
        &mut self,
        old_directory: &Arc<Path>,
        rename: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.retire_directory(old_directory, rename)
    }

    #[doc(hidden)]
    pub fn complete_copy(&mut self, future_log: &mut FutureLog) -> Result<(), CopyError> {
        self.complete_future_log(future_log)
    }
}

impl Round {
    #[doc(hidden)]
    pub fn tally(&self) -> CleanerStats {
        self.stats()
    }
}

impl ValidatedBatch<'_> {
    #[doc(hidden)]
    pub fn stamped(self, now: Timestamp) -> Self {
        self.with_log_append_time(now)
    }
}

/// Why a batch is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchRejection {
    /// CORRUPT_MESSAGE.
    #[error("{0}")]
    Corrupt(String),
    /// INVALID_RECORD: the bytes are not exactly one magic 2 batch.
    #[error("{0}")]
    NotOneBatch(String),
    /// INVALID_RECORD, with (index in the batch, reason) of the offending records.
    #[error("{reason}")]
    InvalidRecord { reason: String, records: Vec<(i32, String)> },
    /// INVALID_TIMESTAMP, as above.
    #[error("{reason}")]
    InvalidTimestamp { reason: String, records: Vec<(i32, String)> },
    /// MESSAGE_TOO_LARGE.
    #[error("{0}")]
    TooLarge(String),
    /// RECORD_LIST_TOO_LARGE.
    #[error("{0}")]
    LargerThanSegment(String),
    /// UNSUPPORTED_COMPRESSION_TYPE: the request version does not allow the codec.
    #[error("{0}")]
    UnsupportedCompression(String),
    /// UNSUPPORTED_COMPRESSION_TYPE: the codec is unknown.
    #[error("{0}")]
    UnknownCodec(String),
    /// KAFKA_STORAGE_ERROR, which the client retries.
    #[error("{}", crate::BatchRejection::NoMemory)]
    NoMemory,
}

impl From<crate::BatchRejection> for BatchRejection {
    fn from(rejection: crate::BatchRejection) -> Self {
        use crate::BatchRejection::*;
        match rejection {
            Corrupt(reason) => Self::Corrupt(reason),
            NotOneBatch(reason) => Self::NotOneBatch(reason),
            InvalidRecord { reason, records } | TargetDenied { reason, records } => {
                Self::InvalidRecord { reason, records }
            }
            InvalidTimestamp { reason, records } => Self::InvalidTimestamp { reason, records },
            TooLarge(_) | OverOwnLimit(_) => Self::TooLarge(rejection.to_string()),
            LargerThanSegment(reason) => Self::LargerThanSegment(reason),
            UnsupportedCompression(reason) => Self::UnsupportedCompression(reason),
            UnknownCodec(reason) => Self::UnknownCodec(reason),
            NoMemory => Self::NoMemory,
        }
    }
}

impl From<ReadRecordError> for BatchRejection {
    fn from(error: ReadRecordError) -> Self {
        crate::BatchRejection::from(error).into()
    }
}

/// See [`crate::validate_batch`].
#[inline]
pub fn validate_batch<'a>(
    records: &'a [u8],
    rules: &BatchRules,
    now: Timestamp,
) -> Result<ValidatedBatch<'a>, BatchRejection> {
    Ok(crate::validate_batch(records, rules, now)?)
}

/// See [`crate::validate_batch_inline`].
#[inline]
pub fn validate_batch_inline<'a>(
    records: &'a [u8],
    rules: &BatchRules,
    now: Timestamp,
) -> Option<Result<ValidatedBatch<'a>, BatchRejection>> {
    Some(crate::validate_batch_inline(records, rules, now)?.map_err(Into::into))
}

/// See [`crate::validate_framing`].
pub fn validate_framing(records: &[u8], zstd_allowed: bool) -> Result<BatchHeader, BatchRejection> {
    Ok(crate::validate_framing(records, zstd_allowed)?)
}

/// See [`crate::begins_transactional`].
pub fn begins_transactional(records: &[u8]) -> Result<bool, BatchRejection> {
    Ok(crate::begins_transactional(records)?)
}
