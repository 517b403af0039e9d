//! Copies the metadata log to the write-ahead log of a cluster, where the local one is a cache.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::{MetadataStore, Writer};
use crate::types::{LeaderEpoch, Offset};

/// Where changes are made durable before they are published.
pub(crate) trait SharedLog: Send + Sync {
    /// Blocks until the batches are durable. An error is final.
    fn append(&self, offsets: Range<Offset>, batches: &[u8]) -> io::Result<()>;
}

/// A snapshot in Kafka's format.
#[derive(Debug)]
pub(crate) struct EncodedSnapshot {
    pub(crate) end: Offset,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) bytes: Vec<u8>,
}

impl MetadataStore {
    /// Returns a snapshot, and appends every later change to `log`. Blocks.
    pub(crate) fn share_with(&self, log: Arc<dyn SharedLog>) -> io::Result<EncodedSnapshot> {
        let mut writer = self.writer.lock();
        writer.shared = Some(log);
        self.encode_snapshot(&writer)
    }

    /// Returns a snapshot with every change that has reached the shared log. Blocks.
    pub(crate) fn snapshot(&self) -> io::Result<EncodedSnapshot> {
        self.encode_snapshot(&self.writer.lock())
    }

    fn encode_snapshot(&self, writer: &Writer) -> io::Result<EncodedSnapshot> {
        if let Some(error) = &writer.fatal_error {
            return Err(io::Error::other(Arc::clone(error)));
        }
        let image = self.image();
        let bytes = writer.journal.encode_snapshot(&image, self.env.clock.wall());
        Ok(EncodedSnapshot { end: image.end_offset, epoch: writer.journal.epoch(), bytes })
    }
}
