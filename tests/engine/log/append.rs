//! Appending to a log, reading it back, and reopening it.

use highwater_config::TopicSettings;
use highwater_log::{AppendError, Log, LogView, OpenLog, ReadError, StartMode, TimeQuery};
use highwater_types::{LeaderEpoch, Offset, Timestamp};
use tempfile::TempDir;

use crate::support::allocator::held_by;
use crate::support::batches::{Sender, batch, checked, marker, one};
use crate::support::logs::{NOW, bytes_of, env, limit, next_offset, open, open_args, read_all};

const EPOCH: LeaderEpoch = LeaderEpoch::new(3);

fn small_segments() -> TopicSettings {
    TopicSettings { segment_bytes: 4_000, index_interval_bytes: 300, ..TopicSettings::default() }
}

fn read_tail(view: &LogView, from: i64) -> Vec<u8> {
    let slice = view.read_tail(Offset::new(from), limit(view.log_end, 1 << 20));
    bytes_of(&slice.expect("in range").expect("in the tail"))
}

#[test]
fn appended_batches_are_readable_from_the_tail_cache_and_the_file() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    for round in 0..50 {
        let bytes = one(100 + round, NOW.get() + round as i64);
        let appended = log.append(&checked(&bytes), EPOCH, NOW).unwrap();
        assert_eq!(appended.base_offset, Offset::new(round as i64));
        assert_eq!(appended.end_offset, Offset::new(round as i64 + 1));
    }
    let view = log.view();
    for from in 0..50 {
        let tail = read_tail(view, from);
        let first = highwater_records::scan::scan(&tail).next().unwrap().1;
        assert_eq!(first.header().unwrap().base_offset, Offset::new(from));
        assert_eq!(first.leader_epoch(), EPOCH);
        assert_eq!(tail, read_all(view, Offset::new(from)));
    }
    assert_eq!(view.size_bytes(), read_tail(view, 0).len() as u64);
}

#[test]
fn a_read_stops_before_the_batch_that_holds_the_limit() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    for _ in 0..10 {
        log.append(&checked(&batch(&[(b"a", 1), (b"b", 2)], None)), EPOCH, NOW).unwrap();
    }
    let view = log.view();
    for end in [2, 3, 8, 20] {
        let end = Offset::new(end);
        let tail = view.read_tail(Offset::ZERO, limit(end, 1 << 20)).unwrap().unwrap();
        let file = view.read_files(Offset::ZERO, limit(end, 1 << 20)).unwrap();
        assert_eq!(bytes_of(&tail), bytes_of(&file));
        assert_eq!(next_offset(&bytes_of(&tail)), Offset::new(end.get() / 2 * 2));
    }
    let empty = view.read_tail(view.log_end, limit(view.log_end, 1 << 20)).unwrap().unwrap();
    assert_eq!(empty.len, 0);
    let beyond = view.read_tail(view.log_end.plus(1), limit(view.log_end, 1 << 20));
    assert!(matches!(beyond, Err(ReadError::OutOfRange { .. })));
}

#[test]
fn a_cached_read_succeeds_only_if_it_cannot_block() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), small_segments());
    let mut log = open(&args);
    for _ in 0..100 {
        log.append(&checked(&one(200, NOW.get())), EPOCH, NOW).unwrap();
    }
    log.release_idle();
    let view = log.view();
    let all = limit(view.log_end, 1 << 20);
    let from = Offset::new(3);
    let closed = view.read_cached(from, all).unwrap();
    assert!(closed.is_none(), "opening a file may wait for the disk");
    let read = view.read_files(from, all).unwrap();
    let cached = view.read_cached(from, all).unwrap().expect("just read");
    assert_eq!(bytes_of(&cached), bytes_of(&read));
    assert!(cached.is_in_file());
}

#[test]
fn only_the_first_batch_may_exceed_the_byte_limit_and_only_on_request() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    let large = one(1_000, 1);
    log.append(&checked(&large), EPOCH, NOW).unwrap();
    log.append(&checked(&large), EPOCH, NOW).unwrap();
    let view = log.view();
    for first_batch_whole in [true, false] {
        let limit =
            highwater_log::ReadLimit { end: view.log_end, bytes_max: 500, first_batch_whole };
        let expected = if first_batch_whole { large.len() } else { 0 };
        assert_eq!(view.read_tail(Offset::ZERO, limit).unwrap().unwrap().len, expected);
        assert_eq!(view.read_files(Offset::ZERO, limit).unwrap().len, expected);
    }
    let cut = limit(view.log_end, large.len() + 10);
    assert_eq!(view.read_files(Offset::ZERO, cut).unwrap().len, large.len() + 10);
}

