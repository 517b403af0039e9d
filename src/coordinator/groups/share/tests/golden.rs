//! The records that Apache Kafka 4.4.0 wrote for the share group in `tests/golden/clean-4.4`: one
//! member joins, is assigned the two partitions of the topic `shared`, and leaves.

use highwater_types::Timestamp;
use proptest::prelude::*;

use super::*;
use crate::machine::Entry;

const TOPIC: u128 = 0x16b7_0b68_9548_46ec_a2d0_a1cf_14bd_5d48;
const MEMBER: &str = "UzH5itBNRviy7uJUyDganA";
const JOINED_AT: i64 = 1_795_999_395_376;
const ASSIGNED_AFTER_MS: u64 = 5_268;

/// Keys and values, in order. An empty value is a tombstone.
const KAFKAS: [(&str, &str); 16] = [
    (
        "000a0007672d73686172650016557a48356974424e5276697937754a55794467616e41",
        "0000000f676f6c64656e2d672d73686172650b2f3132372e302e302e31020773686172656400",
    ),
    ("000b0007672d7368617265", "000000000002dfffcb5d443fa5b800"),
    ("000d0007672d73686172650016557a48356974424e5276697937754a55794467616e41", "00000100"),
    ("000c0007672d7368617265", "000000000002010008000001a229e7ee30"),
    (
        "000e0007672d73686172650016557a48356974424e5276697937754a55794467616e41",
        "00000000000200000000000100",
    ),
    (
        "000f0007672d7368617265",
        "00000216b70b68954846eca2d0a1cf14bd5d480773686172656403000000000000000100010100",
    ),
    (
        "000f0007672d7368617265",
        "0000010216b70b68954846eca2d0a1cf14bd5d4807736861726564030000000000000001000100",
    ),
    ("000b0007672d7368617265", "000000000003dfffcb5d443fa5b800"),
    (
        "000d0007672d73686172650016557a48356974424e5276697937754a55794467616e41",
        "00000216b70b68954846eca2d0a1cf14bd5d480300000000000000010000",
    ),
    ("000c0007672d7368617265", "000000000003010008000001a229e802c4"),
    (
        "000e0007672d73686172650016557a48356974424e5276697937754a55794467616e41",
        "00000000000300000002000216b70b68954846eca2d0a1cf14bd5d480300000000000000010000",
    ),
    ("000e0007672d73686172650016557a48356974424e5276697937754a55794467616e41", ""),
    ("000d0007672d73686172650016557a48356974424e5276697937754a55794467616e41", ""),
    ("000a0007672d73686172650016557a48356974424e5276697937754a55794467616e41", ""),
    ("000b0007672d7368617265", "000000000004000000000000000000"),
    ("000c0007672d7368617265", "00000000000400"),
];

fn kafkas() -> Vec<KeyValue> {
    let bytes = |hex: &str| -> Vec<u8> {
        let byte = |index: usize| u8::from_str_radix(&hex[index..index + 2], 16).expect("hex");
        (0..hex.len()).step_by(2).map(byte).collect()
    };
    let record = |(key, value): &(&str, &str)| KeyValue {
        key: bytes(key),
        value: (!value.is_empty()).then(|| bytes(value)),
    };
    KAFKAS.iter().map(record).collect()
}

fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.shard.set_next_id(TOPIC);
    fixture.topic("shared", 2);
    fixture.shard.now.wall = Timestamp::new(JOINED_AT);
    fixture
}

#[test]
fn the_life_of_a_member_writes_kafkas_bytes() {
    let mut fixture = fixture();
    let mut member = Member::new(MEMBER, &["shared"]);
    fixture.heartbeat(&mut member);
    fixture.complete_effects();
    fixture.shard.advance_ms(ASSIGNED_AFTER_MS);
    fixture.heartbeat(&mut member);
    fixture.leave(&mut member);
    assert_eq!(fixture.shard.log.records(), kafkas());
}

#[test]
fn a_member_of_kafka_continues_without_new_records() {
    let mut fixture = fixture();
    let before_leaving = kafkas()[..11].to_vec();
    fixture.shard.log = TestLog::of(before_leaving.clone());
    fixture.shard.replay_log(fixture.shard.fresh());
    fixture.shard.loaded();
    fixture.complete_effects();
    let response = fixture.heartbeat(&mut Member { epoch: 3, ..Member::new(MEMBER, &[]) });
    assert_eq!((response.error_code, response.member_epoch, response.assignment), (0, 3, None));
    assert_eq!(fixture.shard.log.records(), before_leaving);
}

proptest! {
    #[test]
    fn a_damaged_record_is_rejected_or_encodes_to_an_equal_one(
        index in 0..KAFKAS.len(),
        changes in prop::collection::vec((any::<bool>(), any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let KeyValue { mut key, mut value } = kafkas().swap_remove(index);
        for (in_value, at, byte) in changes {
            *at.get_mut(value.as_mut().filter(|_| in_value).unwrap_or(&mut key)) = byte;
        }
        if let Ok(Some(record)) = GroupShard::decode(&key, value.as_deref()) {
            GroupShard::apply(&mut Default::default(), &Entry::Record(record.clone()));
            let KeyValue { key, value } = GroupShard::encode(&record);
            prop_assert_eq!(GroupShard::decode(&key, value.as_deref()), Ok(Some(record)));
        }
    }
}
