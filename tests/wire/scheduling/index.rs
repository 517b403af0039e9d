//! The stored index of a schedule topic: checkpoints, damage, rebuilds and backups.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use highwater_env::SeededRandom;
use highwater_records::scan::scan;

use super::schedule::{begin, delete_records, delete_records_within, end};
use super::{BEFORE_BACKUPS_MS, Fixture, HOUR_MS, MINUTE_MS, SCHEDULE, run, wait_until};
use crate::support::scheduling::Message;
use crate::support::simulated_disk::below;

const SEGMENT: &str = "timers-0/00000000000000000000.log";
const CHECKPOINT: &str = "schedule-index.state";

fn index_files(data: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(data.join("timers-0")).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> =
        paths.filter(|path| path.to_str().unwrap().contains("schedule-index.")).collect();
    paths.sort();
    paths
}

/// Advances the clock far enough for a checkpoint to be written.
fn checkpoint(fixture: &Fixture) {
    fixture.advance(0);
    fixture.advance(MINUTE_MS);
}

/// A broker on which `fired` has fired, `cancelled` is cancelled and `pending` is due in an hour.
fn with_checkpoint() -> Fixture {
    let fixture = Fixture::with_timers();
    let named = |delay_ms, id| Message::after(delay_ms, id).with("x-schedule-id", id);
    fixture.send(
        "timers",
        &[named(0, "fired"), named(HOUR_MS, "cancelled"), named(HOUR_MS, "pending")],
    );
    fixture.send("timers", &[named(HOUR_MS, "cancelled later"), Message::cancel("cancelled")]);
    checkpoint(&fixture);
    assert_eq!(index_files(fixture.broker.data_dir()).len(), 3, "a checkpoint and two runs");
    fixture
}

fn assert_fires_the_rest(fixture: &Fixture) {
    fixture.send("timers", &[Message::cancel("cancelled later")]);
    fixture.advance(HOUR_MS);
    assert_eq!(fixture.values("orders"), ["fired", "pending"]);
}

#[test]
fn an_index_file_that_is_lost_or_damaged_is_rebuilt_from_the_log() {
    let damages: [fn(&Path); 3] = [
        |path| fs::remove_file(path).unwrap(),
        |path| fs::write(path, []).unwrap(),
        |path| {
            let mut bytes = fs::read(path).unwrap();
            bytes[5] ^= 1;
            fs::write(path, bytes).unwrap();
        },
    ];
    for (file, damage) in (0..3).flat_map(|file| damages.map(|damage| (file, damage))) {
        let fixture = with_checkpoint();
        fixture.broker.stop().unwrap();
        damage(&index_files(fixture.broker.data_dir())[file]);
        fixture.broker.restart().unwrap();
        assert_fires_the_rest(&fixture);
    }
}

#[test]
fn no_copy_is_deleted_while_its_schedule_partition_cannot_be_read() {
    const REQUEST_TIMED_OUT: i16 = 7;
    let damages: [fn(&Fixture); 2] = [
        |fixture| drop(damage_batches(fixture, [1])),
        |fixture| fs::remove_dir_all(fixture.broker.data_dir().join("timers-0")).unwrap(),
    ];
    for damage in damages {
        let fixture = Fixture::with_timers();
        fixture.send("timers", &[Message::after(1, "a")]);
        fixture.advance(1);
        fixture.broker.stop().unwrap();
        damage(&fixture);
        fixture.broker.restart().unwrap();
        assert_eq!(delete_records_within(&fixture, "orders", 1, 500), REQUEST_TIMED_OUT);
        assert_eq!(fixture.values("orders"), ["a"]);
        fixture.run("topic delete timers").unwrap();
        assert_eq!(delete_records(&fixture, "orders", 1), 0);
    }
}

#[test]
fn no_record_fires_again_after_the_repair_of_intents_and_outcomes() {
    // After the records, the rounds have an intent and an outcome each.
    let ranges = (1..7).flat_map(|first| (first + 1..=7).map(move |end| first..end));
    let dropped = ranges.map(|damaged| (damaged, "--drop-damaged"));
    for (damaged, strategy) in dropped.chain((1..7).map(|first| (first..first + 1, "--truncate"))) {
        let fixture = Fixture::with_timers();
        fixture.create("other", &[]);
        let other = Message::after(2, "b").with("x-deliver-topic", "other");
        let [a, c, d] = [(1, "a"), (3, "c"), (4, "d")].map(|(ms, value)| Message::after(ms, value));
        fixture.send("timers", &[a, other, c, d]);
        (0..3).for_each(|_| fixture.advance(1));
        repair_batches(&fixture, damaged.clone(), strategy);
        fixture.advance(1);
        assert_eq!(fixture.values("orders"), ["a", "c", "d"], "{strategy} of {damaged:?}");
        assert_eq!(fixture.values("other"), ["b"], "{strategy} of {damaged:?}");
    }
}