#[test]
fn a_closed_log_reopens_with_the_same_contents() {
    let directory = TempDir::new().unwrap();
    let mut args = open_args(&env(), &directory.path().join("t-0"), small_segments());
    let mut log = open(&args);
    for round in 0..100 {
        log.append(&checked(&one(200, NOW.get() + round)), EPOCH, NOW).unwrap();
    }
    let before = read_all(log.view(), Offset::ZERO);
    log.close().unwrap();
    drop(log);
    for start in [StartMode::Clean, StartMode::Unclean { recovery_point: Offset::ZERO }] {
        args.start = start;
        let mut log = open(&args);
        assert_eq!(log.view().log_end, Offset::new(100));
        assert_eq!(read_all(log.view(), Offset::ZERO), before);
        assert_eq!(log.view().epoch_at(Offset::new(50)), Some(EPOCH));
        log.close().unwrap();
    }
}

#[test]
fn an_unclosed_log_recovers_all_written_batches() {
    let directory = TempDir::new().unwrap();
    let mut args = open_args(&env(), &directory.path().join("t-0"), small_segments());
    let mut log = open(&args);
    for round in 0..100 {
        log.append(&checked(&one(200, NOW.get() + round)), EPOCH, NOW).unwrap();
    }
    let before = read_all(log.view(), Offset::ZERO);
    drop(log);
    args.start = StartMode::Unclean { recovery_point: Offset::ZERO };
    let mut log = open(&args);
    assert_eq!(read_all(log.view(), Offset::ZERO), before);
    let appended = log.append(&checked(&one(10, NOW.get())), EPOCH, NOW).unwrap();
    assert_eq!(appended.base_offset, Offset::new(100));
}

/// Kafka's `ProducerAppendInfo.checkSequence` treats the epoch −1 like a producer without state.
#[test]
fn a_batch_without_an_epoch_does_not_fix_the_next_sequence() {
    for next_epoch in [-1, 0, 3] {
        let directory = TempDir::new().unwrap();
        let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
        let mut log = open(&args);
        for (epoch, sequence) in [(-1, 0), (next_epoch, 5)] {
            let sender = Sender { id: 9, epoch, sequence, transactional: false };
            let sent = batch(&[(b"a", NOW.get())], Some(sender));
            assert!(!log.append(&checked(&sent), EPOCH, NOW).unwrap().duplicate);
        }
    }
}

#[test]
fn a_duplicate_batch_returns_its_original_offset_also_after_a_restart() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    let sender = |sequence| Sender { id: 9, epoch: 0, sequence, transactional: false };
    let sent = |sequence| batch(&[(b"a", NOW.get()), (b"b", NOW.get())], Some(sender(sequence)));
    for n in 0..7 {
        assert!(!log.append(&checked(&sent(2 * n)), EPOCH, NOW).unwrap().duplicate);
    }
    let again = log.append(&checked(&sent(4)), EPOCH, NOW).unwrap();
    assert_eq!((again.duplicate, again.base_offset), (true, Offset::new(4)));
    assert_eq!(again.end_offset, Offset::new(6));
    let too_old = log.append(&checked(&sent(2)), EPOCH, NOW);
    assert!(matches!(too_old, Err(AppendError::OutOfOrderSequence(_))));
    let gap = log.append(&checked(&sent(20)), EPOCH, NOW);
    assert!(matches!(gap, Err(AppendError::OutOfOrderSequence(_))));
    log.close().unwrap();

    let mut log = open(&args);
    assert!(log.append(&checked(&sent(12)), EPOCH, NOW).unwrap().duplicate);
    assert!(!log.append(&checked(&sent(14)), EPOCH, NOW).unwrap().duplicate);
    assert_eq!(log.view().log_end, Offset::new(16));
}

