use std::collections::BTreeMap;
use std::sync::Arc;

use DeliveryState::{Acknowledged, Archived, Archiving, Available};
use ShareStateCommand as Command;
use highwater_metadata::{Image, Topic};
use highwater_records::test_bytes::from_hex;
use highwater_types::{PartitionIndex, Timestamp, TopicName, Uuid};
use proptest::prelude::*;

use super::*;
use crate::groups::test_groups::partition;
use crate::machine::{LogProducer, Write};
use crate::test_shard::{Log, TestShard};

/// The records of `tests/golden/raw/clean-4.4/__share_group_state-1`, which Kafka 4.4.0 wrote.
const KAFKAS_KEY: &str = "0007672d736861726516b70b68954846eca2d0a1cf14bd5d4800000000";
const KAFKAS_VALUES: [(&str, &str); 3] = [
    ("0000", "0000000000000000000200000000ffffffffffffffff000001a229e7f650000001a229e7f6500100"),
    (
        "0001",
        "0000000000000000000000000000000000000700000000000000000000000000000002020001000000000000000003000000000000000300000100000000000000000400000000000000040400010000000000000000050000000000000005000001000000000000000006000000000000000602000100000000000000000700000000000000070000010001000400000005",
    ),
    (
        "0001",
        "0000000000000000000000000000000000030400000000000000030000000000000003000002000000000000000005000000000000000500000200000000000000000700000000000000070000020001000400000002",
    ),
];

type Shard = TestShard<ShareStates, Vec<KeyValue>, ShareStateEffect>;

impl Log<ShareStates> for Vec<KeyValue> {
    fn append(&mut self, write: &Write<ShareRecord>) {
        let Write::Record(record) = write else { panic!("only plain records are written") };
        self.push(records::encode(record));
    }

    fn read(&self, mut each: impl FnMut(&Entry<ShareRecord>)) {
        for KeyValue { key, value } in self {
            each(&Entry::Record(records::decode(key, value.as_deref()).unwrap().unwrap()));
        }
    }

    fn producers(&self) -> Vec<LogProducer> {
        Vec::new()
    }
}

fn key() -> SharePartitionKey {
    let id = from_hex("16b70b68954846eca2d0a1cf14bd5d48").try_into().unwrap();
    SharePartitionKey {
        group: "g-share".into(),
        topic_id: Uuid::from_bytes(id),
        partition: PartitionIndex::new(0),
    }
}

fn shard() -> Shard {
    let id = key().topic_id;
    let mut image = Image::default();
    let topic = Arc::new(Topic {
        id,
        name: TopicName::new("jobs").unwrap(),
        partitions: vec![partition()],
    });
    Arc::make_mut(&mut image.topics_by_id).insert(id, topic);
    Shard::with_machine(ShareStates::new(500), image)
}

fn restart(shard: &mut Shard) {
    shard.replay_log(ShareStates::new(500));
    shard.loaded();
}

fn batch(first: i64, last: i64, state: DeliveryState, delivery_count: i16) -> StateBatch {
    StateBatch::new(Offset::new(first)..Offset::new(last + 1), state, delivery_count)
}

fn initialize(shard: &mut Shard, state_epoch: i32, start: Option<i64>) -> Reply {
    shard.call(Command::Initialize {
        key: key(),
        state_epoch,
        start_offset: start.map(Offset::new),
    })
}

fn read(shard: &mut Shard, leader_epoch: i32) -> Reply {
    shard.call(Command::Read { key: key(), leader_epoch: LeaderEpoch::new(leader_epoch) })
}

fn write(shard: &mut Shard, state_epoch: i32, start: i64, batches: &[StateBatch]) -> Reply {
    let update = ShareState {
        state_epoch,
        start_offset: Some(Offset::new(start)),
        batches: batches.to_vec(),
        ..ShareState::default()
    };
    shard.call(Command::Write { key: key(), update })
}

fn kafkas_log() -> Vec<KeyValue> {
    let record = |(kind, value)| KeyValue {
        key: from_hex(&format!("{kind}{KAFKAS_KEY}")),
        value: Some(from_hex(value)),
    };
    KAFKAS_VALUES.map(record).to_vec()
}

