//! Version 0 of the stored formats, and fuzzing of their parsers and of the headers.
//!
//! The fixtures were assembled field by field from the layouts in the module headers. They must
//! stay readable.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_env::{Disk, FileSystem, OpenMode};
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::record::Records;
use highwater_records::test_bytes::from_hex;
use highwater_types::{Offset, PartitionIndex, ProducerId, Timestamp, TopicName, Uuid};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::checkpoint::{Checkpoint, ReplayState, SavedClock};
use super::firing_log::{Control, Event, Intent, Target};
use super::headers::Instruction;
use super::is_index_damage;
use super::offset_set::OffsetSet;
use super::run::{Entry, Run, file_name};
use super::timer::{Timer, TimerKey, Wheel};

const INTENT: &str = "\
    000000000707070707070707070707070707070700066f7264657273000000020000000000000028000000020000\
    0000000000030000000000000046";
const OUTCOME: &str = "\
    000000010707070707070707070707070707070700066f7264657273000000020000000100000000000000030000\
    000000000029";
const EXPIRED: &str = "\
    00000002000000010000000000000005";
const CHECKPOINT: &str = "\
    000009090909090909090909090909090909000001a3185c50000000000000001388000000000000006400000000\
    00000062deadbeef00000001000000000000000b000000000000003c00000001000000000000000c000000000000\
    0050000000010707070707070707070707070707070700066f726465727300000002000000000000002800000002\
    00000000000000030000000000000046000000020000000000000001000000000000000200000001000000000000\
    00030000000200000000000000000000000000000008000000000000004000000000000000403fc3a466";
const RUN: &str = "\
    00000000000003e8000000000000000300000001000000140000003d0000000400000000000007d0000000000000\
    004600000000000000000000000000000009084851db00000000000003e80000000000000003000000000000004b\
    0000000000000002000000000000000100000000a85c7231";

fn target() -> Target {
    let topic = TopicName::new("orders").unwrap();
    Target { topic_id: Uuid::from_bytes([7; 16]), topic, partition: PartitionIndex::new(2) }
}

fn intent() -> Intent {
    Intent {
        target: target(),
        search_from: Offset::new(40),
        offsets: [3, 70].map(Offset::new).into(),
    }
}

fn timer(due_ms: i64, offset: i64) -> Timer {
    Timer {
        key: TimerKey::new(due_ms, Offset::new(offset)),
        target: 0,
        bytes: 0,
        position: 0,
        crc: 9,
    }
}

fn disk() -> Arc<dyn FileSystem> {
    Arc::new(Disk)
}

fn read_run(bytes: &[u8]) -> std::io::Result<Vec<Entry>> {
    let directory = tempfile::tempdir()?;
    let file = Disk.open(&directory.path().join(file_name(1)), OpenMode::CreateNew)?;
    file.write_all_at(bytes, 0)?;
    let run = Run::open(&disk(), directory.path(), 1)?;
    run.get(1)?;
    run.iter_from(0).collect()
}

#[test]
fn firing_events_match_their_fixtures() {
    for (event, hex) in [
        (Event::Intent(intent()), INTENT),
        (
            Event::Outcome { target: target(), fired: vec![(Offset::new(3), Offset::new(41))] },
            OUTCOME,
        ),
        (Event::Expired(vec![Offset::new(5)]), EXPIRED),
    ] {
        let batch = event.to_batch(Timestamp::new(1)).unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        assert!(header.is_control() && !header.is_transactional() && !header.has_producer_id());
        let record = Records::new(&batch[HEADER_LEN..], 1).next().unwrap().unwrap();
        assert_eq!(
            (record.key, record.value),
            (Some(&[0, 0, 0x48, 0x57][..]), Some(&from_hex(hex)[..]))
        );
        assert_eq!(Control::of(&header, &batch).unwrap(), Control::Event(event));
    }
}

#[test]
fn the_checkpoint_matches_its_fixture() {
    let mut pending = OffsetSet::default();
    [3, 70].into_iter().for_each(|offset| pending.insert(Offset::new(offset)));
    let state = ReplayState {
        position: Offset::new(100),
        last_batch: (Offset::new(98), 0xdead_beef),
        commit: Some((ProducerId::new(11), Offset::new(60))),
        open: [(ProducerId::new(12), Offset::new(80))].into(),
        intents: vec![intent()],
        pending,
    };
    let clock = SavedClock { now_ms: 1_800_000_000_000, lead_ms: 5_000 };
    let checkpoint = Checkpoint {
        topic_id: Uuid::from_bytes([9; 16]),
        clock,
        state,
        runs: [vec![1, 2], vec![3]],
    };
    assert_eq!(checkpoint.encode(), from_hex(CHECKPOINT));
    assert_eq!(Checkpoint::decode(&from_hex(CHECKPOINT)).unwrap(), checkpoint);
}

#[test]
fn a_run_matches_its_fixture() {
    let first = Timer { target: 1, bytes: 20, position: 61, crc: 4, ..timer(1_000, 3) };
    let timers = [first, timer(2_000, 70)];
    let read = read_run(&from_hex(RUN)).unwrap();
    assert_eq!(read.into_iter().map(Timer::from_entry).collect::<Vec<_>>(), timers);

    let directory = tempfile::tempdir().unwrap();
    Run::write(
        &disk(),
        directory.path(),
        1,
        2,
        timers.map(|timer| Ok(timer.to_entry())).into_iter(),
    )
    .unwrap();
    let written = Disk.read(&directory.path().join("schedule-index.0000000000000001.run"));
    assert_eq!(written.unwrap(), Some(from_hex(RUN)));
}