#[test]
fn an_idle_producer_expires_unless_its_transaction_is_open() {
    const IDLE_MS: i64 = 20_000;
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    let sent = |id, sequence, transactional| {
        batch(&[(b"a", NOW.get())], Some(Sender { id, epoch: 0, sequence, transactional }))
    };
    for id in [8, 9] {
        log.append(&checked(&sent(id, 0, id == 8)), EPOCH, NOW).unwrap();
    }
    let later = |ms| Timestamp::new(NOW.get() + ms);
    let gap = |log: &mut Log, id| {
        let refused = log.append(&checked(&sent(id, 7, id == 8)), EPOCH, NOW);
        matches!(refused, Err(AppendError::OutOfOrderSequence(_)))
    };
    log.expire_producers(later(IDLE_MS - 1), IDLE_MS);
    assert!(gap(&mut log, 9), "the producer has not expired");
    log.expire_producers(later(IDLE_MS), IDLE_MS);
    assert!(gap(&mut log, 8), "its transaction is open");
    assert!(!log.append(&checked(&sent(9, 7, false)), EPOCH, NOW).unwrap().duplicate);
    let gap_again = log.append(&checked(&sent(9, 9, false)), EPOCH, NOW);
    assert!(
        matches!(gap_again, Err(AppendError::OutOfOrderSequence(_))),
        "the producer is tracked again"
    );
}

#[test]
fn sync_work_includes_each_dirty_file_once() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), small_segments());
    let mut log = open(&args);
    assert!(log.take_sync_work().is_none());
    log.append(&checked(&one(10, 1)), EPOCH, NOW).unwrap();
    let work = log.take_sync_work().unwrap();
    assert_eq!((work.end, work.files.len(), work.directories.len()), (Offset::new(1), 1, 1));
    assert!(log.take_sync_work().is_none());
    assert_eq!(log.recovery_point(), Offset::ZERO);
    log.mark_synced(&work);
    assert_eq!(log.recovery_point(), Offset::new(1));
    for _ in 0..20 {
        log.append(&checked(&one(200, 1)), EPOCH, NOW).unwrap();
    }
    let work = log.take_sync_work().unwrap();
    // One roll: the sealed segment, its two indexes, the producer snapshot and the new segment.
    assert_eq!((work.end, work.files.len()), (Offset::new(21), 5));
}

#[test]
fn open_and_aborted_transactions_are_known_before_and_after_a_restart() {
    let directory = TempDir::new().unwrap();
    let mut args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    let data = |id| {
        let sender = Sender { id, epoch: 0, sequence: 0, transactional: true };
        batch(&[(b"a", NOW.get()), (b"b", NOW.get())], Some(sender))
    };
    for id in [1, 2, 3] {
        log.append(&checked(&data(id)), EPOCH, NOW).unwrap();
    }
    assert_eq!(log.view().first_open, Some(Offset::ZERO));
    log.append(&checked(&marker(1, 1, false, NOW.get())), EPOCH, NOW).unwrap();
    log.append(&checked(&marker(2, 1, true, NOW.get())), EPOCH, NOW).unwrap();
    let plain = Sender { id: 3, epoch: 0, sequence: 2, transactional: false };
    let plain = log.append(&checked(&batch(&[(b"a", 1)], Some(plain))), EPOCH, NOW);
    assert!(matches!(plain, Err(AppendError::InvalidTransactionState(_))));
    let mut restarts = 0;
    loop {
        let view = log.view();
        assert_eq!(view.first_open, Some(Offset::new(4)), "the transaction of producer 3 is open");
        let aborted = view.aborted_between(Offset::ZERO, view.log_end).unwrap();
        let aborted: Vec<_> =
            aborted.iter().map(|a| (a.producer_id.get(), a.first_offset)).collect();
        assert_eq!(aborted, [(1, Offset::ZERO)]);
        assert!(view.aborted_between(Offset::new(7), view.log_end).unwrap().is_empty());
        restarts += 1;
        match restarts {
            1 => args.start = StartMode::Unclean { recovery_point: Offset::ZERO },
            2 => {
                log.close().unwrap();
                args.start = StartMode::Clean;
            }
            _ => break,
        }
        log = open(&args);
    }
    log.append(&checked(&marker(3, 1, false, NOW.get())), EPOCH, NOW).unwrap();
    assert_eq!(log.view().first_open, None);
    assert_eq!(log.view().aborted_between(Offset::new(7), Offset::new(9)).unwrap().len(), 1);
}

