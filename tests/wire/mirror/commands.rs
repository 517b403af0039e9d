//! The states of topics, what they refuse, and what the commands say.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater::testing::Fault;
use highwater_broker::mirror::MirrorRequest;
use highwater_types::wire;
use kafka_protocol::ResponseError::PolicyViolation;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, DescribeConfigsRequest, MetadataRequest};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::node::{Node, run, wait_for};
use super::requests::messages;
use crate::support::group_requests::text;
use crate::support::raw::framing::framed;
use crate::support::relay::Relay;

fn assert_read_only(node: &Node) {
    assert_eq!(node.try_produce("t", &messages(&["x"])), Err(PolicyViolation));
    let refusal = node.connect().produce("t", crate::support::batches::one(1, 0)).unwrap();
    assert!(refusal.error_message.unwrap().contains("highwater mirror stop"));
    for words in [
        "topic trim t --before end --execute",
        "topic add-partitions t --total 2",
        "topic delete t",
        "topic alter t --set retention.ms=1",
    ] {
        node.assert_refuses(words, &["read-only until `highwater mirror stop`"]);
    }
    node.assert_refuses("topic alter t --unset highwater.mirror.state", &["mirror"]);
    node.assert_refuses("topic alter t --set highwater.mirror.state=stopped", &["mirror"]);
    assert_eq!(node.values("t"), ["a"]);
}

#[test]
fn a_topic_is_read_only_until_it_is_stopped_also_without_the_file() {
    let source = Node::with_topic();
    source.produce("t", &["a"]);
    let mirror = source.mirror();
    let row = wait_for(|| mirror.row("t"), |row| row["lag"] == 0);
    let expected = json!({
        "topic": "t", "partition": 0, "state": "MIRRORING",
        "sourceOffset": 1, "destinationOffset": 1, "lag": 0, "error": null,
    });
    assert_eq!(row, expected);
    assert_read_only(&mirror);
    let mirror = mirror.restart_as_mirror_of(None);
    assert_eq!(mirror.row("t")["state"], "PAUSED");
    assert_read_only(&mirror);
    mirror.assert_refuses("mirror stop", &["t: it is PAUSED"]);
    mirror.run("mirror stop --force");
    assert_eq!(mirror.produce("t", &["b"]), 1);
}

#[test]
fn a_restart_with_the_same_file_does_not_undo_a_stop() {
    let source = Node::with_topic();
    source.run("topic create other");
    let mirror = source.mirror();
    assert_eq!(
        mirror.run("mirror stop --topics t"),
        "Stopped mirroring 1 topic with 1 partition.\n"
    );
    mirror.crash_and_restart();
    source.produce("t", &["late"]);
    source.produce("other", &["goes on"]);
    mirror.await_end("other", 1);
    assert_eq!(mirror.row("t")["state"], "STOPPED");
    assert_eq!(mirror.values("t"), [""; 0]);
    mirror.run("mirror start");
    mirror.await_copy_of(&source);
}

#[test]
fn a_local_topic_is_not_taken_over_and_a_selected_name_is_not_created_automatically() {
    let source = Node::with_topic();
    source.produce("t", &["of the source"]);
    source.run("topic create other");
    let mirror = Node::with_topic();
    mirror.produce("t", &["local"]);
    let mirror = mirror.restart_as_mirror_of(Some(&source));
    wait_for(|| mirror.row("other"), |row| row["lag"] == 0);
    assert_eq!(mirror.row("t")["state"], "STOPPED");
    assert_eq!(mirror.values("t"), ["local"]);
    let is_created = || {
        let topic = MetadataRequestTopic::default().with_name(Some(text("new").into()));
        mirror
            .connect()
            .call(12, &MetadataRequest::default().with_topics(Some(vec![topic])))
            .unwrap();
        mirror.try_run("topic describe new").is_ok()
    };
    assert!(!is_created());
    assert!(mirror.run("mirror describe").contains("its own of the same name: t;"));
    mirror.assert_refuses("mirror stop", &["t: this broker has its own topic"]);
    mirror.restart_with_file(&source, "topics.exclude=t");
    mirror.run("mirror stop");
    assert!(is_created());
}

