//! Lists the records of a schedule topic in order of due time, a page at a time.

use std::collections::{BTreeSet, HashMap};

use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Shutdown};
use highwater_log::{DueOrder, ScheduleSelection, ScheduleWindow, Scheduled};
use highwater_types::{Offset, PartitionIndex, Timestamp};

use super::Schedule;
use super::history::Reader;
use crate::error::ApiError;
use crate::partition_indexes;

/// A larger limit is lowered to this.
const LIMIT_MAX: usize = 1000;

#[derive(Clone, Debug)]
pub struct ListOptions {
    pub only_pending: bool,
    pub limit: usize,
    /// From the previous page.
    pub cursor: Option<String>,
}

#[derive(Debug)]
pub struct Page {
    pub schedules: Vec<Schedule>,
    /// `None` on the last page. An earlier one can be short, or even empty.
    pub cursor: Option<String>,
    /// Memory reserved for the records; drop it after them.
    pub memory: Vec<BytePermit>,
}

pub async fn list(
    session: &Session,
    topic: &str,
    options: ListOptions,
    stopping: &Shutdown,
) -> Result<Page, ApiError> {
    let after = options.cursor.as_deref().map(parse_cursor).transpose()?;
    let reader = Reader::open(session, topic, stopping).await?;
    let selection =
        if options.only_pending { ScheduleSelection::Pending } else { ScheduleSelection::All };
    let limit = options.limit.clamp(1, LIMIT_MAX);
    let bytes_max = reader.memory.bytes() / 4;
    let mut window = ScheduleWindow { after, ..Default::default() };
    let mut entries = Vec::new();
    for partition in partition_indexes(reader.partitions) {
        entries.extend(reader.entries(partition, selection, &mut window).await?);
        let until = window.until;
        (entries, window.until) =
            off_thread(move || first_page(entries, until, limit, bytes_max)).await;
    }
    read_page(&reader, entries, window.until, bytes_max).await
}

/// Adds the records to `entries`, which end at `until`. The page ends early after `bytes_max`.
async fn read_page(
    reader: &Reader<'_>,
    entries: Vec<Scheduled>,
    mut until: Option<DueOrder>,
    bytes_max: usize,
) -> Result<Page, ApiError> {
    let mut unread: BTreeSet<_> =
        entries.iter().map(|entry| (entry.partition, entry.offset)).collect();
    let mut records = HashMap::new();
    let mut schedules = Vec::<Schedule>::new();
    let mut memory = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        let partition = entry.partition;
        let place = (entry.partition, entry.offset);
        if unread.contains(&place) {
            if bytes > bytes_max {
                until = schedules.last().map(|last| last.entry.due_order());
                break;
            }
            let later = unread
                .range(place..)
                .take_while(|position| position.0 == partition)
                .map(|position| position.1);
            let (found, permit) = reader.records(&entry, later.collect()).await?;
            for record in found {
                bytes += record.memory_bytes();
                unread.remove(&(partition, record.offset));
                records.insert((partition, record.offset), record);
            }
            memory.push(permit);
        }
        schedules.push(reader.with_record(entry, records.remove(&place)));
    }
    Ok(Page { schedules, cursor: until.map(format_cursor), memory })
}

/// Sorts the entries up to `until` and keeps the first. Also returns where the page then ends.
fn first_page(
    mut entries: Vec<Scheduled>,
    until: Option<DueOrder>,
    limit: usize,
    bytes_max: usize,
) -> (Vec<Scheduled>, Option<DueOrder>) {
    entries.retain(|entry| until.is_none_or(|until| entry.due_order() <= until));
    entries.sort_unstable_by_key(Scheduled::due_order);
    let mut bytes = 0;
    let fits = |entry: &&Scheduled| {
        let is_within = bytes <= bytes_max;
        bytes += entry.id.as_ref().map_or(0, Vec::len);
        is_within
    };
    let count = entries.iter().take(limit).take_while(fits).count();
    if count == entries.len() {
        return (entries, until);
    }
    entries.truncate(count);
    entries.shrink_to_fit();
    let until = entries.last().map(Scheduled::due_order);
    (entries, until)
}

fn format_cursor((due, partition, offset): DueOrder) -> String {
    format!("{}_{partition}_{offset}", due.get())
}

fn parse_cursor(text: &str) -> Result<DueOrder, ApiError> {
    let parse = || {
        let (due, rest) = text.split_once('_')?;
        let (partition, offset) = rest.split_once('_')?;
        let partition = PartitionIndex::new(partition.parse().ok()?);
        Some((Timestamp::new(due.parse().ok()?), partition, Offset::new(offset.parse().ok()?)))
    };
    parse().ok_or_else(|| ApiError::new(400, "the cursor is not from a list of schedules"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_cursor_is_refused_or_read_back(text in "-?[0-9]{0,20}(_-?[0-9]{0,12}){2}|.{0,30}") {
            match parse_cursor(&text) {
                Ok(order) => prop_assert_eq!(parse_cursor(&format_cursor(order)).ok(), Some(order)),
                Err(error) => prop_assert_eq!(error.error_code, 400),
            }
        }
    }
}
