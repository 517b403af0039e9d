//! Reads a summary and the log objects that follow it, up to the first that does not exist. That is
//! the end only if nothing contradicts it: neither the listing, nor the end that etcd or a later
//! object has recorded. If the summary names a WAL store, an object exists if either store has it.
//!
//! For the log of another incarnation, [`SourceWal`] first chooses the summary.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, Read};
use std::ops::RangeInclusive;

use bytes::{Buf, Bytes};
use highwater_env::Mistake;
use highwater_observe::warn;

use super::format::{self, Damage, Section, Visit, damaged};
use super::store_requests::Rows;
use super::{IN_FLIGHT_MAX, newest_summary, summaries};
use crate::remote::store::Pending;
use crate::remote::wal_names::{AdoptedId, SummaryId, WalId, number_of};
use crate::remote::{Store, StoreError};

/// Objects are downloaded in ranges of this size, which most log objects fit in.
pub(super) const PART_BYTES: u64 = 9 << 20;
/// The parts of one object that are downloaded at a time, once it is known to have several.
const PARTS_AHEAD: usize = 4;
const OBJECTS_AHEAD_MAX: usize = 32;

/// Calls `visit` for every section and all damage, with up to about `memory_bytes` of downloads in
/// progress. It sees every record that was confirmed before the call. The objects below
/// `confirmed_end` must exist. Returns a number beyond all objects that the log can ever have, if
/// it is closed. Blocks.
pub fn replay(
    store: &Store,
    summary: SummaryId,
    confirmed_end: u64,
    memory_bytes: usize,
    visit: Visit<'_>,
) -> io::Result<u64> {
    replay_within(store, summary, confirmed_end..=u64::MAX, memory_bytes, visit)
}

/// As [`replay`]. The log has at least as many objects as the start of `ends`, and those from the
/// end of `ends` on are ignored.
fn replay_within(
    store: &Store,
    summary: SummaryId,
    ends: RangeInclusive<u64>,
    memory_bytes: usize,
    visit: Visit<'_>,
) -> io::Result<u64> {
    let (confirmed_end, cut) = ends.into_inner();
    let listed = store.list(&summary.wal.to_string())?.objects;
    let ReadSummary { start, rows, has_lost_rows } = read_summary(store, summary, &listed, visit)?;
    let numbers = listed.iter().filter_map(|name| number_of(name)).chain(rows.numbers());
    let mut log = ListedLog {
        store,
        wal: summary.wal,
        listed: numbers.filter(|number| *number < cut).collect(),
        rows,
        confirmed_end,
        cut,
        ahead_max: (memory_bytes / PART_BYTES as usize).clamp(1, OBJECTS_AHEAD_MAX),
    };
    let end = log.read_from(start.or(log.listed.first().copied()).unwrap_or(0), visit)?;
    if start.is_none() {
        // Those objects may be older than the summary, so they prove nothing about it.
        visit(Err(damaged(&summary.to_string(), "it does not exist, or its header is damaged")))?;
    }
    if has_lost_rows {
        let reason = "it may be in a WAL store that has been emptied or replaced";
        visit(Err(damaged(&summary.wal.object(end), reason)))?;
    }
    Ok(end.max(confirmed_end).saturating_add(2 * IN_FLIGHT_MAX))
}

/// What a summary says about the log objects that follow it.
pub(super) struct ReadSummary<'a> {
    /// The number of the first one, unless the summary's header is lost.
    start: Option<u64>,
    /// Those in the WAL store that it names, or may have named before it was damaged.
    pub(super) rows: Rows<'a>,
    has_lost_rows: bool,
}

/// `listed` has the objects of the summary's log in the bucket. Blocks.
fn read_summary<'a>(
    store: &'a Store,
    summary: SummaryId,
    listed: &[String],
    visit: Visit<'_>,
) -> io::Result<ReadSummary<'a>> {
    let name = summary.to_string();
    let mut wal_store = None;
    let mut unverified_id = None;
    let mut is_first = true;
    let mut may_name_wal_store = false;
    let start = read_object(store, name.clone(), &mut |found| {
        if let Ok(Section::WalStore { id }) = found {
            wal_store = (!Mistake::ReplayOnlyTheBucket.is_planted()).then_some(id);
        }
        if let Err(Damage { unverified: Some(Section::WalStore { id }), .. }) = found {
            unverified_id = Some(id);
        }
        may_name_wal_store |= std::mem::take(&mut is_first) && found.is_err();
        visit(found)
    })?;
    // Such a listing may also lack the objects that prove a loss.
    if start.is_some() && !listed.contains(&name) {
        return Err(StoreError::Unavailable(format!("{name} exists, but was not listed")).into());
    }
    if may_name_wal_store && let Some(configured) = store.wal_store() {
        wal_store = configured.any_id(store)?;
    }
    let id = wal_store.or(unverified_id);
    let rows = id.map(|id| Rows::list(store, summary.wal, id)).transpose()?;
    let is_other_store = matches!(rows, Some(None));
    let rows = rows.flatten().unwrap_or_else(|| Rows::none(store, summary.wal));
    // Rows of this log prove that the store is the right one, and that the id is what is damaged.
    let is_in_doubt = unverified_id.is_some_and(|named| Some(named) != wal_store);
    let has_lost_rows = is_other_store || (is_in_doubt && rows.numbers().next().is_none());
    Ok(ReadSummary { start, rows, has_lost_rows })
}

