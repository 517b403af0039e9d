//! Uncompressed record batches of magic 2, encoded and decoded independently of the broker.
//!
//! Each record carries its id in a header, which tombstones have too; the value derives from it.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use crate::client::Producer;

const HEADER_LEN: usize = 61;
/// Base offset and length.
const PREFIX_LEN: usize = 12;
const CRC: Range<usize> = 17..21;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub id: i64,
    pub key: u8,
    pub is_tombstone: bool,
    pub timestamp: i64,
}

impl Record {
    fn value(&self) -> Option<Vec<u8>> {
        (!self.is_tombstone).then(|| vec![self.id as u8; 1 + (self.id * 7 % 60) as usize])
    }
}

/// The producer fields of a batch.
#[derive(Clone, Copy, Debug)]
pub struct Sequence {
    pub producer: Producer,
    pub base: i32,
    pub is_transactional: bool,
}

#[derive(Debug)]
pub struct Batch {
    pub offsets: Range<i64>,
    pub leader_epoch: i32,
    /// The producer id, if the batch belongs to a transaction.
    pub transaction: Option<i64>,
    pub is_abort_marker: bool,
    /// The records and their offsets. Empty for a control batch.
    pub records: Vec<(i64, Record)>,
}

pub fn encode(records: &[Record], sequence: Option<Sequence>) -> Bytes {
    let timestamp = records[0].timestamp;
    let mut body = Vec::new();
    body.put_i16(if sequence.is_some_and(|sequence| sequence.is_transactional) {
        TRANSACTIONAL
    } else {
        0
    });
    body.put_i32(records.len() as i32 - 1);
    body.put_i64(timestamp);
    body.put_i64(timestamp);
    body.put_i64(sequence.map_or(-1, |sequence| sequence.producer.id));
    body.put_i16(sequence.map_or(-1, |sequence| sequence.producer.epoch));
    body.put_i32(sequence.map_or(-1, |sequence| sequence.base));
    body.put_i32(records.len() as i32);
    for (delta, record) in records.iter().enumerate() {
        let mut fields = vec![0, 0];
        put_varint(&mut fields, delta as i64);
        put_bytes(&mut fields, Some(&[record.key]));
        put_bytes(&mut fields, record.value().as_deref());
        put_varint(&mut fields, 1);
        put_bytes(&mut fields, Some(b"id"));
        put_bytes(&mut fields, Some(&record.id.to_be_bytes()));
        put_bytes(&mut body, Some(&fields));
    }
    let mut batch = vec![0; 8];
    batch.put_i32((CRC.end - PREFIX_LEN + body.len()) as i32);
    batch.put_i32(-1);
    batch.put_i8(2);
    batch.put_u32(crc32c::crc32c(&body));
    batch.extend(body);
    batch.into()
}

/// The byte ranges of the complete batches at the start of `bytes`.
pub fn split(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut batches = Vec::new();
    let mut start = 0;
    while let Some(mut length) = bytes.get(start + 8..start + PREFIX_LEN) {
        let end = start + PREFIX_LEN + length.get_u32() as usize;
        if end > bytes.len() || end < start + HEADER_LEN {
            break;
        }
        batches.push(start..end);
        start = end;
    }
    batches
}

/// The offsets of a batch of any topic; `None` if its magic or checksum is wrong.
pub fn offsets(batch: &[u8]) -> Option<Range<i64>> {
    let is_valid = batch[16] == 2 && (&batch[CRC]).get_u32() == crc32c::crc32c(&batch[CRC.end..]);
    let base = (&batch[..8]).get_i64();
    is_valid.then(|| base..base + i64::from((&batch[23..27]).get_i32()) + 1)
}

pub fn is_marker(batch: &[u8]) -> bool {
    (&batch[21..]).get_i16() & CONTROL != 0
}

/// A batch of records from [`encode`], or a marker; `None` if a consumer would reject it.
pub fn decode(batch: &[u8]) -> Option<Batch> {
    let offsets = offsets(batch)?;
    let attributes = (&batch[21..]).get_i16();
    let base_timestamp = (&batch[27..]).get_i64();
    let transaction = (attributes & TRANSACTIONAL != 0).then(|| (&batch[43..]).get_i64());
    let leader_epoch = (&batch[PREFIX_LEN..]).get_i32();
    let mut decoded =
        Batch { offsets, leader_epoch, transaction, is_abort_marker: false, records: Vec::new() };
    let mut rest = &batch[HEADER_LEN..];
    for _ in 0..(&batch[57..]).get_i32() {
        let mut fields = &get_bytes(&mut rest).unwrap()[1..];
        let timestamp = base_timestamp + get_varint(&mut fields);
        let offset = decoded.offsets.start + get_varint(&mut fields);
        let key = get_bytes(&mut fields).unwrap();
        let value = get_bytes(&mut fields);
        if attributes & CONTROL != 0 {
            decoded.is_abort_marker = key[2..] == [0, 0];
            continue;
        }
        assert_eq!((get_varint(&mut fields), get_bytes(&mut fields)), (1, Some(&b"id"[..])));
        let id = get_bytes(&mut fields).unwrap().get_i64();
        let record = Record { id, key: key[0], is_tombstone: value.is_none(), timestamp };
        assert_eq!(value, record.value().as_deref(), "the value at offset {offset} has changed");
        decoded.records.push((offset, record));
    }
    Some(decoded)
}

fn put_bytes(to: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(to, bytes.map_or(-1, |bytes| bytes.len() as i64));
    to.extend(bytes.unwrap_or_default());
}

fn get_bytes<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(get_varint(from)).ok()?;
    from.split_off(..len)
}

fn put_varint(to: &mut Vec<u8>, value: i64) {
    let mut raw = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while raw >= 0x80 {
        to.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    to.push(raw as u8);
}

fn get_varint(from: &mut &[u8]) -> i64 {
    let mut raw = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = from.get_u8();
        raw |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    (raw >> 1).cast_signed() ^ -(raw & 1).cast_signed()
}
