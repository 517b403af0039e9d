//! Opens partitions written by Apache Kafka and compares query results and files with Kafka's.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_config::{CleanupPolicy, TopicSettings};
use highwater_log::{Isolation, Log, LogStartCheckpoint, LogView, OpenLog, StartMode, TimeQuery};
use highwater_records::format::leader_epochs;
use highwater_records::scan::scan;
use highwater_types::{Offset, Timestamp};
use serde_json::{Value, json};

use crate::support::consumer::consume;
use crate::support::golden::Golden;
use crate::support::logs::{env, open_args, read_all};
use crate::support::tier;

/// The fixtures were written with this `index.interval.bytes`.
const INDEX_INTERVAL: i32 = 256;

fn args(golden: &Golden, partition: &str, start: StartMode) -> OpenLog {
    let compact = partition.starts_with("compact") || partition.starts_with("__");
    let delete = !compact || partition.starts_with("compact-delete");
    let settings = TopicSettings {
        cleanup_policy: CleanupPolicy { delete, compact },
        index_interval_bytes: INDEX_INTERVAL,
        ..TopicSettings::default()
    };
    let directory = golden.directory(partition);
    let metadata = std::fs::read_to_string(directory.join("partition.metadata")).unwrap();
    let id = metadata.rsplit(' ').next().unwrap();
    OpenLog {
        topic_id: id.parse().expect("a topic id"),
        start,
        log_start: Offset::new(golden.checkpoint("log-start-offset-checkpoint", partition)),
        producer_id_expiration_ms: i64::MAX,
        ..open_args(&env(), &directory, settings)
    }
}

fn unclean(golden: &Golden, partition: &str) -> StartMode {
    let offset = golden.checkpoint("recovery-point-offset-checkpoint", partition);
    StartMode::Unclean { recovery_point: Offset::new(offset) }
}

/// Kafka's results for one partition, from `expected.json`.
fn kafka_results<'a>(topics: &'a Value, partition: &str) -> &'a Value {
    let (topic, index) = partition.rsplit_once('-').unwrap();
    &topics[topic]["partitions"][index]
}

/// Runs the same queries against `log`.
fn run_queries(log: &Log, queries: &Value) -> Value {
    let view = log.view();
    let stable = view.first_open.unwrap_or(view.log_end);
    let uncommitted = consume(view, Isolation::ReadUncommitted);
    let committed = consume(view, Isolation::ReadCommitted);
    let list_offsets: BTreeMap<&String, Value> = queries["listOffsets"]
        .as_object()
        .expect("questions")
        .keys()
        .map(|lookup| (lookup, list_offsets(view, lookup, stable)))
        .collect();
    json!({
        "logStartOffset": view.log_start.get(),
        "highWatermark": view.log_end.get(),
        "lastStableOffset": stable.get(),
        "readUncommitted": {"count": uncommitted.offsets.len(), "sha256": uncommitted.sha256},
        "readCommitted": {
            "count": committed.offsets.len(), "offsets": committed.ranges(), "sha256": committed.sha256
        },
        "listOffsets": list_offsets,
        "producers": producers(log),
    })
}

fn list_offsets(view: &LogView, lookup: &str, stable: Offset) -> Value {
    let (lookup, end) = match lookup.strip_suffix(" read_committed") {
        Some(lookup) => (lookup, stable),
        None => (lookup, view.log_end),
    };
    let query = match lookup {
        "maxTimestamp" => TimeQuery::Max,
        time => TimeQuery::At(Timestamp::new(time.parse().expect("milliseconds"))),
    };
    let hit = view.offset_at(query, end).expect("readable");
    let (offset, timestamp, epoch) = hit.map_or((-1, -1, -1), |hit| {
        (hit.offset.get(), hit.timestamp.get(), hit.leader_epoch.get())
    });
    json!({"offset": offset, "timestamp": timestamp, "leaderEpoch": epoch})
}

