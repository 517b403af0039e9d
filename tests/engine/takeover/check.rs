//! `highwater check` on directories written by Apache Kafka: what it reports, and that it modifies
//! nothing.

use std::fs;
use std::path::Path;

use highwater_broker::DeleteRecords;
use highwater_cli::CommandLine;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::TransactionVersion::V2;
use highwater_types::{Offset, Timestamp};
use serde_json::{Value, json};

use crate::support::broker::{LONG_TIMEOUT, Node, only};
use crate::support::contents::snapshot_directory;
use crate::support::golden::Golden;
use crate::support::transactions::Producer;

/// Returns the command's output and whether it succeeded, which means that every partition can be
/// served.
fn check(directories: &[&Path], more: &[&str]) -> (String, bool) {
    let words = ["highwater", "check", "--set=highwater.allow.unenforced.acls=true"].into_iter();
    let words = words.chain(directories.iter().map(|path| path.to_str().unwrap()));
    let arguments =
        CommandLine::try_parse_from(&Vec::from_iter(words.chain(more.iter().copied()))).unwrap();
    let mut out = Vec::new();
    let result = arguments.command.unwrap().run(&mut out);
    if let Err(error) = &result {
        assert_eq!(error.exit_code(), 1, "{error}");
    }
    (String::from_utf8(out).unwrap(), result.is_ok())
}

fn check_json(directory: &Path) -> Value {
    let (text, served) = check(&[directory], &["--json"]);
    let report: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(report["served"], served);
    report
}

#[test]
fn only_damaged_golden_directories_fail_the_check_and_none_is_modified() {
    let clean = ["clean-4.4", "clean-4.3", "clean-3.9", "legacy-magic01"];
    for fixture in clean.into_iter().chain(["killed-4.4", "torn-4.4", "torn-after-clean-stop-4.4"])
    {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        let before = snapshot_directory(golden.root());
        let report = check_json(golden.root());
        assert!(snapshot_directory(golden.root()) == before, "{fixture} was changed");
        assert_eq!(report["served"], !fixture.starts_with("torn"), "{fixture}: {report:#}");
        if clean.contains(&fixture) {
            assert_eq!(
                (&report["repairs"], &report["losses"]),
                (&Value::Array(vec![]), &Value::Array(vec![])),
                "{fixture}"
            );
        }
    }
}

#[test]
fn the_report_matches_kafkas_description_of_the_cluster() {
    for (fixture, release) in [("clean-4.4", "4.4"), ("clean-4.3", "4.3"), ("clean-3.9", "3.9")] {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        let report = check_json(golden.root());
        let metadata = &report["metadata"];
        let kafka = &golden.expected;
        assert_eq!(metadata["writtenBy"], format!("Apache Kafka {release}"));
        assert_eq!(metadata["oldestKafka"]["release"], release);
        assert_eq!(metadata["clusterId"], kafka["cluster"]["clusterId"]);
        assert_eq!(metadata["features"], kafka["cluster"]["finalizedFeatures"]);
        assert_eq!(metadata["acls"], kafka["acls"].as_array().unwrap().len());
        assert_eq!(metadata["quotas"], kafka["quotas"].as_object().unwrap().len());
        // Kafka lost one of alice's two credentials at its restart; its metadata log has both.
        assert_eq!(metadata["scramCredentials"], 2);
        let topics = kafka["topics"].as_object().unwrap();
        assert_eq!(metadata["topics"], topics.len());
        let partitions = topics.values().flat_map(|topic| topic["partitions"].as_object().unwrap());
        let offsets: i64 = partitions
            .map(|(_, recorded)| {
                recorded["highWatermark"].as_i64().unwrap()
                    - recorded["logStartOffset"].as_i64().unwrap()
            })
            .sum();
        assert_eq!(report["offsets"], offsets, "{fixture}");
        let groups = kafka["groups"].as_object().unwrap();
        let named = |group: &Value| group["name"].as_str().unwrap().to_owned();
        let mut names: Vec<String> =
            report["groups"].as_array().unwrap().iter().map(named).collect();
        names.sort();
        let expected: Vec<&String> = groups.keys().collect();
        assert_eq!(names.iter().collect::<Vec<_>>(), expected, "{fixture}");
        let open = kafka["transactions"].as_object().unwrap().iter();
        let open: Vec<&String> =
            open.filter(|(_, one)| one["state"] == "Ongoing").map(|(id, _)| id).collect();
        assert_eq!(open, [report["openTransactions"][0]["id"].as_str().unwrap()]);
    }
}