#[test]
fn a_promoted_topic_that_hides_a_new_one_of_the_source_prevents_the_cutover() {
    let source = Node::with_topic();
    source.run("topic create other");
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    assert!(!mirror.run("mirror stop --topics t").contains("same name"));
    source.run("topic delete t");
    source.run("topic create t");
    mirror.assert_refuses("mirror stop", &["t: this broker has its own topic"]);
}

#[test]
fn the_lag_is_unknown_while_the_source_is_unreachable() {
    let source = Node::with_topic();
    source.produce("t", &["a"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    source.crash().unwrap();
    let row = mirror.await_error("t", "MIRRORING", "unreachable");
    assert_eq!([&row["sourceOffset"], &row["lag"]], [&Value::Null; 2]);
    mirror.restart().unwrap();
    assert_eq!(mirror.values("t"), ["a"]);
    mirror.assert_refuses("mirror stop --wait 0", &["unreachable"]);
    source.restart().unwrap();
    source.produce("t", &["b"]);
    mirror.await_copy_of(&source);
    mirror.await_metric("highwater_mirror_errors{cause=\"unreachable\"}", 0.0);
}

#[test]
fn a_cutover_is_refused_while_a_producer_runs() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    std::thread::scope(|scope| {
        let stop = scope.spawn(|| mirror.assert_refuses("mirror stop --wait 0s", &["t-0"]));
        wait_for(|| source.produce("t", &["more"]), |_| stop.is_finished());
    });
    assert_eq!(mirror.row("t")["state"], "MIRRORING");
    mirror.run("mirror stop");
    assert_eq!(mirror.values("t"), source.values("t"));
}

#[test]
fn a_stop_ends_when_its_command_is_interrupted() {
    let source = Node::with_topic();
    source.producer(Some("id")).send(&source, "t", &["open"]);
    let rarely = [("mirror.metadata.refresh.interval.ms", "600000")];
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", &rarely);
    mirror.await_copy_of(&source);
    let listings = source.inject(Fault::count().api("ListOffsets").always()).unwrap();
    let request =
        MirrorRequest { command: MirrorRequest::STOP, wait_ms: i32::MAX, ..Default::default() };
    // The key, the version, a correlation id, and neither a client id nor tagged fields.
    let header = [&MirrorRequest::API_KEY.to_be_bytes()[..], &[0; 6], &[0xff, 0xff, 0]].concat();
    let mut command = mirror.connect();
    command.send_bytes(&framed(&[&header[..], &wire::encode(&request, 0)].concat())).unwrap();
    let probe = || mirror.try_run("mirror stop --topics (").unwrap_err().to_string();
    // No refresh is due, so most of these are the command's.
    wait_for(|| source.fault(listings).unwrap().fired, |count| *count > 3);
    assert!(probe().contains("is running"));
    drop(command);
    wait_for(probe, |refusal| refusal.contains("invalid pattern"));
    assert_eq!(mirror.row("t")["state"], "MIRRORING");
}

#[test]
fn mistakes_in_a_command_are_named() {
    let source = Node::with_topic();
    source.assert_refuses("mirror describe", &["--mirror-config"]);
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.assert_refuses("mirror stop --topics t,typo", &["typo: no topic matches"]);
    mirror.assert_refuses("mirror stop --topics (", &["invalid pattern"]);
    assert_eq!(mirror.try_run("mirror stop --topics ,").unwrap_err().exit_code(), 2);
    assert_eq!(mirror.row("t")["state"], "MIRRORING");
}

#[cfg(feature = "store")]
#[test]
fn a_node_that_still_mirrors_is_not_migrated_to_a_cluster() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    mirror.stop().unwrap();
    let etcd = crate::support::fake_etcd::FakeEtcd::start();
    let store = tempfile::TempDir::new().unwrap();
    let store = format!("--set highwater.store=file://{}", store.path().display());
    let location = format!("{store} --set highwater.etcd={}", etcd.url());
    let error = run(&format!("cluster migrate {} {location}", mirror.data_dir().display()));
    let error = error.unwrap_err().to_string();
    assert!(error.contains("topic t is still mirrored"), "{error}");
}