fn producers(log: &Log) -> Value {
    let producers = log.active_producers();
    let producers = producers.iter().map(|producer| {
        let start = producer.transaction_start.unwrap_or(Offset::NONE);
        json!({
            "producerId": producer.id.get(),
            "producerEpoch": producer.epoch.get(),
            "lastSequence": producer.last_sequence,
            "lastTimestamp": producer.last_timestamp.get(),
            "coordinatorEpoch": producer.coordinator_epoch,
            "currentTransactionStartOffset": start.get(),
        })
    });
    producers.collect()
}

/// Asserts that `log` returns every result that was recorded from Kafka.
fn assert_results(log: &Log, expected: &Value, partition: &str) {
    let ours = run_queries(log, expected);
    for (lookup, result) in expected.as_object().expect("answers") {
        assert_eq!(&ours[lookup], result, "{partition}: {lookup}");
    }
}

fn check_all_partitions(golden: &Golden, topics: &Value, start: fn(&Golden, &str) -> StartMode) {
    let mut checked = 0;
    for partition in golden.partitions() {
        let expected = kafka_results(topics, &partition);
        if expected.is_null() {
            continue;
        }
        let log = Log::open(args(golden, &partition, start(golden, &partition))).expect("opens");
        assert_results(&log, expected, &partition);
        checked += 1;
    }
    assert!(checked > 10, "the fixture was not read");
}

#[test]
fn a_clean_directory_of_any_release_gives_kafkas_results() {
    for fixture in ["clean-4.4", "clean-4.3", "clean-3.9"] {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        check_all_partitions(&golden, &golden.expected["topics"], |_, _| StartMode::Clean);
    }
}

#[test]
fn full_recovery_of_a_clean_directory_gives_kafkas_results() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let from_zero = |_: &Golden, _: &str| StartMode::Unclean { recovery_point: Offset::ZERO };
    check_all_partitions(&golden, &golden.expected["topics"], from_zero);
}

/// Names and contents of the files in a directory.
fn files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries
        .map(|path| {
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            (name, std::fs::read(&path).unwrap())
        })
        .collect()
}

#[test]
fn opening_and_closing_changes_no_file() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    for partition in golden.partitions() {
        let directory = golden.directory(&partition);
        let before = files(&directory);
        let mut log = Log::open(args(&golden, &partition, StartMode::Clean)).expect("opens");
        log.close().expect("closes");
        let after = files(&directory);
        for (name, bytes) in &before {
            match after.get(name) {
                Some(now) => assert!(now == bytes, "{partition}/{name}"),
                // Kafka also deletes, on load, a snapshot that neither matches a segment nor is the
                // newest.
                None => assert!(name.ends_with(".snapshot"), "{partition}/{name}"),
            }
        }
        assert!(after.keys().all(|name| before.contains_key(name)), "{partition}");
    }
}

#[test]
fn rebuilt_indexes_are_kafkas_byte_for_byte() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let mut compared = 0;
    for partition in golden.partitions() {
        let directory = golden.directory(&partition);
        let before = files(&directory);
        let start = StartMode::Unclean { recovery_point: Offset::ZERO };
        for name in before.keys().filter(|name| name.ends_with("index")) {
            std::fs::remove_file(directory.join(name)).unwrap();
        }
        Log::open(args(&golden, &partition, start)).expect("opens").close().unwrap();
        let after = files(&directory);
        for (name, log) in before.iter().filter(|(name, _)| name.ends_with(".log")) {
            let stem = name.trim_end_matches(".log");
            // Kafka resets its index interval counter at each restart, which shows in the log only
            // as a new leader epoch.
            let epochs = scan(log).map(|(_, batch)| batch.leader_epoch());
            let single_run = epochs.collect::<std::collections::BTreeSet<_>>().len() == 1;
            let kinds: &[&str] =
                if single_run { &["index", "timeindex", "txnindex"] } else { &["txnindex"] };
            for kind in kinds {
                let file = format!("{stem}.{kind}");
                let now = after.get(&file).filter(|now| *kind != "txnindex" || !now.is_empty());
                assert_eq!(now, before.get(&file), "{partition}/{file}");
                compared += usize::from(before.contains_key(&file));
            }
        }
    }
    assert!(compared > 30, "only {compared} files compared");
}

