//! Reads a summary and the log objects that follow it, up to the first that does not exist. That is
//! the end only if nothing contradicts it: neither the listing, nor the end that etcd has recorded.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, Read};

use bytes::{Buf, Bytes};
use highwater_observe::{StoreOperation, warn};

use super::IN_FLIGHT_MAX;
use super::format::{self, Section};
use super::names::{self, SummaryId, WalId};
use crate::remote::store::Pending;
use crate::remote::{Store, StoreError};

/// Objects are downloaded in ranges of this size, which most log objects fit in.
const PART_BYTES: u64 = 9 << 20;
/// The parts of one object that are downloaded at a time, once it is known to have several.
const PARTS_AHEAD: usize = 4;
const OBJECTS_AHEAD_MAX: usize = 32;

/// Calls `visit` for every section, with up to about `memory_bytes` of downloads in progress. The
/// result includes every record that was confirmed before the call. The objects below
/// `confirmed_end` must exist. Blocks.
pub fn replay(
    store: &Store,
    summary: SummaryId,
    confirmed_end: u64,
    memory_bytes: usize,
    visit: &mut dyn FnMut(Section<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let listed = store.list(&summary.wal.to_string())?.objects;
    let mut next = read_object(store, summary.to_string(), visit)?;
    // Later objects may have arrived since, so a read decides where the log ends.
    let listed: BTreeSet<u64> = listed.iter().filter_map(|name| names::number_of(name)).collect();
    let last_listed = listed.last().copied();
    let ahead_max = (memory_bytes / PART_BYTES as usize).clamp(1, OBJECTS_AHEAD_MAX);
    let mut ahead = VecDeque::new();
    loop {
        let unrequested = (next..).take(ahead_max).skip(ahead.len());
        let wanted = unrequested
            .take_while(|sequence| *sequence == next || Some(*sequence - 1) <= last_listed);
        ahead.extend(wanted.map(|number| Download::start(store, summary.wal.object(number))));
        let download = ahead.pop_front().expect("the next object has been requested");
        if download.decode(visit)?.is_none() {
            break;
        }
        next += 1;
    }
    check_end(summary.wal, next, confirmed_end, &listed)
}

/// Fails unless the log may end before the object `missing`.
fn check_end(
    wal: WalId,
    missing: u64,
    confirmed_end: u64,
    listed: &BTreeSet<u64>,
) -> io::Result<()> {
    let name = wal.object(missing);
    if listed.contains(&missing) {
        let text = format!("{name} was listed, and the store now says that it does not exist");
        return Err(StoreError::Unavailable(text).into());
    }
    if missing < confirmed_end {
        return Err(format::damaged(&name, "it is lost, and its records were acknowledged"));
    }
    if listed.last() >= Some(&missing.saturating_add(IN_FLIGHT_MAX)) {
        return Err(format::damaged(&name, "it is lost, and later ones exist"));
    }
    if let later_objects @ 1.. = listed.range(missing..).count() {
        warn!(
            object = name,
            later_objects,
            "a write-ahead log ends at an object that its broker did not finish; later ones are ignored"
        );
    }
    Ok(())
}

/// Calls `visit` for the sections of an object that must exist, and returns the number in its
/// header. Blocks.
pub(super) fn read_object(
    store: &Store,
    name: String,
    visit: &mut dyn FnMut(Section<'_>) -> io::Result<()>,
) -> io::Result<u64> {
    let number = Download::start(store, name.clone()).decode(visit)?;
    number.ok_or_else(|| format::damaged(&name, "it does not exist"))
}

/// A sequential read of one object.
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

    /// Returns the number of the next log object, or `None` if this object does not exist.
    fn decode(
        mut self,
        visit: &mut dyn FnMut(Section<'_>) -> io::Result<()>,
    ) -> io::Result<Option<u64>> {
        match self.receive_part() {
            Err(StoreError::NotFound(_)) => return Ok(None),
            received => received?,
        }
        format::decode(&self.name.clone(), &mut self, visit).map(Some)
    }

    fn request_part(&mut self) {
        let range = self.requested_bytes..self.requested_bytes + PART_BYTES;
        self.requested_bytes = range.end;
        let request = self.store.objects.get(&self.name, range);
        self.requests.push_back(self.store.start(StoreOperation::Get, request));
    }

    fn receive_part(&mut self) -> Result<(), StoreError> {
        let Some(request) = self.requests.pop_front() else { return Ok(()) };
        self.part = request.wait()?;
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
            self.receive_part()?;
        }
        let len = buffer.len().min(self.part.len());
        self.part.copy_to_slice(&mut buffer[..len]);
        Ok(len)
    }
}
