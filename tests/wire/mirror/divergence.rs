//! Sources that lose or replace what the mirror has copied, and the way back to an old primary.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use highwater_broker::Broker;
use kafka_protocol::ResponseError::{self, FencedLeaderEpoch, NotLeaderOrFollower, ProducerFenced};

use super::contents::epoch_end;
use super::node::{Node, Settings, wait_for};
use crate::support::process::run_command;
use crate::support::relay::Relay;
use crate::support::scheduling::fetch_at;

/// The newest protocol, and that without topic ids and without the diverging epoch in Fetch.
const RELEASES: [Settings; 2] = [&[], &[("highwater.advertised.release", "2.1")]];

fn saved_files(node: &Node) -> usize {
    let names = std::fs::read_dir(node.data_dir()).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().starts_with("highwater-cut.")).count()
}

#[test]
fn a_source_that_was_restored_fails_its_topic_and_no_other() {
    // Its log is shorter than the copy, as long, or has grown beyond it.
    let later: [&[&str]; 3] = [&[], &["x", "y"], &["x", "y", "z"]];
    for (settings, later) in RELEASES.iter().flat_map(|release| later.map(|later| (release, later)))
    {
        let source = Node::start(settings);
        source.run("topic create t");
        source.run("topic create other");
        source.produce("t", &["common"]);
        let archive = source.back_up();
        source.produce("t", &["lost", "lost too"]);
        let mirror = source.mirror();
        mirror.await_end("t", 3);
        mirror.stop().unwrap();
        source.replace_directory(Some(&archive));
        for value in later {
            source.produce("t", &[value]);
        }
        source.produce("other", &["goes on"]);
        mirror.restart().unwrap();
        mirror.await_error("t", "FAILED", "diverged");
        mirror.await_end("other", 1);
        mirror.await_metric("highwater_mirror_partitions{state=\"failed\"}", 1.0);
        mirror.crash_and_restart();
        mirror.assert_refuses("mirror stop", &["t: it is FAILED"]);
        mirror.assert_refuses("mirror start", &["t-0: 2 records at the offsets 1 to 2"]);
        assert_eq!(mirror.values("t"), ["common", "lost", "lost too"]);
        assert_eq!(saved_files(&mirror), 0);
        mirror.run("mirror start --truncate");
        assert_eq!(saved_files(&mirror), 1);
        mirror.crash_and_restart();
        source.produce("t", &["next"]);
        mirror.await_end("t", 2 + later.len() as i64);
        assert_eq!(mirror.values("t"), source.values("t"));
    }
}