#[test]
fn the_mirror_only_reads_from_its_source() {
    use ApiKey::*;
    let relay = Relay::new();
    let advertised = format!("PLAINTEXT://{}", relay.address());
    let source = Node::of_fixture("clean-4.4", &[("advertised.listeners", &advertised)]);
    let sent = Arc::new(Mutex::new(BTreeSet::new()));
    let record = Arc::clone(&sent);
    relay.connect(source.addresses()[0], move |key, _| {
        record.lock().insert(key);
        true
    });
    let mirror = Node::mirror_of(&relay.address().to_string(), "topics.exclude=__.*,txn-open", &[]);
    mirror.run("mirror stop");
    mirror.run("mirror start");
    let reads = [
        ApiVersions,
        Metadata,
        Fetch,
        ListOffsets,
        OffsetForLeaderEpoch,
        DescribeConfigs,
        ListConfigResources,
        DescribeAcls,
        DescribeUserScramCredentials,
        DescribeClientQuotas,
        DescribeLogDirs,
        ListGroups,
        OffsetFetch,
        DescribeShareGroupOffsets,
    ];
    // Only a group that the source does not list needs it.
    sent.lock().remove(&(FindCoordinator as i16));
    assert_eq!(*sent.lock(), BTreeSet::from(reads.map(|key| key as i16)));
}

#[test]
fn a_stop_lasts_without_any_promoted_topic_until_the_next_start() {
    for topics in [&[][..], &["t"]] {
        let source = Node::start(&[]);
        topics.iter().for_each(|name| drop(source.run(&format!("topic create {name}"))));
        let mirror = source.mirror();
        mirror.run("mirror stop");
        topics.iter().for_each(|name| drop(mirror.run(&format!("topic delete {name}"))));
        source.run("topic create later");
        mirror.crash_and_restart();
        let described = mirror.describe();
        assert!(described["notes"].to_string().contains("has ended"), "{described}");
        assert_eq!(described["partitions"], json!([]));
        mirror.run("mirror start");
        source.run("topic create last");
        mirror.await_copy_of(&source);
    }
}

#[test]
fn what_has_no_effect_in_the_file_is_named() {
    let source = Node::with_topic();
    source.run("topic create pii1");
    let lines = "topics.exclude=pii,t\ngroups.exclude=typo\nlinger.ms=5";
    let mirror = Node::mirror_of(source.bootstrap_servers(), lines, &[]);
    let causes = ["matches pii in topics.exclude", "matches typo in groups.exclude", "linger.ms"];
    let has_all = |text: &String| causes.iter().all(|cause| text.contains(cause));
    let notes = wait_for(|| mirror.describe()["notes"].to_string(), has_all);
    assert!(!notes.contains(" t in "), "{notes}");
    let [file, to] = ["source.properties", "copy"].map(|name| mirror.files.path().join(name));
    let words =
        format!("mirror copy --mirror-config {} --data-dir {}", file.display(), to.display());
    assert!(has_all(&run(&words).unwrap()));
}

#[test]
fn a_quota_at_the_source_is_named() {
    let source = Node::with_topic();
    source.run("quota set --client-id highwater-mirror consumer_byte_rate=1000");
    let mirror = source.mirror();
    source.produce("t", &[&"x".repeat(100_000)]);
    wait_for(|| mirror.describe()["notes"].to_string(), |notes| notes.contains("a quota"));
}