/// Calls `visit` for every section and all damage of an object that must exist. Blocks.
pub fn read_adopted(store: &Store, id: AdoptedId, visit: Visit<'_>) -> io::Result<()> {
    read_object(store, id.to_string(), visit).map(drop)
}

struct ListedLog<'a> {
    store: &'a Store,
    wal: WalId,
    /// Later objects may have arrived since, so a read decides where the log ends.
    listed: BTreeSet<u64>,
    rows: Rows<'a>,
    confirmed_end: u64,
    cut: u64,
    ahead_max: usize,
}

impl ListedLog<'_> {
    /// Returns the number of the first object after the log.
    fn read_from(&mut self, mut next: u64, visit: Visit<'_>) -> io::Result<u64> {
        loop {
            let missing = self.read_until_missing(next, visit)?;
            if missing >= self.cut || Mistake::TakeAny404ForTheEnd.is_planted() {
                return Ok(missing);
            }
            let name = self.wal.object(missing);
            if self.listed.contains(&missing) {
                self.store.count_failed_probe();
                let text =
                    format!("{name} was listed, and the store now says that it does not exist");
                return Err(StoreError::Unavailable(text).into());
            }
            let reason = self.why_not_the_end(missing)?;
            if reason.is_some() && self.rows.find_again(missing)? {
                next = missing;
                continue;
            }
            let mut later = self.listed.range(missing..);
            let Some(reason) = reason else {
                if let later_objects @ 1.. = later.count() {
                    warn!(
                        object = name,
                        later_objects,
                        "a write-ahead log ends at an object that its broker did not finish; later ones are ignored"
                    );
                }
                return Ok(missing);
            };
            self.store.count_failed_probe();
            visit(Err(damaged(&name, reason)))?;
            let Some(resumed) = later.next() else { return Ok(missing) };
            next = *resumed;
        }
    }

    fn read_until_missing(&mut self, mut next: u64, visit: Visit<'_>) -> io::Result<u64> {
        let last_listed = self.listed.last().copied();
        let mut ahead = VecDeque::new();
        let mut unrequested = next;
        while next < self.cut {
            if let Some(row) = self.rows.read(next)? {
                format::decode(&self.wal.object(next), &mut &row[..], visit)?;
                next += 1;
                continue;
            }
            unrequested = unrequested.max(next);
            while ahead.len() < self.ahead_max
                && unrequested < self.cut
                && (unrequested == next || Some(unrequested - 1) <= last_listed)
                && !self.rows.contains(unrequested)
            {
                ahead.push_back(Download::start(self.store, self.wal.object(unrequested)));
                unrequested += 1;
            }
            let mut download = ahead.pop_front().expect("the next object has been requested");
            if !download.exists()? {
                return Ok(next);
            }
            format::decode(&self.wal.object(next), &mut download, visit)?;
            next += 1;
        }
        Ok(next)
    }

    fn why_not_the_end(&mut self, missing: u64) -> io::Result<Option<&'static str>> {
        const ACKNOWLEDGED: &str = "it is lost, and its records were acknowledged";
        if missing < self.confirmed_end {
            return Ok(Some(ACKNOWLEDGED));
        }
        if self.listed.last() >= Some(&missing.saturating_add(IN_FLIGHT_MAX)) {
            return Ok(Some("it is lost, and later ones exist"));
        }
        for later in self.listed.range(missing..).rev() {
            let name = self.wal.object(*later);
            let header = match self.rows.read(*later)? {
                Some(row) => format::decode(&name, &mut &row[..], &mut |_| Ok(()))?,
                None => read_object(self.store, name, &mut |_| Ok(()))?,
            };
            if let Some(confirmed_end) = header.and_then(format::decode_confirmed_end) {
                return Ok((missing < confirmed_end).then_some(ACKNOWLEDGED));
            }
        }
        Ok(None)
    }
}

/// Reads an object that must exist. Returns the number in its header, unless `visit` has got the
/// reason why there is none. Blocks.
pub(super) fn read_object(
    store: &Store,
    name: String,
    visit: Visit<'_>,
) -> io::Result<Option<u64>> {
    let mut download = Download::start(store, name.clone());
    if !download.exists()? {
        store.count_failed_probe();
        return visit(Err(damaged(&name, "it does not exist"))).map(|()| None);
    }
    format::decode(&name, &mut download, visit)
}