#[test]
fn a_topic_that_was_deleted_or_created_again_fails_and_keeps_its_records() {
    let source = Node::with_topic();
    source.produce("t", &["old"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    source.run("topic delete t");
    // So does a source with ZooKeeper while it starts.
    mirror.await_error("t", "MIRRORING", "lists no topic");
    source.run("topic create other");
    mirror.await_error("t", "FAILED", "deleted");
    source.run("topic create t --partitions 2");
    source.produce("t", &["new", "newer"]);
    mirror.assert_refuses("mirror start", &["another topic of this name"]);
    assert_eq!(mirror.values("t"), ["old"]);
    let epoch = mirror.leader_epoch("t");
    assert!(mirror.run("mirror start --truncate").contains("restart its consumers"));
    mirror.await_copy_of(&source);
    assert!(mirror.leader_epoch("t") > epoch);
    assert_eq!(saved_files(&mirror), 1);
    mirror.crash_and_restart();
    mirror.await_copy_of(&source);
}

#[test]
fn without_topic_ids_the_records_show_that_a_topic_was_created_again() {
    let source = Node::start(RELEASES[1]);
    source.run("topic create t");
    source.produce("t", &["old"]);
    let mirror = source.mirror();
    mirror.await_end("t", 1);
    mirror.stop().unwrap();
    source.run("topic delete t");
    source.run("topic create t");
    source.produce("t", &["new"]);
    source.produce("t", &["newer"]);
    mirror.restart().unwrap();
    mirror.await_error("t", "FAILED", "diverged");
    assert_eq!(mirror.values("t"), ["old"]);
    mirror.run("mirror start --truncate");
    mirror.await_end("t", 2);
    assert_eq!(mirror.values("t"), ["new", "newer"]);
}

#[test]
fn another_cluster_at_the_same_address_is_not_mirrored() {
    let source = Node::with_topic();
    source.produce("t", &["first cluster"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    let cluster_id = |node: &Node| node.internals().unwrap().metadata.image().cluster_id.clone();
    assert_ne!(cluster_id(&mirror), cluster_id(&source));
    assert_eq!(mirror.describe()["sourceClusterId"], *cluster_id(&source));
    source.replace_directory(None);
    source.run("topic create t");
    source.run("topic create new");
    source.produce("t", &["second", "cluster"]);
    mirror.await_error("t", "FAILED", "the source is now cluster");
    mirror.await_error("new", "MIRRORING", "correct the address");
    assert!(mirror.try_run("topic describe new").is_err());
    assert_eq!(mirror.values("t"), ["first cluster"]);
}

#[test]
fn the_old_primary_drops_what_the_failover_has_lost_and_takes_over_again() {
    let primary = Node::with_topic();
    primary.producer(None).send(&primary, "t", &["copied"]);
    let standby = primary.mirror();
    standby.await_copy_of(&primary);
    standby.stop().unwrap();
    primary.produce("t", &["lost", "lost too"]);
    primary.commit("g", "t", (3, 0, ""));
    primary.crash().unwrap();
    standby.restart().unwrap();
    standby.run("mirror stop --force");
    standby.producer(None).send(&standby, "t", &["on the standby"]);
    standby.run("topic create new");
    standby.commit("g", "t", (1, 0, "moved"));

    let primary = primary.restart_as_mirror_of(Some(&standby));
    assert_eq!(primary.row("t")["state"], "STOPPED");
    primary.assert_refuses("mirror start", &["t-0: 2 records"]);
    primary.run("mirror start --truncate");
    primary.await_copy_of(&standby);
    primary.run("mirror stop");
    primary.producer(None).send(&primary, "t", &["back"]);
    assert_eq!(primary.values("t"), ["copied", "on the standby", "back"]);

    standby.restart_with_file(&primary, "");
    standby.run("mirror start");
    standby.await_copy_of(&primary);
}

#[test]
fn a_primary_does_not_mirror_its_own_standby() {
    let primary = Node::with_topic();
    primary.produce("t", &["a"]);
    let standby = primary.mirror();
    standby.await_copy_of(&primary);
    let primary = primary.restart_as_mirror_of(Some(&standby));
    primary.produce("t", &["b"]);
    primary.assert_refuses("mirror start --truncate", &["t: the source is this broker's standby"]);
    assert_eq!(primary.values("t"), ["a", "b"]);
    primary.run("topic delete t");
    primary.await_error("t", "MIRRORING", "this broker's standby");
    assert!(primary.try_run("topic describe t").is_err());
}

#[test]
fn a_log_that_starts_later_than_the_source_is_copied_anew() {
    for before in ["1", "end"] {
        let source = Node::with_topic();
        source.produce("t", &["a", "b"]);
        let mirror = source.mirror();
        mirror.run("mirror stop");
        // This run begins without a checkpoint of the log start offsets.
        mirror.crash_and_restart();
        mirror.run(&format!("topic trim t --before {before} --execute"));
        mirror.run("mirror start --truncate");
        mirror.await_copy_of(&source);
        mirror.crash_and_restart();
        mirror.await_copy_of(&source);
    }
}

#[test]
fn a_consumer_learns_where_the_records_of_a_promoted_standby_were_replaced() {
    // With a log that is truncated, and with one that is copied anew.
    for start in [0, 1] {
        let source = Node::with_topic();
        source.produce("t", &["a"]);
        source.produce("t", &["b"]);
        let mirror = source.mirror();
        mirror.run("mirror stop");
        mirror.run(&format!("topic trim t --before {start} --execute"));
        mirror.produce("t", &["replaced"]);
        let written = mirror.leader_epoch("t");
        mirror.crash_and_restart();
        let unwritten = mirror.leader_epoch("t");
        mirror.crash_and_restart();
        let last = mirror.leader_epoch("t");
        source.produce("t", &["c", "d"]);
        mirror.run("mirror start --truncate");
        let restore = |node: &Node| node.replace_directory(Some(&node.back_up()));
        for then in [Node::crash_and_restart, restore, |_: &Node| ()] {
            mirror.await_copy_of(&source);
            for epoch in [written, unwritten, last] {
                assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, epoch), (0, 2));
            }
            assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, 0), (0, 4));
            then(&mirror);
        }
    }
}