#[test]
fn a_killed_directory_recovers_to_what_kafka_recovers_to() {
    let golden = Golden::unpack("killed-4.4", "data.tar.gz");
    let loaded = golden.expected["afterKafkaStart"]["loaded"].clone();
    for partition in golden.partitions() {
        let before = files(&golden.directory(&partition));
        let mut log = Log::open(args(&golden, &partition, unclean(&golden, &partition))).unwrap();
        let view = log.view();
        let expected = &loaded[&partition];
        assert_eq!(expected["logStartOffset"], view.log_start.get(), "{partition}");
        assert_eq!(expected["logEndOffset"], view.log_end.get(), "{partition}");
        let kept = read_all(view, view.log_start);
        assert!(before.values().any(|file| kept.starts_with(file) || file.starts_with(&kept)));
        log.close().expect("closes");
    }
    let topics = &golden.expected["afterKafkaStart"]["answers"]["topics"];
    for partition in golden.partitions() {
        let expected = kafka_results(topics, &partition);
        // Kafka's cleaner compacted `compacted-0` before the results were recorded.
        if expected.is_null() || partition == "compacted-0" {
            continue;
        }
        let log = Log::open(args(&golden, &partition, StartMode::Clean)).expect("opens");
        assert_results(&log, expected, &partition);
    }
}

#[test]
fn messages_of_magic_0_and_1_are_served_as_kafka_serves_them() {
    // The fixture has only `.log` files. Missing indexes are rebuilt even after a clean shutdown.
    let planted = Golden::unpack("legacy-magic01", "as-planted.tar.gz");
    check_all_partitions(&planted, &planted.expected["asPlanted"]["topics"], |_, _| {
        StartMode::Clean
    });
    let appended = Golden::unpack("legacy-magic01", "data.tar.gz");
    let topics = &appended.expected["withAppendedMagic2"]["topics"];
    check_all_partitions(&appended, topics, |_, _| StartMode::Clean);
    check_all_partitions(&appended, topics, unclean);
}

#[test]
fn damage_after_a_kill_is_repaired_as_kafka_repairs_it() {
    let golden = Golden::unpack("torn-4.4", "data.tar.gz");
    let after = golden.expected["afterKafkaStart"].clone();
    for partition in golden.partitions() {
        let mut log = Log::open(args(&golden, &partition, unclean(&golden, &partition))).unwrap();
        let expected = &after["loaded"][&partition];
        assert_eq!(expected["logStartOffset"], log.view().log_start.get(), "{partition}");
        // Kafka discards the synced batches after the flipped bit; Highwater keeps them.
        if partition == "plain-0" {
            let whole = Golden::unpack("killed-4.4", "data.tar.gz").expected;
            let whole = &whole["afterKafkaStart"]["loaded"][&partition];
            assert_eq!(whole["logEndOffset"], log.view().log_end.get());
            continue;
        }
        assert_eq!(expected["logEndOffset"], log.view().log_end.get(), "{partition}");
        let kafka_results = kafka_results(&after["answers"]["topics"], &partition);
        // Kafka's cleaner compacted `compacted-0` before the results were recorded. In `timed-0` a
        // base offset is flipped to about 2^44, and where a consumer resumes depends on its buffer
        // sizes.
        let comparable = partition != "compacted-0" && partition != "timed-0";
        if !kafka_results.is_null() && comparable {
            assert_results(&log, kafka_results, &partition);
        }
        log.close().expect("closes");
    }
    let saved = std::fs::read_dir(golden.root()).unwrap().map(|entry| entry.unwrap().file_name());
    let saved = saved.filter(|name| name.to_string_lossy().starts_with("highwater-cut.")).count();
    assert_eq!(saved, 3, "every truncated tail is saved unless it is all zeros");
}

