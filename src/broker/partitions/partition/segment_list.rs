//! Keeps the partition manifest's list of this log's segments true.
//!
//! A segment is listed once it is durable, and unlisted durably before it is replaced or truncated.
//! Retention needs neither, because the log start offset shows what it has deleted. Each change is
//! made under the partition's lock, so that an older list never overwrites a newer one.

use std::io;

use highwater_env::{is_path_error, is_resource_exhausted};
use highwater_types::Offset;

use super::{Appender, Partition};

impl Partition {
    /// Lists the durable segments. Until the next call succeeds, a failure only leaves the loss of
    /// the newest ones undetected. Does not sync.
    pub fn list_segments(&self, appender: &Appender) {
        if let Err(error) = self.write_segment_list(appender)
            && !is_resource_exhausted(&error)
            && !is_path_error(&error)
        {
            self.directory().fail(&format!("writing the partition manifest failed: {error}"));
        }
    }

    /// Must precede any change of the segments that begin below `end`. Blocks.
    pub(crate) fn unlist_segments_below(&self, end: Offset) -> io::Result<()> {
        let mut appender = self.lock();
        appender.log.unlist_segments_below(end);
        self.write_segment_list(&appender)?;
        drop(appender);
        self.directory().sync_manifest()
    }

    /// Lists all segments again, once their replacements are in place.
    pub(crate) fn relist_segments(&self) {
        let mut appender = self.lock();
        appender.log.relist_segments();
        self.list_segments(&appender);
    }

    fn write_segment_list(&self, appender: &Appender) -> io::Result<()> {
        let segments = appender.log.durable_segments();
        self.directory().manifest().list_segments(self.topic.id, &self.name(), &segments)
    }
}