#[test]
fn a_local_transaction_does_not_commit_without_its_removed_records() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.run("topic create local");
    let [mut open, mut unrelated] = ["open", "unrelated"].map(|id| mirror.producer(Some(id)));
    open.send(&mirror, "t", &["removed"]);
    unrelated.send(&mirror, "local", &["kept"]);
    unrelated.send_offset(&mirror, "local", 1);
    let reader = mirror.producer(Some("reader"));
    reader.send_offset(&mirror, "t", 1);
    mirror.assert_refuses("mirror start", &["transaction open: it", "transaction reader: it"]);
    assert!(mirror.run("mirror start --truncate").contains("aborted the open transaction open"));
    assert_eq!(
        [open, reader].map(|producer| producer.try_commit(&mirror)),
        [Some(ProducerFenced); 2]
    );
    unrelated.commit(&mirror);
    source.produce("t", &["a"]);
    mirror.await_end("t", 1);
    assert_eq!(mirror.values("t"), ["a"]);
}

#[test]
fn a_removed_leader_epoch_does_not_return_at_a_restart() {
    let source = Node::with_topic();
    source.produce("t", &["a"]);
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.produce("t", &["replaced"]);
    mirror.run("mirror start --truncate");
    source.produce("t", &["b"]);
    mirror.await_end("t", 2);
    mirror.restart().unwrap();
    assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, 0), (0, 2));
}

#[test]
fn a_waiting_consumer_sees_a_truncation_only_together_with_a_new_leader_epoch() {
    let source = Node::with_topic();
    source.produce("t", &["a"]);
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.produce("t", &["replaced"]);
    let mut fetch = fetch_at("t", 0, 2, Duration::from_millis(1));
    fetch.topics[0].partitions[0].current_leader_epoch = mirror.leader_epoch("t");
    let mut connection = mirror.connect();
    std::thread::scope(|scope| {
        scope.spawn(|| mirror.run("mirror start --truncate"));
        let next = || {
            let code = connection.call(11, &fetch).unwrap().responses[0].partitions[0].error_code;
            let error = ResponseError::try_from_code(code);
            assert!(
                matches!(error, None | Some(NotLeaderOrFollower | FencedLeaderEpoch)),
                "{code}"
            );
            error
        };
        wait_for(next, |error| *error == Some(FencedLeaderEpoch));
    });
}

#[test]
fn a_consumer_waits_for_its_position_while_a_log_is_copied_anew() {
    let source = Node::with_topic();
    source.run("topic alter t --set max.message.bytes=10000000");
    source.produce("t", &["a"]);
    source.produce("t", &[&"x".repeat(3 << 20)]);
    source.produce("t", &["b"]);
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.run("topic trim t --before 2 --execute");
    // Now the copy cannot get past the large batch.
    super::groups::start_queue_at(&mirror, 3);
    let mirror = mirror.restart_with(&[("highwater.memory.bytes", "16MiB")]);
    mirror.run("mirror start --truncate");
    mirror.await_error("t", "MIRRORING", "too large");
    let error_at = |offset| {
        let fetched = mirror.connect().call(11, &fetch_at("t", 0, offset, Duration::ZERO)).unwrap();
        ResponseError::try_from_code(fetched.responses[0].partitions[0].error_code)
    };
    assert_eq!([error_at(0), error_at(3)], [None, Some(NotLeaderOrFollower)]);
    mirror.run("mirror stop --force");
    assert_eq!(error_at(3), Some(ResponseError::OffsetOutOfRange));
    let queue = mirror.run("queue describe q --output json").parse::<serde_json::Value>().unwrap();
    assert_eq!(queue["offsets"][0]["startOffset"], 1, "{queue}");
    mirror.run("mirror start");
    mirror.crash_and_restart();
    assert_eq!(error_at(3), Some(ResponseError::OffsetOutOfRange), "the wait is over for good");
}

