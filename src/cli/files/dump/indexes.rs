//! Dumps the index files of a segment and verifies them against its `.log` file.
//!
//! The offset index maps the last offset of a batch to its position. The time index maps the
//! largest timestamp so far to the last offset of the first batch that reached it. Index entries
//! and batches are in the same order, so a single pass over both files is enough, whatever their
//! size.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, OpenMode};
use highwater_records::format::aborted_index::{self, ENTRY_LEN};
use highwater_records::format::entries;
use highwater_records::format::offset_index::{ENTRY_LEN as OFFSET_ENTRY_LEN, OffsetEntry};
use highwater_records::format::time_index::{ENTRY_LEN as TIME_ENTRY_LEN, TimeEntry};
use highwater_types::{Offset, Timestamp};

use super::output::{Entry, Output};
use super::paths::DumpFile;
use super::scan::{Entries, ScanItem, SegmentScanner};
use super::{DumpArguments, DumpError, OffsetRange};

/// A larger file is not a plausible transaction index: it would list 30 million aborted
/// transactions in one segment.
const TXN_INDEX_BYTES_MAX: u64 = 1 << 30;

/// The offset index or the time index. An implementation remembers the previous entry in order to
/// check the next.
pub(super) trait IndexKind<const LEN: usize>: Sized {
    type Entry: entries::Entry<LEN> + Copy;

    /// The name of the file type in the output.
    const NAME: &'static str;

    /// Starts reading the index of the segment with base offset `base`. Without a log, entries are
    /// only compared with each other.
    fn begin(base: Offset, log: Option<SegmentCursor>) -> Self;

    /// Whether an all-zero entry is valid in a file of this length. Otherwise it is preallocated
    /// space.
    fn may_be_zero(file_bytes: u64) -> bool;

    fn offset(entry: Self::Entry) -> Offset;

    fn show(entry: Self::Entry) -> Entry;

    /// Reports any problem with the next entry, which starts at byte `at`.
    fn check(
        &mut self,
        at: u64,
        entry: Self::Entry,
        output: &mut Output<'_>,
    ) -> Result<(), DumpError>;
}

/// Dumps an index and, with `--verify`, checks it against its segment.
pub(super) fn dump<K: IndexKind<LEN>, const LEN: usize>(
    files: &dyn FileSystem,
    arguments: &DumpArguments,
    found: &DumpFile,
    base: Offset,
    output: &mut Output<'_>,
) -> Result<(), DumpError> {
    let file = files.open(&found.path, OpenMode::ReadOnly).map_err(DumpError::Read)?;
    let mut entries = Entries::<LEN>::new(file).map_err(DumpError::Read)?;
    output.header(Entry::segment_file(K::NAME, base, entries.file_bytes()))?;
    let range = arguments.offsets.unwrap_or(OffsetRange::ALL);
    let log = if arguments.verify { SegmentCursor::open(files, &found.path)? } else { None };
    if arguments.verify && log.is_none() {
        output.problem(None, "the index has no matching .log file")?;
    }
    let mut kind = K::begin(base, log);
    while let Some((at, raw)) = entries.next().map_err(DumpError::Read)? {
        if raw == [0; LEN] && !K::may_be_zero(entries.file_bytes()) {
            return Ok(preallocated(at, entries.file_bytes(), output)?);
        }
        let entry = entries::Entry::decode(&raw, base);
        if range.contains(K::offset(entry)) {
            output.entry(&K::show(entry))?;
        }
        kind.check(at, entry, output)?;
    }
    match entries.torn_bytes() {
        0 => Ok(()),
        torn => Ok(output
            .problem(None, &format!("incomplete entry of {torn} bytes at the end of the index"))?),
    }
}

/// The properties of a batch that index entries refer to.
#[derive(Clone, Copy, Debug)]
struct BatchSummary {
    position: u64,
    last_offset: Offset,
    max_timestamp: Timestamp,
}

/// A cursor over the batch headers of the segment that an index belongs to.
pub(super) struct SegmentCursor {
    scanner: SegmentScanner,
    /// The batch at the cursor; `None` at the end.
    current: Option<BatchSummary>,
}

impl SegmentCursor {
    /// Returns `None` if the segment has no `.log` file.
    fn open(files: &dyn FileSystem, index: &Path) -> Result<Option<Self>, DumpError> {
        let path = log_path(index);
        if files.stat(&path).map_err(DumpError::Read)?.is_none() {
            return Ok(None);
        }
        let file = files.open(&path, OpenMode::ReadOnly).map_err(DumpError::Read)?;
        let walk = SegmentScanner::new(file, None).map_err(DumpError::Read)?.unverified();
        let mut log = Self { scanner: walk, current: None };
        log.advance().map_err(DumpError::Read)?;
        Ok(Some(log))
    }

