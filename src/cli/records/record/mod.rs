//! Decodes a fetched batch into owned records.

pub(super) mod json;

use std::io::{self, Write};

pub(super) use highwater_log::{OwnedHeader as Header, OwnedRecord as Record};
use highwater_records::batch::HEADER_LEN;
use highwater_records::reader::RecordReader;
use highwater_records::scan::StoredBatch;

const DECOMPRESSED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Writes the headers, comma-separated, with `separator` between each name and value.
pub(super) fn write_headers(
    record: &Record,
    out: &mut dyn Write,
    separator: &str,
    null: &[u8],
) -> io::Result<()> {
    for (index, (name, value)) in record.headers.iter().enumerate() {
        let comma = if index == 0 { "" } else { "," };
        write!(out, "{comma}{name}{separator}")?;
        out.write_all(value.as_deref().unwrap_or(null))?;
    }
    Ok(())
}

/// Decodes the records of a batch; a control batch yields none. The error is a message for the
/// user.
pub fn read(batch: &StoredBatch<'_>) -> Result<Vec<Record>, String> {
    let offset = batch.offset_field();
    let at = |what: &dyn std::fmt::Display| format!("the batch at offset {offset}: {what}");
    let Some(header) = batch.header() else {
        let magic = batch.magic();
        return Err(at(&format!("message format {magic} is not supported by this command")));
    };
    batch.verify().map_err(|damage| at(&damage))?;
    if header.is_control() {
        return Ok(Vec::new());
    }
    let mut reader =
        RecordReader::new(&header, &batch.bytes()[HEADER_LEN..], DECOMPRESSED_BYTES_MAX)
            .map_err(|error| at(&error))?;
    let mut records = Vec::new();
    while let Some(record) = reader.next() {
        let record = record.map_err(|error| at(&error))?;
        let name = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
        let headers =
            record.headers.iter().map(|(key, value)| (name(key), value.map(<[u8]>::to_vec)));
        records.push(Record {
            offset: record.offset(&header),
            timestamp: record.timestamp(&header),
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: headers.collect(),
        });
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use highwater_records::builder::{BatchBuilder, BatchTemplate};
    use highwater_types::{Offset, Timestamp};

    use super::*;

    #[test]
    fn null_and_empty_are_distinct() {
        let mut builder = BatchBuilder::new(BatchTemplate::default());
        let headers: [(&[u8], Option<&[u8]>); 2] = [(b"h", Some(b"v")), (b"n", None)];
        builder.append_with_headers(Timestamp::new(7), Some(b"k"), Some(b""), headers);
        builder.append(Timestamp::new(8), None, None);
        let bytes = builder.build().expect("memory");
        let records = read(&StoredBatch::first(&bytes).expect("a batch")).expect("readable");
        let headers = vec![("h".to_owned(), Some(b"v".to_vec())), ("n".to_owned(), None)];
        let first = Record {
            offset: Offset::new(0),
            timestamp: Timestamp::new(7),
            key: Some(b"k".to_vec()),
            value: Some(Vec::new()),
            headers,
        };
        let second = Record {
            offset: Offset::new(1),
            timestamp: Timestamp::new(8),
            key: None,
            value: None,
            headers: Vec::new(),
        };
        assert_eq!(records, [first, second]);
    }

    #[test]
    fn corrupt_batch_error_includes_its_offset() {
        let mut builder = BatchBuilder::new(BatchTemplate::default());
        builder.append(Timestamp::new(7), None, Some(b"value"));
        let mut bytes = builder.build().expect("memory");
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        let error =
            read(&StoredBatch::first(&bytes).expect("a batch")).expect_err("a wrong checksum");
        assert!(error.starts_with("the batch at offset 0: record is corrupt"), "{error}");
    }
}