#[test]
fn after_a_loss_only_a_state_without_a_start_offset_starts_at_zero() {
    for (stored, expected) in [(None, 0), (Some(7), 7)] {
        let mut shard = shard();
        initialize(&mut shard, 1, stored).unwrap();
        ShareStates::apply_loss(&mut shard.hard);
        assert_eq!(read(&mut shard, 0).unwrap().unwrap().start_offset, Some(Offset::new(expected)));
    }
}

#[test]
fn kafkas_records_are_written_back_byte_for_byte() {
    for record in kafkas_log() {
        let decoded = records::decode(&record.key, record.value.as_deref()).unwrap().unwrap();
        assert_eq!(records::encode(&decoded), record);
    }
}

#[test]
fn an_initialization_writes_kafkas_snapshot() {
    let mut shard = shard();
    shard.now.wall = Timestamp::new(0x01a2_29e7_f650);
    initialize(&mut shard, 2, None).unwrap();
    assert_eq!(shard.log, kafkas_log()[..1]);
}

#[test]
fn kafkas_log_replays_to_what_its_consumer_left() {
    let mut shard = shard();
    shard.log = kafkas_log();
    restart(&mut shard);
    let state = read(&mut shard, 0).unwrap().unwrap();
    assert_eq!((state.state_epoch, state.start_offset), (2, Some(Offset::new(3))));
    assert_eq!(state.delivery_complete_count, Some(2));
    let expected = [
        batch(3, 3, Available, 2),
        batch(4, 4, Archived, 1),
        batch(5, 5, Available, 2),
        batch(6, 6, Acknowledged, 1),
        batch(7, 7, Available, 2),
    ];
    assert_eq!(state.batches, expected);
}

#[test]
fn writers_of_an_earlier_state_or_leader_are_fenced_also_after_a_restart() {
    let mut shard = shard();
    assert_eq!(read(&mut shard, 0), Err(Rejection::NotInitialized));
    initialize(&mut shard, 2, None).unwrap();
    initialize(&mut shard, 3, Some(10)).unwrap();
    restart(&mut shard);
    assert_eq!(initialize(&mut shard, 2, None), Err(Rejection::FencedStateEpoch));
    assert_eq!(write(&mut shard, 2, 20, &[]), Err(Rejection::FencedStateEpoch));
    read(&mut shard, 1).unwrap();
    restart(&mut shard);
    assert_eq!(write(&mut shard, 3, 20, &[]), Err(Rejection::FencedLeaderEpoch));
    assert_eq!(read(&mut shard, 1).unwrap().unwrap().start_offset, Some(Offset::new(10)));
}

#[test]
fn only_the_current_leader_replaces_the_state() {
    let mut shard = shard();
    initialize(&mut shard, 2, Some(0)).unwrap();
    write(&mut shard, 2, 5, &[batch(7, 9, Acknowledged, 1)]).unwrap();
    read(&mut shard, 1).unwrap();
    let state = |leader_epoch| ShareState {
        state_epoch: 2,
        leader_epoch: LeaderEpoch::new(leader_epoch),
        start_offset: Some(Offset::new(3)),
        delivery_complete_count: Some(1),
        batches: vec![batch(4, 4, Archived, 1)],
    };
    let mut replace = |epoch| shard.call(Command::Replace { key: key(), state: state(epoch) });
    assert_eq!((replace(0), replace(1)), (Err(Rejection::FencedLeaderEpoch), Ok(None)));
    restart(&mut shard);
    assert_eq!(read(&mut shard, 1), Ok(Some(state(1))));
}

#[test]
fn the_leader_epoch_of_a_reset_is_known_only_if_an_update_follows_it() {
    let mut shard = shard();
    let epoch = |shard: &mut Shard| read(shard, -1).unwrap().unwrap().leader_epoch;
    initialize(&mut shard, 1, Some(7)).unwrap();
    assert_eq!(epoch(&mut shard), partition().leader_epoch);
    shard.call(Command::SnapshotAll).unwrap();
    restart(&mut shard);
    assert_eq!(epoch(&mut shard), partition().leader_epoch);
    // Kafka and earlier releases write only the snapshot.
    shard.log.pop();
    restart(&mut shard);
    shard.advance_ms(1);
    shard.call(Command::SnapshotAll).unwrap();
    assert_eq!(epoch(&mut shard), LeaderEpoch::NONE);
}