#[test]
fn no_record_fires_again_after_the_repair_of_its_commit_marker() {
    // Each transaction has a record, a marker, an intent and an outcome.
    for damaged in [1..3, 1..4] {
        let fixture = Fixture::with_timers();
        for value in ["a", "b"] {
            end(&fixture, &begin(&fixture, "x", &[Message::after(1, value)]), true);
            fixture.advance(1);
        }
        repair_batches(&fixture, damaged.clone(), "--drop-damaged --leave-undecided");
        fixture.advance(1);
        assert_eq!(fixture.values("orders"), ["a", "b"], "{damaged:?}");
    }
}

#[test]
fn a_repair_adds_no_marker_to_a_loss_that_a_transaction_spans() {
    // The first transaction has its marker at offset 3, and the second at offset 7.
    for damaged in [&[1][..], &[1, 3, 4, 5]] {
        let fixture = Fixture::with_timers();
        let producer = begin(&fixture, "x", &[Message::after(1, "a")]);
        for value in ["lost", "kept"] {
            fixture.send("timers", &[Message::after(HOUR_MS, value)]);
        }
        end(&fixture, &producer, true);
        fixture.advance(1);
        end(&fixture, &begin(&fixture, "x", &[Message::after(1, "b")]), true);
        let path = damage_batches(&fixture, damaged.iter().copied());
        repair(&fixture, "--drop-damaged --leave-undecided");
        fixture.advance(1);
        assert_eq!(fixture.values("orders"), ["a", "b"], "{damaged:?}");
        let bytes = fs::read(path).unwrap();
        let headers = scan(&bytes).map(|(_, batch)| batch.header().unwrap());
        let markers = headers.filter(|header| header.is_control() && header.is_transactional());
        let offsets: Vec<_> = markers.map(|header| header.base_offset.get()).collect();
        assert_eq!(offsets, [3, 7], "{damaged:?}");
    }
}

#[test]
fn a_cancellation_holds_after_the_repair_of_the_commit_marker_before_it() {
    let replacement = Message::after(1, "new").with("x-schedule-id", "a");
    for (removal, fired) in [
        (Message::cancel("a"), &["b"][..]),
        (Message::default().with("x-schedule-offset", 0), &["b"]),
        (replacement, &["new", "b"]),
    ] {
        let fixture = Fixture::with_timers();
        let record = Message::after(2, "old").with("x-schedule-id", "a");
        end(&fixture, &begin(&fixture, "x", &[record]), true);
        fixture.send("timers", &[removal]);
        fixture.advance(1);
        end(&fixture, &begin(&fixture, "x", &[Message::after(2, "b")]), true);
        repair_batches(&fixture, 1..2, "--drop-damaged --leave-undecided");
        fixture.advance(2);
        assert_eq!(fixture.values("orders"), fired);
    }
}

#[test]
fn firing_stops_at_a_missing_segment_until_it_is_repaired() {
    let fixture = Fixture::with_timers();
    fixture.send("timers", &[Message::after(1, "a"), Message::after(2, "b")]);
    fixture.advance(1);
    let path = damage_batches(&fixture, []);
    // The next segment follows the intent and the outcome, which the first one has lost.
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, &bytes[..scan(&bytes).nth(1).unwrap().0]).unwrap();
    fs::remove_file(path.with_extension("timeindex")).unwrap();
    fs::write(path.with_file_name("00000000000000000004.log"), []).unwrap();
    fixture.broker.restart().unwrap();
    fixture.advance(1);
    let health = fixture.http("/readyz");
    assert!(health.contains(" 503 ") && health.contains("timers-0"), "{health}");
    assert_eq!(fixture.values("orders"), ["a"]);
    repair_batches(&fixture, 0..0, "--drop-damaged");
    fixture.advance(1);
    assert_eq!(fixture.values("orders"), ["a", "b"]);
}

