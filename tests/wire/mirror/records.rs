//! Batches, gaps, transactions, producer ids and leader epochs.

use std::time::Duration;

use highwater::testing::TestCluster;
use highwater_env::{Clock, SystemClock};

use super::contents::epoch_end;
use super::node::{Node, run, wait_for};
use crate::support::batches;
use crate::support::raw::Connection;
use crate::support::scheduling::{Message, encode};

#[test]
fn the_comparison_rejects_a_copy_made_by_consuming_and_producing() {
    let [source, copy] = [Node::with_topic(), Node::with_topic()];
    source.producer(None).send(&source, "t", &["a", "b"]);
    let records = source.connect().read_all("t", 0).unwrap();
    copy.connect().produce("t", encode(&records, Default::default())).unwrap();
    assert_eq!(copy.values("t"), source.values("t"));
    let differences = copy.contents().difference_from(&source.contents()).unwrap();
    let subjects = differences.iter().map(|text| text.rsplit_once(": Some").unwrap().0);
    assert_eq!(Vec::from_iter(subjects), ["t-0: batch to 2", "t: id"]);
}

#[test]
fn everything_that_kafka_has_written_is_copied_unchanged_and_survives_a_crash() {
    for fixture in ["clean-4.4", "legacy-magic01"] {
        let source = Node::of_fixture(fixture, &[]);
        let settings = [("log.cleaner.enable", "false")];
        let mirror = Node::mirror_of(source.bootstrap_servers(), "", &settings);
        mirror.await_copy_of(&source);
        mirror.crash_and_restart();
        mirror.await_copy_of(&source);
        wait_for(|| mirror.describe().to_string(), |text| !text.contains("\"lag\":null"));
        assert!(!mirror.describe().to_string().contains("\"error\":\""), "{:#}", mirror.describe());
        mirror.stop().unwrap();
        let directory = mirror.data_dir().display();
        assert!(run(&format!("check {directory}")).unwrap().contains("Mirrored topics"));
        run(&format!("dump --verify {directory}")).unwrap();
    }
}

#[test]
fn a_batch_is_not_judged_by_the_rules_for_new_ones() {
    let source = Node::with_topic();
    source.produce("t", &[&"x".repeat(5_000)]);
    source.run(
        "topic alter t --set max.message.bytes=100 --set compression.type=zstd \
         --set message.timestamp.type=LogAppendTime",
    );
    source.mirror().await_copy_of(&source);
}

/// Makes `t` a compacted topic whose first three records are gone.
pub(super) fn compact(source: &Node) {
    source.run("topic alter t --set cleanup.policy=compact");
    for batch in [&["a=1"][..], &["b=1"], &["c=1", "d=1", "e=1"], &["a=2"], &["b=2", "c=2"]] {
        source.produce("t", batch);
    }
    source.compact("t").unwrap();
    assert_eq!(source.values("t"), ["d=1", "e=1", "a=2", "b=2", "c=2"]);
}

#[test]
fn gaps_in_a_topic_that_is_no_longer_compacted_are_not_damage() {
    let source = Node::with_topic();
    compact(&source);
    source.run("topic alter t --set cleanup.policy=delete");
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.crash_and_restart();
    mirror.await_copy_of(&source);
    mirror.run("mirror stop");
    mirror.crash_and_restart();
    assert_eq!(mirror.values("t"), source.values("t"));
    mirror.replace_directory(Some(&mirror.back_up()));
    mirror.crash_and_restart();
    assert_eq!(mirror.values("t"), source.values("t"));
    assert_eq!(mirror.produce("t", &["new"]), 8);
}

#[test]
fn a_gap_may_be_wider_than_an_index_can_span() {
    const FAR: i64 = 1 << 33;
    let source = Node::start(&[("log.cleaner.enable", "false")]);
    source.run("topic create t --set cleanup.policy=compact");
    source.produce("t", &["a=1"]);
    let mut far = batches::batch(&[(b"far", 1_700_000_000_000)], None);
    far[..8].copy_from_slice(&FAR.to_be_bytes());
    far[12..16].fill(0);
    source.stop().unwrap();
    std::fs::write(source.data_dir().join(format!("t-0/{FAR:020}.log")), far).unwrap();
    std::fs::remove_file(source.data_dir().join(".kafka_cleanshutdown")).unwrap();
    source.restart().unwrap();
    assert_eq!(source.produce("t", &["b=1"]), FAR + 1);
    let mirror =
        Node::mirror_of(source.bootstrap_servers(), "", &[("log.cleaner.enable", "false")]);
    mirror.await_copy_of(&source);
    mirror.crash_and_restart();
    assert_eq!(mirror.values("t"), ["a=1", "far", "b=1"]);
}