#[test]
fn a_repeated_initialization_keeps_acknowledgements() {
    let mut shard = shard();
    initialize(&mut shard, 2, None).unwrap();
    write(&mut shard, 2, 5, &[]).unwrap();
    initialize(&mut shard, 2, None).unwrap();
    assert_eq!(read(&mut shard, 0).unwrap().unwrap().start_offset, Some(Offset::new(5)));
}

#[test]
fn a_deleted_topic_loses_its_state_and_memory() {
    let mut shard = shard();
    initialize(&mut shard, 2, None).unwrap();
    shard.image = Image::default();
    shard.turn(|machine, turn| machine.image_changed(turn));
    restart(&mut shard);
    assert_eq!(shard.call(Command::Summary(key())), Ok(None));
    assert_eq!(shard.hard.footprint_bytes(), 0);
    assert_eq!(initialize(&mut shard, 3, None), Err(Rejection::UnknownPartition));
}

#[test]
fn a_long_log_is_pruned_without_changing_the_state() {
    let mut shard = shard();
    initialize(&mut shard, 1, Some(0)).unwrap();
    write(&mut shard, 1, 0, &[batch(1_000_000, 1_000_001, Archiving, 3)]).unwrap();
    for start in 0..PRUNE_RECORDS_MIN as i64 {
        write(&mut shard, 1, start, &[batch(start + 1, start + 1, Acknowledged, 1)]).unwrap();
    }
    assert_eq!(shard.effects_emitted, [ShareStateEffect::PruneLog]);
    let redundant = shard.log.len();
    write(&mut shard, 1, 30_000, &[batch(30_002, 30_002, Archived, 1)]).unwrap();
    shard.call(Command::SnapshotAll).unwrap();
    let before = read(&mut shard, 0);
    shard.log.drain(..redundant);
    restart(&mut shard);
    assert_eq!(read(&mut shard, 0), before);
    assert_eq!(before.unwrap().unwrap().batches.len(), 2);
}

#[test]
fn a_state_without_batches_is_packed_and_keeps_every_field() {
    let mut states = StoredStates::default();
    let keys = (0..1_000).map(|index| SharePartitionKey {
        group: "a:b".into(),
        partition: PartitionIndex::new(index),
        ..key()
    });
    let keys = Vec::from_iter(keys);
    let state = ShareState {
        state_epoch: 3,
        leader_epoch: LeaderEpoch::new(4),
        start_offset: Some(Offset::new(5_000_000)),
        delivery_complete_count: Some(0),
        batches: Vec::new(),
    };
    let time = |ms: i64| Timestamp::new(1_800_000_000_000 + ms);
    let snapshot = Snapshot { snapshot_epoch: 2, created: time(0), written: time(1), state };
    for key in &keys {
        states.apply(&ShareRecord::Snapshot(key.clone(), snapshot.clone()));
    }
    assert_eq!(states.keys(), keys);
    assert_eq!(states.get(&keys[7]).as_deref(), Some(&snapshot));
    assert!(states.footprint_bytes() <= 1_000 * StoredStates::entry_bytes("a:b"));
}

fn annotated(batch: StateBatch, not_before: Option<i64>, reason: Option<&str>) -> StateBatch {
    let annotation =
        Annotation { not_before: not_before.map(Timestamp::new), reason: reason.map(Arc::from) };
    StateBatch { annotation: Some(Arc::new(annotation)), ..batch }
}

/// An update of version 1 with a delayed record, and one that waits for its dead letter.
fn annotated_update() -> KeyValue {
    let value = include_bytes!("../../../tests/golden/share-annotations-v1");
    KeyValue { key: from_hex(&format!("0001{KAFKAS_KEY}")), value: Some(value.to_vec()) }
}