#[test]
fn the_report_lists_damage_and_the_repairs_at_startup() {
    let golden = Golden::unpack("torn-after-clean-stop-4.4", "data.tar.gz");
    let (text, served) = check(&[golden.root()], &[]);
    assert!(!served);
    for words in [
        ", clean shutdown",
        "idempotent-0: 00000000000000000000.log, bytes 1367 to 1431: offsets 17 to 17 are damaged",
        // Damage in the middle of a segment, which startup does not read.
        "plain-0: 00000000000000000000.log, bytes",
        "timed-0: 00000000000000000000.log, bytes",
        "truncate 128 bytes from the end of",
        "rebuild",
        "three-1: ",
    ] {
        assert!(text.contains(words), "{words:?} is missing:\n{text}");
    }
}

#[test]
fn a_directory_that_startup_rejects_exits_with_1_and_the_reason() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let meta = golden.root().join("meta.properties");
    let text = fs::read_to_string(&meta).unwrap();
    fs::write(&meta, text.replace("version=1", "version=0")).unwrap();
    let (text, served) = check(&[golden.root()], &[]);
    assert!(!served);
    assert!(text.contains("ZooKeeper") && text.contains("migrate"), "{text}");
}

#[test]
fn one_unreadable_partition_is_reported_and_the_others_pass() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let log = golden.root().join("plain-0/00000000000000000000.log");
    fs::remove_file(&log).unwrap();
    fs::create_dir(&log).unwrap();
    let report = check_json(golden.root());
    assert_eq!(report["notServed"].as_array().unwrap().len(), 1, "{report:#}");
    assert!(report["notServed"][0].as_str().unwrap().starts_with("plain-0: "), "{report:#}");
}

/// Kafka takes the whole log directory offline in this case.
#[test]
fn a_damaged_leader_epoch_checkpoint_is_reported_as_a_repair() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    fs::write(golden.root().join("plain-0/leader-epoch-checkpoint"), "nonsense\n").unwrap();
    let report = check_json(golden.root());
    assert_eq!(report["notServed"], json!([]), "{report:#}");
    let file = golden.root().join("plain-0/leader-epoch-checkpoint");
    let repair = format!("remove {}, which is damaged", file.display());
    assert_eq!(report["repairs"], json!([repair]), "{report:#}");
}

#[test]
fn a_missing_directory_is_an_error() {
    let (text, served) = check(&[Path::new("/does/not/exist")], &[]);
    assert!(!served && text.is_empty());
}

/// A move that ran during the check would hide the log from it, at the moment of the switch.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_move_is_not_resumed_and_its_source_is_read() {
    let node = Node::with_directories(2);
    node.directories.skip_verification();
    let run = node.start();
    run.create("t", 1, &[]);
    for value in ["first", "second"] {
        run.send_value("t", value).await;
    }
    run.stop().await;
    let mut paths = node.paths();
    paths.sort_by_key(|path| !path.join("t-0").exists());
    let source = paths[0].join("t-0");
    let future = paths[1].join(format!("t-0.{}-future", "0a".repeat(16)));
    fs::create_dir(&future).unwrap();
    fs::copy(source.join("partition.metadata"), future.join("partition.metadata")).unwrap();
    let segment = source.join("00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[68] ^= 1;
    fs::write(&segment, bytes).unwrap();

    let run_check = move || check(&[&paths[0], &paths[1]], &[]);
    let (report, is_served) = tokio::task::spawn_blocking(run_check).await.unwrap();
    assert!(!is_served && report.contains("Damaged or missing"), "{report}");
    assert!(!report.contains("-future") && !report.contains("-delete"), "{report}");
}