#[test]
fn a_compacted_topic_that_may_have_missed_a_tombstone_fails_and_is_copied_anew() {
    // The source may no longer show how briefly it has kept the tombstone.
    for later in
        ["delete.retention.ms=60000", "delete.retention.ms=999999999", "cleanup.policy=delete"]
    {
        miss_tombstone(later);
    }
}

fn miss_tombstone(later_config: &str) {
    const TWO_MINUTES: Duration = Duration::from_secs(120);
    let source = Node::start(&[]);
    source.run("topic create t --set cleanup.policy=compact --set delete.retention.ms=60000");
    source.produce("t", &["deleted=1", "kept=1"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.stop().unwrap();
    source.produce("t", &["deleted="]);
    for value in ["kept=2", "kept=3"] {
        source.produce("t", &[value]);
        source.compact("t").unwrap();
        source.advance_clock(TWO_MINUTES);
        mirror.advance_clock(TWO_MINUTES);
    }
    assert_eq!(source.connect().read_all("t", 0).unwrap().len(), 1);
    source.run(&format!("topic alter t --set {later_config}"));
    mirror.restart().unwrap();
    mirror.await_error("t", "FAILED", "delete.retention.ms");
    mirror.assert_refuses("mirror start", &["t-0", "--truncate"]);
    let epoch = mirror.leader_epoch("t");
    mirror.run("mirror start --truncate");
    mirror.await_copy_of(&source);
    // Nothing has diverged, and the source may have records in that epoch.
    assert_eq!(super::contents::epoch_end(&mut mirror.connect(), "t", 0, epoch), (0, 5));
}

#[test]
fn a_planned_stop_waits_for_an_open_transaction() {
    let source = Node::with_topic();
    let mut producer = source.producer(Some("id"));
    producer.send(&source, "t", &["a"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.advance_clock(Duration::from_secs(3_600));
    let hanging = mirror.run("txn find-hanging --max-transaction-timeout 0 --output json");
    assert_eq!(hanging.trim(), "[]");
    mirror
        .assert_refuses("mirror stop --wait 0s", &["t-0", "a transaction is open since offset 0"]);
    assert_eq!(mirror.row("t")["state"], "MIRRORING");
    producer.commit(&source);
    mirror.run("mirror stop");
    assert_eq!(mirror.values("t"), ["a"]);
    assert_eq!(mirror.produce("t", &["b"]), 2, "the promotion uses no offset");
}

#[test]
fn a_failover_aborts_open_transactions_and_keeps_the_records_behind_them() {
    let source = Node::with_topic();
    source.producer(Some("id")).send(&source, "t", &["open"]);
    source.produce("t", &["behind"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    source.crash().unwrap();
    mirror.crash_and_restart();
    let output = mirror.run("mirror stop --force");
    assert!(output.contains("aborted the transaction of producer 0 in t-0"), "{output}");
    assert_eq!(mirror.values("t"), ["behind"]);
    mirror.crash_and_restart();
    assert_eq!(mirror.values("t"), ["behind"]);
}

#[test]
fn a_new_producer_is_not_taken_for_a_mirrored_one() {
    let source = Node::with_topic();
    let mut old = source.producer(None);
    old.send(&source, "t", &["old"]);
    let mirror = source.mirror();
    mirror.run("mirror stop");
    let mut new = mirror.producer(None);
    assert!((1 << 40..1 << 49).contains(&new.id), "{}", new.id);
    assert_eq!(new.send(&mirror, "t", &["new"]), 1);
    assert_eq!(old.send(&mirror, "t", &["old again"]), 2);
    assert_eq!(mirror.values("t"), ["old", "new", "old again"]);
}

#[test]
fn a_broker_that_has_issued_producer_ids_mirrors_nothing() {
    let source = Node::with_topic();
    let used = Node::start(&[]);
    used.producer(None);
    let used = used.restart_as_mirror_of(Some(&source));
    used.await_error("t", "MIRRORING", "has issued producer ids");
    assert!(used.try_run("topic describe t").is_err());
}

#[test]
fn leader_epochs_cover_those_of_a_source_whose_leader_moves() {
    let source = TestCluster::builder().topic("t", 1).start_cluster(2).unwrap();
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", &[]);
    let connect = |broker| {
        let address = source.broker(broker).unwrap().address().to_string();
        Connection::open(&address, super::node::TIMEOUT).unwrap()
    };
    let mut ends = Vec::new();
    let broker = 2;
    for offset in 0..3 {
        // An epoch without records lies between any two with some.
        source.move_leader("t", 0, 1).unwrap();
        source.move_leader("t", 0, broker).unwrap();
        let batch = encode(&[Message::new(offset)], Default::default());
        wait_for(
            || connect(broker).produce("t", batch.clone()).unwrap().error_code,
            |code| *code == 0,
        );
        mirror.await_end("t", offset + 1);
        let epoch = super::contents::topics(&mut connect(broker))[0].partitions[0].leader_epoch;
        assert!(mirror.leader_epoch("t") >= epoch);
        ends.push((epoch, offset + 1));
    }
    let local_epoch = mirror.leader_epoch("t");
    for (epoch, end) in ends {
        assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, epoch), (epoch, end));
        assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, epoch + 1).1, end);
    }
    assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, local_epoch).1, 3);
    mirror.run("mirror stop");
    assert_eq!(mirror.leader_epoch("t"), local_epoch + 1_000);
    mirror.produce("t", &["new"]);
    assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, local_epoch).1, 3);
}

