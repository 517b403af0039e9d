use std::path::Path;

use highwater_env::{Disk, FileSystem, OpenMode};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::format::offset_index::OffsetEntry;
use highwater_records::format::time_index::TimeEntry;
use highwater_types::{Offset, Timestamp};
use tempfile::TempDir;

use super::*;
use crate::segment::index::{EntryCounts, SegmentIndex};
use crate::segment::{Segment, SegmentFiles, Suffix};

/// Enough for indexes of several pages, also where a page has 64 KiB.
const BATCHES: i64 = 20_000;

/// A segment with one batch per offset, and an entry in both indexes for each but the first.
fn write_segment(directory: &Path) -> Segment {
    let mut log = Vec::new();
    let mut offsets = Vec::new();
    let mut times = Vec::new();
    for n in 0..BATCHES {
        let offset = Offset::new(n);
        let timestamp = Timestamp::new(n);
        if n > 0 {
            offsets.extend(OffsetEntry { offset, position: log.len() as u32 }.encode(Offset::ZERO));
            times.extend(TimeEntry { timestamp, offset }.encode(Offset::ZERO));
        }
        let mut batch =
            BatchBuilder::new(BatchTemplate { base_offset: offset, ..BatchTemplate::default() });
        batch.append(timestamp, None, None);
        log.extend(batch.build().unwrap());
    }
    let files = SegmentFiles::new(Arc::new(Disk), directory.into(), Offset::ZERO);
    let len = log.len() as u64;
    for (kind, bytes) in
        [(FileKind::Log, log), (FileKind::OffsetIndex, offsets), (FileKind::TimeIndex, times)]
    {
        files.create(kind).unwrap().write_all_at(&bytes, 0).unwrap();
    }
    files.close();
    let entries = BATCHES as usize - 1;
    let index = SegmentIndex::new(Offset::ZERO, EntryCounts { offsets: entries, times: entries });
    Segment::new(Offset::ZERO, Arc::new(files), Arc::new(index), len)
}

/// Counts the mappings of files in `directory`, as the kernel lists them.
fn map_count(directory: &TempDir) -> usize {
    let maps = Disk.read_stream(Path::new("/proc/self/maps"), 1 << 26).unwrap().unwrap();
    let name = directory.path().file_name().unwrap().to_str().unwrap();
    String::from_utf8_lossy(&maps).lines().filter(|line| line.contains(name)).count()
}

/// Looks up `n` as an offset and as a timestamp.
fn assert_finds(segment: &Segment, n: i64) {
    let offset = Offset::new(n);
    let len = segment.sealed_len;
    let batch = segment.find(offset, len, Access::Blocking).unwrap();
    assert_eq!(batch.map(|batch| batch.base_offset), Some(offset));
    let floor = segment.time_floor(Timestamp::new(n), len).unwrap();
    assert!((n - 100..=n).contains(&floor.get()), "{floor} for {n}");
}

#[test]
fn indexes_are_mapped_only_while_a_sealed_segment_is_open() {
    let directory = TempDir::new().unwrap();
    let segment = write_segment(directory.path());
    assert_finds(&segment, 500);
    assert_eq!(map_count(&directory), 0, "the segment is not sealed");

    segment.files.mark_sealed();
    [0, 1, 12_345, BATCHES - 1].into_iter().for_each(|n| assert_finds(&segment, n));
    assert_eq!(map_count(&directory), 2);
    assert!(!segment.has_damaged_index());

    segment.files.close();
    assert_eq!(map_count(&directory), 0);
    segment.scan_once(Offset::new(500), segment.sealed_len).unwrap();
    assert_eq!(map_count(&directory), 0, "a one-off scan leaves nothing open");

    assert_finds(&segment, 500);
    segment.files.rename(&FileKind::ALL, Suffix::Deleted).unwrap();
    segment.files.remove().unwrap();
    assert_eq!(map_count(&directory), 0);
}

#[test]
fn a_non_blocking_lookup_never_uses_a_map() {
    let directory = TempDir::new().unwrap();
    let segment = write_segment(directory.path());
    segment.files.mark_sealed();
    assert_finds(&segment, 500);
    assert!(segment.open_offset_index(Access::Blocking).unwrap().map.is_some());
    assert!(segment.open_offset_index(Access::Cached).unwrap().map.is_none());
}

#[test]
fn an_index_that_is_truncated_while_mapped_is_rebuilt_from_the_log() {
    for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
        // At the start, within an entry, and within the last page, where no signal is raised.
        for len_after in [|_| 0, |_| 5_001, |len: u64| len - 24] {
            let directory = TempDir::new().unwrap();
            let segment = write_segment(directory.path());
            segment.files.mark_sealed();
            assert_finds(&segment, 500);
            assert_eq!(map_count(&directory), 2);

            let file = Disk.open(&segment.files.path(kind), OpenMode::Existing).unwrap();
            file.set_len(len_after(file.len().unwrap())).unwrap();
            assert_finds(&segment, BATCHES - 1);
            assert!(segment.has_damaged_index(), "{kind:?}");
        }
    }
}