#[test]
fn annotations_of_version_1_are_read_and_written_back() {
    let mut shard = shard();
    shard.log = vec![kafkas_log().remove(0), annotated_update()];
    restart(&mut shard);
    let expected = [
        annotated(batch(3, 4, Available, 1), Some(1_800_000_000_000), None),
        annotated(batch(5, 5, Archiving, 2), None, Some("no such customer")),
    ];
    assert_eq!(read(&mut shard, 0).unwrap().unwrap().batches, expected);
    let KeyValue { key, value } = annotated_update();
    let decoded = records::decode(&key, value.as_deref()).unwrap().unwrap();
    assert_eq!(records::encode(&decoded), annotated_update());
}

#[test]
fn an_annotation_outlasts_snapshots_and_ends_with_its_state() {
    let mut shard = shard();
    initialize(&mut shard, 1, Some(0)).unwrap();
    let waiting = |last| annotated(batch(1, last, Archiving, 1), None, Some(&"x".repeat(1_000)));
    write(&mut shard, 1, 0, &[batch(1, 2, Archiving, 1), waiting(2)]).unwrap();
    write(&mut shard, 1, 0, &[batch(2, 2, Archived, 1)]).unwrap();
    let redundant = shard.log.len();
    shard.call(Command::SnapshotAll).unwrap();
    shard.log.drain(..redundant);
    restart(&mut shard);
    let batches = read(&mut shard, 0).unwrap().unwrap().batches;
    assert_eq!(batches, [waiting(1), batch(2, 2, Archived, 1)]);
    let with_reason = shard.hard.footprint_bytes();
    write(&mut shard, 1, 0, &[batch(1, 1, Archived, 1)]).unwrap();
    assert!(shard.hard.footprint_bytes() + 1_000 < with_reason);
}

fn any_batch(offsets: impl Strategy<Value = (i64, i64)>) -> impl Strategy<Value = StateBatch> {
    let states = prop::sample::select(vec![Available, Acknowledged, Archiving, Archived]);
    (offsets, states, 1..4_i16).prop_map(|((a, b), state, count)| batch(a, b, state, count))
}

proptest! {
    #[test]
    fn merging_agrees_with_the_rule_for_single_offsets(
        new in prop::collection::vec(any_batch((0..30_i64, 0..30_i64)), 0..12),
        start in 0..10_i64,
    ) {
        let mut merged = Vec::new();
        let mut model = BTreeMap::new();
        for batch in new {
            types::merge(&mut merged, &batch);
            for offset in batch.first.get().max(start)..=batch.last.get() {
                let rank = (batch.delivery_count, batch.state);
                model.entry(offset).and_modify(|highest: &mut (_, _)| *highest = rank.max(*highest)).or_insert(rank);
            }
        }
        types::trim(&mut merged, Offset::new(start));
        let offsets = merged.iter().flat_map(|batch| {
            (batch.first.get()..=batch.last.get()).map(|offset| (offset, (batch.delivery_count, batch.state)))
        });
        prop_assert_eq!(offsets.collect::<Vec<_>>(), model.into_iter().collect::<Vec<_>>());
        for pair in merged.windows(2) {
            let joined = StateBatch { first: pair[0].last.plus(1), last: pair[1].last, ..pair[0].clone() };
            prop_assert_ne!(&pair[1], &joined);
        }
    }

    #[test]
    fn damaged_records_never_panic(
        changes in prop::collection::vec((0..4_usize, any::<prop::sample::Index>(), any::<u8>()), 1..12),
    ) {
        let mut log = [kafkas_log(), vec![annotated_update()]].concat();
        let mut states = StoredStates::default();
        for (record, position, byte) in changes {
            let value = log[record].value.as_mut().unwrap();
            *position.get_mut(value) = byte;
        }
        for KeyValue { key, value } in log {
            if let Ok(Some(record)) = records::decode(&key, value.as_deref()) {
                states.apply(&record);
            }
        }
        let batches = states.get(&key()).unwrap_or_default().into_owned().state.batches;
        prop_assert!(batches.windows(2).all(|pair| pair[0].last < pair[1].first));
    }
}