/// Partitions whose damage loses data on any broker.
const LOST: [&str; 5] = [
    "idempotent-0", // the last batch is truncated
    "txn-0",        // a bit of the last batch is flipped
    "three-1",      // the only `.log` is gone
    "timed-0",      // a bit of a base offset is flipped, which no checksum covers
    "plain-0",      // a bit in the middle is flipped
];

#[test]
fn damage_after_a_clean_shutdown_loses_only_the_damaged_data() {
    let undamaged = Golden::unpack("clean-4.4", "data.tar.gz").expected;
    let golden = Golden::unpack("torn-after-clean-stop-4.4", "data.tar.gz");
    let kafka = golden.expected["afterKafkaStart"]["loaded"].clone();
    for partition in golden.partitions() {
        let mut log = Log::open(args(&golden, &partition, StartMode::Clean)).expect("opens");
        let expected = kafka_results(&undamaged["topics"], &partition);
        if LOST.contains(&partition.as_str()) {
            assert_eq!(kafka[&partition]["logEndOffset"], log.view().log_end.get(), "{partition}");
        } else if !expected.is_null() {
            // Stricter than Kafka, which serves `segments-0` only up to offset 148, returns wrong
            // timestamp lookups for `logappend-0` and loses the producer state of `compacted-0`.
            assert_results(&log, expected, &partition);
        }
        log.close().expect("closes");
        let Some(path) = golden.last_log(&partition) else {
            assert_eq!(partition, "three-1", "only three-1 has no segment");
            continue;
        };
        let log = std::fs::read(path).unwrap();
        let mut batches = scan(&log);
        batches.by_ref().last();
        assert_eq!(batches.position(), log.len(), "{partition} ends with a whole batch");
    }
}

#[test]
fn a_zero_tail_after_a_clean_shutdown_is_truncated() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let expected = kafka_results(&golden.expected["topics"], "three-0").clone();
    let path = golden.last_log("three-0").expect("a segment");
    let whole = std::fs::read(&path).unwrap();
    std::fs::write(&path, [whole.as_slice(), &[0; 4096]].concat()).unwrap();
    let log = Log::open(args(&golden, "three-0", StartMode::Clean))
        .expect("the log opens, unlike in Kafka");
    assert_results(&log, &expected, "three-0");
    assert_eq!(std::fs::read(&path).unwrap(), whole);
}

/// Removes all files with these extensions from every partition.
fn remove_all(golden: &Golden, kinds: &[&str]) {
    for partition in golden.partitions() {
        for entry in std::fs::read_dir(golden.directory(&partition)).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|kind| kinds.iter().any(|gone| kind == *gone)) {
                std::fs::remove_file(path).unwrap();
            }
        }
    }
}

/// In this partition the cleaner emptied one batch of a producer and removed others. Replaying the
/// log yields less producer state than the snapshot had, in Kafka too.
const NOT_REPLAYABLE: &str = "compacted-txn-0";

#[test]
fn missing_indexes_and_snapshots_are_rebuilt_after_a_clean_shutdown() {
    let files: [&[&str]; 5] = [
        &["txnindex"],
        &["snapshot"],
        &["timeindex"],
        &["index"],
        &["index", "timeindex", "txnindex", "snapshot"],
    ];
    for (fixture, kinds) in tier::pairs(&["clean-4.4", "clean-4.3", "clean-3.9"], &files) {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        remove_all(&golden, kinds);
        for partition in golden.partitions() {
            let expected = kafka_results(&golden.expected["topics"], &partition);
            let replayed = kinds.contains(&"index") || kinds.contains(&"snapshot");
            if expected.is_null() || (replayed && partition == NOT_REPLAYABLE) {
                continue;
            }
            println!("{fixture} {kinds:?} {partition}");
            let mut log = Log::open(args(&golden, &partition, StartMode::Clean)).unwrap();
            assert_results(&log, expected, &partition);
            log.close().unwrap();
        }
    }
}