#[test]
fn records_that_the_source_cannot_confirm_are_only_removed_on_request_and_saved() {
    // The source's log starts among the local records, at their end, or beyond it.
    for start in [2, 3, 4] {
        let source = Node::with_topic();
        source.produce("t", &["a"]);
        let mirror = source.mirror();
        mirror.run("mirror stop");
        mirror.produce("t", &["local", "local too"]);
        source.produce("t", &["b", "c", "d", "e"]);
        source.run(&format!("topic trim t --before {start} --execute"));
        mirror.assert_refuses("mirror start", &["t-0: 3 records"]);
        mirror.run("mirror start --truncate");
        assert_eq!(saved_files(&mirror), 1);
        mirror.await_copy_of(&source);
    }
}

#[test]
fn a_transaction_that_ends_during_a_start_that_then_fails_gets_its_marker() {
    commit_during_start(|_| ());
}

#[test]
fn a_promotion_after_a_crash_in_start_leaves_a_local_transaction_to_its_coordinator() {
    commit_during_start(|mirror| {
        mirror.crash_and_restart();
        assert!(!mirror.run("mirror stop --force").contains("aborted"));
    });
}

/// `interrupt` runs after the commit, while `start` waits for the source.
fn commit_during_start(interrupt: fn(&Node)) {
    let relay = Relay::new();
    let advertised = format!("PLAINTEXT://{}", relay.address());
    let source = Node::start(&[("advertised.listeners", &advertised)]);
    // The source stalls once `start` has made the topic read-only, and then fails.
    let watched = Arc::new(OnceLock::<Weak<Broker>>::new());
    let is_released = Arc::new(AtomicBool::new(false));
    let (broker, released) = (Arc::clone(&watched), Arc::clone(&is_released));
    relay.connect(source.addresses()[0], move |_, _| {
        let is_late = broker
            .get()
            .and_then(Weak::upgrade)
            .is_some_and(|broker| broker.metadata.image().is_read_only("t"));
        wait_for(|| !is_late || released.load(Ordering::Acquire), |goes_on| *goes_on);
        !is_late
    });
    source.run("topic create t");
    source.produce("t", &["a"]);
    let mirror = Node::mirror_of(&relay.address().to_string(), "", &[]);
    mirror.run("mirror stop");
    let mut producer = mirror.producer(Some("id"));
    producer.send(&mirror, "t", &["committed"]);
    watched.get_or_init(|| Arc::downgrade(&mirror.internals().unwrap()));
    std::thread::scope(|scope| {
        scope.spawn(|| mirror.try_run("mirror start --truncate").unwrap_err());
        mirror.await_error("t", "FAILED", "has not finished");
        producer.commit(&mirror);
        interrupt(&mirror);
        is_released.store(true, Ordering::Release);
    });
    assert_eq!(mirror.row("t")["state"], "STOPPED");
    wait_for(|| mirror.values("t"), |values| *values == ["a", "committed"]);
}

#[test]
fn readers_go_back_to_a_transaction_that_a_promotion_has_aborted_and_the_source_commits() {
    let source = Node::with_topic();
    source.produce("t", &["before"]);
    let mut producer = source.producer(Some("id"));
    producer.send(&source, "t", &["open"]);
    source.produce("t", &["after"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.run("mirror stop --force");
    let promoted = mirror.leader_epoch("t");
    mirror.commit("local", "t", (4, promoted, ""));
    producer.commit(&source);
    mirror.run("mirror start --truncate");
    mirror.await_end("t", 4);
    assert_eq!(mirror.values("t"), ["before", "open", "after"]);
    assert_eq!(mirror.committed("local", "t").unwrap().offset, 1);
    assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, promoted), (0, 1));
}