#[test]
fn a_repair_uses_all_offsets_of_a_loss_in_two_segments() {
    for first_of_second in 3..6 {
        let fixture = Fixture::with_timers();
        fixture.create("other", &[]);
        let other = Message::after(1, "b").with("x-deliver-topic", "other");
        // One batch each, so that offsets count batches. Two intents and two outcomes follow.
        fixture.send("timers", &[Message::after(1, "a")]);
        fixture.send("timers", &[other]);
        fixture.advance(1);
        let path = damage_batches(&fixture, 2..6);
        let bytes = fs::read(&path).unwrap();
        let (first, second) = bytes.split_at(scan(&bytes).nth(first_of_second).unwrap().0);
        fs::write(&path, first).unwrap();
        fs::remove_file(path.with_extension("timeindex")).unwrap();
        fs::write(path.with_file_name(format!("{:020}.log", first_of_second)), second).unwrap();
        repair(&fixture, "--drop-damaged");
        fixture.advance(1);
        assert_eq!([fixture.values("orders"), fixture.values("other")], [["a"], ["b"]]);
    }
}

#[test]
fn a_repair_is_refused_while_a_target_is_missing() {
    let fixture = Fixture::with_timers();
    fixture.send("timers", &[Message::after(1, "a")]);
    fixture.advance(1);
    damage_batches(&fixture, 1..3);
    let data = fixture.broker.data_dir();
    let elsewhere = tempfile::tempdir().unwrap();
    let moved = elsewhere.path().join("orders-0");
    fs::rename(data.join("orders-0"), &moved).unwrap();
    run(&format!("repair {} -p timers-0 --drop-damaged --execute", data.display())).unwrap_err();
    fs::rename(moved, data.join("orders-0")).unwrap();
    repair(&fixture, "--drop-damaged");
    fixture.advance(1);
    assert_eq!(fixture.values("orders"), ["a"]);
}

#[test]
fn a_restored_log_that_has_lost_its_end_needs_a_repair_unless_it_is_rewound() {
    for flags in ["", " --at 2001-09-09T02:00"] {
        let fixture = Fixture::start_at(BEFORE_BACKUPS_MS, &[]);
        fixture.create_timers();
        fixture.send("timers", &[Message::after(HOUR_MS, "a")]);
        fixture.advance(HOUR_MS / 2);
        fixture.send("timers", &[Message::after(HOUR_MS / 2, "later")]);
        fixture.advance(HOUR_MS / 2);
        let path = damage_batches(&fixture, []);
        let bytes = fs::read(&path).unwrap();
        fs::write(&path, &bytes[..scan(&bytes).nth(2).unwrap().0]).unwrap();
        fixture.replace_by_restore(&format!(" --incomplete{flags}"));
        assert_eq!(fixture.check().is_ok(), !flags.is_empty());
        repair(&fixture, "--drop-damaged");
        fixture.advance(1);
        let expected: &[&str] = if flags.is_empty() { &["a", "later"] } else { &["a"] };
        assert_eq!(fixture.values("orders"), expected);
    }
}

#[test]
fn segments_that_only_their_indexes_show_after_a_crash_are_repaired_also_after_a_restore() {
    for (lost, is_restored) in [(&[1][..], false), (&[1, 2], false), (&[1, 2], true)] {
        let fixture = Fixture::with_timers();
        fixture.send("timers", &[Message::after(1, "a")]);
        fixture.advance(1);
        fixture.broker.crash().unwrap();
        // The log ends at offset 3, after the intent and the outcome.
        let first = fixture.broker.data_dir().join(SEGMENT);
        for number in lost {
            fs::write(first.with_file_name(format!("{:020}.index", 3 * number)), []).unwrap();
        }
        if is_restored {
            fixture.replace_by_restore(" --incomplete");
        }
        fixture.check().unwrap_err();
        repair(&fixture, "--drop-damaged");
        let offset = fixture.send("timers", &[Message::after(1, "b")]);
        assert_eq!(offset, 3 * lost.len() as i64 + 100_000_001, "{lost:?}");
        fixture.advance(1);
        assert_eq!(fixture.values("orders"), ["a", "b"]);
    }
}

#[test]
fn a_repair_finds_the_firings_of_a_log_with_an_interrupted_swap() {
    let fixture = Fixture::with_timers();
    fixture.send("timers", &[Message::after(1, "a"), Message::after(2, "b")]);
    fixture.advance(1);
    let path = damage_batches(&fixture, 1..3);
    // The active segment is never swapped.
    fs::write(path.with_file_name("00000000000000000004.log"), []).unwrap();
    fs::rename(&path, path.with_extension("log.swap")).unwrap();
    repair(&fixture, "--drop-damaged");
    fixture.advance(1);
    assert_eq!(fixture.values("orders"), ["a", "b"]);
}

