//! The released paths below `highwater::log`.

pub use highwater_log::compat::{
    BatchRejection, begins_transactional, validate_batch, validate_batch as check_batch,
    validate_batch_inline, validate_batch_inline as check_batch_inline, validate_framing,
    validate_framing as check_form,
};
pub use highwater_log::{
    AbortedTransaction, ActiveProducer, Admission, AppendError, Appended, BatchRules, Deleted,
    Isolation, Log, LogEntry, LogEntryKind, LogStartCheckpoint, LogView, OffsetAtTime, OpenError,
    OpenLog, Origin, Part, ReadError, ReadLimit, RecoveryProgress, Removal, Slice, StaleEpoch,
    StartMode, SyncWork, TailPool, TimeQuery, ValidatedBatch, ValidatedBatch as CheckedBatch,
    VerificationGuard, VerificationGuard as JoinGuard, build_marker,
};

pub mod batch {
    pub use highwater_records::batch::{
        BatchHeader, HEADER_LEN, LENGTH_PREFIX, MAGIC_V2, UnknownCodec, codec_of, compute_crc,
        crc32c, increment_sequence, set_offset_and_epoch, set_timestamps,
    };
}

pub mod builder {
    pub use highwater_records::builder::{BatchBuilder, BatchTemplate, HeaderField};
}

pub mod compaction {
    pub use highwater_log::compaction::{
        Assessment, Cancelled, Cancelled as Stop, CleanError, CleanerState,
        CleanerState as Standing, CleanerStats, CleanerStats as Tally, CleaningLimits,
        CleaningSource, DirtyRange, KeyMapLimits, ReplaceError, Replacement, Round, Throttler,
        Throttler as Pace, assess,
    };
}

pub mod compress {
    pub use highwater_records::compress::{
        Compression, DecompressError, Decompressor, HeaderChecksum,
    };
}

pub mod format {
    pub mod aborted_index {
        pub use highwater_records::format::aborted_index::{
            AbortedEntry, AbortedIndexDamage, ENTRY_LEN, decode,
        };
    }

    pub mod entries {
        pub use highwater_records::format::entries::{Entries, Entry};
    }

    pub mod leader_epochs {
        pub use highwater_records::format::leader_epochs::{
            EpochStart, LeaderEpochsDamage, decode, encode,
        };
    }

    pub mod offset_index {
        pub use highwater_records::format::offset_index::{ENTRY_LEN, OffsetEntry, OffsetIndex};
    }

    pub mod partition_metadata {
        pub use highwater_records::format::partition_metadata::{
            PartitionMetadataDamage, decode, encode,
        };
    }

    pub mod producer_snapshot {
        pub use highwater_records::format::producer_snapshot::{
            ProducerEntry, SnapshotDamage, decode, encode,
        };
    }

    pub mod time_index {
        pub use highwater_records::format::time_index::{ENTRY_LEN, TimeEntry, TimeIndex};
    }
}

pub mod legacy {
    pub use highwater_records::legacy::{LegacyDamage, LegacyMessages, LegacyRecord};
}

pub mod moving {
    pub use highwater_log::moving::{
        CopyError, CopySource, FutureLog, FutureLog as LogCopy, PARTITION_METADATA,
    };
}

pub mod reader {
    pub use highwater_records::reader::{ReadRecordError, RecordReader};
}

pub mod record {
    pub use highwater_records::record::{Headers, Record, RecordDamage, Records};
}

pub mod scan {
    pub use highwater_records::scan::{
        BatchDamage, Framing, FramingError, MAGIC_END, Scan, ScanEnd, StoredBatch, frame, scan,
    };
}