#[test]
fn a_run_of_many_blocks_is_read_from_any_key() {
    let directory = tempfile::tempdir().unwrap();
    let keys = (0..5_000).map(|index: u128| 2 * index);
    Run::write(&disk(), directory.path(), 1, 5_000, keys.clone().map(|key| Ok((key, !key))))
        .unwrap();
    let run = Run::open(&disk(), directory.path(), 1).unwrap();
    for from in [0, 1, 254, 255, 256, 4_097, 9_998, 9_999] {
        let read = run.iter_from(from).map(|entry| entry.unwrap().0);
        assert!(read.eq(keys.clone().filter(|key| *key >= from)), "{from}");
        assert_eq!(run.get(from).unwrap(), (from % 2 == 0).then_some(!from));
    }
}

/// A fixture with some bytes replaced and its end possibly cut off.
fn mutated(hex: &'static str) -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![Just(0), Just(0x7f), Just(0xff), any::<u8>()];
    let changes = prop::collection::vec((any::<prop::sample::Index>(), byte), 1..4);
    (changes, prop_oneof![Just(0), 0..24usize]).prop_map(move |(changes, cut)| {
        let mut bytes = from_hex(hex);
        changes.into_iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = byte);
        bytes.truncate(bytes.len().saturating_sub(cut));
        bytes
    })
}

/// Makes the checksum at the end valid for the bytes from `from` on.
fn reseal(bytes: &mut [u8], from: usize) {
    let (content, crc) = bytes.split_last_chunk_mut().unwrap();
    *crc = crc32c::crc32c(&content[from..]).to_be_bytes();
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(22), ..ProptestConfig::default() })]

    #[test]
    fn a_changed_checkpoint_is_damaged_or_valid(mut bytes in mutated(CHECKPOINT)) {
        prop_assert_eq!(Checkpoint::decode(&bytes).is_ok(), bytes == from_hex(CHECKPOINT));
        reseal(&mut bytes, 0);
        match Checkpoint::decode(&bytes) {
            Ok(checkpoint) => prop_assert_eq!(Checkpoint::decode(&checkpoint.encode()).unwrap(), checkpoint),
            Err(error) => prop_assert!(is_index_damage(&error)),
        }
    }

    #[test]
    fn a_changed_run_is_damaged_or_keeps_its_entries(mut bytes in mutated(RUN)) {
        const SUMMARY_AT: usize = 2 * 32 + 4;
        prop_assert_eq!(read_run(&bytes).is_ok(), bytes == from_hex(RUN));
        reseal(&mut bytes, SUMMARY_AT);
        match read_run(&bytes) {
            Ok(entries) => prop_assert_eq!(entries, read_run(&from_hex(RUN)).unwrap()),
            Err(error) => prop_assert!(is_index_damage(&error)),
        }
    }

    #[test]
    fn a_changed_event_is_rejected_or_encodes_to_the_same_bytes(
        bytes in prop_oneof![mutated(INTENT), mutated(OUTCOME), mutated(EXPIRED)],
    ) {
        if let Some(event) = Event::decode(&bytes) {
            let batch = event.to_batch(Timestamp::new(1)).unwrap();
            let record = Records::new(&batch[HEADER_LEN..], 1).next().unwrap().unwrap();
            prop_assert_eq!(record.value, Some(&bytes[..]));
        }
    }

    #[test]
    fn any_header_gives_a_due_time_or_a_printable_error(
        name in prop::sample::select(&["x-deliver-at", "x-deliver-after"][..]),
        value in prop_oneof![
            "[-+]?[0-9]{1,21}",
            "-?P([0-9]{1,19}[YMWD]){0,3}(T([0-9]{1,19}([.,][0-9]{1,12})?[HMS]){0,3})?",
            "[-+]?[0-9]{4,6}-[01][0-9]-[0-3][0-9][T ][0-2][0-9]:[0-6]0:[0-6]0([.][0-9]{1,12})?(Z|[-+][0-9]{2}:00)?",
            ".{0,200}",
        ],
    ) {
        let mut batch = BatchBuilder::new(BatchTemplate::default());
        batch.append_with_headers(Timestamp::new(0), None, None, [(name.as_bytes(), Some(value.as_bytes()))]);
        let batch = batch.build().unwrap();
        let record = Records::new(&batch[HEADER_LEN..], 1).next().unwrap().unwrap();
        match Instruction::of(&record, Timestamp::new(1)) {
            Ok(parsed) => prop_assert!(matches!(parsed, Instruction::Deliver(delivery) if delivery.due.get() >= 0)),
            Err(error) => {
                let text = error.to_string();
                prop_assert!(text.contains(name) && text.len() < 400 && !text.contains(char::is_control));
            }
        }
    }

    /// Each step adds a timer and advances the time.
    #[test]
    fn the_wheel_returns_what_a_sorted_set_returns(steps in prop::collection::vec((0..3_000i64, 0..200i64), 1..200)) {
        let mut wheel = Wheel::new();
        let mut index = BTreeSet::new();
        let mut now_ms = 1_000;
        for (offset, (due_in_ms, step_ms)) in (0..).zip(steps) {
            let added = timer(now_ms + due_in_ms - 100, offset);
            index.insert(added);
            wheel.insert(added);
            now_ms += step_ms;
            loop {
                if let Some(from) = wheel.needs_load(now_ms) {
                    wheel.load(index.iter().filter(|timer| timer.key >= from).copied().map(Ok::<_, ()>)).unwrap();
                }
                let expected = index.first().copied().filter(|timer| timer.key.due_ms() <= now_ms);
                prop_assert_eq!(wheel.pop_due(now_ms), expected);
                let Some(fired) = expected else { break };
                index.remove(&fired);
            }
        }
    }
}