#[test]
fn an_idle_log_releases_its_tail_cache_and_stays_usable() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    let large = one(60_000, NOW.get());
    for _ in 0..3 {
        log.append(&checked(&large), EPOCH, NOW).unwrap();
    }
    let work = log.take_sync_work().unwrap();
    log.mark_synced(&work);
    assert!(args.tail_pool.held_bytes() > 0);
    log.release_idle();
    args.tail_pool.trim();
    assert_eq!(args.tail_pool.held_bytes(), 0);
    let view = log.view();
    let tail = view.read_tail(Offset::ZERO, limit(view.log_end, 1)).unwrap();
    assert!(tail.is_none(), "the read must go to the files");
    let before = read_all(view, Offset::ZERO);
    assert_eq!(log.append(&checked(&large), EPOCH, NOW).unwrap().base_offset, Offset::new(3));
    assert!(read_all(log.view(), Offset::ZERO).starts_with(&before));
    assert_eq!(read_tail(log.view(), 3).len(), large.len());
}

#[test]
fn the_tail_cache_is_kept_only_while_the_log_has_readers() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    let large = one(60_000, NOW.get());
    for _ in 0..40 {
        log.append(&checked(&large), EPOCH, NOW).unwrap();
    }
    args.tail_pool.trim();
    assert_eq!(args.tail_pool.held_bytes(), 0);
    let view = log.view();
    assert!(view.read_tail(Offset::new(39), limit(view.log_end, 1)).unwrap().is_none());
    for offset in 40..80 {
        log.append(&checked(&large), EPOCH, NOW).unwrap();
        assert_eq!(read_tail(log.view(), offset).len(), large.len());
    }
    let stored = |offset: i64| {
        [&offset.to_be_bytes(), &large[8..12], &EPOCH.get().to_be_bytes(), &large[16..]].concat()
    };
    assert!(read_all(log.view(), Offset::ZERO) == (0..80).flat_map(stored).collect::<Vec<_>>());
}

#[test]
fn a_large_active_segment_is_searchable_in_bounded_memory() {
    const BATCHES: i64 = 20_000;
    let directory = TempDir::new().unwrap();
    let settings = TopicSettings { index_interval_bytes: 1, ..TopicSettings::default() };
    let args = open_args(&env(), &directory.path().join("t-0"), settings);
    let mut log = open(&args);
    let sender = Sender { id: 7, epoch: 0, sequence: 0, transactional: true };
    for bytes in [batch(&[(b"aborted", 0)], Some(sender)), marker(7, 0, false, 1)] {
        log.append(&checked(&bytes), EPOCH, NOW).unwrap();
    }
    let ((), held) = held_by(|| {
        for time in 2..BATCHES {
            log.append(&checked(&one(10, time)), EPOCH, NOW).unwrap();
        }
        args.tail_pool.trim();
    });
    assert!(held < 128 << 10, "{held} bytes");
    let view = log.view();
    for at in (2..BATCHES).step_by(7) {
        let read = view.read_files(Offset::new(at), limit(view.log_end, 1)).unwrap();
        assert_eq!(next_offset(&bytes_of(&read)), Offset::new(at + 1));
        let found = view.offset_at(TimeQuery::At(Timestamp::new(at)), view.log_end).unwrap();
        assert_eq!(found.map(|found| found.offset), Some(Offset::new(at)));
    }
    assert_eq!(view.aborted_between(Offset::ZERO, view.log_end).unwrap().len(), 1);
}

/// Kafka 4.4 returns the first record also if no record has a timestamp.
#[test]
fn the_largest_timestamp_is_found_at_its_first_record() {
    let cases: [(&[i64], _); 4] = [
        (&[], None),
        (&[-1, -1], Some((0, -1))),
        (&[-1, 0, -1], Some((1, 0))),
        (&[3, 7, 7, -1], Some((1, 7))),
    ];
    for (timestamps, expected) in cases {
        let directory = TempDir::new().unwrap();
        let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
        let mut log = open(&args);
        for timestamp in timestamps {
            log.append(&checked(&one(10, *timestamp)), EPOCH, NOW).unwrap();
        }
        let view = log.view();
        let found = view.offset_at(TimeQuery::Max, view.log_end).unwrap();
        let found = found.map(|record| (record.offset.get(), record.timestamp.get()));
        assert_eq!(found, expected, "{timestamps:?}");
    }
}

