//! The records of `_schemas` and the state that they produce, without a broker.

use highwater_gateway_registry::store::names::{ALL_CONTEXTS, DEFAULT_CONTEXT};
use highwater_gateway_registry::store::record::Record;
use highwater_gateway_registry::store::state::State;
use highwater_log::OwnedRecord;
use highwater_types::{Offset, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn apply(state: &mut State, stored: &OwnedRecord) {
    match Record::decode(stored.key.as_deref().unwrap(), stored.value.as_deref()) {
        Ok(record) => state.apply(record),
        Err(_) => state.salvage(stored),
    }
}

fn fixture(file: &str) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let text = match file {
        "confluent" => include_str!("../../golden/schema-registry/confluent.tsv"),
        "context" => {
            include_str!("../../golden/schema-registry/reserved-id-in-context-v1.tsv")
        }
        "confluent-8" => include_str!("../../golden/schema-registry/confluent-8.tsv"),
        _ => include_str!("../../golden/schema-registry/reserved-id-v1.tsv"),
    };
    let fields = text.lines().map(|line| line.split_once('\t').unwrap());
    fields.map(|(key, value)| (key.into(), (value != "null").then(|| value.into()))).collect()
}

fn records() -> Vec<Record> {
    let decode = |(key, value): (Vec<u8>, Option<Vec<u8>>)| Record::decode(&key, value.as_deref());
    fixture("confluent").into_iter().map(decode).collect::<Result<_, _>>().unwrap()
}

#[test]
fn records_are_written_byte_for_byte_as_confluent_writes_them() {
    let written: Vec<_> = records().iter().map(|record| (record.key(), record.value())).collect();
    let text = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
        (String::from_utf8(key.clone()), value.clone().map(String::from_utf8))
    };
    for (written, expected) in written.iter().zip(&fixture("confluent")) {
        assert_eq!(text(written), text(expected));
    }
}

#[test]
fn a_removed_schema_is_reserved_in_version_1_of_the_record() {
    let mut state = State::default();
    records().into_iter().for_each(|record| state.apply(record));
    let highest = state.missing_reservations().next().unwrap();
    assert_eq!([(highest.key(), highest.value())], *fixture("reserved"));

    let mut compacted = State::default();
    let (key, value) = fixture("reserved").remove(0);
    compacted.apply(Record::decode(&key, value.as_deref()).unwrap());
    let ids = compacted.ids(DEFAULT_CONTEXT);
    assert_eq!(
        (ids.max_id(), ids.reservation(41)),
        (41, state.ids(DEFAULT_CONTEXT).reservation(41))
    );
}

#[test]
fn the_records_of_a_context_are_written_as_they_are_read() {
    let mut state = State::default();
    for (key, value) in [fixture("confluent-8").remove(1), fixture("context").remove(0)] {
        let record = Record::decode(&key, value.as_deref()).unwrap();
        assert_eq!((record.key(), record.value()), (key, value));
        state.apply(record);
    }
    assert_eq!(Vec::from_iter(state.named_contexts()), [":.lab:"]);
    assert_eq!([":.lab:", DEFAULT_CONTEXT].map(|context| state.ids(context).max_id()), [41, 0]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(23), ..Default::default() })]

    /// Each record of the fixture may be repeated, out of order, or have some bytes changed.
    #[test]
    fn any_log_leaves_consistent_indexes_and_can_be_deleted(
        steps in prop::collection::vec(
            (0..27_usize, prop::collection::vec((any::<usize>(), "[0-9\",:{}a-z.-]"), 0..2)),
            0..60,
        ),
    ) {
        let fixture = [fixture("confluent"), fixture("confluent-8")].concat();
        let mut state = State::default();
        let mut tombstones = Vec::new();
        for (index, changes) in steps {
            let (mut key, mut value) = fixture[index].clone();
            for (at, byte) in changes {
                let bytes = value.as_mut().filter(|_| at % 3 > 0).unwrap_or(&mut key);
                let at = at % bytes.len();
                bytes[at] = byte.as_bytes()[0];
            }
            let mut stored = OwnedRecord {
                offset: Offset::ZERO,
                timestamp: Timestamp::NONE,
                key: Some(key),
                value,
                headers: Vec::new(),
            };
            apply(&mut state, &stored);
            stored.value = None;
            tombstones.push(stored);
        }
        for version in state.versions_in(ALL_CONTEXTS) {
            let ids = state.ids(&version.definition.context);
            prop_assert!(state.version_with_id(&version.subject, version.id).is_some());
            prop_assert!(ids.of(&version.definition).any(|id| id == version.id));
            prop_assert!(version.id <= ids.max_id());
        }
        tombstones.iter().for_each(|tombstone| apply(&mut state, tombstone));
        for record in state.missing_reservations().collect::<Vec<_>>() {
            state.apply(Record::decode(&record.key(), None).unwrap());
        }
        prop_assert_eq!(state.bytes(), state.bytes_of_contexts());
    }
}
