//! Decodes the records of a fetch response.

use highwater_kafka_client::FetchedPartition;
use highwater_log::AbortedFilter;
use highwater_records::scan::scan;
use highwater_types::Offset;

use crate::record::{self, Record};

/// Decoding stops at the first batch boundary after this much memory, which bounds what a response
/// of highly compressed batches expands to. The rest is fetched again.
const DECODED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The records at and after the fetch offset, without markers and aborted transactions.
#[derive(Debug)]
pub(crate) struct DecodedFetch {
    pub records: Vec<Record>,
    /// The size of the batches as they were fetched.
    pub bytes: u64,
    pub next_offset: Offset,
}

/// Decodes the records below `end`. The error is a message for the user.
pub(crate) fn decode(partition: FetchedPartition, end: Offset) -> Result<DecodedFetch, String> {
    let FetchedPartition { offset, fetched, aborted } = partition;
    let mut aborted = AbortedFilter::new(aborted);
    let mut decoded_bytes = 0;
    let mut decoded = DecodedFetch { records: Vec::new(), bytes: 0, next_offset: offset };
    for (_, stored) in scan(&fetched.records) {
        let records = record::read(&stored)?;
        if !stored.header().is_some_and(|header| aborted.is_aborted(&header)) {
            decoded_bytes += records.iter().map(Record::memory_bytes).sum::<usize>();
            let wanted =
                records.into_iter().filter(|record| (offset..end).contains(&record.offset));
            decoded.records.extend(wanted);
        }
        decoded.bytes += stored.bytes().len() as u64;
        decoded.next_offset = stored.last_offset().plus(1).min(end).max(decoded.next_offset);
        if decoded_bytes >= DECODED_BYTES_MAX {
            break;
        }
    }
    Ok(decoded)
}