#[test]
fn a_failover_says_how_old_the_committed_offsets_are() {
    let source = Node::with_topic();
    source.run("topic create other");
    source.commit("g", "t", (0, 0, ""));
    let mirror = source.mirror();
    mirror.await_commit("g", "t", 0);
    source.commit("g", "other", (0, 0, ""));
    mirror.await_commit("g", "other", 0);
    source.crash().unwrap();
    let output = mirror.run("mirror stop --force --topics t");
    assert!(output.contains("offsets are those that the source had"), "{output}");
    mirror.restart().unwrap();
    assert!(mirror.run("mirror stop --force").contains("no committed offsets were copied"));
}

#[test]
fn tools_that_copy_configs_can_tell_that_the_state_is_not_theirs_to_set() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    mirror.run("mirror stop");
    let topic = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("t"))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![topic]);
    let configs = mirror.connect().call(4, &request).unwrap().results.remove(0).configs;
    let state = configs.iter().filter(|config| config.name.starts_with("highwater.mirror."));
    assert_eq!(Vec::from_iter(state.map(|config| config.read_only)), [true; 4]);
}

#[test]
fn a_stop_lasts_when_another_cluster_takes_the_address() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    mirror.run("mirror stop");
    source.replace_directory(None);
    source.run("topic create other");
    mirror.restart().unwrap();
    mirror.assert_refuses("mirror start --topics t,typo", &["typo: no topic matches"]);
    assert!(mirror.describe()["notes"].to_string().contains("has ended"));
    assert!(mirror.row("other").is_null());
}

#[test]
fn a_deleted_topic_can_be_mirrored_again_with_its_id() {
    let source = Node::with_topic();
    source.produce("t", &["a"]);
    source.run("topic create empty");
    let mirror = source.mirror();
    for restart in [Node::crash_and_restart, |node: &Node| node.restart().unwrap()] {
        for _ in 0..2 {
            mirror.run("mirror stop");
            mirror.produce("t", &["local"]);
            mirror.commit("g", "t", (2, 0, ""));
            mirror.produce("empty", &["local"]);
            let epoch = mirror.leader_epoch("t");
            mirror.run("topic delete t");
            mirror.run("topic delete empty");
            wait_for(|| mirror.committed("g", "t"), Option::is_none);
            mirror.run("mirror start");
            mirror.await_end("t", 1);
            assert!(mirror.leader_epoch("t") > epoch, "clients would ignore the topic");
        }
        restart(&mirror);
        mirror.await_copy_of(&source);
        assert_eq!(mirror.values("t"), ["a"]);
    }
}

#[cfg(feature = "store")]
#[test]
fn a_tiered_topic_that_returns_with_its_id_leaves_no_objects_behind() {
    let source = Node::start(&[]);
    source.run("topic create t --set internal.segment.bytes=100");
    for value in ["a", "b"] {
        source.produce("t", &[value]);
    }
    let store = tempfile::TempDir::new().unwrap();
    let url = format!("file://{}", store.path().display());
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", &[("highwater.store", &url)]);
    mirror.run("mirror stop");
    mirror.run("topic alter t --set remote.storage.enable=true");
    let id = mirror.internals().unwrap().metadata.image().topic("t").unwrap().id;
    let folder = store.path().join(format!("log/{id}/0"));
    let objects = || folder.read_dir().map_or(0, Iterator::count);
    wait_for(objects, |count| *count > 0);
    mirror.restart().unwrap();
    mirror.run("topic delete t");
    mirror.run("mirror start");
    assert_eq!(objects(), 0);
    mirror.await_copy_of(&source);
}

#[test]
fn the_highest_least_epoch_leaves_a_way_back() {
    let source = Node::with_topic();
    let highest = [("highwater.mirror.epoch.min", "536870912")];
    let standby = Node::mirror_of(source.bootstrap_servers(), "", &highest);
    standby.run("mirror stop");
    standby.produce("t", &["a"]);
    let source = source.restart_as_mirror_of(Some(&standby));
    source.run("mirror start");
    source.await_end("t", 1);
}