#[test]
fn a_batch_that_is_too_large_for_the_memory_holds_up_only_its_partition() {
    let source = Node::with_topic();
    source.run("topic create large --set max.message.bytes=10000000");
    source.produce("large", &["small"]);
    source.produce("large", &[&"x".repeat(3 << 20)]);
    let mirror =
        Node::mirror_of(source.bootstrap_servers(), "", &[("highwater.memory.bytes", "16MiB")]);
    mirror.await_error("large", "MIRRORING", "its next batch is too large");
    source.produce("t", &["a"]);
    wait_for(|| mirror.row("t"), |row| row["destinationOffset"] == 1 && row["error"].is_null());
}

#[test]
fn damage_prevents_a_cutover_and_its_repair_leaves_no_gap() {
    let source = Node::with_topic();
    for value in ["first", "damaged", "last"] {
        source.produce("t", &[value]);
    }
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.stop().unwrap();
    let segment = mirror.data_dir().join(format!("t-0/{:020}.log", 0));
    let mut bytes = std::fs::read(&segment).unwrap();
    let position = bytes.windows(7).position(|window| window == b"damaged").unwrap();
    bytes[position] ^= 1;
    std::fs::write(&segment, &bytes).unwrap();
    std::fs::remove_file(mirror.data_dir().join(".kafka_cleanshutdown")).unwrap();
    std::fs::remove_file(mirror.data_dir().join("recovery-point-offset-checkpoint")).unwrap();
    mirror.restart().unwrap();
    mirror.assert_refuses("mirror stop --wait 0s", &["t-0", "highwater repair"]);
    mirror.stop().unwrap();
    let repair = |flag| run(&format!("repair {} {flag} --execute", mirror.data_dir().display()));
    assert!(repair("--drop-damaged").is_err());
    assert_eq!(std::fs::read(&segment).unwrap(), bytes);
    repair("--truncate").unwrap();
    mirror.restart().unwrap();
    mirror.await_error("t", "FAILED", "diverged");
    mirror.run("mirror start --truncate");
    mirror.await_copy_of(&source);
}

#[test]
fn a_promotion_completes_the_restart_of_a_log_that_a_crash_has_interrupted() {
    let source = Node::with_topic();
    source.produce("t", &["missed", "missed too"]);
    source.produce("t", &["copied"]);
    source.run("topic trim t --before 2 --execute");
    let mirror = source.mirror();
    mirror.await_end("t", 3);
    source.stop().unwrap();
    mirror.crash_and_restart();
    mirror.run("mirror stop --force");
    assert_eq!(super::contents::list_offset(&mut mirror.connect(), "t", 0, -2, 0), 2);
}

