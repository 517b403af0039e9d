//! A blocking client for the tests of delay and schedule topics. Records are encoded and decoded by
//! the `kafka-protocol` types and Highwater's batch codec; nothing here knows about scheduling.

use std::io;
use std::time::Duration;

use highwater_records::batch::HEADER_LEN;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::reader::RecordReader;
use highwater_records::scan::scan;
use highwater_types::Timestamp;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;

use super::raw::Connection;
use super::requests::{fetch_request, produce_batch};

/// A record to produce, or one that was consumed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<String>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

impl Message {
    pub fn new(value: impl ToString) -> Self {
        Self { value: Some(value.to_string()), ..Self::default() }
    }

    /// A record that is due `delay_ms` after its append.
    pub fn after(delay_ms: i64, value: impl ToString) -> Self {
        Self::new(value).with("x-deliver-after", delay_ms)
    }

    pub fn cancel(id: impl ToString) -> Self {
        Self::default().with("x-schedule-id", id)
    }

    pub fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.headers.push((name.to_owned(), Some(value.to_string().into_bytes())));
        self
    }

    pub fn header(&self, name: &str) -> Option<String> {
        let (_, value) = self.headers.iter().rfind(|(key, _)| key == name)?;
        Some(String::from_utf8_lossy(value.as_ref()?).into_owned())
    }
}

pub fn encode(messages: &[Message], template: BatchTemplate) -> Vec<u8> {
    let mut batch = BatchBuilder::new(template);
    for message in messages {
        let headers = message.headers.iter().map(|(key, value)| (key.as_bytes(), value.as_deref()));
        let key = message.key.as_deref();
        let value = message.value.as_ref().map(String::as_bytes);
        batch.append_with_headers(Timestamp::new(message.timestamp), key, value, headers);
    }
    batch.build().expect("memory")
}

/// The data records of the whole batches in `bytes`, and the offset that follows those batches.
pub fn decode(bytes: &[u8]) -> (Vec<Message>, Option<i64>) {
    let mut messages = Vec::new();
    let mut next = None;
    for (_, batch) in scan(bytes) {
        batch.verify().expect("a valid checksum");
        let header = batch.header().expect("magic 2");
        next = Some(header.last_offset().get() + 1);
        if header.is_control() {
            continue;
        }
        let reader = RecordReader::new(&header, &batch.bytes()[HEADER_LEN..], usize::MAX);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let read = reader.expect("a known codec").for_each(|record| {
            let headers = record.headers.iter();
            messages.push(Message {
                offset: record.offset(&header).get(),
                timestamp: record.timestamp(&header).get(),
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(text),
                headers: headers.map(|(k, v)| (text(k), v.map(<[u8]>::to_vec))).collect(),
            });
        });
        read.expect("valid records");
    }
    (messages, next)
}

/// A Fetch request for one partition that waits up to `wait` for a record.
pub fn fetch_at(topic: &str, partition: i32, offset: i64, wait: Duration) -> FetchRequest {
    let mut request = fetch_request(topic, 1).with_max_wait_ms(wait.as_millis() as i32);
    request.topics[0].partitions[0].partition = partition;
    request.topics[0].partitions[0].fetch_offset = offset;
    request
}

impl Connection {
    /// Produces one batch to partition 0 with acks=all.
    pub fn produce(&mut self, topic: &str, batch: Vec<u8>) -> io::Result<PartitionProduceResponse> {
        let mut response = self.call(11, &produce_batch(topic, 0, batch))?;
        Ok(response.responses.remove(0).partition_responses.remove(0))
    }

    /// Returns the records of a successful fetch, and the next fetch offset if it has moved.
    pub fn fetch(&mut self, request: &FetchRequest) -> io::Result<(Vec<Message>, Option<i64>)> {
        let partition = self.call(12, request)?.responses.remove(0).partitions.remove(0);
        assert_eq!(partition.error_code, 0);
        Ok(decode(&partition.records.unwrap_or_default()))
    }

    /// Reads what is visible in a partition from offset 0, without waiting for more.
    pub fn read_all(&mut self, topic: &str, partition: i32) -> io::Result<Vec<Message>> {
        let mut all = Vec::new();
        let mut offset = 0;
        while let (messages, Some(next)) =
            self.fetch(&fetch_at(topic, partition, offset, Duration::ZERO))?
        {
            all.extend(messages);
            offset = next;
        }
        Ok(all)
    }
}