#[test]
fn deleting_a_copy_right_after_a_restart_does_not_fire_it_again() {
    // The scheduler replays these before it learns that a firing is in doubt.
    const BACKLOG: i64 = 15_000;
    let fixture = Fixture::with_timers();
    fixture.send("timers", &Vec::from_iter((0..BACKLOG).map(|n| Message::after(HOUR_MS, n))));
    fixture.send("timers", &[Message::after(0, "due")]);
    wait_until(|| fixture.offsets("timers")[1] == BACKLOG + 3);
    repair_batches(&fixture, 3..4, "--drop-damaged");
    assert_eq!(delete_records(&fixture, "orders", 1), 0);
    fixture.advance(1);
    assert_eq!(fixture.offsets("orders"), [1, 1]);
}

#[test]
fn a_repair_finds_the_firings_of_a_topic_whose_schedule_mode_is_off() {
    let fixture = Fixture::with_timers();
    fixture.send("timers", &[Message::after(1, "a")]);
    fixture.advance(1);
    assert_eq!(fixture.configure("timers", SCHEDULE.0, "immediate"), 0);
    repair_batches(&fixture, 1..3, "--drop-damaged");
    assert_eq!(fixture.configure("timers", SCHEDULE.0, SCHEDULE.1), 0);
    fixture.send("timers", &[Message::after(1, "b")]);
    wait_until(|| {
        fixture.advance(1);
        fixture.values("orders").len() > 1
    });
    assert_eq!(fixture.values("orders"), ["a", "b"]);
}

#[test]
fn a_record_whose_cancellation_is_lost_fires_even_if_a_checkpoint_has_it() {
    let fixture = Fixture::with_timers();
    fixture.send("timers", &[Message::after(HOUR_MS, "a").with("x-schedule-id", "a")]);
    fixture.send("timers", &[Message::cancel("a")]);
    fixture.send("timers", &[Message::after(HOUR_MS, "b")]);
    checkpoint(&fixture);
    repair_batches(&fixture, 1..2, "--drop-damaged");
    fixture.advance(HOUR_MS);
    assert_eq!(fixture.values("orders"), ["a", "b"]);
}

#[test]
fn a_repaired_intent_protects_a_firing_whose_outcome_is_discarded() {
    let fixture = Fixture::with_timers();
    fixture.send("timers", &[Message::after(1, "a")]);
    fixture.advance(1);
    repair_batches(&fixture, 1..2, "--drop-damaged");
    fixture.broker.stop().unwrap();
    // As in a restore to the time of the copy.
    let data = fixture.broker.data_dir();
    let path = data.join(SEGMENT);
    let bytes = fs::read(&path).unwrap();
    fs::write(path, &bytes[..scan(&bytes).nth(2).unwrap().0]).unwrap();
    for name in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        fs::remove_file(data.join(name)).unwrap();
    }
    for entry in fs::read_dir(data.join("timers-0")).unwrap().map(Result::unwrap) {
        if entry.path().extension().is_some_and(|kind| kind != "log" && kind != "metadata") {
            fs::remove_file(entry.path()).unwrap();
        }
    }
    fixture.broker.restart().unwrap();
    fixture.send("timers", &[Message::after(1, "b")]);
    fixture.advance(1);
    assert_eq!(fixture.values("orders"), ["a", "b"]);
}

#[test]
fn a_repair_ignores_what_a_deleted_topic_of_the_same_name_has_fired() {
    let fixture = Fixture::with_timers();
    fixture.send("timers", &[Message::after(1, "old")]);
    fixture.advance(1);
    fixture.run("topic delete timers").unwrap();
    fixture.create("timers", &[SCHEDULE, ("highwater.delivery.target.topic", "orders")]);
    fixture.send("timers", &[Message::after(2, "pending"), Message::after(1, "fired")]);
    fixture.advance(1);
    repair_batches(&fixture, 1..3, "--drop-damaged");
    fixture.advance(1);
    assert_eq!(fixture.values("orders"), ["old", "fired", "pending"]);
}

fn repair_batches(fixture: &Fixture, damaged: Range<usize>, strategy: &str) {
    damage_batches(fixture, damaged);
    repair(fixture, strategy);
}