/// A sequential read of one object. An error counts as a failed request once its part is needed.
struct Download<'a> {
    store: &'a Store,
    name: String,
    part: Bytes,
    /// Empty after the last part.
    requests: VecDeque<Pending<Bytes>>,
    requested_bytes: u64,
}

impl<'a> Download<'a> {
    fn start(store: &'a Store, name: String) -> Self {
        let mut download =
            Self { store, name, part: Bytes::new(), requests: VecDeque::new(), requested_bytes: 0 };
        download.request_part();
        download
    }

    /// Must precede the first read. The caller decides whether a missing object is a failure.
    fn exists(&mut self) -> Result<bool, StoreError> {
        match self.receive_part() {
            Err(StoreError::NotFound(_)) => Ok(false),
            received => received.map(|()| true).inspect_err(|_| self.store.count_failed_probe()),
        }
    }

    fn request_part(&mut self) {
        let range = self.requested_bytes..self.requested_bytes + PART_BYTES;
        self.requested_bytes = range.end;
        let request = self.store.objects.get(&self.name, range);
        self.requests.push_back(self.store.start_probe(request));
    }

    fn receive_part(&mut self) -> Result<(), StoreError> {
        let Some(request) = self.requests.pop_front() else { return Ok(()) };
        self.part = self.store.wait_for_read(request)?;
        self.store.metrics.downloaded_bytes.add(self.part.len() as u64);
        if (self.part.len() as u64) < PART_BYTES {
            self.requests.clear();
        } else {
            // Requests beyond the end fail, but the decoder stops before it needs them.
            (self.requests.len()..PARTS_AHEAD).for_each(|_| self.request_part());
        }
        Ok(())
    }
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() {
            self.receive_part().inspect_err(|_| self.store.count_failed_probe())?;
        }
        let len = buffer.len().min(self.part.len());
        self.part.copy_to_slice(&mut buffer[..len]);
        Ok(len)
    }
}

/// A write-ahead log, and the summary from which it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceWal(pub SummaryId);

/// How much of a source WAL holds the wanted logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// For logs that were released.
    Summary,
    WholeLog {
        /// The log has at least the objects below this number.
        confirmed_end: u64,
        /// About the most bytes of downloads in progress.
        memory_bytes: usize,
    },
    /// As `WholeLog`, without the objects from `end` on.
    Below { confirmed_end: u64, end: u64, memory_bytes: usize },
}

/// What a write-ahead log had at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    pub summary: SummaryId,
    /// The objects below this number were confirmed.
    pub confirmed_end: u64,
    /// Those from this number on may have been written later.
    pub end: u64,
}

impl Cut {
    /// For a closed log, whose broker may still be storing objects. Blocks.
    pub fn of_listing(
        store: &Store,
        wal: WalId,
        committed: Option<SummaryId>,
        confirmed_end: u64,
    ) -> io::Result<Self> {
        let SourceWal(summary) = SourceWal::find(store, wal, committed)?;
        let objects = store.list(&wal.to_string())?.objects;
        let mut last = objects.iter().filter_map(|name| number_of(name)).max();
        if store.wal_store().is_some() {
            let rows = read_summary(store, summary, &objects, &mut |_| Ok(()))?.rows;
            last = last.max(rows.numbers().max());
        }
        let end = last.map_or(0, |last| last.saturating_add(1)).max(confirmed_end);
        Ok(Self { summary, confirmed_end, end })
    }
}

impl SourceWal {
    /// Takes the newest summary in the store, and none older than `committed`. An uncommitted one
    /// is as complete as any, and using it makes an etcd from a backup harmless. Blocks.
    pub fn find(store: &Store, wal: WalId, committed: Option<SummaryId>) -> io::Result<Self> {
        let newest = newest_summary(store, wal)?.max(committed);
        // A broker commits a summary before it registers, so reading this one reports the loss.
        Ok(Self(newest.unwrap_or(SummaryId { wal, sequence: 1 })))
    }

    /// Returns the same log from the summary before this one, if that still exists. Blocks.
    pub fn earlier(self, store: &Store) -> io::Result<Option<Self>> {
        Ok(summaries(store, self.0.wal)?.filter(|summary| *summary < self.0).max().map(Self))
    }

    /// Returns what [`replay`] does, or 0 for the summary alone. Blocks.
    pub fn read(self, store: &Store, extent: Extent, visit: Visit<'_>) -> io::Result<u64> {
        let Self(summary) = self;
        match extent {
            Extent::Summary => read_object(store, summary.to_string(), visit).map(|_| 0),
            Extent::WholeLog { confirmed_end, memory_bytes } => {
                replay(store, summary, confirmed_end, memory_bytes, visit)
            }
            Extent::Below { confirmed_end, end, memory_bytes } => {
                replay_within(store, summary, confirmed_end..=end, memory_bytes, visit)
            }
        }
    }
}