    fn advance(&mut self) -> io::Result<()> {
        self.current = loop {
            match self.scanner.next()? {
                Some(ScanItem::Batch { position, batch, .. }) => {
                    let last_offset = batch.last_offset();
                    let max_timestamp = batch.max_timestamp();
                    break Some(BatchSummary { position, last_offset, max_timestamp });
                }
                Some(_) => {}
                None => break None,
            }
        };
        Ok(())
    }
}

/// The path of the `.log` file for an index, keeping a suffix such as `.swap` or `.deleted`.
fn log_path(index: &Path) -> PathBuf {
    let name = index.file_name().unwrap_or_default().to_string_lossy();
    let log = ["timeindex", "txnindex", "index"].iter().find_map(|kind| {
        let (stem, suffix) = name.split_once(&format!(".{kind}"))?;
        Some(format!("{stem}.log{suffix}"))
    });
    index.with_file_name(log.unwrap_or_default())
}

/// Reports the zeros that Kafka preallocates after the entries of an active segment's index.
fn preallocated(from: u64, bytes: u64, output: &mut Output<'_>) -> io::Result<()> {
    output.note(&format!(
        "{} bytes from position {from} are preallocated and hold no entries",
        bytes - from
    ))
}

/// Dumps a `.txnindex` file and validates it with the broker's decoder.
pub(super) fn dump_txn_index(
    files: &dyn FileSystem,
    found: &DumpFile,
    base: Offset,
    output: &mut Output<'_>,
) -> Result<(), DumpError> {
    let file = files.open(&found.path, OpenMode::ReadOnly).map_err(DumpError::Read)?;
    let len = file.len().map_err(DumpError::Read)?;
    output.header(Entry::segment_file("aborted transactions", base, len))?;
    if len > TXN_INDEX_BYTES_MAX {
        return Ok(output.problem(None, "the file is too large to be a transaction index")?);
    }
    let bytes = file.read_all().map_err(DumpError::Read)?;
    let whole = bytes.len() - bytes.len() % ENTRY_LEN;
    let (entries, damage) = match aborted_index::decode(&bytes, base) {
        Ok(entries) => (entries, None),
        // Decode the entries one by one, skipping those with an unknown version.
        Err(damage) => {
            let single = |raw: &[u8]| aborted_index::decode(raw, Offset::new(i64::MIN)).ok();
            let single = bytes[..whole].chunks(ENTRY_LEN).filter_map(single).flatten();
            (single.collect(), Some(damage))
        }
    };
    for entry in &entries {
        output.entry(
            &Entry::new("aborted")
                .with("producerId", entry.producer_id.get())
                .with("firstOffset", entry.first_offset.get())
                .with("lastOffset", entry.last_offset.get())
                .with("lastStableOffset", entry.last_stable_offset.get()),
        )?;
    }
    match damage {
        Some(damage) => Ok(output.problem(None, &damage.to_string())?),
        None => Ok(()),
    }
}

/// Checks each entry against the previous entry and the segment.
pub(super) struct OffsetIndex {
    previous: OffsetEntry,
    log: Option<SegmentCursor>,
}

impl IndexKind<OFFSET_ENTRY_LEN> for OffsetIndex {
    type Entry = OffsetEntry;

    const NAME: &'static str = "offset index";

    fn begin(base: Offset, log: Option<SegmentCursor>) -> Self {
        Self { previous: OffsetEntry { offset: base.plus(-1), position: 0 }, log }
    }

    fn may_be_zero(_file_bytes: u64) -> bool {
        false
    }

    fn offset(entry: OffsetEntry) -> Offset {
        entry.offset
    }

    fn show(entry: OffsetEntry) -> Entry {
        let shown = Entry::new("entry").with("offset", entry.offset.get());
        shown.with("position", u64::from(entry.position))
    }

    fn check(
        &mut self,
        at: u64,
        entry: OffsetEntry,
        output: &mut Output<'_>,
    ) -> Result<(), DumpError> {
        let previous = std::mem::replace(&mut self.previous, entry);
        let in_order = check_offset_order(at, previous, entry, output)?;
        match &mut self.log {
            Some(log) if in_order => check_position(at, entry, log, output),
            _ => Ok(()),
        }
    }
}