/// Stops the broker, damages the last byte of some batches of `timers`, and returns their file.
fn damage_batches(fixture: &Fixture, damaged: impl IntoIterator<Item = usize>) -> PathBuf {
    fixture.broker.stop().unwrap();
    let path = fixture.broker.data_dir().join(SEGMENT);
    let mut bytes = fs::read(&path).unwrap();
    let ends: Vec<_> = scan(&bytes).map(|(start, batch)| start + batch.bytes().len()).collect();
    damaged.into_iter().for_each(|number| bytes[ends[number] - 1] ^= 1);
    fs::write(&path, bytes).unwrap();
    path
}

pub(super) fn repair(fixture: &Fixture, strategy: &str) {
    let data = fixture.broker.data_dir();
    run(&format!("repair {} {strategy} --execute", data.display())).unwrap();
    fixture.broker.restart().unwrap();
}

#[test]
fn a_backup_includes_the_index() {
    let fixture = with_checkpoint();
    let scratch = tempfile::tempdir().unwrap();
    let data = fixture.broker.data_dir().to_owned();
    let archive = scratch.path().join("backup.tar.zst");
    let before = index_files(&data);
    fixture.broker.stop().unwrap();
    run(&format!("backup {} --data-dir {}", archive.display(), data.display())).unwrap();
    fs::remove_dir_all(&data).unwrap();
    run(&format!("restore {} --data-dir {}", archive.display(), data.display())).unwrap();
    assert_eq!(index_files(&data), before);
    fixture.broker.restart().unwrap();
    assert_fires_the_rest(&fixture);
}

#[test]
fn a_checkpoint_that_is_ahead_of_its_log_is_not_used() {
    let fixture = with_checkpoint();
    let directory = fixture.broker.data_dir().join("timers-0");
    fixture.broker.stop().unwrap();
    let saved: Vec<_> =
        fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    let saved: Vec<_> = saved.into_iter().map(|path| (fs::read(&path).unwrap(), path)).collect();
    let checkpoints = ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"];
    let checkpoints = checkpoints.map(|name| fixture.broker.data_dir().join(name));
    let checkpoints = checkpoints.map(|path| (fs::read(&path).unwrap(), path));
    fixture.broker.restart().unwrap();
    fixture.send("timers", &[Message::cancel("pending")]);
    checkpoint(&fixture);
    fixture.broker.stop().unwrap();

    // The log goes back to before the cancellation, as in a point-in-time restore.
    let is_index = |path: &Path| path.to_str().unwrap().contains("schedule-index.");
    for path in fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()) {
        if !is_index(&path) {
            fs::remove_file(path).unwrap();
        }
    }
    for (bytes, path) in saved.iter().chain(&checkpoints).filter(|(_, path)| !is_index(path)) {
        fs::write(path, bytes).unwrap();
    }
    assert!(directory.join(CHECKPOINT).exists());
    fixture.broker.restart().unwrap();
    assert_fires_the_rest(&fixture);
}

/// With the smallest memory budget, the index is written every 256 entries and merged often.
#[test]
fn an_index_that_is_mostly_on_disk_agrees_with_a_map() {
    const SEED: u64 = 22;
    let random = SeededRandom::new(SEED);
    let fixture = Fixture::start_with(&[("highwater.memory.bytes", "1MiB")]);
    fixture.create_timers();
    // The due time and value of each pending id. Values increase with offsets.
    let mut pending: BTreeMap<usize, (i64, usize)> = BTreeMap::new();
    let mut now_ms = 0;
    let mut expected = Vec::new();
    for round in 0..40 {
        let records = (round * 150..(round + 1) * 150).map(|value| {
            let id = below(&random, 3_000);
            let delay_ms = 1 + below(&random, 20_000) as i64;
            if below(&random, 5) == 0 {
                pending.remove(&id);
                return Message::cancel(id);
            }
            pending.insert(id, (now_ms + delay_ms, value));
            Message::after(delay_ms, value).with("x-schedule-id", id)
        });
        fixture.send("timers", &records.collect::<Vec<_>>());
        if round % 13 == 12 {
            fixture.broker.crash().unwrap();
            fixture.broker.restart().unwrap();
        }
        let step_ms = if round == 39 { 20_000 } else { 300 };
        fixture.advance(step_ms);
        now_ms += step_ms;
        let mut due: Vec<_> = pending
            .extract_if(.., |_, (due_ms, _)| *due_ms <= now_ms)
            .map(|entry| entry.1)
            .collect();
        due.sort_unstable();
        expected.extend(due.into_iter().map(|(_, value)| value.to_string()));
        assert_eq!(fixture.metric("highwater_schedules_pending"), pending.len() as f64);
        assert!(index_files(fixture.broker.data_dir()).len() < 12);
    }
    assert_eq!(fixture.values("orders"), expected);
    checkpoint(&fixture);
    assert_eq!(index_files(fixture.broker.data_dir()).len(), 1, "obsolete runs are removed");
}

