//! Record batches, and the formats of a partition's files. Pure functions over bytes; only
//! `scan::resync` reads a file.
//!
//! - [`batch`], [`record`]: the layout of a magic 2 batch header and of its records.
//! - [`scan`]: batch framing and checksums for every magic; [`legacy`]: magic 0 and 1.
//! - [`reader`], `stored_records`: record iteration with streaming decompression.
//! - [`builder`], `marker`: building data batches and transaction markers.
//! - [`compress`]: gzip, snappy, lz4 and zstd.
//! - `aborted`, `owned`: what a consumer does with records.
//! - [`schema_id`]: how a key or value names its schema.
//! - [`mod@format`]: indexes, producer snapshots and the other files beside the segments.
//! - `cursor`: the bounds-checked byte reader.

#![deny(unsafe_code)]

pub mod aborted;
pub mod batch;
pub mod builder;
pub mod compress;
pub mod cursor;
pub mod format;
pub mod legacy;
pub mod marker;
pub mod owned;
pub mod reader;
pub mod record;
pub mod scan;
pub mod schema_id;
pub mod stored_records;
#[cfg(any(test, feature = "test-util"))]
pub mod test_bytes;