/// The command has its own runtime.
async fn check_json_of(node: &Node) -> Value {
    let path = node.path().to_owned();
    tokio::task::spawn_blocking(move || check_json(&path)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_report_lists_what_kafka_would_not_take_over() {
    let (mut node, clock) = Node::with_manual_clock();
    node.set(&[("transaction.max.timeout.ms", "2147483647")]);
    let run = node.start();
    run.create("t", 1, &[]);
    run.create("delayed", 1, &[("highwater.delivery.delay.ms", "1000")]);
    run.create("timers", 1, &[("highwater.delivery.mode", "schedule")]);
    for (id, timeout_ms) in [("ordinary", 600_000), ("prepared", i32::MAX)] {
        let mut producer = Producer::init_with_timeout(&run, id, V2, timeout_ms).await;
        producer.begin(&run, &clock).await;
    }
    Producer::init_with_timeout(&run, "idle", V2, i32::MAX).await;
    run.stop().await;

    let report = check_json_of(&node).await;
    assert_eq!(report["served"], true, "{report:#}");
    assert_eq!(report["twoPhaseTransactions"], json!(["prepared"]));
    assert_eq!(report["openTransactions"].as_array().unwrap().len(), 2);
    assert_eq!(report["delayAndScheduleTopics"], json!(["delayed", "timers"]));
    let path = node.path().to_owned();
    let text = tokio::task::spawn_blocking(move || check(&[&path], &[]).0).await.unwrap();
    assert!(text.contains("which Kafka cannot recover:\n  prepared\n"), "{text}");
    assert!(text.contains("expose or delete:\n  delayed\n  timers\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_start_offset_that_startup_would_correct_is_reported() {
    // A crash can leave Kafka's checkpoint behind its copy, but never ahead of it.
    for (is_clean, offset, list) in
        [(true, 3, "losses"), (true, 0, "losses"), (false, 3, "losses"), (false, 0, "repairs")]
    {
        let node = Node::new();
        let run = node.start();
        run.create("t", 1, &[]);
        for _ in 0..4 {
            run.send_value("t", "value").await;
        }
        let delete = DeleteRecords { partition: run.find("t", 0), before: Offset::new(1) };
        only(run.broker.data_plane.delete_records(vec![delete], LONG_TIMEOUT).finish().await)
            .unwrap();
        if is_clean {
            run.stop().await
        } else {
            run.crash().await
        }
        assert_eq!(check_json_of(&node).await["served"], true);
        let checkpoint = node.path().join("log-start-offset-checkpoint");
        fs::write(checkpoint, format!("0\n1\nt 0 {offset}\n")).unwrap();

        let report = check_json_of(&node).await;
        assert_eq!(report["served"], list == "repairs", "{report:#}");
        assert!(report[list].to_string().contains("t-0"), "{report:#}");
        node.start().stop().await;
        assert_eq!(check_json_of(&node).await["served"], true);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undecodable_coordinator_record_is_noted() {
    let mut node = Node::new();
    node.set(&[("transaction.state.log.num.partitions", "1")]);
    let run = node.start();
    Producer::init(&run, "x", V2).await;
    run.stop().await;
    // The key of the transactional id `x`, and a value that ends after its version.
    let template = BatchTemplate { base_offset: Offset::new(1), ..BatchTemplate::default() };
    let mut batch = BatchBuilder::new(template);
    batch.append(Timestamp::new(1), Some(b"\0\0\0\x01x"), Some(b"\0\0"));
    let path = node.path().join("__transaction_state-0/00000000000000000000.log");
    let intact = fs::read(&path).unwrap();
    fs::write(&path, [intact.clone(), batch.build().unwrap()].concat()).unwrap();
    let report = tokio::task::block_in_place(|| check_json(node.path()));
    fs::write(&path, intact).unwrap();
    let note = "__transaction_state-0: its coordinator skipped 1 invalid records";
    assert!(report["notes"].to_string().contains(note), "{report:#}");
}
