//! The records that Apache Kafka 4.4 wrote for `tests/golden/streams-groups/record.py`.

use super::*;

pub(super) fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

pub(super) fn records() -> Vec<KeyValue> {
    let lines = include_str!("../../../../../tests/golden/streams-groups/records.tsv").lines();
    let record =
        |(key, value)| KeyValue { key: unhex(key), value: (value != "null").then(|| unhex(value)) };
    lines.map(|line| record(line.split_once('\t').unwrap())).collect()
}

#[test]
fn kafkas_records_are_encoded_again_byte_for_byte() {
    let records = records();
    for record in &records {
        let decoded = GroupShard::decode(&record.key, record.value.as_deref()).unwrap();
        assert_eq!(&GroupShard::encode(&decoded.unwrap()), record);
    }
    for kind in [17, 19, 20, 21, 22, 23] {
        assert!(
            records.iter().any(|record| record.key[1] == kind && record.value.is_some()),
            "type {kind}"
        );
    }
}

#[test]
fn kafkas_groups_are_loaded_with_and_without_compaction() {
    let mut fixture = Fixture::new(streams_defaults(), 0);
    fixture.shard.log = TestLog::of(records());
    for _ in 0..2 {
        fixture.restart();
        let hard = &fixture.shard.hard.streams;
        assert!(!hard.contains("app"), "it was deleted");
        let states = ["stale", "grows", "delayed"].map(|id| hard.get(id).unwrap().state());
        assert_eq!(states, [GroupState::Reconciling, GroupState::NotReady, GroupState::Assigning]);
        let (id, member) = hard.get("static").unwrap().static_member("i").unwrap();
        assert_eq!((id.as_str(), count(&member.current.assigned, Role::Active)), ("t", 4));
        fixture.shard.log.compact();
    }
}
