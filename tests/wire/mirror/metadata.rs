//! Topics, configs, retention and the log start offset.

use std::time::Duration;

use super::contents::{configs, list_offset};
use super::node::{Node, wait_for};

const MONTH: Duration = Duration::from_secs(30 * 86_400);

#[test]
fn new_topics_partitions_and_configs_arrive() {
    let source = Node::start(&[]);
    let mirror = source.mirror();
    source.run("topic create t --partitions 60 --set retention.ms=86400000");
    mirror.await_copy_of(&source);
    source.run("topic add-partitions t --total 70");
    source.run("topic alter t --unset retention.ms --set max.message.bytes=2000000");
    mirror.await_copy_of(&source);
}

#[test]
fn a_default_of_the_source_that_keeps_records_still_keeps_them_after_the_cutover() {
    let source = Node::start(&[("log.retention.ms", "-1")]);
    source.run("topic create t");
    source.produce("t", &["for ever"]);
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.advance_clock(MONTH);
    mirror.internals().unwrap().background.run_due_jobs();
    assert_eq!(configs(&mut mirror.connect(), "t")["retention.ms"], "-1");
    assert_eq!(mirror.values("t"), ["for ever"]);
}

#[test]
fn only_the_retention_of_the_source_removes_records() {
    let source = Node::with_topic();
    source.produce("t", &["a"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.advance_clock(MONTH);
    mirror.internals().unwrap().background.run_due_jobs();
    assert_eq!(mirror.values("t"), ["a"]);
    source.advance_clock(MONTH);
    wait_for(|| list_offset(&mut mirror.connect(), "t", 0, -2, 0), |start| *start == 1);
    mirror.await_copy_of(&source);
}

#[test]
fn the_log_start_offset_may_be_inside_a_batch_or_the_end_of_an_empty_log() {
    let source = Node::with_topic();
    source.run("topic create empty");
    for topic in ["t", "empty"] {
        source.produce(topic, &["a"]);
        source.produce(topic, &["b", "c", "d"]);
    }
    let early = source.mirror();
    early.await_copy_of(&source);
    source.run("topic trim t --before 2 --execute");
    source.run("topic trim empty --before end --execute");
    for mirror in [early, source.mirror()] {
        mirror.await_copy_of(&source);
        mirror.crash_and_restart();
        mirror.run("mirror stop");
        mirror.crash_and_restart();
        assert_eq!(mirror.values("t"), ["c", "d"]);
        assert_eq!(mirror.produce("empty", &["e"]), 4);
        assert_eq!(mirror.values("empty"), ["e"]);
    }
}

#[test]
fn records_that_were_deleted_before_they_were_copied_are_counted() {
    let source = Node::with_topic();
    source.produce("t", &["a"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.stop().unwrap();
    source.produce("t", &["b", "c"]);
    source.produce("t", &["d", "e"]);
    source.run("topic trim t --before 4 --execute");
    mirror.restart().unwrap();
    mirror.await_copy_of(&source);
    mirror.await_metric("highwater_mirror_missed_offsets_total", 3.0);
    mirror.crash_and_restart();
    mirror.await_copy_of(&source);
}

#[test]
fn missed_offsets_count_from_the_creation_of_the_local_topic() {
    let source = Node::with_topic();
    source.run("topic create trimmed");
    source.produce("trimmed", &["a", "b"]);
    source.run("topic trim trimmed --before 1 --execute");
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.await_metric("highwater_mirror_missed_offsets_total", 0.0);
    mirror.stop().unwrap();
    source.produce("t", &["a", "b", "c"]);
    source.run("topic trim t --before 2 --execute");
    mirror.restart().unwrap();
    mirror.await_copy_of(&source);
    mirror.await_metric("highwater_mirror_missed_offsets_total", 2.0);
}

#[test]
fn the_file_selects_topics_and_configs() {
    let source = Node::start(&[]);
    for topic in ["orders", "orders-test", "other"] {
        source.run(&format!(
            "topic create {topic} --set retention.ms=7200000 --set segment.ms=60000"
        ));
    }
    let lines =
        "topics.include=orders.*\ntopics.exclude=.*-test\ntopic.properties.exclude=segment.ms";
    let mirror = Node::mirror_of(source.bootstrap_servers(), lines, &[]);
    wait_for(|| mirror.run("topic list"), |list| list.contains("orders"));
    mirror.run("topic alter orders --set segment.ms=90000");
    mirror.run("mirror stop");
    assert_eq!(mirror.describe()["partitions"].as_array().unwrap().len(), 1);
    let configs = configs(&mut mirror.connect(), "orders");
    assert_eq!([&configs["retention.ms"], &configs["segment.ms"]], ["7200000", "90000"]);
}

#[test]
fn deleted_records_do_not_return_after_a_crash_without_the_source() {
    let source = Node::with_topic();
    source.produce("t", &["deleted", "kept"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    source.run("topic trim t --before 1 --execute");
    mirror.await_copy_of(&source);
    // The next fetch begins when the log start offset is durable.
    source.produce("t", &["later"]);
    mirror.await_end("t", 3);
    source.stop().unwrap();
    mirror.crash_and_restart();
    assert_eq!(mirror.values("t"), ["kept", "later"]);
}
