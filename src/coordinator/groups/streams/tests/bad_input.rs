//! Topologies that crash or stall Kafka, and mutations of real requests and records.

use highwater_env::{Random, SeededRandom};
use highwater_types::wire::StructReader;

use super::golden::{records, unhex};
use super::*;
use crate::groups::streams::messages::{DescribeResponse, Property, StatusCode};
use crate::groups::streams::records::CopartitionGroup;
use crate::test_schedule::seeds;

fn join_with(change: impl FnOnce(&mut Vec<Subtopology>)) -> HeartbeatRequest {
    let mut request = Member::new("a", "p").request();
    change(&mut request.topology.as_mut().unwrap().subtopologies);
    request
}

#[test]
fn an_invalid_topology_is_rejected_and_changes_nothing() {
    let beyond = |index| CopartitionGroup { source_topics: vec![index], ..Default::default() };
    let numbered = |subtopology: &Subtopology, n: i32| Subtopology {
        id: n.to_string(),
        ..subtopology.clone()
    };
    let cases = [
        ("subtopology 0 twice", join_with(|subtopologies| subtopologies[1].id = "0".into())),
        (
            "topic repartition twice",
            join_with(|subtopologies| {
                subtopologies[1].changelog_topics[0].name = "repartition".into()
            }),
        ),
        (
            "topic config",
            join_with(|subtopologies| {
                subtopologies[1].changelog_topics[0].configs = vec![Property::default(); 2]
            }),
        ),
        (
            "negative",
            join_with(|subtopologies| {
                subtopologies[1].repartition_source_topics[0].partitions = -1
            }),
        ),
        (
            "copartition",
            join_with(|subtopologies| subtopologies[0].copartition_groups.push(beyond(1))),
        ),
        (
            "copartition",
            join_with(|subtopologies| subtopologies[0].copartition_groups.push(beyond(-1))),
        ),
        (
            "1000 subtopologies",
            join_with(|subtopologies| {
                *subtopologies = (0..1001).map(|n| numbered(&subtopologies[0], n)).collect()
            }),
        ),
        (
            "20000 topic names",
            join_with(|subtopologies| subtopologies[0].source_topics = vec!["in".into(); 20_000]),
        ),
        ("255 bytes", join_with(|subtopologies| subtopologies[0].id = "0".repeat(256))),
    ];
    // Also while the topics are missing, when Kafka would store the topology unchecked.
    for partitions in [0, 2] {
        let mut fixture = Fixture::new(without_delays(), partitions);
        for (cause, request) in cases.clone() {
            let response = fixture.send(request).response;
            assert_eq!(response.error_code, ErrorCode::StreamsInvalidTopology.number(), "{cause}");
            assert!(response.error_message.unwrap().contains(cause), "{cause}");
        }
        let mut request = Member::new("a", "p").request();
        request.topology.as_mut().unwrap().epoch = -1;
        let code = fixture.send(request).response.error_code;
        assert_eq!(code, ErrorCode::StreamsInvalidTopologyEpoch.number());
        assert_eq!((fixture.shard.log.len(), fixture.state_bytes()), (0, 0));
    }
}

#[test]
fn a_topology_with_too_many_partitions_gets_neither_topics_nor_tasks() {
    let mut fixture = Fixture::new(without_delays(), 0);
    fixture.set_topic("in", 1);
    let reply = fixture.send(join_with(|subtopologies| {
        subtopologies[1].repartition_source_topics[0].partitions = i32::MAX
    }));
    let status = &reply.response.status.unwrap()[0];
    assert_eq!(status.code, StatusCode::IncorrectlyPartitionedTopics as i8);
    assert!(status.detail.contains("limit of 100000") && reply.missing_topics.is_empty());
}

fn mutate(random: &SeededRandom, bytes: &mut Vec<u8>) {
    let below = |bound: usize| random.next_u64() as usize % bound;
    let at = below(bytes.len());
    match below(8) {
        0 => bytes.truncate(at),
        1 => bytes.insert(at, below(4) as u8),
        2 | 3 => bytes[at] = below(256) as u8,
        _ => bytes[at] = below(4) as u8,
    }
}

/// The requests (column 3) or responses (column 4) of one API.
fn recorded(key: &str, column: usize) -> Vec<Vec<u8>> {
    let lines = include_str!("../../../../../tests/golden/streams-groups/exchanges.tsv").lines();
    let rows = lines.map(|line| Vec::from_iter(line.split('\t'))).filter(|row| row[1] == key);
    rows.map(|row| unhex(row[column])).collect()
}

#[test]
fn mutated_records_and_messages_never_panic_and_a_failed_request_writes_nothing() {
    let records = records();
    let requests = recorded("88", 3);
    let responses = recorded("89", 4);
    for seed in seeds(200) {
        println!("seed {seed}");
        let random = SeededRandom::new(seed);
        let mut fixture = Fixture::new(without_delays(), 0);
        fixture.set_topic("in4", 4);
        fixture.set_topic("in2", 2);
        for KeyValue { key, mut value } in records.iter().filter(|_| seed % 2 == 0).cloned() {
            value
                .iter_mut()
                .filter(|_| random.next_u64().is_multiple_of(4))
                .for_each(|bytes| mutate(&random, bytes));
            if GroupShard::decode(&key, value.as_deref()).is_ok() {
                fixture.shard.log.push(KeyValue { key, value });
            }
        }
        fixture.restart();
        for mut body in requests.clone() {
            (0..random.next_u64() % 2).for_each(|_| mutate(&random, &mut body));
            let Ok(request) = HeartbeatRequest::read(&mut StructReader::new(&body), 1) else {
                continue;
            };
            let group = GroupId::new(&request.group_id);
            let written = fixture.shard.log.len();
            let response = fixture.send(request).response;
            assert!(response.error_code == 0 || fixture.shard.log.len() == written);
            fixture.shard.call(GroupCommand::Streams(StreamsCommand::Describe(group)));
        }
        for mut body in responses.clone() {
            mutate(&random, &mut body);
            let _ = DescribeResponse::read(&mut StructReader::new(&body), 1);
        }
        fixture.shard.advance_ms(45_000);
        assert!(fixture.shard.machine.streams.active.is_empty());
    }
}