/// Every segment gets an index, even an empty one, so that it is not scanned for aborted
/// transactions again.
#[test]
fn rebuilt_transaction_indexes_match_kafkas() {
    let [kafkas, golden] = [(); 2].map(|()| Golden::unpack("clean-4.4", "data.tar.gz"));
    remove_all(&golden, &["txnindex"]);
    for partition in ["txn-0", "txn-1", "compacted-txn-0"] {
        let mut log = Log::open(args(&golden, partition, StartMode::Clean)).unwrap();
        consume(log.view(), Isolation::ReadCommitted);
        log.close().unwrap();
        let [kafkas, ours] = [&kafkas, &golden].map(|side| files(&side.directory(partition)));
        for stem in kafkas.keys().filter_map(|name| name.strip_suffix(".log")) {
            let name = format!("{stem}.txnindex");
            let wanted = kafkas.get(&name).cloned().unwrap_or_default();
            assert_eq!(ours.get(&name), Some(&wanted), "{partition}/{name}");
        }
    }
}

#[test]
fn deleted_records_stay_deleted_without_the_log_start_checkpoint() {
    for fixture in ["clean-4.4", "clean-4.3", "clean-3.9"] {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        for partition in golden.partitions() {
            let expected = kafka_results(&golden.expected["topics"], &partition);
            if expected.is_null() {
                continue;
            }
            let args = OpenLog {
                log_start: Offset::ZERO,
                log_start_checkpoint: LogStartCheckpoint::Lost,
                cleaned_to: Offset::new(golden.checkpoint("cleaner-offset-checkpoint", &partition)),
                ..args(&golden, &partition, StartMode::Clean)
            };
            let log = Log::open(args).unwrap();
            assert_results(&log, expected, &partition);
        }
    }
}

/// A checkpoint that was lost and recreated also starts in the middle of the log, but unlike one
/// trimmed by DeleteRecords it does not start in the middle of its first epoch.
#[test]
fn a_recreated_leader_epoch_checkpoint_hides_no_records() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let expected = kafka_results(&golden.expected["topics"], "plain-0").clone();
    std::fs::write(golden.directory("plain-0").join("leader-epoch-checkpoint"), "0\n1\n4 13\n")
        .unwrap();
    let args = OpenLog {
        log_start_checkpoint: LogStartCheckpoint::Lost,
        ..args(&golden, "plain-0", StartMode::Clean)
    };
    let log = Log::open(args).unwrap();
    assert_eq!(expected["logStartOffset"], log.view().log_start.get());
    assert_eq!(
        expected["readUncommitted"]["sha256"],
        consume(log.view(), Isolation::ReadUncommitted).sha256
    );
}

#[test]
fn a_rebuilt_leader_epoch_checkpoint_matches_kafkas() {
    for fixture in ["clean-4.4", "clean-3.9"] {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        for partition in ["plain-0", "segments-0", "trimmed-0", "txn-0"] {
            let file = golden.directory(partition).join("leader-epoch-checkpoint");
            let entries = || leader_epochs::decode(&std::fs::read(&file).unwrap()).unwrap();
            let mut kafkas = entries();
            std::fs::remove_file(&file).unwrap();
            let mut log = Log::open(args(&golden, partition, StartMode::Clean)).unwrap();
            log.close().unwrap();
            // An epoch without batches cannot be recovered from the log.
            kafkas.retain(|entry| entry.start < log.view().log_end);
            assert_eq!(entries(), kafkas, "{fixture} {partition}");
        }
    }
}