#[test]
fn a_promotion_completes_an_interrupted_restart_that_no_record_has_followed() {
    let source = Node::with_topic();
    source.produce("t", &["copied"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.stop().unwrap();
    source.produce("t", &["missed"]);
    source.run("topic trim t --before end --execute");
    mirror.restart().unwrap();
    mirror.await_end("t", 2);
    source.stop().unwrap();
    mirror.crash_and_restart();
    mirror.run("mirror stop --force");
    assert_eq!(super::contents::list_offset(&mut mirror.connect(), "t", 0, -2, 0), 2);
}

#[test]
fn a_restore_leaves_the_end_of_a_mirrored_transaction_to_the_source() {
    let source = Node::with_topic();
    let mut producer = source.producer(Some("id"));
    producer.send(&source, "t", &["a"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    let at = jiff::Timestamp::from_millisecond(SystemClock::default().wall().get()).unwrap();
    let archive = mirror.back_up();
    mirror.stop().unwrap();
    let directory = mirror.data_dir().display();
    std::fs::remove_dir_all(mirror.data_dir()).unwrap();
    run(&format!("restore {} --data-dir {directory} --at {at}", archive.display())).unwrap();
    producer.commit(&source);
    mirror.restart().unwrap();
    mirror.run("mirror stop");
    assert_eq!(mirror.values("t"), ["a"]);
}

#[test]
fn the_end_of_compaction_is_copied_although_the_topic_is_behind() {
    let source = Node::start(&[]);
    source.run("topic create t --set cleanup.policy=compact --set max.message.bytes=10000000");
    source.produce("t", &["a=1"]);
    source.produce("t", &[&format!("large={}", "x".repeat(3 << 20))]);
    let mirror =
        Node::mirror_of(source.bootstrap_servers(), "", &[("highwater.memory.bytes", "16MiB")]);
    mirror.await_error("t", "MIRRORING", "too large");
    source.run("topic alter t --set cleanup.policy=delete");
    wait_for(|| mirror.run("topic configs t --set-only"), |configs| !configs.contains("compact"));
    assert_eq!(mirror.row("t")["state"], "MIRRORING");
}

#[test]
fn a_restore_names_a_topic_that_was_deleted_and_mirrored_again_since() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    mirror.run("mirror stop");
    let at = jiff::Timestamp::from_millisecond(SystemClock::default().wall().get()).unwrap();
    wait_for(|| SystemClock::default().wall().get(), |now| *now > at.as_millisecond());
    mirror.run("topic delete t");
    mirror.run("mirror start");
    let [archive, directory] = [mirror.back_up(), mirror.files.path().join("restored")];
    let words = format!("restore {} --data-dir {}", archive.display(), directory.display());
    let error = run(&format!("{words} --at {at}")).unwrap_err().to_string();
    assert!(error.contains("topic t was deleted"), "{error}");
}

#[test]
fn the_cleaner_takes_only_records_that_precede_the_last_copy_of_the_configs() {
    let source = Node::start(&[("log.cleaner.enable", "false")]);
    source.run("topic create t --set cleanup.policy=compact --set internal.segment.bytes=100");
    let slow = [("mirror.metadata.refresh.interval.ms", "3600000")];
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", &slow);
    mirror.await_end("t", 0);
    // The mirror cannot know whether the source still compacts these.
    for value in ["a=1", "a=2", "a=3"] {
        source.produce("t", &[value]);
    }
    mirror.await_end("t", 3);
    mirror.compact("t").unwrap();
    assert_eq!(mirror.values("t"), ["a=1", "a=2", "a=3"]);
    let mirror = mirror.restart_with(&[(slow[0].0, "50"), ("log.cleaner.backoff.ms", "10")]);
    wait_for(|| mirror.values("t"), |values| *values == ["a=3"]);
}

#[test]
fn an_idle_topic_that_the_source_no_longer_compacts_is_mirrored_again() {
    let source = Node::start(&[]);
    source.run("topic create t --set cleanup.policy=compact --set delete.retention.ms=60000");
    source.produce("t", &["a=1"]);
    let standby = source.mirror();
    standby.run("mirror stop");
    standby.run("topic alter t --set cleanup.policy=delete");
    let source = source.restart_as_mirror_of(Some(&standby));
    source.advance_clock(Duration::from_secs(120));
    source.run("mirror start");
    assert_eq!(source.row("t")["state"], "MIRRORING");
    assert!(!source.run("topic configs t --set-only").contains("compact"));
}