#[test]
fn a_backlog_larger_than_the_timer_wheel_fires_in_order() {
    let fixture = Fixture::with_timers();
    let due_ms = |value: i64| 1 + value * 7_919 % 500;
    for batch in 0..4 {
        let records: Vec<_> = (batch * 5_000..(batch + 1) * 5_000)
            .map(|number| Message::after(due_ms(number), number))
            .collect();
        fixture.send("timers", &records);
    }
    fixture.advance(500);
    let mut expected: Vec<i64> = (0..20_000).collect();
    expected.sort_by_key(|value| due_ms(*value));
    assert!(fixture.values("orders").into_iter().eq(expected.iter().map(i64::to_string)));
}

#[test]
fn a_damaged_batch_that_stops_the_firing_fails_readiness() {
    let fixture = Fixture::with_timers();
    for value in ["damaged", "second"] {
        fixture.send("timers", &[Message::after(HOUR_MS, value)]);
    }
    fixture.broker.stop().unwrap();
    let segment = fixture.broker.data_dir().join("timers-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[70] ^= 1;
    fs::write(segment, bytes).unwrap();
    fixture.broker.restart().unwrap();
    fixture.advance(0);
    let health = fixture.http("/readyz");
    assert!(health.contains(" 503 ") && health.contains("scheduler of timers-0"), "{health}");
}

#[test]
fn a_changed_base_offset_in_a_sealed_segment_stops_the_firing_until_it_is_repaired() {
    for (number, base) in [(1, 0), (1, 65), (2, 0), (2, 66)] {
        let fixture = Fixture::with_timers();
        for value in ["a", "b", "c"] {
            fixture.send("timers", &[Message::after(HOUR_MS, value)]);
        }
        let path = damage_batches(&fixture, []);
        fs::write(path.with_file_name("00000000000000000003.log"), []).unwrap();
        fixture.broker.restart().unwrap();
        fixture.send("timers", &[Message::after(HOUR_MS, "d")]);
        fixture.broker.stop().unwrap();
        for file in index_files(fixture.broker.data_dir()) {
            fs::remove_file(file).unwrap();
        }
        let mut bytes = fs::read(&path).unwrap();
        let start = scan(&bytes).nth(number).unwrap().0;
        bytes[start + 7] = base;
        fs::write(&path, bytes).unwrap();
        fixture.broker.restart().unwrap();
        fixture.advance(HOUR_MS);
        let health = fixture.http("/readyz");
        assert!(health.contains(" 503 ") && health.contains("timers-0"), "{number}: {health}");
        repair_batches(&fixture, 0..0, "--drop-damaged");
        fixture.advance(1);
        assert_eq!(fixture.values("orders"), ["a", "b", "c", "d"], "{number} {base}");
    }
}

#[test]
fn a_restore_to_a_time_at_which_a_deleted_record_was_pending_is_refused() {
    let fixture = Fixture::start_at(BEFORE_BACKUPS_MS, &[]);
    fixture.create_timers();
    assert_eq!(fixture.configure("timers", "retention.ms", "1000"), 0);
    fixture.send("timers", &[Message::after(HOUR_MS, "remind")]);
    fixture.advance(HOUR_MS);
    fixture.advance(HOUR_MS);
    assert_eq!(fixture.values("orders"), ["remind"]);
    assert!(fixture.offsets("timers")[0] > 0);
    fixture.broker.stop().unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let archive = scratch.path().join("backup.tar.zst").display().to_string();
    run(&format!("backup {archive} --data-dir {}", fixture.broker.data_dir().display())).unwrap();
    let restore =
        |at| run(&format!("restore {archive} --data-dir {archive}.{at} --at 2001-09-09T{at}"));
    let error = restore("02:00").unwrap_err();
    assert!(error.contains("timers-0: 1 records were pending"), "{error}");
    restore("03:00").unwrap();
}