fn check_offset_order(
    at: u64,
    previous: OffsetEntry,
    entry: OffsetEntry,
    output: &mut Output<'_>,
) -> io::Result<bool> {
    if entry.offset > previous.offset && entry.position > previous.position {
        return Ok(true);
    }
    let text = format!(
        "entries out of order: offset {} at {} follows offset {} at {}",
        entry.offset, entry.position, previous.offset, previous.position
    );
    output.problem(Some(at), &text)?;
    Ok(false)
}

/// As in Kafka, the batch at the indexed position must end with the indexed offset.
fn check_position(
    at: u64,
    entry: OffsetEntry,
    log: &mut SegmentCursor,
    output: &mut Output<'_>,
) -> Result<(), DumpError> {
    let position = u64::from(entry.position);
    while log.current.is_some_and(|batch| batch.position < position) {
        log.advance().map_err(DumpError::Read)?;
    }
    let what = match log.current {
        Some(batch) if batch.position == position && batch.last_offset == entry.offset => {
            return Ok(());
        }
        Some(batch) if batch.position == position => {
            format!("where the batch ends at offset {}", batch.last_offset)
        }
        Some(_) => "which is not the start of a batch".to_owned(),
        None => format!("past the last batch of the {}-byte segment", log.scanner.end()),
    };
    let text =
        format!("the entry for offset {} points to position {position}, {what}", entry.offset);
    Ok(output.problem(Some(at), &text)?)
}

/// Checks each entry against the previous entry, the segment, and the largest timestamp of the
/// batches before it.
pub(super) struct TimeIndex {
    previous: TimeEntry,
    log: Option<SegmentCursor>,
    largest: Timestamp,
}

impl IndexKind<TIME_ENTRY_LEN> for TimeIndex {
    type Entry = TimeEntry;

    const NAME: &'static str = "time index";

    fn begin(base: Offset, log: Option<SegmentCursor>) -> Self {
        let previous = TimeEntry { timestamp: Timestamp::NONE, offset: base };
        Self { previous, log, largest: Timestamp::NONE }
    }

    /// A single all-zero entry is valid: a record with timestamp 0.
    fn may_be_zero(file_bytes: u64) -> bool {
        file_bytes <= TIME_ENTRY_LEN as u64
    }

    fn offset(entry: TimeEntry) -> Offset {
        entry.offset
    }

    fn show(entry: TimeEntry) -> Entry {
        let shown = Entry::new("entry").time("timestamp", entry.timestamp);
        shown.with("offset", entry.offset.get())
    }

    fn check(
        &mut self,
        at: u64,
        entry: TimeEntry,
        output: &mut Output<'_>,
    ) -> Result<(), DumpError> {
        let previous = std::mem::replace(&mut self.previous, entry);
        if check_time_order(at, previous, entry, output)? {
            self.check_with_log(at, entry, output)?;
        }
        Ok(())
    }
}

impl TimeIndex {
    /// As in Kafka, a batch must end with the indexed offset and have the indexed timestamp. In
    /// addition no earlier batch may have a larger timestamp, which lookups by timestamp rely on.
    fn check_with_log(
        &mut self,
        at: u64,
        entry: TimeEntry,
        output: &mut Output<'_>,
    ) -> Result<(), DumpError> {
        let Some(log) = &mut self.log else { return Ok(()) };
        while let Some(batch) = log.current.filter(|batch| batch.last_offset < entry.offset) {
            self.largest = self.largest.max(batch.max_timestamp);
            log.advance().map_err(DumpError::Read)?;
        }
        let what = match log.current {
            Some(batch) if batch.last_offset != entry.offset => {
                "which is not the last offset of a batch".to_owned()
            }
            Some(batch) if batch.max_timestamp != entry.timestamp => {
                format!("but that batch has timestamp {}", batch.max_timestamp)
            }
            Some(_) if self.largest > entry.timestamp => {
                format!("but an earlier record has timestamp {}", self.largest)
            }
            Some(_) => return Ok(()),
            None => "which is past the last batch of the segment".to_owned(),
        };
        let text =
            format!("timestamp {} is indexed at offset {}, {what}", entry.timestamp, entry.offset);
        Ok(output.problem(Some(at), &text)?)
    }
}

fn check_time_order(
    at: u64,
    previous: TimeEntry,
    entry: TimeEntry,
    output: &mut Output<'_>,
) -> io::Result<bool> {
    if entry.timestamp > previous.timestamp && entry.offset >= previous.offset {
        return Ok(true);
    }
    let text = format!(
        "entries out of order: timestamp {} at offset {} follows timestamp {} at offset {}",
        entry.timestamp, entry.offset, previous.timestamp, previous.offset
    );
    output.problem(Some(at), &text)?;
    Ok(false)
}
