//! Builds magic 2 batches, for the coordinators, the metadata log, recompression, the command
//! line producer and tests.

use std::io;

use highwater_config::{Codec, TimestampType};
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

use super::batch::{
    BatchHeader, HEADER_LEN, LENGTH_PREFIX, MAGIC_V2, compute_crc, encode_attributes, set_crc,
};
use super::compress::Compression;
use super::cursor::{put_len, put_nullable, put_varint, put_varlong};

#[cfg(test)]
mod tests;

/// The header fields of a batch to build. The default is an uncompressed batch of a non-idempotent
/// producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are named as in Kafka's message format")]
pub struct BatchTemplate {
    pub base_offset: Offset,
    pub partition_leader_epoch: LeaderEpoch,
    pub compression: Compression,
    pub timestamp_type: TimestampType,
    pub transactional: bool,
    pub control: bool,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: i32,
}

impl Default for BatchTemplate {
    fn default() -> Self {
        Self {
            base_offset: Offset::ZERO,
            partition_leader_epoch: LeaderEpoch::NONE,
            compression: Compression::default_of(Codec::None),
            timestamp_type: TimestampType::CreateTime,
            transactional: false,
            control: false,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: -1,
        }
    }
}

/// Key and value of a record header; `None` is null.
pub type HeaderField<'a> = (&'a [u8], Option<&'a [u8]>);

/// Collects records at consecutive offsets.
#[derive(Debug)]
pub struct BatchBuilder {
    template: BatchTemplate,
    /// Space for the header, followed by the uncompressed records.
    bytes: Vec<u8>,
    body: Vec<u8>,
    count: i32,
    base_timestamp: Timestamp,
    max_timestamp: Timestamp,
}

impl BatchBuilder {
    pub fn new(template: BatchTemplate) -> Self {
        Self {
            template,
            bytes: vec![0; HEADER_LEN],
            body: Vec::new(),
            count: 0,
            base_timestamp: Timestamp::NONE,
            max_timestamp: Timestamp::NONE,
        }
    }

    /// Allocates space for `bytes` of further records.
    pub fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve_exact(bytes);
    }

    /// Adds a record without headers.
    pub fn append(&mut self, timestamp: Timestamp, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.append_with_headers(timestamp, key, value, []);
    }

    /// Adds a record with headers, in the order given; keys may repeat.
    pub fn append_with_headers<'h, H>(
        &mut self,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: H,
    ) where
        H: IntoIterator<Item = HeaderField<'h>, IntoIter: Clone>,
    {
        if self.count == 0 {
            self.base_timestamp = timestamp;
        }
        let body = &mut self.body;
        body.clear();
        body.push(0);
        put_varlong(body, timestamp.get().wrapping_sub(self.base_timestamp.get()));
        put_varint(body, self.count);
        put_nullable(body, key);
        put_nullable(body, value);
        let headers = headers.into_iter();
        put_len(body, headers.clone().count());
        for (key, value) in headers {
            put_nullable(body, Some(key));
            put_nullable(body, value);
        }
        put_len(&mut self.bytes, self.body.len());
        self.bytes.extend_from_slice(&self.body);
        self.count += 1;
        self.max_timestamp = self.max_timestamp.max(timestamp);
    }

    pub fn count(&self) -> i32 {
        self.count
    }

    /// The size of the batch so far, before compression.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// True if there are no records; such a batch cannot be built.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the whole batch with its checksum. Fails only if compression runs out of memory.
    ///
    /// # Panics
    /// If there are no records, or 2 GiB of them.
    pub fn build(mut self) -> io::Result<Vec<u8>> {
        assert!(self.count > 0, "a batch has records");
        if self.template.compression.codec != Codec::None {
            let compressed = self.template.compression.compress(&self.bytes[HEADER_LEN..])?;
            self.bytes.truncate(HEADER_LEN);
            self.bytes.extend_from_slice(&compressed);
        }
        let mut header = [0; HEADER_LEN];
        self.header().write(&mut header);
        self.bytes[..HEADER_LEN].copy_from_slice(&header);
        let crc = compute_crc(&self.bytes);
        set_crc(&mut self.bytes, crc);
        Ok(self.bytes)
    }

    fn header(&self) -> BatchHeader {
        let BatchTemplate { compression, timestamp_type, transactional, control, .. } =
            self.template;
        let length = self.bytes.len() - LENGTH_PREFIX;
        BatchHeader {
            base_offset: self.template.base_offset,
            batch_length: i32::try_from(length).expect("a batch is shorter than 2 GiB"),
            partition_leader_epoch: self.template.partition_leader_epoch,
            magic: MAGIC_V2,
            crc: 0,
            attributes: encode_attributes(
                compression.codec,
                timestamp_type,
                transactional,
                control,
            ),
            last_offset_delta: self.count - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id: self.template.producer_id,
            producer_epoch: self.template.producer_epoch,
            base_sequence: self.template.base_sequence,
            records_count: self.count,
        }
    }
}
