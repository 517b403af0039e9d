//! The files of a log directory, other than the logs themselves, and the object store (`remote`).
//!
//! A [`LogDirectory`] owns the directory's lock, its identity (`meta.properties`), the offset
//! checkpoints and the clean shutdown marker. The contents of partition directories belong to `log`
//! and `metadata`.

#![deny(unsafe_code)]

pub mod backup_series;
pub mod boot_mark;
pub mod checkpoint_file;
pub mod checksum;
mod clean_shutdown;
mod directory_name;
mod error;
mod inspect;
pub mod journal;
pub mod letter_case;
mod log_directory;
pub mod log_start_mark;
pub mod log_starts;
pub mod manifest;
mod meta_properties;
pub mod mirrored_file;
pub mod moved_logs;
pub mod new_logs;
pub mod quarantine;
pub mod remote;
mod segment_lists;
pub mod space_reserve;

pub use checkpoint_file::{CheckpointError, OffsetCheckpoint};
pub use clean_shutdown::CleanShutdown;
pub use directory_name::{
    DirectoryName, JOURNAL_GUARD, METADATA_DIRECTORY, NAME_LENGTH_MAX, deleted_name, deleted_stem,
    future_name, stray_name,
};
pub use error::OpenDirectoryError;
pub use inspect::FoundDirectory;
pub use log_directory::{Checkpoint, LOCK_FILE, LastShutdown, LogDirectory, UNFINISHED_COPY_FILE};
pub use meta_properties::{MetaProperties, MetaPropertiesError};
pub use segment_lists::ListedSegment;