#[test]
fn appends_and_reads_work_without_memory_for_a_tail_cache() {
    let directory = TempDir::new().unwrap();
    let mut args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    args.tail_pool = highwater_log::TailPool::new(highwater_env::ByteBudget::new(1));
    let mut log = open(&args);
    for round in 0..10 {
        log.append(&checked(&one(100, NOW.get() + round)), EPOCH, NOW).unwrap();
    }
    let view = log.view();
    assert!(view.read_tail(Offset::ZERO, limit(view.log_end, 1)).unwrap().is_none());
    assert_eq!(next_offset(&read_all(view, Offset::ZERO)), Offset::new(10));
}

#[test]
fn a_segment_rolls_before_relative_offsets_overflow() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let mut log = open(&args);
    let far = |delta: i32| {
        let mut bytes = one(10, NOW.get());
        bytes[23..27].copy_from_slice(&delta.to_be_bytes());
        let crc = highwater_records::batch::compute_crc(&bytes);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes
    };
    for delta in [i32::MAX - 1, 0, 0, i32::MAX] {
        log.append(&checked(&far(delta)), EPOCH, NOW).unwrap();
    }
    let base = |offset: i64| directory.path().join(format!("t-0/{offset:020}.log")).exists();
    assert!(base(0) && base(i64::from(i32::MAX) + 1) && base(i64::from(i32::MAX) + 2));
    log.close().unwrap();
    let log = open(&args);
    assert_eq!(log.view().log_end, Offset::new(2 * i64::from(i32::MAX) + 3));
}

#[test]
fn index_entries_past_the_end_of_the_segment_hide_no_records() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), small_segments());
    let mut log = open(&args);
    for round in 0..60 {
        log.append(&checked(&one(200, NOW.get() + round)), EPOCH, NOW).unwrap();
    }
    let before = read_all(log.view(), Offset::ZERO);
    log.close().unwrap();
    let index = directory.path().join("t-0/00000000000000000000.index");
    let mut entries = std::fs::read(&index).unwrap();
    entries.chunks_mut(8).for_each(|entry| entry[4..].copy_from_slice(&[0x7f, 0, 0, 0]));
    std::fs::write(&index, &entries).unwrap();
    let log = open(&args);
    for offset in 0..60 {
        let read = read_all(log.view(), Offset::new(offset));
        assert!(before.ends_with(&read) && !read.is_empty());
        let first = highwater_records::scan::scan(&read).next().unwrap().1;
        assert_eq!(first.header().unwrap().base_offset, Offset::new(offset));
    }
}

/// The cleaner before Kafka 2.0 could write such segments (KAFKA-6264). The data is valid and must
/// not be truncated, but its offsets overflow the index format.
#[test]
fn a_segment_with_offset_overflow_is_rejected_unmodified() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("t-0");
    std::fs::create_dir(&path).unwrap();
    let at = |offset: i64| [&offset.to_be_bytes()[..], &one(100, NOW.get())[8..]].concat();
    // The cleaner never writes the last batch of a log. A gap before that one is damage.
    let segment = [0, 1 << 31, (1 << 31) + 1].map(at).concat();
    let file = path.join("00000000000000000000.log");
    std::fs::write(&file, &segment).unwrap();
    for start in [StartMode::Clean, StartMode::Unclean { recovery_point: Offset::ZERO }] {
        let args = OpenLog { start, ..open_args(&env(), &path, TopicSettings::default()) };
        let error = Log::open(args).expect_err("refused").to_string();
        assert!(error.contains("segment 0 contains offset 2147483648"), "{error}");
        assert!(error.contains("Start Apache Kafka once on this directory"), "{error}");
        assert_eq!(std::fs::read(&file).unwrap(), segment, "the segment must not be truncated");
    }
}

#[test]
fn reading_a_log_without_segments_returns_no_entries() {
    let directory = TempDir::new().unwrap();
    let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
    let entries = |log: &Log| {
        let mut count = 0;
        log.view().read_entries(&mut |_| count += 1).expect("the read succeeds");
        count
    };
    let mut log = open(&args);
    assert_eq!(entries(&log), 0);
    log.append(&checked(&one(10, NOW.get())), EPOCH, NOW).unwrap();
    assert_eq!(entries(&log), 1);
}