/// The old primary commits a transaction that its standby aborts. Or a standby aborts one in a
/// drill, and its source commits it.
#[test]
fn a_log_that_was_compacted_by_a_removed_marker_gets_its_records_back() {
    for is_drill in [false, true] {
        let primary = Node::start(&[]);
        primary.run("topic create t --set cleanup.policy=compact");
        primary.produce("t", &["a=old"]);
        let mut producer = primary.producer(Some("id"));
        producer.send(&primary, "t", &["a=new"]);
        primary.produce("t", &["b=1"]);
        let standby = primary.mirror();
        standby.await_copy_of(&primary);
        standby.run("mirror stop --force");
        producer.commit(&primary);
        // The marker follows the response.
        wait_for(|| primary.values("t"), |values| values.iter().any(|value| value == "b=1"));
        let (source, follower, expected) = match is_drill {
            true => (primary, standby, "a=new"),
            false => (standby, primary, "a=old"),
        };
        follower.compact("t").unwrap();
        let follower = follower.restart_as_mirror_of(Some(&source));
        assert!(follower.run("mirror start --truncate").contains("consumers should start over"));
        follower.await_end("t", 4);
        assert!(follower.values("t").iter().any(|value| value == expected), "drill: {is_drill}");
    }
}

#[test]
fn a_partition_that_both_sides_add_after_a_failover_has_two_histories() {
    let primary = Node::with_topic();
    let standby = primary.mirror();
    standby.run("mirror stop");
    for (node, value) in [(&primary, "lost"), (&standby, "new")] {
        node.run("topic add-partitions t --total 2");
        let line = format!("produce t --partition 1 --broker {}", node.bootstrap_servers());
        run_command(&Vec::from_iter(line.split(' ')), value);
    }
    assert_eq!(epoch_end(&mut standby.connect(), "t", 1, 0), (0, 0));
}

#[test]
fn a_removed_epoch_ends_at_the_divergence_although_the_source_has_compacted_what_follows() {
    // The log is truncated there, or is copied anew and has a gap across that offset.
    for is_copied_anew in [false, true] {
        let primary = Node::start(&[]);
        primary.run("topic create t --set cleanup.policy=compact");
        primary.produce("t", &["a=1"]);
        primary.produce("t", &["b=0"]);
        let standby = primary.mirror();
        standby.run("mirror stop");
        primary.produce("t", &["lost=1"]);
        if is_copied_anew {
            primary.compact("t").unwrap();
        }
        for value in ["b=1", "b=2", "b=3"] {
            standby.produce("t", &[value]);
        }
        standby.compact("t").unwrap();
        let primary = primary.restart_as_mirror_of(Some(&standby));
        primary.run("mirror start --truncate");
        for _ in 0..2 {
            primary.await_end("t", 5);
            assert_eq!(epoch_end(&mut primary.connect(), "t", 0, 0), (0, 2), "{is_copied_anew}");
            primary.crash_and_restart();
        }
    }
}

#[test]
fn an_empty_log_that_ends_inside_the_first_batch_of_the_source_is_copied_anew() {
    for source_start in [1, 2] {
        let source = Node::with_topic();
        let mirror = source.mirror();
        mirror.run("mirror stop");
        mirror.produce("t", &["own"]);
        mirror.run("topic trim t --before end --execute");
        source.produce("t", &["a", "b", "c"]);
        source.run(&format!("topic trim t --before {source_start} --execute"));
        mirror.run("mirror start");
        mirror.await_copy_of(&source);
        mirror.await_metric("highwater_mirror_missed_offsets_total", f64::from(source_start - 1));
    }
}

/// Such a truncation lowers the log start offset and creates segment 0 before it removes the rest.
#[test]
fn a_log_whose_truncation_to_nothing_was_interrupted_is_copied_anew() {
    let source = Node::with_topic();
    source.produce("t", &["a", "b"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.run("mirror stop");
    let end = mirror.values("t").len();
    mirror.stop().unwrap();
    let directory = mirror.data_dir().join("t-0");
    let segment = |base_offset: usize| format!("{base_offset:020}.log");
    for name in [segment(0), segment(end), format!("highwater-cleaning.v1.{end}")] {
        std::fs::write(directory.join(name), b"").unwrap();
    }
    mirror.restart().unwrap();
    mirror.run("mirror start --truncate");
    mirror.await_copy_of(&source);
    assert_eq!(mirror.values("t"), source.values("t"));
}
