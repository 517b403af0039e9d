//! Compares our parsers with the generated decoder, on valid and on damaged input.

use highwater_gateway_grpc::{EXPANSION_MAX, EncodedRecords, Framing, Outline, proto};
use highwater_gateway_service::produce::{NewRecord, Records};
use highwater_log::{BatchBuilder, BatchTemplate};
use highwater_types::Timestamp;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message as _;

fn bytes() -> impl Strategy<Value = Option<Vec<u8>>> {
    option::of(prop_oneof![vec(any::<u8>(), 0..4), vec(any::<u8>(), 60..140)])
}

fn request() -> impl Strategy<Value = proto::ProduceRequest> {
    let header = (".{0,3}", bytes()).prop_map(|(key, value)| proto::Header { key, value });
    let record = (bytes(), bytes(), vec(header, 0..3), any::<(Option<i32>, Option<i64>)>());
    let record = record.prop_map(|(key, value, headers, (partition, timestamp))| {
        proto::NewRecord { key, value, headers, partition, timestamp }
    });
    (vec(record, 0..4), ".{0,3}", any::<(i32, u64)>()).prop_map(
        |(records, topic, (acks, correlation_id))| proto::ProduceRequest {
            records,
            topic,
            acks,
            correlation_id,
        },
    )
}

fn split(bytes: &[u8]) -> Option<(proto::ProduceRequest, EncodedRecords)> {
    let count = Outline::of(bytes).ok()?.records;
    let (fields, records) = EncodedRecords::split(bytes.to_vec().into(), count).ok()?;
    assert_eq!(records.count(), count);
    Some((fields, records))
}

fn as_message(record: NewRecord) -> proto::NewRecord {
    let NewRecord { partition, timestamp, key, value, headers } = record;
    let headers = headers.into_iter().map(|(key, value)| proto::Header { key, value }).collect();
    proto::NewRecord {
        key,
        value,
        headers,
        partition: partition.map(|partition| partition.get()),
        timestamp: timestamp.map(|timestamp| timestamp.get()),
    }
}

proptest! {
    #[test]
    fn records_are_accepted_and_read_as_by_the_generated_decoder(
        request in request(),
        damage in vec(any::<(Index, u8)>(), 0..3),
    ) {
        let mut bytes = request.encode_to_vec();
        for (index, byte) in damage {
            let index = index.index(bytes.len() + 1);
            bytes.splice(index..bytes.len().min(index + 1), [byte]);
        }
        let ours = split(&bytes).map(|(fields, records)| proto::ProduceRequest {
            records: records.copy().into_iter().map(as_message).collect(),
            ..fields
        });
        prop_assert_eq!(ours, proto::ProduceRequest::decode(&bytes[..]).ok());
    }

    #[test]
    fn a_record_stays_within_its_bound_in_a_batch(request in request()) {
        let (_, records) = split(&request.encode_to_vec()).expect("it is valid");
        let mut batch = BatchBuilder::new(BatchTemplate::default());
        for index in 0..records.count() {
            let before = batch.len();
            let record = records.record(index);
            let time = record.timestamp.unwrap_or(Timestamp::NONE);
            batch.append_with_headers(time, record.key, record.value, records.headers(index));
            prop_assert!(batch.len() - before <= records.bytes_max(index));
        }
    }

    #[test]
    fn messages_end_at_their_length_however_they_are_divided(
        lengths in vec(0u32..20, 1..6),
        chunk_bytes in 1usize..40,
    ) {
        let mut body = Vec::new();
        let mut expected = Vec::new();
        for length in lengths {
            body.extend([&[0][..], &length.to_be_bytes(), &vec![0xff; length as usize]].concat());
            expected.push(body.len());
        }
        let mut framing = Framing::default();
        let mut position = 0;
        let mut ends = Vec::new();
        for mut chunk in body.chunks(chunk_bytes) {
            while !chunk.is_empty() {
                let used = framing.advance(chunk, 19).expect("it is within the limit");
                (position, chunk) = (position + used, &chunk[used..]);
                ends.push(position);
            }
        }
        ends.retain(|end| end % chunk_bytes != 0 || expected.contains(end));
        prop_assert_eq!(ends, expected);
    }
}

#[test]
fn empty_elements_stay_within_the_expansion_limit() {
    for element_bytes in
        [size_of::<proto::CommitOffset>(), size_of::<proto::TopicSelection>(), size_of::<String>()]
    {
        // Two bytes become two elements, one of them spare capacity. Half is left for the handler.
        assert!(element_bytes <= EXPANSION_MAX / 2);
    }
}
