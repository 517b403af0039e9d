//! `highwater-synced-offset`: an offset that the metadata log is known to have reached. Without it,
//! a log that was truncated after a crash would pass for one with a torn tail
//! (`docs/internals/decisions/14-damaged-logs.md`).
//!
//! The file is one line of fixed length: the format version, the offset in 20 digits, and the
//! CRC-32 of the preceding text. It is overwritten in place after each synced append, with the
//! offset at which that append ended. It is never synced: an older or invalid line only weakens the
//! check. Kafka ignores the file, and backups leave it out.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode};
use highwater_observe::debug;
use highwater_types::Offset;

const FILE_NAME: &str = "highwater-synced-offset";

/// Keeps the file open, so that a lack of descriptors does not leave appends unrecorded.
#[derive(Debug, Default)]
pub(super) struct Recorder(Option<Arc<dyn File>>);

impl Recorder {
    /// Records that everything below `offset` is on disk. A failure is not an error of the append.
    pub(super) fn record(&mut self, files: &dyn FileSystem, directory: &Path, offset: Offset) {
        let open = || files.open(&directory.join(FILE_NAME), OpenMode::CreateOrKeep);
        let file = self.0.take().map_or_else(open, Ok);
        if let Err(error) =
            file.and_then(|file| self.0.insert(file).write_all_at(&encode(offset), 0))
        {
            debug!(%error, "failed to record the synced offset of the metadata log");
        }
    }
}

/// Returns the offset that the log must reach; 0 if the file is missing or invalid.
pub(super) fn read(files: &dyn FileSystem, directory: &Path) -> io::Result<Offset> {
    let bytes = files.read(&directory.join(FILE_NAME))?;
    Ok(bytes.and_then(|bytes| decode(&bytes)).unwrap_or(Offset::ZERO))
}

fn encode(offset: Offset) -> Vec<u8> {
    let text = format!("1 {:020}", offset.get());
    format!("{text} {:08x}\n", crc32fast::hash(text.as_bytes())).into_bytes()
}

fn decode(bytes: &[u8]) -> Option<Offset> {
    let offset = Offset::new(str::from_utf8(bytes).ok()?.split(' ').nth(1)?.parse().ok()?);
    (encode(offset) == bytes).then_some(offset)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const VERSION_1: &[u8] = include_bytes!("../../../tests/golden/metadata-synced-offset-v1");

    #[test]
    fn version_1_is_read_and_written() {
        assert_eq!(decode(VERSION_1), Some(Offset::new(4711)));
        assert_eq!(encode(Offset::new(4711)), VERSION_1);
    }

    proptest! {
        #[test]
        fn a_changed_or_truncated_line_is_ignored(at in 0..VERSION_1.len(), change in 1..=255u8) {
            let mut bytes = VERSION_1.to_vec();
            bytes[at] ^= change;
            prop_assert_eq!(decode(&bytes), None);
            prop_assert_eq!(decode(&VERSION_1[..at]), None);
        }
    }
}
