//! `highwater-log-start-mark`: evidence that a run has unlinked no segment before the log start
//! offset above it was checkpointed (`docs/internals/decisions/8-recovery.md`).
//!
//! The file has one line, `highwater-log-start-mark 1 <broker epoch>`. Any other content means
//! "unknown", so only its withdrawal must be durable, and that needs no disk space. Kafka and
//! earlier releases ignore the file, and invalidate it by registering with a new epoch.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode};

use crate::Checkpoint;
use crate::checkpoint_file::decode_offsets;
use crate::log_starts::LogStarts;

const FILE_NAME: &str = "highwater-log-start-mark";

/// True if the run with `broker_epoch` has set the mark, and none of its offsets were lost. Blocks.
pub fn is_current(files: &dyn FileSystem, directory: &Path, broker_epoch: Option<i64>) -> bool {
    let Some(epoch) = broker_epoch else { return false };
    let is_absent = |path: &Path| matches!(files.stat(path), Ok(None));
    let awaits_first_checkpoint = || {
        let kinds = [Checkpoint::LogStart, Checkpoint::RecoveryPoint];
        kinds.iter().all(|kind| is_absent(&directory.join(kind.file_name())))
            && is_absent(&LogStarts::path_in(directory))
    };
    files.read(&directory.join(FILE_NAME)).is_ok_and(|found| found == Some(encode(epoch)))
        && (has_offsets(files, directory, broker_epoch) || awaits_first_checkpoint())
}

/// True if Kafka's checkpoint or its copy has the offsets of the run with `broker_epoch`. Blocks.
pub fn has_offsets(files: &dyn FileSystem, directory: &Path, broker_epoch: Option<i64>) -> bool {
    let checkpoint = files.read(&directory.join(Checkpoint::LogStart.file_name()));
    matches!(checkpoint, Ok(Some(bytes)) if decode_offsets(&bytes).is_ok())
        || matches!(
            LogStarts::read(files, directory),
            Ok(Some(copy)) if copy.is_complete(broker_epoch)
        )
}

/// Sets the mark, without a sync. Blocks.
pub fn set(files: &dyn FileSystem, directory: &Path, broker_epoch: i64) -> io::Result<()> {
    let file = files.open(&directory.join(FILE_NAME), OpenMode::CreateOrTruncate)?;
    file.write_all_at(&encode(broker_epoch), 0)
}

/// Removes the mark. The caller syncs the directory if that must be durable. Blocks.
pub fn remove(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    files.remove_if_there(&directory.join(FILE_NAME))
}

fn encode(broker_epoch: i64) -> Vec<u8> {
    format!("{FILE_NAME} 1 {broker_epoch}\n").into_bytes()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_env::{Disk, Overlay, write_atomically};

    use super::*;
    use crate::OffsetCheckpoint;

    const FIXTURE: &[u8] = include_bytes!("../../tests/golden/log-start-mark-v1");
    const DIRECTORY: &str = "/in-memory";

    fn marked_with(bytes: &[u8]) -> Overlay {
        let files = Overlay::new(Arc::new(Disk));
        files.create_dir_all(Path::new(DIRECTORY)).unwrap();
        write_atomically(&files, &Path::new(DIRECTORY).join(FILE_NAME), bytes).unwrap();
        files
    }

    #[test]
    fn version_1_counts_only_undamaged_and_for_its_own_run() {
        let directory = Path::new(DIRECTORY);
        assert_eq!(encode(492), FIXTURE);
        assert!(is_current(&marked_with(FIXTURE), directory, Some(492)));
        assert!(!is_current(&marked_with(FIXTURE), directory, Some(500)));
        for len in 0..FIXTURE.len() {
            assert!(!is_current(&marked_with(&FIXTURE[..len]), directory, Some(492)));
        }
    }

    #[test]
    fn the_mark_does_not_count_if_the_offsets_were_lost() {
        let directory = Path::new(DIRECTORY);
        let files = marked_with(FIXTURE);
        Checkpoint::RecoveryPoint.write_in(&files, directory, &OffsetCheckpoint::new()).unwrap();
        assert!(!is_current(&files, directory, Some(492)));
        Checkpoint::LogStart.write_in(&files, directory, &OffsetCheckpoint::new()).unwrap();
        assert!(is_current(&files, directory, Some(492)));
    }
}
